"""Plays operators' habits on Apache ZooKeeper, on ZOOID_RELEASED and on ZOOID, and prints a Markdown table of the results.

Wrong results are bold. The exit code is 1 if ZOOID has one, or if a habit could not be played."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import namespaces, process
from harness.expect import describe, note
from harness.server import REFERENCE, ZOOID

from . import habit_access, habit_cases, habit_credentials, habit_data
from .actions import RELEASED
from .habit_cases import Outcome
from .habit_sites import JavaSite, ZooidSite

HABITS = habit_cases.HABITS | habit_data.HABITS | habit_access.HABITS | habit_credentials.HABITS
COLUMNS = {"j": f"ZooKeeper {REFERENCE}", "r": "last release", "z": "this build"}
NOT_APPLICABLE, NOT_PLAYED = Outcome("n/a", False), Outcome("not played", False)


def play(name: str, kind: str, logs: Path) -> int:
    """Plays one habit in new namespaces, and prints its outcome as JSON."""
    namespaces.enter()
    try:
        print(json.dumps(HABITS[name].play(JavaSite(logs) if kind == "j" else ZooidSite(logs, RELEASED if kind == "r" else ZOOID))))
    except Exception as error:
        note(f"{name} on {COLUMNS[kind]}: {describe(error)}")
        return 1
    finally:
        process.kill_all()
    return 0


def outcome(name: str, kind: str, keep: bool) -> Outcome:
    if kind == "j" and not HABITS[name].applies_to_java:
        return NOT_APPLICABLE
    logs = tempfile.mkdtemp(prefix=f"zooid-habit-{name}-{kind}-")
    done = subprocess.run([sys.executable, "-m", "quorum.soak.habits", name, "--kinds", kind, "--play-in", logs], stdout=subprocess.PIPE)
    result = Outcome(*json.loads(done.stdout)) if done.returncode == 0 else NOT_PLAYED
    if keep or result is NOT_PLAYED or (kind == "z" and not result.is_right):
        note(f"logs: {logs}")
    else:
        shutil.rmtree(logs)
    return result


def has_failed(name: str, row: dict[str, Outcome]) -> bool:
    is_excused = HABITS[name].is_limit and not any(one.is_right for one in row.values())
    return NOT_PLAYED in row.values() or ("z" in row and not row["z"].is_right and not is_excused)


def main() -> int:
    parser = argparse.ArgumentParser(prog="interop/run soak habits", description=__doc__)
    parser.add_argument("habits", nargs="*", metavar="HABIT", help=f"default: all of {', '.join(HABITS)}")
    parser.add_argument("--kinds", default="jrz", help="j is Apache ZooKeeper, r is ZOOID_RELEASED, and z is ZOOID (default: jrz)")
    parser.add_argument("--jobs", type=int, default=2, help="how many ensembles run at once (default: 2)")
    parser.add_argument("--keep", action="store_true", help="keep the logs of all runs")
    parser.add_argument("--play-in", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    names, kinds = options.habits or list(HABITS), options.kinds
    if unknown := {*names} - {*HABITS} | {*kinds} - {*COLUMNS}:
        parser.error(f"unknown habits or kinds: {', '.join(sorted(unknown))}")
    if "r" in kinds and not os.path.isfile(RELEASED):
        parser.error("set ZOOID_RELEASED to the absolute path of a released zooid binary, or omit r from --kinds")
    if options.play_in:
        return play(names[0], kinds, options.play_in)
    print("| habit |", " | ".join(COLUMNS[kind] for kind in kinds), "|\n" + "|---" * (len(kinds) + 1) + "|", flush=True)
    failed = []
    with ThreadPoolExecutor(options.jobs) as pool:
        runs = {name: {kind: pool.submit(outcome, name, kind, options.keep) for kind in kinds} for name in names}
        for name in runs:
            row = {kind: run.result() for kind, run in runs[name].items()}
            cells = [one.text if one.is_right or one is NOT_APPLICABLE else f"**{one.text}**" for one in row.values()]
            print(f"| {HABITS[name].title}{' (a known limit)' * HABITS[name].is_limit} |", " | ".join(cells), "|", flush=True)
            failed += [name] * has_failed(name, row)
    if failed:
        note(f"failed: {' '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
