"""Draws the steps of each scenario from its seed, and runs them.

`-m slow` runs random scenarios. In each, every kind of step occurs `--rounds` times (default 3). Environment:

    SEEDS    the number of scenarios (default 20); with `--seed`, their seeds are consecutive
    WRITER   command, pinned or any; by default it depends on the seed
    STEPS    steps instead of a random sequence, such as "clock jump,restore"
"""

import glob
import os
import random
import time

import pytest

from harness.expect import note, require
from harness.plugin import full

from .scenario import STEPS, Scenario

WRITERS = ("command", "pinned", "any")
"""Who writes the backup: `zooid backup`, one member, or whichever member holds the lease."""
LOG_LINES = 12


def draw(seed: int, rounds: int) -> list[str]:
    """Returns every kind of step `rounds` times, in random order."""
    steps = list(STEPS) * rounds
    random.Random(f"steps {seed}").shuffle(steps)
    return steps


def play(folder: str, seed: int, writer: str, steps: list[str]) -> None:
    scenario, done = Scenario(folder, seed, writer), []
    try:
        scenario.begin()
        scenario.archive.check_time(scenario.archive.points[0])
        for step in steps:
            done.append(step)
            start = time.monotonic()
            STEPS[step](scenario)
            scenario.check()
            note(f"seed {seed}: {step} took {time.monotonic() - start:.1f} s")
        for point in scenario.archive.points:
            scenario.archive.check_point(point)
        require(scenario.archive.restores_by_time, "every restore by time was refused")
    except Exception:
        report(folder)
        note(f"failed after [{', '.join(done)}]; to repeat: "
             f"SEEDS=1 WRITER={writer} STEPS='{','.join(steps)}' interop/run disasters -m slow --seed {seed}")
        raise
    finally:
        scenario.end()


def report(folder: str) -> None:
    for path in sorted(glob.glob(f"{folder}/**/server.log", recursive=True)):
        with open(path, errors="replace") as file:
            for line in file.read().splitlines()[-LOG_LINES:]:
                note(f"{os.path.relpath(os.path.dirname(path), folder)}: {line[:300]}")


@pytest.mark.parametrize("fixed_seed", [3, full(6)])
def test_every_disaster_with_one_shot_backups(folder, fixed_seed):
    play(folder, fixed_seed, "command", draw(fixed_seed, 1))


def test_clone_wipe_and_switchover_with_continuous_backup(folder):
    """Only three steps, because each waits for the writer's lease."""
    play(folder, 1, "pinned", ["clone", "wipe and restore", "switchover"])


@pytest.mark.slow
@pytest.mark.parametrize("offset", range(int(os.environ.get("SEEDS", "20"))))
def test_random_disasters(folder, seed, rounds, offset):
    seed += offset
    writer = os.environ.get("WRITER") or WRITERS[seed % len(WRITERS)]
    require(writer in WRITERS, f"WRITER must be one of {WRITERS}")
    steps = os.environ["STEPS"].split(",") if "STEPS" in os.environ else draw(seed, rounds or 3)
    play(folder, seed, writer, steps)
