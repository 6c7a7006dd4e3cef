"""Measures what a round of the continuous backup costs MinIO, at first and after a week, with versioning and with Object Lock.

A week has 120,960 rounds. To save their time, one object that was deleted through S3 is copied within MinIO's data directory.
This needs 2 GB in TMPDIR, and takes about ten minutes."""

import argparse
import contextlib
import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, require
from harness.process import kill_all
from harness.server import Server

from .aged_bucket import SEGMENTS_PER_DAY
from .faults import Door
from .storage import BUCKET, Storage, environment, replace_environment

ROUNDS = 60
"""They include one periodic listing of the timeline."""
WARM_UP_ROUNDS = 70
"""Until then, a new writer lists more often, and runs its first retention pass."""
LIVE_CHECKPOINTS = 1200
"""Retention leaves at most about this many."""
MERGED_SEGMENTS = 120
MAX_LINKS = 50_000
SETTINGS = {
    "versioning": ("versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
    "Object Lock": ("object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
                    "<Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"),
}


class Trial:
    """A sole voter that commits a write in each round, and its bucket."""

    def __init__(self, storage: Storage, door: Door, server: Server) -> None:
        self.storage, self.door, self.server = storage, door, server
        self.root = Path(storage.folder, "data", BUCKET)
        self.rounds = 0
        door.policy = lambda method, path, _: self.count(method, path)

    def count(self, method: str, path: str) -> None:
        self.rounds += method == "PUT" and "/checkpoints-2/" in path

    def run(self, rounds: int) -> None:
        client = self.server.client()
        for _ in range(rounds):
            client.call(wire.SET, wire.set_data("/", b"x"))
            self.await_checkpoint()

    def await_checkpoint(self) -> None:
        done = self.rounds
        eventually(lambda: self.rounds > done, self.server.log_tail)

    def usage(self) -> tuple[float, float, float]:
        """Returns the requests so far, and MinIO's CPU time in ms and written KiB."""
        process = Path(f"/proc/{self.storage.child.pid}")
        cpu_ns = sum(int((task / "schedstat").read_text().split()[0]) for task in (process / "task").iterdir())
        written = int((process / "io").read_text().split("wchar:")[1].split()[0])
        return self.door.requests.total(), cpu_ns / 1e6, written / 1024

    def measure(self) -> str:
        """Returns the usage per round, and the CPU time of a listing of all names, as in the hourly retention pass."""
        before = self.usage()
        self.run(ROUNDS)
        after = self.usage()
        self.storage.names("zk/archive-1/")
        cells = [(end - start) / ROUNDS for start, end in zip(before, after, strict=True)] + [(self.usage()[1] - after[1]) / 1000]
        return " | ".join(f"{it:.1f}" for it in cells)

    def deleted(self, name: str) -> bytes:
        """Deletes an object, and returns MinIO's file with its version and the delete marker."""
        self.storage.remove(name)
        return (self.root / name / "xl.meta").read_bytes()

    def copy(self, contents: bytes, names: list[str]) -> None:
        for index, name in enumerate(names):
            path = self.root / name / "xl.meta"
            path.parent.mkdir(parents=True)
            if index % MAX_LINKS == 0:
                path.write_bytes(contents)
                original = path
            else:
                path.hardlink_to(original)

    def add_checkpoints(self, count: int) -> None:
        names = self.storage.names("zk/checkpoints-2/")
        directory, live = names[0].rsplit("/", 3)[0], (self.root / names[0] / "xl.meta").read_bytes()
        deleted = [self.deleted(name) for name in names]
        digits = (f"{2**64 - 1 - sequence:016x}" for sequence in range(len(names), count))
        added = [f"{directory}/{it[:12]}/{it[12:14]}/{it[14:]}-00000000" for it in digits]
        self.copy(deleted[0], added[:-LIVE_CHECKPOINTS])
        self.copy(live, added[-LIVE_CHECKPOINTS:])

    def add_segments(self, count: int) -> None:
        """Adds merged segments, and the short ones that they have replaced. They are in epoch 0, before the server's."""
        directory = self.storage.names("zk/archive-1/")[0].rpartition("/")[0]

        def name(after: int, last: int) -> str:
            return f"{directory}/log.{after + 1:016x}.{after:016x}-{last:016x}.20260101T000000000Z-20260101T000000000Z.00000000-00000000.zst"

        self.storage.put("sample", b"x")
        self.copy((self.root / "sample/xl.meta").read_bytes(), [name(it, it + MERGED_SEGMENTS) for it in range(0, count, MERGED_SEGMENTS)])
        self.copy(self.deleted("sample"), [name(it, it + 1) for it in range(count)])


def measure(folder: str, kind: str, days: int) -> list[str]:
    with contextlib.ExitStack() as cleanup:
        storage = Storage(f"{folder}/storage", has_object_lock=kind == "Object Lock")
        cleanup.callback(storage.kill)
        storage.start()
        setting, body = SETTINGS[kind]
        storage.request("PUT", "", body.encode(), **{setting: ""})
        door = Door(storage.port, seed=0)
        cleanup.callback(door.shutdown)
        settings = {"backup.location": f"s3://{BUCKET}/zk", "backup.intervalInSeconds": 1, "standaloneEnabled": "false"}
        ensemble = Ensemble("z", f"{folder}/member", settings)
        [server] = ensemble.members
        replace_environment(server, environment(door.port))
        cleanup.enter_context(ensemble)
        trial = Trial(storage, door, server)
        trial.run(WARM_UP_ROUNDS)
        rows = [f"| {kind} | none | {trial.measure()} |"]
        for added, add in (("checkpoints", trial.add_checkpoints), ("checkpoints and segments", trial.add_segments)):
            server.pause()
            add(days * SEGMENTS_PER_DAY)
            server.resume()
            trial.run(2)
            rows.append(f"| {kind} | {added} of {days} days | {trial.measure()} |")
        require("continuous backup failed" not in server.log(), server.log_tail)
        return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--days", type=int, default=7)
    days = parser.parse_args().days
    # MinIO's background scan of all objects would count as the cost of a round.
    os.environ["MINIO_SCANNER_SPEED"] = "slowest"
    with tempfile.TemporaryDirectory(prefix="zooid-versions-") as folder, ThreadPoolExecutor() as pool:
        try:
            tables = list(pool.map(lambda kind: measure(f"{folder}/{SETTINGS[kind][0]}", kind, days), SETTINGS))
        finally:
            kill_all()
        print("| bucket | earlier objects | requests per round | MinIO's CPU time (ms) | written by MinIO (KiB) | CPU time of a full listing (s) |")
        print("|---|---|--:|--:|--:|--:|", *(row for table in tables for row in table), sep="\n", flush=True)


if __name__ == "__main__":
    main()
