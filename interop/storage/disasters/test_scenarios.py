"""Scenarios with every kind of step.

`-m slow` runs random scenarios. In each, every kind of step occurs `--rounds` times (default 3). Environment:

    SEEDS    the number of scenarios (default 20); with `--seed`, their seeds are consecutive
    WRITER   command, pinned or any; by default it depends on the seed
    PROFILE  reference (default) or plain
    STEPS    steps instead of a random sequence, such as "clock jump,restore"
"""

import os

import pytest

from harness.expect import require
from harness.hosts.profile import PLAIN, REFERENCE
from harness.plugin import full

from .play import draw, play

pytestmark = pytest.mark.namespaces

WRITERS = ("command", "pinned", "any")
"""Who writes the backup: `zooid backup`, one member, or whichever member holds the lease."""
PROFILES = {profile.name: profile for profile in (REFERENCE, PLAIN)}


@pytest.mark.parametrize("fixed_seed, profile", [(3, REFERENCE), full(6, PLAIN)], ids=str)
def test_every_disaster_with_one_shot_backups(folder, fixed_seed, profile):
    play(folder, fixed_seed, "command", draw(fixed_seed, 1), profile)


@pytest.mark.slow
@pytest.mark.parametrize("offset", range(int(os.environ.get("SEEDS", "20"))))
def test_random_disasters(folder, seed, rounds, offset):
    seed += offset
    writer = os.environ.get("WRITER") or WRITERS[seed % len(WRITERS)]
    require(writer in WRITERS, f"WRITER must be one of {WRITERS}")
    steps = os.environ["STEPS"].split(",") if "STEPS" in os.environ else draw(seed, rounds or 3)
    play(folder, seed, writer, steps, PROFILES[os.environ.get("PROFILE", "reference")])
