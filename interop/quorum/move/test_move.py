"""Replaces the members of a live Apache ZooKeeper ensemble with Zooid and back. Clients may notice only reconnects.

One ensemble and one set of clients last through all tests. MOVE_FROM sets the initial kinds (default: 8jj).
"""

import contextlib
import os
import random
import statistics

import pytest

from harness.ensemble import Ensemble
from harness.expect import note, require
from harness.plugin import full
from harness.server import KIND

from .move import Move

pytestmark = pytest.mark.java

SETTINGS = {"snapCount": 2000, "autopurge.purgeInterval": 0}
"""All logs are kept, so that their transactions can be counted."""
TRACE_S = 1.0
"""From such a gap on what the members said in it is shown."""


def told(steps):
    for step in steps:
        note(str(step))
        if step.gap >= TRACE_S:
            for line in step.said:
                note("  " + line[:300])
    return steps


def longest(steps):
    return max((step.gap for step in steps), default=0.0)


class Gaps:
    """Longest times without an acknowledged write in planned steps."""

    def __init__(self):
        self.restart, self.moves = [], []

    def rolling_restart(self, move):
        self.restart = told(move.through("j"))
        return "the longest gap of a step %.2f s" % longest(self.restart)

    def round(self, move, kinds):
        # Its leader, once for each round: the longest of many steps is longer than that of few.
        leader = move.ensemble.leader()
        self.restart += told([move.step(leader, leader.kind)])
        steps = []
        for kind in kinds:
            steps += told(move.through(kind, kill=True))
        self.moves += steps
        found = move.report()
        return "the longest gap of a planned step %.2f s; %s" % (longest(steps), "; ".join(
            "%s %d writes, %d events, %d locks%s, longest gap %.2f s" % (
                name, each["writes"], each["events"], each["locks"],
                " (%d left behind by the library)" % each["swept"] if each.get("swept") else "", each["gap_ms"] / 1000)
            for name, each in found.items()))

    def said(self):
        found = []
        for role in ("leader", "follower"):
            for what, steps in (("becomes the other kind", self.moves), ("of Java is restarted as Java", self.restart)):
                gaps = [step.gap for step in steps if step.role == role]
                if gaps:
                    found.append("a %s %s: %.2f s, median %.2f s of %d" % (
                        role, what, max(gaps), statistics.median(gaps), len(gaps)))
        return "longest gap of acknowledged writes in a planned step: " + ", ".join(found)


def pytest_generate_tests(metafunc):
    if "number" in metafunc.fixturenames:
        rounds = metafunc.config.getoption("rounds")
        metafunc.parametrize("number", range(1, rounds + 1) if rounds else [1, full(2)])


@pytest.fixture(scope="module")
def gaps():
    return Gaps()


@pytest.fixture
def move(request, shared):
    @contextlib.contextmanager
    def running(folder):
        dice = random.Random(request.getfixturevalue("seed"))
        with Ensemble(os.environ.get("MOVE_FROM", "8jj"), folder, SETTINGS) as ensemble:
            with contextlib.closing(Move(ensemble, dice)) as move:
                move.begin()
                yield move

    return shared("move", running)


def test_clients_start(move):
    move.go_on()
    require(all(writer.acknowledged for writer in move.writers), "a writer has written nothing")


@pytest.mark.full
def test_rolling_restart_of_java(move, gaps):
    note(gaps.rolling_restart(move))


def test_migration_and_rollback(move, gaps, number):
    # Every second round rolls back to 3.8, which must also open what Zooid wrote.
    note(gaps.round(move, KIND + "8j"[number % 2]))


def test_nothing_is_lost(move, gaps):
    move.go_on()
    note(move.end())
    note(gaps.said())
