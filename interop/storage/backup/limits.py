"""Measures the cost of continuous backup and the speed of a restore. Use an idle machine and a release binary.

`restore` needs 10 GB in TMPDIR for ten million transactions."""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from typing import Any

from harness.ensemble import SETTINGS
from harness.expect import eventually, require
from harness.process import kill_all
from harness.server import REPO, ZOOID, Server

from .tool import Place, newest_checkpoint

TICKS = os.sysconf("SC_CLK_TCK")
ROUNDS = 3
"""With the archive and without, in turn: the median counts."""


def production_server(folder: str, **settings: str) -> Server:
    """One server with the settings of an operator rather than of a test."""
    return Server(folder, "z", {**SETTINGS, "snapCount": 1_000_000, "preAllocSize": 65536, **settings}, sid=1)


def begin(server: Server) -> None:
    server.start()
    # A long log is read first.
    eventually(server.mode, lambda: f"it serves: {server.log_tail()}", deadline_s=1800)


def cpu_seconds(server: Server, name: str) -> float:
    """The CPU time of the server's threads with this name."""
    used = 0
    tasks = f"/proc/{server.child.pid}/task"
    for task in os.listdir(tasks):
        with open(f"{tasks}/{task}/stat") as file:
            head, _, rest = file.read().rpartition(")")
        if name in head.partition("(")[2]:
            used += sum(int(word) for word in rest.split()[11:13])
    return used / TICKS


def bench(server: Server, rate: int, seconds: int) -> dict[str, Any]:
    """Writes at fixed times, and what they took."""
    command = [ZOOID, "bench", "set", "--json", "--server", f"127.0.0.1:{server.port}", "--rate", str(rate),
               "--seconds", str(seconds), "--connections", "64"]
    said: dict[str, Any] = json.loads(subprocess.check_output(command, text=True))
    return said


def archive(options: argparse.Namespace, folder: str) -> str:
    """The same load with the archive and without."""
    p99: dict[bool, list[float]] = {True: [], False: []}
    cores, rates, behind = [], [], []
    for number in range(2 * ROUNDS):
        archives = number % 2 == 0
        place = os.path.join(options.place or folder, f"backup-{number}")
        settings = {"backup.place": place, "backup.intervalInSeconds": "1"} if archives else {}
        server = production_server(os.path.join(folder, f"server-{number}"), **settings)
        begin(server)
        before, start = cpu_seconds(server, "backup"), time.monotonic()
        said = bench(server, options.rate, options.seconds)
        cores.append((cpu_seconds(server, "backup") - before) / (time.monotonic() - start))
        if archives:
            zxid, at = server.zxid(), time.monotonic()
            eventually(lambda zxid=zxid, place=place: archived(place) >= zxid, f"0x{zxid:x} is archived")
            behind.append(time.monotonic() - at)
        else:
            cores.pop()
        p99[archives].append(said["latency_us"]["p99"] / 1000)
        rates.append(said["rate"])
        server.stop()
    with_it, without = statistics.median(p99[True]), statistics.median(p99[False])
    return (f"archive: {statistics.median(rates):.0f} writes a second, {statistics.median(cores):.2f} cores for the archive, "
            f"{max(behind):.1f} s behind at the end; p99 {with_it:.2f} ms with it, {without:.2f} ms without")


def archived(place: str) -> int:
    """The last transaction in the checkpoint of a directory."""
    return int(newest_checkpoint(place).get("zxid", "0"), 16)


def measured(command: list[str]) -> tuple[float, float]:
    """Seconds and MB of memory at most that a command took."""
    start = time.monotonic()
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    require(process.returncode == 0, f"{' '.join(command)} ended with {process.returncode}")
    return time.monotonic() - start, usage.ru_maxrss / 1000


def restore(options: argparse.Namespace, folder: str) -> str:
    """From a backup to a server that answers."""
    source, restored = os.path.join(folder, "source"), os.path.join(folder, "server", "data")
    place = Place(os.path.join(folder, "backup"))
    subprocess.run(["cargo", "run", "--quiet", "--release", "-p", "zooid-microbench", "--example", "replay", "--", "make",
                    source, str(options.nodes), str(options.transactions)], check=True, cwd=REPO)
    backup_s, backup_mb = measured(place.command("backup", "--data-dir", source))
    server = production_server(os.path.join(folder, "server"))
    os.remove(os.path.join(restored, "myid"))
    restore_s, restore_mb = measured(place.command("restore", "--at", "latest", "--data-dir", restored))
    start = time.monotonic()
    begin(server)
    start_s = time.monotonic() - start
    server.stop()
    rate = options.transactions / (restore_s + start_s)
    return (f"restore: {options.nodes} nodes and {options.transactions} transactions: {rate:.0f} transactions a second "
            f"until the server answers ({restore_s:.1f} s for the files with {restore_mb:.0f} MB of memory, {start_s:.1f} s "
            f"to start); the backup took {backup_s:.1f} s and {backup_mb:.0f} MB")


def main() -> None:
    words = argparse.ArgumentParser(description=__doc__)
    kinds = words.add_subparsers(required=True)
    of_archive = kinds.add_parser("archive")
    of_archive.set_defaults(run=archive)
    of_archive.add_argument("--rate", type=int, default=50_000)
    of_archive.add_argument("--seconds", type=int, default=20)
    of_archive.add_argument("--place", help="a folder on another disk, as a backup has one: by default both share it")
    of_restore = kinds.add_parser("restore")
    of_restore.set_defaults(run=restore)
    of_restore.add_argument("--nodes", type=int, default=1_000_000)
    of_restore.add_argument("--transactions", type=int, default=10_000_000)
    options = words.parse_args()
    with tempfile.TemporaryDirectory(prefix="zooid-limits-") as folder:
        try:
            print(options.run(options, folder))
        finally:
            kill_all()


if __name__ == "__main__":
    main()
