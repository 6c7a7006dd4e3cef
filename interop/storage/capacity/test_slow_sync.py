"""Learners whose link needs several times `initLimit` for their synchronisation. Needs tc."""

import os

import pytest
from harness import network
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import AGAINST_JAVA

pytestmark = [pytest.mark.slow, pytest.mark.namespaces, pytest.mark.skipif(AGAINST_JAVA, reason="tests Zooid's leader")]

SETTINGS = {"tickTime": 1000, "initLimit": 4, "syncLimit": 4, "snapshotSizeFactor": 0}
KBIT, NODES, NODE_BYTES = 4000, 60, 100_000


@pytest.fixture(scope="module", autouse=True)
def namespaces():
    network.prepare()


@pytest.mark.parametrize("sync", ["SNAP", "DIFF"])
@pytest.mark.parametrize(
    ("kinds", "is_needed"),
    [("zzz", False), ("zzz", True), pytest.param("jzz", True, marks=pytest.mark.java), ("zzz+z", False)],
)
def test_a_slow_learner_joins_at_its_first_attempt(kinds, is_needed, sync, folder):
    settings = SETTINGS | {"forceSnapshotSync": "true"} if sync == "SNAP" else SETTINGS | {"commitLogCount": 1}
    with Ensemble(kinds, folder, settings) as ensemble:
        leader, learner = ensemble.leader(), (ensemble.observers or ensemble.members)[0]
        ensemble.wait_in_sync()
        learner.stop()
        client = leader.client()
        for n in range(NODES):
            client.create(f"/n{n}", os.urandom(NODE_BYTES))
        if is_needed:
            ensemble.members[1].stop()
        # Only what the leader sends from its quorum port is slow.
        for line in (
            "qdisc add dev lo root handle 1: htb",
            f"class add dev lo parent 1: classid 1:1 htb rate {KBIT}kbit",
            f"filter add dev lo parent 1: protocol ip u32 match ip sport {leader.quorum_port} 0xffff flowid 1:1",
        ):
            network.command("tc", *line.split())
        try:
            since = leader.log_size()
            ensemble.start(learner)
            eventually(learner.mode, "the learner serves", 60)
            assert f"{sync} to server {learner.sid}" in leader.log(since) and "interrupted" not in leader.log(since)
        finally:
            network.command("tc", "qdisc", "del", "dev", "lo", "root")
