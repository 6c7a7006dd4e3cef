"""Compares the startup and the tools of two builds, such as before and after a change of the release profile.

The builds take turns on the same data. Use an idle machine. `interop/run bench pair` compares their requests."""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable

from harness.expect import DEADLINE_S, same
from harness.process import kill_all
from harness.server import ZOOID, Server

Measure = Callable[[str], float]
"""Returns the seconds that a binary needs for a fixed amount of work."""


def timed(binary: str, *arguments: str) -> float:
    start = time.monotonic()
    subprocess.run([binary, *arguments], stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - start


class Workloads:
    """A data directory with its backup, and the work that is measured."""

    def __init__(self, folder: str, baseline: str, nodes: int) -> None:
        self.baseline = baseline
        self.backup = f"{folder}/backup"
        self.scratch = f"{folder}/scratch"
        # Without a snapshot, the backup and the log have every node's transaction.
        with self.server(baseline, f"{folder}/source", snapCount=4 * nodes) as source:
            fill = ["fill", "--keys", str(nodes), "--per-parent", "1000", "--json", "--server", source.connect_string]
            same(json.loads(subprocess.check_output([baseline, "bench", *fill], timeout=DEADLINE_S))["errors"], 0, "failed requests")
            source.stop()
        self.data = source.data
        timed(baseline, "backup", "--backup", self.backup, "--data-dir", self.data)

    @staticmethod
    def server(binary: str, folder: str, **settings: object) -> Server:
        server = Server(folder, "z", settings)
        server.binary = binary
        return server

    def startup(self, binary: str) -> float:
        server = self.server(binary, self.scratch)
        shutil.copytree(self.data, server.data)
        os.sync()
        start = time.monotonic()
        with server:
            return time.monotonic() - start

    def measures(self) -> dict[str, Measure]:
        return {
            "startup": self.startup,
            "restore": lambda binary: timed(binary, "restore", "--backup", self.backup, "--data-dir", self.scratch),
            "txnlog": lambda binary: timed(binary, "txnlog", self.data),
        }

    def compare(self, measure: Measure, rounds: int) -> str:
        old: list[float] = []
        new: list[float] = []
        turns = [(self.baseline, old), (ZOOID, new)]
        for _ in range(rounds):
            for binary, samples in turns:
                samples.append(measure(binary))
                shutil.rmtree(self.scratch, ignore_errors=True)
            turns.reverse()
        speeds = [before / after for before, after in zip(old, new, strict=True)]
        medians = "".join(f"{statistics.median(values):12.3f}" for values in (old, new, speeds))
        return f"{medians}   {min(speeds):.2f} to {max(speeds):.2f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", required=True, type=os.path.abspath, help="the binary to compare $ZOOID with")
    parser.add_argument("--nodes", type=int, default=1_000_000, help="the size of the data for startup, restore and txnlog")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--only", choices=["startup", "restore", "txnlog"], help="one measure, for more rounds on a noisy machine")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="zooid-builds-") as folder:
        try:
            workloads = Workloads(folder, options.baseline, options.nodes)
            print("Medians:")
            print(f"{'':8}{'baseline, s':>12}{'this, s':>12}{'speed':>12}   range")
            for name, measure in workloads.measures().items():
                if options.only in (None, name):
                    print(f"{name:8}{workloads.compare(measure, options.rounds)}", flush=True)
        finally:
            kill_all()


if __name__ == "__main__":
    main()
