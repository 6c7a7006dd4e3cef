"""A disk fault during an uncommitted reconfiguration causes a wait, which the advice of `status` ends."""

import re
import shlex
import struct

import pytest

from harness import wire
from harness.expect import eventually
from quorum.ensemble.checks import is_logged
from quorum.reconfig.members import RECONFIG, RECONFIG_SETTINGS, connect

from . import faults
from .cluster import Cluster, advice, count, fill, follow, require_not_serving

pytestmark = pytest.mark.full


def test_only_a_joining_server_has_the_proposal(folder):
    def setup(member):
        member.client_port_in_line = True

    # Without fast failover, the leader outlasts the pause of its only follower.
    cluster = Cluster(folder, "zz", {**RECONFIG_SETTINGS, "fastFailover": "false"}, setup=setup, dynamic=True)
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
