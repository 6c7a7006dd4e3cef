"""Checks that the continuous backup is complete, and that restores equal the ledger."""

import json
import random
import shutil
from collections.abc import Iterator
from typing import Any, NamedTuple

from .deployment import BACKUP_KEY, Deployment
from .host import FILES
from .journal import within
from .ledger import ROOT, Ledger, Node, differences

INTERVAL_S = 5
"""The default of `backup.intervalInSeconds`."""
CATCH_UP_TIMEOUT_S = 6 * INTERVAL_S


class Point(NamedTuple):
    zxid: int
    time: float


def location(site: Deployment) -> list[object]:
    return ["--backup", site.backup, *["--key-file", BACKUP_KEY] * site.profile.encrypted_backup]


def latest_point(site: Deployment) -> Point:
    timelines = site.report("backup", "list", *location(site)).get("timelines", [])
    ranges = [one for timeline in timelines for one in timeline["restorable"]]
    return max((Point(int(one["to_zxid"], 16), one["to_ms"] / 1000) for one in ranges), default=Point(0, 0))


def completeness(site: Deployment, ledger: Ledger) -> Iterator[str]:
    def is_complete() -> bool:
        timelines[:] = site.report("backup", "list", *location(site))["timelines"]
        ends = [int(one["to_zxid"], 16) for timeline in timelines for one in timeline["restorable"]]
        return len(timelines) == len(ends) == expected and not any(one["gaps"] for one in timelines) and max(ends) >= ledger.last_zxid

    timelines: list[Any] = []
    expected = 1 + site.recoveries
    if not within(CATCH_UP_TIMEOUT_S, is_complete, interval_s=1.5):
        yield f"after {CATCH_UP_TIMEOUT_S} s, the backup is not {expected} gapless timelines up to {ledger.last_zxid:#x}: {timelines}"
    site.zooid("backup", "verify", *location(site))


def restores(site: Deployment, ledger: Ledger, rng: random.Random) -> Iterator[str]:
    """Restores one point of the whole run, and one of this round."""
    recent = [write for write in ledger.history if write.answered_at >= site.journal.round_start]
    folder = FILES / "restored"
    for zxid in (rng.choice(writes).zxid for writes in (ledger.history, recent) if writes):
        shutil.rmtree(folder, ignore_errors=True)
        site.zooid("restore", *location(site), "--at", hex(zxid), "--data-dir", folder)
        nodes = map(json.loads, site.zooid("show", "--recursive", "--json", ROOT, "--data-dir", folder, quiet=True).splitlines())
        tree = {node["path"]: Node(node["text"], node["version"], int(node["czxid"], 16), int(node["mzxid"], 16)) for node in nodes}
        yield from differences(f"the restore of {zxid:#x}", tree, ledger.tree_at(zxid))
