"""Clients of healthy members notice no change of leader, whichever library they use."""

import contextlib

import pytest

from harness.expect import note, require
from quorum.partitions.faults import inject

from .libraries import Libraries
from .scenario import LEADER_FAULTS, Scenario, leadership_transferred, running_cluster

pytestmark = [pytest.mark.namespaces, pytest.mark.java]

TRANSFERS = 200


@pytest.fixture
def running(request, shared):
    @contextlib.contextmanager
    def start(folder):
        with running_cluster("zzz", folder) as cluster:
            with contextlib.closing(Libraries(cluster.ensemble.members[:-1], folder)) as libraries:
                libraries.verify()
                with Scenario(cluster, request.getfixturevalue("seed")) as scenario:
                    scenario.go_on(*scenario.members)
                    yield scenario, libraries

    return shared("zzz", start)


@pytest.mark.parametrize("fault", LEADER_FAULTS, ids=lambda fault: fault.__name__)
def test_clients_stay_connected(running, fault):
    scenario, libraries = running
    scenario.move_leadership(scenario.victim)
    epoch = scenario.epoch()
    inject(scenario, fault)
    require(scenario.epoch() > epoch, "the fault caused no election")
    libraries.verify()
    scenario.require_no_disconnect()


def test_every_transfer_under_load_reaches_its_target(running, sampled):
    """The old leader closes its connections while requests still arrive on them."""
    scenario, libraries = running
    for _ in range(40 if sampled else TRANSFERS):
        leadership_transferred(scenario)
    libraries.verify()
    scenario.require_no_disconnect()


def test_history_is_linearizable(running):
    scenario, libraries = running
    libraries.verify()
    note(", ".join(f"{writer!r}: {writer.version} writes" for writer in libraries.writers))
    libraries.close()
    scenario.verify_history()
