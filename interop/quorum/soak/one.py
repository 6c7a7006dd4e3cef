"""Runs one seed or one plan, in its own namespaces."""

import argparse
import dataclasses
import itertools
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from harness import freezer, namespaces, process
from harness.expect import describe

from .actions import RELEASED
from .deployment import Deployment
from .host import FILES
from .ledger import OK
from .plan import Plan, Step, profile_of, rounds_of
from .planted import plant
from .soak import Soak
from .starvation import Starvation


def run(site: Deployment, rounds: Iterable[list[Step]], seconds: float, continue_after: list[str]) -> bool:
    """Runs rounds until one fails or the time is over, and prints a line for each."""
    start, played = time.monotonic(), Plan(site.profile, [])
    try:
        soak = Soak(site, plant)
    except Exception as error:
        print(f"violation of setup: {describe(error)}")
        return False
    passed, starvation = True, Starvation()
    for steps in rounds:
        played.rounds.append(steps)
        (site.logs / "plan.json").write_text(played.to_json())
        alone = Plan(dataclasses.replace(site.profile, voters=len(site.members)), [steps])
        starvation.take()
        try:
            soak.run_round(steps)
        except Exception as error:
            soak.violations.append(("round", describe(error)))
        print(f"round {len(played.rounds)} at {time.monotonic() - start:.0f} s: {', '.join(step.name for step in steps)}")
        for check, text in soak.violations:
            print(f"violation of {check}: {text}")
        if soak.violations:
            passed = False
            print(f"machine: load {os.getloadavg()[0]:.1f}, {starvation.take()}")
            print(f"replay this round: interop/run soak one --plan '{alone.to_json()}'")
            print(f"replay all rounds: interop/run soak one --plan {site.logs}/plan.json")
        if any(check not in continue_after for check, _ in soak.violations) or time.monotonic() - start > seconds:
            break
    # The CPU time includes only children that have ended.
    process.kill_all()
    codes = [write.code for write in soak.ledger.writes]
    totals = {"seconds": round(time.monotonic() - start), "cpu_seconds": round(sum(os.times()[:4])), "rounds": len(played.rounds)}
    totals["checked_stops"] = len(site.journal.stops)
    totals |= Counter("acknowledged" if code == OK else "refused" if code else "unanswered" for code in codes)
    print("totals:", json.dumps(totals | Counter(step.action for steps in played.rounds for step in steps)))
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(prog="interop/run soak one", description=__doc__)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--seed", type=int)
    source.add_argument("--plan", help="the JSON or the file that a failing round has printed")
    parser.add_argument("--rounds", type=int, help="stop after this many rounds")
    parser.add_argument("--minutes", type=float, default=math.inf, help="start no round after this time")
    parser.add_argument("--continue-after", default="", metavar="CHECK,...", help="these checks fail the run, but do not end it")
    parser.add_argument("--keep", action="store_true", help="keep the logs and files of a passing run too")
    options = parser.parse_args()
    freezer.start_guard()
    os.environ["PYTHONUNBUFFERED"] = "1"
    namespaces.enter()
    # The first process of a PID namespace gets only the signals that it handles.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if options.plan:
        plan = Plan.from_json(options.plan if options.plan.startswith("{") else Path(options.plan).read_text())
        profile, rounds = plan.profile, iter(plan.rounds)
    else:
        profile, rounds = profile_of(options.seed), rounds_of(options.seed, bool(RELEASED))
    logs = Path(tempfile.mkdtemp(prefix="zooid-soak-"))
    print(f"{profile}\nlogs: {logs}")
    rounds = itertools.islice(rounds, options.rounds)
    site = Deployment(profile, logs)
    passed = run(site, rounds, 60 * options.minutes, options.continue_after.split(","))
    process.kill_all()
    for limit in site.memory_limits:
        limit.remove()
    if passed and not options.keep:
        shutil.rmtree(logs)
    else:
        subprocess.run(["tar", "-czSf", logs / "files.tar.gz", "--exclude=zooid.reserve", "-C", FILES, "."], check=True)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
