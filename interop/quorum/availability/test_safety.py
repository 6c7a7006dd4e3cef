"""No member serves stale data after a sync or misleads a client about its session; the settings that change this."""

import time

import pytest

from harness import wire
from harness.expect import eventually, require, same
from harness.plugin import java_mark
from quorum.partitions import faults

from .scenario import Scenario, follower_flaps, is_connected, lock_overlap_s, running_cluster

pytestmark = pytest.mark.namespaces

SHORT_SESSION_MS = 6000
PAUSE_S = 1.25 * SHORT_SESSION_MS / 1000
LINEARIZABLE = {"linearizableReads": "true"}
SYNC, GET = (wire.SYNC, wire.buffer("/value")), (wire.GET, wire.reading("/value"))


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize(
    ("settings", "requests"), [pytest.param({}, [SYNC, GET], id="sync"), pytest.param(LINEARIZABLE, [GET], id="linearizableReads")]
)
def test_isolated_member_serves_no_stale_read(folder, role, settings, requests):
    """The member is paused while the others move on, so it reads the requests before it can suspect anything."""
    with running_cluster("zzz", folder, settings) as cluster:
        isolated = cluster.ensemble.members[-1 if role == "leader" else 0]
        reader = isolated.client()
        reader.create("/value", b"old")
        same(reader.pipeline(requests)[-1].buffer(), b"old", "the value before the fault")
        isolated.pause()
        cluster.network.split([isolated.sid])
        others = [member for member in cluster.ensemble.members if member is not isolated]
        eventually(lambda: cluster.leader_among(others), "the others have a leader").client().set("/value", b"new")
        for request in requests:
            reader.send(*request)
        isolated.resume()
        eventually(lambda: isolated.mode() is None, f"{isolated!r} notices that it has no quorum")
        cluster.network.heal()
        replies = (reply for reply in iter(reader.receive, None) if reply.xid != wire.PINGED)
        same([next(replies) for _ in requests][-1].buffer(), b"new", f"the value that {isolated!r} returns")


def test_plain_reads_are_linearizable_with_the_setting(folder, seed):
    with running_cluster("zzz", folder, LINEARIZABLE) as cluster, Scenario(cluster, seed) as scenario:
        for fault in (faults.leader_isolated, faults.leader_killed):
            scenario.move_leadership(scenario.victim)
            faults.inject(scenario, fault)
        scenario.require_no_disconnect()
        scenario.verify_history(plain_reads=True)


def test_lock_holder_is_disconnected_before_its_lock_is_free(folder):
    with running_cluster("zzz", folder) as cluster:
        overlap_s = lock_overlap_s(cluster, cluster.ensemble.members[0], SHORT_SESSION_MS)
        same(overlap_s, 0, "seconds for which the holder of a free lock was connected")


@pytest.mark.parametrize("kinds", [pytest.param(kinds, marks=java_mark(kinds)) for kinds in ("zzz", "jjz")])
def test_paused_leader_expires_no_healthy_session(folder, kinds):
    """Zooid's followers replace the leader. Java's wait for it, so it wakes up as the leader with overdue sessions."""
    with running_cluster(kinds, folder) as cluster:
        leader, followers = cluster.ensemble.leader(), cluster.ensemble.followers()
        witnesses = [member.client() for member in followers]
        clients = [member.client(timeout_ms=SHORT_SESSION_MS) for member in followers]
        nodes = [client.create("/alive-", flags=wire.EPHEMERAL_SEQUENTIAL) for client in clients]

        def ping_for(seconds):
            end = time.monotonic() + seconds
            eventually(lambda: not all([is_connected(client) for client in clients]) or time.monotonic() > end, "the time passes")

        leader.pause()
        ping_for(PAUSE_S)
        leader.resume()
        # Two ticks, in which the leader looks for expired sessions.
        ping_for(1)
        for witness, client, node in zip(witnesses, clients, nodes):
            witness.sync()
            require(witness.exists(node), f"session {client.id:#x} expired")
            require(is_connected(client), f"session {client.id:#x} was disconnected")


def test_flapping_follower_causes_no_election(folder, seed):
    with running_cluster("zzz", folder) as cluster, Scenario(cluster, seed, victim=1) as scenario:
        epoch = scenario.epoch()
        faults.inject(scenario, follower_flaps)
        same(scenario.epoch(), epoch, "the epoch")
        scenario.require_no_disconnect()
        scenario.verify_history()


def test_without_fast_failover_members_behave_like_java(folder):
    with running_cluster("zzz", folder, {"fastFailover": "false"}) as cluster:
        leader, followers = cluster.ensemble.leader(), cluster.ensemble.followers()
        first = followers[0].client()
        zxid = first.call(wire.SET, wire.set_data("/", b"")).zxid
        first.drop()
        clients = [followers[1].client(session=(first.id, first.password))]
        same(clients[0].call(wire.SET, wire.set_data("/", b"")).zxid, zxid + 1, "the next zxid after a session moved")
        clients.append(followers[0].client())

        # The pause is several times as long as fast detection needs, and far shorter than syncLimit.
        leader.pause()
        time.sleep(2)
        same([member.mode() for member in followers], ["follower"] * 2, "the roles under a paused leader")
        leader.resume()
        for client in clients:
            same(client.call(wire.SET, wire.set_data("/", b"")).zxid >> 32, zxid >> 32, "the epoch after the pause")

        leader.kill()
        cluster.ensemble.wait_ready()
        for client in clients:
            eventually(lambda: not is_connected(client), "the election closes the connection")
