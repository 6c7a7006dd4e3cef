"""Takes backups, and checks that each point that was reported as restorable restores the acknowledged state."""

import json
import os
import re
import shutil
import subprocess
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from harness.ensemble import SETTINGS
from harness.expect import Failure, eventually, require, same
from harness.server import Server

from .model import State
from .sites import Site, Tree, backup_age_s, read_tree, session, zooid

METRICS_POLL_INTERVAL_S = 0.05
CLAIM_MARGIN_S = 0.01
"""Covers the rounding of the age metric."""


@dataclass
class Point:
    """A restore point, and the state that it must restore."""

    timeline: str
    zxid: int
    time_ms: int | None
    """None if the ensemble's clock was wrong."""
    state: State

    @property
    def options(self) -> list[str]:
        return ["--timeline", self.timeline, "--at", hex(self.zxid)]


class Archive:
    """One backup location. `writer` is `command` for `zooid backup`, or `pinned` or `any` for continuous backup."""

    def __init__(self, folder: str, writer: str) -> None:
        self.place, self.writer = os.path.join(folder, "backup"), writer
        self.points: list[Point] = []
        self.inspector = Server(os.path.join(folder, "inspector"), "z", SETTINGS, sid=1)
        self.restores_by_time = 0

    def settings(self) -> dict[str, str]:
        if self.writer == "command":
            return {}
        return {"backup.place": self.place, "backup.intervalInSeconds": "1",
                "backup.member": "1" if self.writer == "pinned" else "any"}

    def run(self, *words: str, **options: Any) -> subprocess.CompletedProcess[str]:
        return zooid(*words, "--backup", self.place, **options)

    def back_up(self, site: Site, *words: str) -> dict[str, Any]:
        member = site.members[0]
        done = self.run("backup", "-c", member.config, "--json", *words, clock_offset_s=site.clock_offset_s, on=member)
        result: dict[str, Any] = json.loads(done.stdout)
        return result

    def record(self, site: Site, state: State) -> Point:
        """Waits until the backup is reported to include `state`. From then on, that must be true."""
        if self.writer == "command":
            eventually(lambda: int(self.back_up(site)["zxid"], 16) >= state.zxid, "the backup reaches the last write")
        else:
            await_fresh_backup(site)
        timelines = json.loads(self.run("backup", "list", "--json").stdout)["timelines"]
        for line in reversed(timelines):
            for end in line["restorable"][-1:]:
                time_ms = None if site.clock_offset_s else min(end["to_ms"], int(time.time() * 1000))
                point = Point(line["timeline"], int(end["to_zxid"], 16), time_ms, state.copy())
                if point.zxid >= state.zxid and self.restore(*point.options) == (state.stamp, state.tree):
                    self.points.append(point)
                    return point
        raise Failure(f"the backup of {site.name} is reported as current, but no timeline has {state.zxid:#x}: {timelines}")

    def try_restore(self, *words: str) -> tuple[bytes, Tree] | str:
        """Restores into a scratch directory. Returns the stamp and the tree that a server has on it, or the error."""
        server = self.inspector
        shutil.rmtree(server.data)
        done = self.run("restore", "--exact", "--data-dir", server.data, *words, code=None)
        os.makedirs(server.data, exist_ok=True)
        if done.returncode:
            same(done.returncode, 1, f"the exit code of a restore that says {done.stderr}")
            return done.stderr
        server.start()
        eventually(server.mode, "a server starts on the restored data")
        with session(server) as client:
            found = client.get("/stamp") if client.exists("/stamp") else b"", read_tree(client)
        server.kill()
        return found

    def restore(self, *words: str) -> tuple[bytes, Tree]:
        found = self.try_restore(*words)
        if isinstance(found, str):
            raise Failure(f"restore {' '.join(words)}: {found}")
        return found

    def check_point(self, point: Point) -> None:
        same(self.restore(*point.options), (point.state.stamp, point.state.tree), f"the restore of {point.options}")

    def check_time(self, point: Point) -> None:
        """A restore by time may refuse, but must not pick another state."""
        if point.time_ms is not None:
            at = datetime.fromtimestamp(point.time_ms // 1000, UTC).strftime(f"%Y-%m-%dT%H:%M:%S.{point.time_ms % 1000:03}Z")
            found = self.try_restore("--timeline", point.timeline, "--at", at)
            if isinstance(found, str):
                require(re.search("is ambiguous|cannot restore", found), found)
            else:
                same(found, (point.state.stamp, point.state.tree), f"the restore of {point.timeline} at {at}")
                self.restores_by_time += 1

    def check_latest(self, point: Point, standby_stamp: bytes) -> None:
        """A restore without options yields `point`, or asks for a timeline. It never yields an abandoned state."""
        found = self.try_restore()
        if isinstance(found, str):
            # With continuous backup, the standby's timeline is as current as the primary's.
            require(f"--timeline {point.timeline if self.writer == 'command' else ''}" in found, found)
        elif self.writer == "command" or found[0] != standby_stamp:
            same(found, (point.state.stamp, point.state.tree), "the restore of the latest state")

    def damaged(self) -> list[str]:
        report = self.run("backup", "verify", "--json", code=None)
        result = json.loads(report.stdout)
        same(report.returncode, int(bool(result["problems"])), f"the exit code of verify with {result}")
        names: list[str] = result["damaged"]
        return names


def await_fresh_backup(site: Site) -> None:
    """Waits until a member reports a restorable point after the last acknowledged write."""
    for member in site.members:
        with session(member):
            pass
    written = time.time()

    def is_fresh(member: Server) -> bool:
        time.sleep(METRICS_POLL_INTERVAL_S)
        asked = time.time()
        return asked - backup_age_s(member) > written + CLAIM_MARGIN_S
    eventually(lambda: any(is_fresh(member) for member in site.members), f"{site.name} reports a current backup")
