"""Compares what Java, Go and kazoo clients see on Zooid and on Apache ZooKeeper during short disturbances.

It prints a Markdown table, and fails if Zooid breaks a guarantee of docs/reference/availability.md. It needs root, and takes about
seven minutes. Run it on an idle machine with a release build.
"""

import argparse
import dataclasses
import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from harness import namespaces
from harness.expect import describe, note

from .disturbances import DISTURBANCES
from .scenario import prepare_network
from .targets import NAMES
from .trial import LOCK_WAIT_S, Outcome, measure

COLUMNS = ("disconnected", "expired", "longest read (s)", "elections", "lock free after (s)")


def run_child(row: str, kind: str, folder: str) -> None:
    try:
        prepare_network()
        print(json.dumps(dataclasses.asdict(measure(DISTURBANCES[row], kind, folder))))
    except Exception as error:
        sys.exit(describe(error))


def run_isolated(row: str, kind: str, keep: bool) -> tuple[Outcome | None, list[str]]:
    """Runs a row in its own namespaces. Returns the outcome, if the row ran to its end, and the failures."""
    folder = tempfile.mkdtemp(prefix=f"zooid-parity-{row}-{kind}-")
    prefix, environment = namespaces.unshare(namespaces.DEFAULT_OPTIONS)
    command = [*prefix, sys.executable, "-m", __spec__.name, "--child", row, kind, folder]
    child = subprocess.run(command, env=environment, capture_output=True, text=True)
    outcome, failures = None, [child.stderr.strip()]
    if child.returncode == 0:
        outcome = Outcome(**json.loads(child.stdout))
        failures = outcome.violations(DISTURBANCES[row]) if kind == "z" else []
    progress = f"{NAMES[kind]}, {row}: {' | '.join(cells(outcome))}"
    if failures or keep:
        note("; ".join([progress, *failures, f"logs are in {folder}"]))
    else:
        note(progress)
        shutil.rmtree(folder)
    return outcome, failures


def cells(outcome: Outcome | None) -> list[str]:
    if outcome is None:
        return ["n/a"] * (len(COLUMNS) - 1) + [""]
    held_s = outcome.lock_held_s
    lock = "" if held_s is None else f"{held_s:.0f}" if held_s < LOCK_WAIT_S else f"over {LOCK_WAIT_S}"
    longest_read = f"{outcome.longest_read_ms / 1000:.1f}"
    return [str(len(outcome.disconnected)), str(len(outcome.expired)), longest_read, str(outcome.elections), lock]


def table_line(row: str, outcomes: list[Outcome | None]) -> str:
    disturbance = DISTURBANCES[row]
    clients = max(outcome.clients if outcome else 0 for outcome in outcomes)
    figures = (" / ".join(value or "n/a" for value in values) if any(values) else "" for values in zip(*map(cells, outcomes)))
    return f"| {disturbance.title} | {', '.join(map(str, disturbance.timeouts_s))} | {clients} | {' | '.join(figures)} |"


def parse_options() -> argparse.Namespace:
    rows = list(DISTURBANCES)
    parser = argparse.ArgumentParser(prog="interop/run availability parity", description=__doc__)
    parser.add_argument("--kinds", default="zj", choices=["z", "j", "zj"], help="z is Zooid, j is Apache ZooKeeper")
    parser.add_argument("--rows", nargs="+", default=rows, choices=rows, metavar="ROW", help=", ".join(rows))
    parser.add_argument("--jobs", type=int, default=4, help="how many ensembles run at a time")
    parser.add_argument("--keep", action="store_true", help="also keep the logs of the rows that pass")
    parser.add_argument("--child", nargs=3, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    return options


def main() -> None:
    options = parse_options()
    if options.child:
        return run_child(*options.child)
    runs = [(row, kind) for row in options.rows for kind in options.kinds if kind == "z" or not DISTURBANCES[row].is_zooid_only]
    concurrent = [(row, kind) for row, kind in runs if not DISTURBANCES[row].is_exclusive]
    with ThreadPoolExecutor(options.jobs) as pool:
        results = dict(zip(concurrent, pool.map(lambda run: run_isolated(*run, options.keep), concurrent)))
    results |= {run: run_isolated(*run, options.keep) for run in runs if run not in results}

    servers = " / ".join(NAMES[kind] for kind in options.kinds)
    print(f"{servers}: up to {options.jobs} ensembles at a time ({os.cpu_count()} cores, load average {os.getloadavg()[1]:.1f}).\n")
    print(f"| disturbance | T (s) | clients | {' | '.join(COLUMNS)} |\n|{'---|' * (3 + len(COLUMNS))}")
    outcomes = {run: outcome for run, (outcome, _) in results.items()}
    for row in options.rows:
        print(table_line(row, [outcomes.get((row, kind)) for kind in options.kinds]))
    if failed := [f"{row} on {NAMES[kind]}" for (row, kind), (_, failures) in results.items() if failures]:
        sys.exit(f"FAIL: {', '.join(failed)}")


if __name__ == "__main__":
    main()
