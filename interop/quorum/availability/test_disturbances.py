"""Short disturbances cost no client its connection or session, and do not keep a dead client's lock alive."""

import dataclasses

import pytest

from harness.expect import note, require, same
from harness.plugin import full

from .disturbances import DISTURBANCES
from .trial import LOCK_WAIT_S, measure

pytestmark = [pytest.mark.namespaces, pytest.mark.java]


def with_long_timeouts(row):
    """Failure detection keeps its default, but a machine that stalls for seconds endangers no live session."""
    settings = {**DISTURBANCES[row].settings, "syncLimit": 30, "maxSessionTimeout": 120_000}
    return dataclasses.replace(DISTURBANCES[row], settings=settings, timeouts_s=(120,))


@pytest.mark.parametrize("row", ["drop-2s", full("local-1.5s"), full("maintenance")])
def test_short_outage_disconnects_nobody(folder, row):
    outcome = measure(with_long_timeouts(row), "z", folder)
    same((outcome.disconnected, outcome.expired), ([], []), "the disconnected and the expired clients")


def test_elections_do_not_keep_a_dead_session_alive(folder):
    outcome = measure(with_long_timeouts("dead-pauses"), "z", folder)
    require(outcome.lock_held_s < LOCK_WAIT_S, f"the lock is still held after {outcome.elections} elections")
    same(outcome.expired, [], "the live clients that expired")


@pytest.mark.slow
@pytest.mark.parametrize("row", DISTURBANCES)
def test_guarantees_hold_with_default_settings(folder, row):
    outcome = measure(DISTURBANCES[row], "z", folder)
    note(f"{row}: {outcome}")
    same(outcome.violations(DISTURBANCES[row]), [], "broken guarantees")
