"""Runs consecutive seeds for a given time, several at once, and prints each failure and the totals."""

import argparse
import itertools
import json
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from harness import process
from harness.process import Process

MAX_FAILURES = 10
"""No further seed starts after this many, because each keeps its files."""
OVERRUN_TIMEOUT_S = 600
"""How long a run may take to finish its last round."""


class Run(Process):
    """The program `one`, with its output and logs in `folder`."""

    def __init__(self, folder: str, *arguments: object) -> None:
        super().__init__(folder)
        os.makedirs(folder, exist_ok=True)
        # The output is appended, so an earlier run of this seed would count in the report and the totals.
        Path(self.log_file).unlink(missing_ok=True)
        self.started = time.monotonic()
        self.launch([sys.executable, "-m", "quorum.soak.one", *map(str, arguments)], env=os.environ | {"TMPDIR": folder})

    @property
    def log_file(self) -> str:
        return os.path.join(self.folder, "output.log")

    def lines(self, prefix: str) -> list[str]:
        """The rest of each line of the output that starts with `prefix`."""
        return [line.removeprefix(prefix) for line in self.log().splitlines() if line.startswith(prefix)]


def finish(run: Run, totals: Counter[str]) -> None:
    passed, verdict = run.child.poll() == 0, "failed" if run.ended() else "hangs"
    run.kill()
    totals["passed" if passed else "failed"] += 1
    for line in run.lines("totals: "):
        totals.update(json.loads(line))
    print(f"ok {run} ({len(run.lines('round '))} rounds)" if passed else f"FAIL {run}: {verdict}\n{run.log()}", flush=True)
    if passed:
        shutil.rmtree(run.folder)


def main() -> int:
    parser = argparse.ArgumentParser(prog="interop/run soak seeds", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="the first seed (default: random)")
    parser.add_argument("--minutes", type=float, default=60, help="the duration of the whole run (default: 60)")
    parser.add_argument("--minutes-per-seed", type=float, default=20, help="how long each ensemble ages (default: 20)")
    parser.add_argument("--jobs", type=int, default=1, help="how many seeds run at once (default: 1)")
    parser.add_argument("--logs", help="where failing seeds keep their logs (default: a temporary directory)")
    parser.add_argument("--continue-after", default="", metavar="CHECK,...", help="these checks fail a seed, but do not end it")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logs = os.path.abspath(options.logs or tempfile.mkdtemp(prefix="zooid-soak-"))
    seeds, end = itertools.count(options.seed), time.monotonic() + 60 * options.minutes
    running: list[Run] = []
    totals: Counter[str] = Counter()
    try:
        while (minutes := min(options.minutes_per_seed, (end - time.monotonic()) / 60)) > 0 or running:
            if minutes > 0 and len(running) < options.jobs:
                seed = next(seeds)
                running.append(Run(f"{logs}/seed-{seed}", "--seed", seed, "--minutes", minutes, "--continue-after", options.continue_after))
            time.sleep(1)
            for run in list(running):
                if run.ended() or time.monotonic() - run.started > 60 * options.minutes_per_seed + OVERRUN_TIMEOUT_S:
                    running.remove(run)
                    finish(run, totals)
            if totals["failed"] >= MAX_FAILURES:
                end = 0
    finally:
        process.kill_all()
        passed, failed = totals.pop("passed", 0), totals.pop("failed", 0)
        print(f"totals: {json.dumps(totals)}\n{passed} passed, {failed} failed")
    return 0 if passed and not failed else 1


if __name__ == "__main__":
    sys.exit(main())
