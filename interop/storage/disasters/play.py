"""Draws the steps of a scenario from its seed, and runs them."""

import glob
import os
import random
import time

from harness.expect import note, require
from harness.hosts.profile import REFERENCE, Profile

from .scenario import STEPS, Scenario

LOG_LINES = 12


def draw(seed: int, rounds: int) -> list[str]:
    """Returns every kind of step `rounds` times, in random order."""
    steps = list(STEPS) * rounds
    random.Random(f"steps {seed}").shuffle(steps)
    return steps


def play(folder: str, seed: int, writer: str, steps: list[str], profile: Profile = REFERENCE) -> None:
    scenario, done = Scenario(folder, seed, writer, profile), []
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
             f"SEEDS=1 PROFILE={profile} WRITER={writer} STEPS='{','.join(steps)}' interop/run disasters -m slow --seed {seed}")
        raise
    finally:
        scenario.end()


def report(folder: str) -> None:
    for path in sorted(glob.glob(f"{folder}/**/server.log", recursive=True)):
        with open(path, errors="replace") as file:
            for line in file.read().splitlines()[-LOG_LINES:]:
                note(f"{os.path.relpath(os.path.dirname(path), folder)}: {line[:300]}")
