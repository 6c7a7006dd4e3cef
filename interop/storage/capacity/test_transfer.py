"""The memory of a follower that receives a snapshot."""

import re
from pathlib import Path

import pytest
from harness import wire
from harness.ensemble import Ensemble
from harness.expect import note
from harness.server import AGAINST_JAVA

pytestmark = [pytest.mark.full, pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper has no memory budget")]

NODES, NODE_BYTES = 30_000, 4000


def peak_bytes(member):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{member.child.pid}/status").read_text())[1]) << 10


def test_a_follower_never_holds_two_trees(folder):
    settings = {"snapCount": None, "maxTreeBytes": 2 * NODES * NODE_BYTES, "forceSnapshotSync": "true"}
    with Ensemble("zzz", folder, settings) as ensemble:
        client = ensemble.leader().client()
        replies = client.pipeline((wire.CREATE, wire.create(f"/n{n}", bytes(NODE_BYTES))) for n in range(NODES))
        assert not any(reply.code for reply in replies)
        ensemble.wait_in_sync()
        follower = ensemble.followers()[0]
        before = peak_bytes(follower)
        follower.stop()
        client.delete(f"/n{NODES - 1}")
        client.set("/n0", b"new")
        ensemble.start(follower)
        ensemble.wait_ready()
        assert follower.read("/n0") == b"new" and "spooling" in follower.log()
        note(f"peak memory: {before >> 20} MiB before, {peak_bytes(follower) >> 20} MiB with the transfer")
        assert peak_bytes(follower) < before + NODES * NODE_BYTES // 4
        assert not [*Path(follower.data).glob("zooid-replaced.*"), *Path(follower.data).glob("*/*transfer*")]
