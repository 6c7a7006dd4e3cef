"""A disk fault during an uncommitted reconfiguration causes a wait, which the advice of `status` ends."""

import re
import shlex
import shutil
import struct

import pytest

from harness import wire
from harness.expect import eventually
from quorum.ensemble.checks import is_logged
from quorum.reconfig.members import RECONFIG, RECONFIG_SETTINGS, connect

from . import faults
from .cluster import advice, count, fill, follow, require_not_serving

pytestmark = [pytest.mark.namespaces, pytest.mark.full]

# Without fast failover, the leader outlasts the pause of its only follower.
# Without the host name check, a server can follow without an invitation, after which it would add itself.
SETTINGS = {**RECONFIG_SETTINGS, "fastFailover": "false", "ssl.quorum.hostnameVerification": "false"}


def test_only_a_joining_server_has_the_proposal(deploy):
    cluster = deploy("zz", SETTINGS, dynamic=True)
    follower, leader = cluster.members
    fill(cluster.begin(), "/app", 5)
    added = cluster.add("z")
    cluster.serve(added)
    session = connect(leader)
    cluster.wait_in_sync()
    follower.pause()
    session.send(RECONFIG, b"".join(map(wire.buffer, (added.line(), None, None))) + struct.pack(">q", -1))
    eventually(lambda: all(is_logged(one, added.line().encode()) for one in (leader, added)), "the proposal is logged")
    leader.stop()
    cluster.end()
    faults.cut_log(leader, 3)

    # A writable zoo.cfg no longer lists a server that has not joined.
    cluster.start(follower, leader)
    added.start(cluster.members)
    require_not_serving(*cluster.members)
    command = advice(cluster.findings, "recover")
    cluster.stop()
    (confirmation,) = re.findall(r"^ +zooid (recover .*--yes)$", follow(added, command), re.M)
    follow(added, shlex.split(confirmation))
    assert count(added.start(cluster.members).wait_ready(), "/app") == 5


def test_a_sole_voter_loses_power_while_it_adds_a_second(deploy, folder):
    """The joining server is ahead but cannot lead. Once it is stopped, the voter names it, and advises a recovery."""
    cluster = deploy("z", SETTINGS, dynamic=True)
    fill(first := cluster.begin(), "/app", 5)
    added = cluster.add("z")
    cluster.serve(added)
    adding, writing = connect(first), connect(first)
    cluster.wait_in_sync()

    # The leader never reads an ACK, and the power loss takes the later write from its disk.
    added.pause()
    adding.send(RECONFIG, b"".join(map(wire.buffer, (added.line(), None, None))) + struct.pack(">q", -1))
    eventually(lambda: is_logged(first, added.line().encode()), "the change is logged")
    first.pause()
    faults.copy(first.data, synced := f"{folder}/synced")
    first.resume()
    writing.send(wire.CREATE, wire.create("/unacknowledged"))
    eventually(lambda: is_logged(first, b"/unacknowledged"), "the write is logged")
    first.pause()
    added.resume()
    eventually(lambda: is_logged(added, b"/unacknowledged"), "the joining server has logged the write")
    cluster.end()
    shutil.rmtree(first.data)
    faults.copy(synced, first.data)

    cluster.start(first)
    added.start(cluster.members)
    require_not_serving(*cluster.members)
    added.kill()
    cluster.wait_for_finding(r"cannot reach server\.2", first)
    command = advice(lambda: cluster.findings(first), "recover")
    cluster.stop()
    plan = follow(first, command)
    assert "No acknowledged write is lost" in plan, plan
    (confirmation,) = re.findall(r"^ +zooid (recover .*--yes)$", plan, re.M)
    follow(first, shlex.split(confirmation))
    assert count(cluster.serve(first), "/app") == 5
