"""Older members tolerate Zooid's protocol extensions, and an ensemble can be upgraded and rolled back under load.

`ZOOID_RELEASED=BINARY interop/run availability -m slow -k released` uses an earlier release as the older member.
"""

import os

import pytest

from harness import wire
from harness.expect import require, same
from harness.server import ZOOID
from quorum.ensemble.checks import same_trees
from quorum.partitions import faults

from .scenario import Scenario, running_cluster

pytestmark = pytest.mark.namespaces


def verify_extensions_are_tolerated(ensemble):
    """The followers are older, so they log each session move and confirm each sync. They have read the leader's votes."""
    epoch = ensemble.leader().zxid() >> 32
    client = ensemble.leader().client()
    client.create("/moving", flags=wire.EPHEMERAL)
    for member in ensemble.members:
        zxid = client.call(wire.SET, wire.set_data("/moving", b"")).zxid
        client.drop()
        client = member.client(session=(client.id, client.password))
        client.sync()
        same(client.call(wire.SET, wire.set_data("/moving", b"")).zxid, zxid + 2, f"the zxid after a move to {member!r}")
        same(client.exists("/moving")["ephemeralOwner"], client.id, f"the owner on {member!r}")
    client.close()
    same_trees(ensemble)
    same(ensemble.leader().zxid() >> 32, epoch, "the epoch")


def replace(scenario, member, kind, binary):
    member.stop()
    member.kind, member.binary = kind, binary
    scenario.cluster.start(member)
    scenario.leader()
    scenario.crowd.next_round()
    scenario.go_on(*scenario.members, count=10)


def upgrade_and_roll_back(folder, seed, kinds, old_binary):
    def setup(member):
        member.binary = ZOOID if member.sid == 3 else old_binary

    with running_cluster(kinds, folder, setup=setup) as cluster:
        verify_extensions_are_tolerated(cluster.ensemble)
        with Scenario(cluster, seed) as scenario:
            scenario.go_on(*scenario.members)
            for member in scenario.healthy:
                replace(scenario, member, "z", ZOOID)

            # Once all members are upgraded, connections survive an election.
            before = [client.losses for client in scenario.healthy_clients()]
            same(scenario.leader(), scenario.victim, "the leader after its followers were upgraded")
            faults.inject(scenario, faults.leader_killed)
            same([client.losses for client in scenario.healthy_clients()], before, "lost connections")

            for member, kind in zip(scenario.members, kinds[:2] + kinds[1]):
                replace(scenario, member, kind, old_binary)
            # Older leaders do not confirm a sync with a quorum.
            scenario.verify_history(reads=False)
        same_trees(cluster.ensemble)


@pytest.mark.java
def test_upgrade_from_java_and_rollback(folder, seed):
    upgrade_and_roll_back(folder, seed, "8jz", ZOOID)


@pytest.mark.slow
def test_upgrade_from_released_zooid_and_rollback(folder, seed):
    released = os.environ.get("ZOOID_RELEASED", "")
    require(os.path.isfile(released), "set ZOOID_RELEASED to the absolute path of a released zooid binary")
    upgrade_and_roll_back(folder, seed, "zzz", released)
