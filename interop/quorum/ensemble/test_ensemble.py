"""Replication and recovery, for every mix of implementations. Each test leaves the ensemble healthy.

Java starts slowly, so mixed ensembles run only the tests in which two implementations could misunderstand each other. The
order of the tests minimises restarts: most find the last voter leading.
"""

import itertools
import os
import random
import re
import time

import pytest

from harness import wire
from harness.ensemble import SYNC_LIMIT, TICK_MS, Ensemble
from harness.expect import Failure, eventually, note, require, same
from harness.plugin import full, on, zooid_only
from harness.server import ZOOID
from harness.writer import wait_for_writes
from quorum.repair.cluster import advice, follow

from .checks import CounterWriter, fill, is_logged, no_session, refused, same_trees, send_without_a_quorum, serves, sync, tree
from .role_log import both_tell, sizes_of, verify_role_changes

SESSION_MOVED = -118
CREATED, DELETED, CHANGED, CHILDREN = 1, 2, 3, 4
SHORT_MS, LONGER_MS = 8000, 10_000

# In the sample, Zooid leads both Java releases in `8jz`, and Java leads Zooid in `zzj`.
WITH_3_8 = ("8jz", full("z8j"), full("jz8"))
VOTERS = ("zzz", "zzzzz", full("jjz"), "zzj", full("jzzjz"), *WITH_3_8)
on_all = on(*VOTERS, "zzz+z", against_java="jjj jjjjj jjj+j")


@on_all
def test_election(ensemble):
    leader = ensemble.leader()
    require(leader is ensemble.voters[-1] or ensemble.elections.unplanned(), "%r leads: %s" % (leader, ensemble.state()))
    same(leader.monitor()["zk_server_state"], "leader", "state of the leader")
    for member in ensemble.followers():
        same(member.monitor()["zk_server_state"], "follower", "state of %r" % member)
    require(leader.zxid() >> 32 >= 1, "no epoch in zxid 0x%x" % leader.zxid())


@on_all
def test_writes_through_each_member(ensemble):
    serves(ensemble, "/w")
    clients = [member.client() for member in ensemble.running()]
    clients[0].create("/counted", b"0")
    for at in range(50):
        for client in clients:
            client.set("/counted", b"%d" % at)
    zxids = set()
    for member, client in zip(ensemble.running(), clients):
        sync(member, client)
        data, stat = client.read("/counted")
        same((data, stat["version"]), (b"49", 50 * len(clients)), "the node that all wrote")
        zxids.add(stat["mzxid"])
        client.close()
    same(len(zxids), 1, "number of last zxids")


@on_all
def test_sync_reads_what_another_member_acknowledged(ensemble):
    writers = [member.client() for member in ensemble.running()]
    # A leader of Java tells others of a commit before it has applied it, and answers its own clients' `sync` at once.
    leader = ensemble.leader()
    readers = [member.client() for member in ensemble.running() if member is not leader or leader.kind == "z"]
    writers[0].create("/sync", b"")
    for at in range(40):
        for writer in writers:
            data = b"%d-%d" % (at, writer.id)
            writer.set("/sync", data)
            for reader in readers:
                # Both under way at once: the answer to the read must follow that to the sync.
                reader.send(wire.SYNC, wire.buffer("/sync"))
                reader.send(wire.GET, wire.reading("/sync"))
            for reader in readers:
                same(reader.receive().code, 0, "the sync")
                same(reader.receive().buffer(), data, "what a sync shows")
    for client in writers + readers:
        client.close()


@on_all
def test_ephemeral_and_sequential_nodes(ensemble):
    clients = [member.client() for member in ensemble.running()]
    clients[0].create("/seq")
    names = []
    for at in range(30):
        flags = wire.SEQUENTIAL if at % 2 else wire.EPHEMERAL_SEQUENTIAL
        names.append(clients[at % len(clients)].create("/seq/n-", flags=flags))
    same(names, ["/seq/n-%010d" % at for at in range(30)], "sequential names")
    owners = []
    for member, client in zip(ensemble.running(), clients):
        sync(member, client)
        owners.append([client.exists(name)["ephemeralOwner"] for name in names])
    same(owners, [[0 if at % 2 else clients[at % len(clients)].id for at in range(30)]] * len(clients), "owners")
    refused(-108, clients[-1].create, names[0] + "/below")
    # The end of a session is the end of its nodes on all members.
    for client in clients[1:]:
        client.close()
    sync(ensemble.running()[0], clients[0])
    left = [name for at, name in enumerate(names) if at % 2 or at % len(clients) == 0]
    same(clients[0].children("/seq"), sorted(name[5:] for name in left), "what is left")
    clients[0].close()
    for member in ensemble.running():
        client = member.client()
        client.sync()
        same(client.children("/seq"), ["n-%010d" % at for at in range(1, 30, 2)], "what stays on %r" % member)
        client.close()


@on_all
def test_watches_across_members(ensemble):
    members = ensemble.running()
    for at, member in enumerate(members):
        watcher, writer = member.client(), members[at - 1].client()
        path = "/watched-%d" % at
        require(watcher.exists(path, watch=True) is None, "%s is there" % path)
        watcher.children("/", watch=True)
        writer.create(path, b"1")
        events = watcher.await_events(2)
        same({(event[0], event[2]) for event in events}, {(CREATED, path), (CHILDREN, "/")}, "events of a create")
        # The event comes before what a read shows.
        same(watcher.read(path, watch=True)[0], b"1", "behind the event")
        writer.set(path, b"2")
        writer.set(path, b"3")
        same([event[0] for event in watcher.await_events(1)], [CHANGED], "events of a set")
        # No sync: a leader of Java does not let its own clients wait for what it has committed and not applied yet.
        eventually(lambda: watcher.get(path) == b"3", "the second set")
        same(watcher.events, [], "events without a watch")
        watcher.read(path, watch=True)
        writer.delete(path)
        same([(event[0], event[2]) for event in watcher.await_events(1)], [(DELETED, path)], "events of a delete")
        watcher.close()
        writer.close()


@on_all
def test_multi(ensemble):
    clients = [member.client() for member in ensemble.running()]
    clients[0].create("/multi")
    for at, client in enumerate(clients):
        path = "/multi/%d" % at
        client.call(wire.MULTI, wire.multi([
            (wire.CREATE, wire.create(path, b"a")), (wire.SET, wire.set_data(path, b"b", 0)),
            (wire.CREATE, wire.create(path + "/s-", flags=wire.SEQUENTIAL)), (wire.CHECK, wire.versioned(path, 1))]))
        # All or nothing: the second part is refused.
        client.send(wire.MULTI, wire.multi([
            (wire.CREATE, wire.create(path + "/not")), (wire.CHECK, wire.versioned(path, 7))]))
        reply = client.receive()
        codes = []
        while True:
            kind, done, code = reply.int(), reply.take(1) == b"\1", reply.int()
            if done:
                break
            codes.append((kind, code, reply.int()))
        same(codes, [(-1, 0, 0), (-1, -103, -103)], "results of a refused multi")
    for member, client in zip(ensemble.running(), clients):
        sync(member, client)
        for at in range(len(clients)):
            same(client.get("/multi/%d" % at), b"b", "data of a multi")
            same(client.children("/multi/%d" % at), ["s-0000000000"], "nodes of a multi")
    for client in clients:
        client.close()


@on_all
def test_sessions_move_between_members(ensemble):
    members = ensemble.running()
    watcher = members[0].client()
    for at, member in enumerate(members):
        to = members[(at + 1) % len(members)]
        path = "/moved-%d" % at
        here = member.client()
        here.create(path, flags=wire.EPHEMERAL)
        there = to.client(session=(here.id, here.password))
        same((there.id, there.password), (here.id, here.password), "the session on %r" % to)
        sync(to, there)
        same(there.exists(path)["ephemeralOwner"], here.id, "owner of the node")
        there.create(path + "-there", flags=wire.EPHEMERAL)
        # The old connection is no longer the session's.
        try:
            here.create(path + "-late")
        except wire.Refused as error:
            same(error.code, SESSION_MOVED, "a write where the session was")
        except wire.Gone:
            pass
        else:
            raise Failure("a write where the session was is done")
        here.drop()
        no_session(member, (here.id, bytes(16)), "the session without its password")
        there.ping()
        there.close()
        watcher.sync()
        for name in (path, path + "-there", path + "-late"):
            require(watcher.exists(name) is None, "%s is left" % name)
        no_session(member, (here.id, here.password), "a closed session")
    watcher.close()


@on_all
def test_trees_are_equal(ensemble):
    fill(ensemble.running()[0], "/many", 150, b"data")
    same_trees(ensemble)


LEADS = ("proposal_count", "commit_count", "cnt_quorum_ack_latency", "cnt_proposal_ack_creation_latency")
FOLLOWS = ("learner_proposal_received_count", "learner_commit_received_count", "cnt_proposal_latency",
           "cnt_proposal_ack_creation_latency", "cnt_commit_propagation_latency")
OBSERVES = ("learner_commit_received_count", "cnt_commit_propagation_latency")
ALL_DO = ("cnt_propagation_latency", "sync_processor_request_queued")
ONCE = ("cnt_unavailable_time", "looking_count")


@on_all
def test_metrics_follow_writes(ensemble):
    """What operators watch moves with the writes, on each member as its role has it."""
    leader = ensemble.leader()
    figures = {}
    for member in ensemble.running():
        of_role = LEADS if member is leader else OBSERVES if member.observer else FOLLOWS
        figures[member] = ["zk_" + name for name in of_role + ALL_DO]
    writer = ensemble.running()[0].client()
    ensemble.wait_in_sync()

    def told(member):
        monitor = member.monitor()
        return [int(monitor[name]) for name in figures[member]]
    # Proposals that a quorum had without a member may still be on their way to its disk.
    before = {}
    for member in figures:
        def steady():
            seen = told(member)
            return seen == before.get(member) or before.update({member: seen})
        eventually(steady, lambda: "figures of %r stand still" % member)
    count = 20
    for _ in range(count):
        writer.set("/", b"")
    for member, was in before.items():
        eventually(lambda: [now - then for now, then in zip(told(member), was)] == [count] * len(was),
                   lambda: "each by %d more on %r: %s from %s to %s" % (count, member, figures[member], was, told(member)))
        monitor = member.monitor()
        if member is leader:
            synced = sum(not other.observer for other in figures) - 1
            same((monitor["zk_learners"], monitor["zk_synced_followers"]), (str(len(figures) - 1), str(synced)), "learners")
            require(int(monitor["zk_diff_count"]) + int(monitor["zk_snap_count"]) >= len(figures) - 1, "learners it synced")
        same(monitor["zk_quorum_size"], str(len(ensemble.voters)), "voters")
        led = ("cnt_leader_unavailable_time", "cnt_election_time") if member is leader else (
            "cnt_observer_sync_time",) if member.observer else ("cnt_follower_sync_time", "cnt_election_time")
        zero = [name for name in ONCE + led if monitor["zk_" + name] == "0"]
        same(zero, [], "what is 0 on %r" % member)
    writer.close()


@on("zzz", full("jjz"), "8jz", against_java=None)
def test_stopped_leader_hands_over(ensemble):
    """When it has ended, another one leads already, and goes on leading."""
    leader = ensemble.leader()
    followers = ensemble.followers()
    size = leader.log_size()
    client = followers[0].client()
    client.create("/handed-over", b"")
    same(leader.stop(), 0, "exit code of %r" % leader)
    leads = [member for member in followers if member.mode() == "leader"]
    epochs = [member.zxid() >> 32 for member in leads]
    require(leads, lambda: "nobody leads at its end: %s" % ensemble.state())
    said = leader.log(size)
    require("shutting down once the leader has a quorum" in said, "%r does not hand over: %s" % (leader, said))
    client.drop()
    term = ensemble.term()
    same([term.leader], leads, "the leader, when the other one follows")
    ensemble.start(leader)
    ensemble.wait_ready()
    serves(ensemble, "/handed-over/n")
    require([term.leader.zxid() >> 32] == epochs or term.was_interrupted(), "the old leader's return caused an election")
    same_trees(ensemble)


def missing(ensemble, member, count):
    """Kills a member, and writes what it then lacks."""
    member.kill()
    leader = ensemble.wait_ready()
    fill(leader, "/without-%r-%x" % (member, leader.zxid()), count)


def tail_of(ensemble, path):
    """Kills all voters so that only the leader has a transaction that nobody acknowledged; returns that leader."""
    leader, client = send_without_a_quorum(ensemble, wire.CREATE, wire.create(path, b"nobody acknowledged it"))
    eventually(lambda: is_logged(leader, path.encode()), "the transaction in the log of the leader", SYNC_LIMIT * TICK_MS / 1000)
    leader.kill()
    # With what waits for them in their sockets.
    for member in ensemble.voters:
        member.kill()
    try:
        client.receive()
        raise Failure("a write was acknowledged without a quorum")
    except wire.Gone:
        client.drop()
    return leader


def without(ensemble, left_out):
    """Starts a quorum without that member."""
    rest = [member for member in ensemble.members if member is not left_out and not member.process]
    ensemble.start(*rest)
    return ensemble.wait_ready()


@on("zzz", "zzzzz", "zzj", *WITH_3_8)
def test_trunc_sync(ensemble):
    """A leader that comes back with a transaction which the others never saw must drop it."""
    fill(ensemble.leader(), "/before-trunc", 10)
    if ensemble.leader() is not ensemble.voters[-1]:
        ensemble.restart_all()
    old = tail_of(ensemble, "/tail")
    without(ensemble, old)
    same(ensemble.rejoin(old)[:1], ["TRUNC"], "the sync of %r" % old)
    require("/tail" not in same_trees(ensemble), "a transaction that nobody acknowledged came back")
    # The truncation is on the disk, too: it leads after a restart, with what it has.
    require(ensemble.restart_all() is old, "another leads")
    require("/tail" not in same_trees(ensemble), "a transaction that nobody acknowledged came back from the disk")


@on(*VOTERS, against_java="jjj jjjjj")
def test_diff_sync(ensemble):
    """A follower that was away gets what it lacks."""
    # One that has no transaction yet would get the whole state.
    ensemble.wait_in_sync()
    for member in ensemble.followers():
        missing(ensemble, member, 20)
        same(ensemble.rejoin(member)[:1], ["DIFF"], "the sync of %r" % member)
    same_trees(ensemble)


@on("zzz", full("jjz"), full("zzj"))
def test_sessions_expire(ensemble):
    """The leader ends sessions that are silent on any member, and only those."""
    members = ensemble.running()
    dead, alive = [[member.client(timeout_ms=timeout_ms) for member in members]
                   for timeout_ms in (SHORT_MS, LONGER_MS)]
    watchers = [member.client() for member in members]
    for client in dead + alive:
        client.create("/expire-%x" % client.id, flags=wire.EPHEMERAL)
    for watcher in watchers:
        watcher.sync()
        for client in dead:
            watcher.exists("/expire-%x" % client.id, watch=True)
    for client in dead:
        client.drop()

    def gone():
        for client in alive:
            client.ping()
        for watcher in watchers:
            watcher.ping()
        return all(len(watcher.events) == len(dead) for watcher in watchers)
    start = time.monotonic()
    eventually(gone, lambda: "the end of silent sessions: %s" % [len(watcher.events) for watcher in watchers])
    for watcher in watchers:
        same({event[2] for event in watcher.events}, {"/expire-%x" % client.id for client in dead}, "what went away")
    # Sessions that only speak live on for longer than their timeout.
    while time.monotonic() - start < 1.2 * LONGER_MS / 1000:
        for client in alive:
            client.ping()
        time.sleep(0.05)
    for client in alive:
        same(client.exists("/expire-%x" % client.id)["ephemeralOwner"], client.id, "owner of a session that speaks")
    for client, member in zip(dead, members[1:] + members[:1]):
        no_session(member, (client.id, client.password), "an expired session")
    for client in alive + watchers:
        client.close()


@on("zzz", "zzzzz", *WITH_3_8)
def test_snap_sync(ensemble):
    """A follower with an empty disk gets the whole state from a leader whose log does not begin at the beginning."""
    fill(ensemble.leader(), "/for-snapshots", 250)
    leader = ensemble.restart_all(purged=True)
    for member in ensemble.followers():
        member.kill()
        member.wipe()
        same(ensemble.rejoin(member)[:1], ["SNAP"], "the sync of %r" % member)
    same_trees(ensemble)
    # What was sent must be on the disk of those that got it: they start again without the one that sent it.
    before = tree(leader)
    if len(ensemble.voters) > 2 and len(ensemble.running()) > 2:
        leader.kill()
        others = ensemble.running()
        for other in others:
            other.kill()
        ensemble.start(*others)
        ensemble.wait_ready()
        same(tree(ensemble.running()[0]).keys(), before.keys(), "nodes without the old leader")
        ensemble.start(leader)
        ensemble.wait_ready()


@on("zzz", "zzj")
def test_follower_behind_the_purged_logs(ensemble):
    """A follower that was away for longer than the others keep their logs: they have purged, at their start."""
    if ensemble.leader() is not ensemble.voters[-1]:
        ensemble.restart_all()
    member = ensemble.followers()[0]
    lacks = ensemble.wait_in_sync()
    member.kill()
    leader = ensemble.wait_ready()
    batches = itertools.count()

    def snapshots_behind():
        # Writes may be faster than snapshots.
        fill(leader, "/long-behind-%x-%d" % (lacks, next(batches)), 100)
        return all(sum(zxid > lacks for zxid in numbers(other, "snapshot.")) >= 5 for other in ensemble.running())
    eventually(snapshots_behind, "more snapshots behind 0x%x than are kept" % lacks)
    for other in ensemble.running():
        other.stop()
    for other in ensemble.members:
        if other is not member:
            other.settings["autopurge.purgeInterval"] = "1"
    without(ensemble, member)
    # Of the logs only those stay that three snapshots need.
    eventually(lambda: all(min(numbers(other, "log."), default=0) > lacks for other in ensemble.running()), "a purge")
    same(ensemble.rejoin(member)[-1:], ["SNAP"], "the sync of %r" % member)
    same_trees(ensemble)


def numbers(member, prefix):
    """The zxids in the names of its logs or snapshots."""
    names = os.listdir(os.path.join(member.data, "version-2"))
    return [int(name[len(prefix):], 16) for name in names if re.fullmatch(re.escape(prefix) + "[0-9a-f]+", name)]


@on("zzz", "zzzzz", full("8jz"), full("z8j"), full("jz8"))
def test_uncommitted_tail_after_newer_writes(ensemble):
    """The same, where the others have gone on in the meantime."""
    old = tail_of(ensemble, "/tail-2")
    leader = without(ensemble, old)
    fill(leader, "/gone-on", 30)
    kinds = ensemble.rejoin(old)[:1]
    require(kinds in (["SNAP"], ["TRUNC"]), "%r brought %r up by %s" % (leader, old, kinds))
    found = same_trees(ensemble)
    require("/tail-2" not in found and "/gone-on/29" in found, "another history")


@on("zzz")
def test_killed_follower(ensemble):
    term = ensemble.term()
    leader, followers = term.leader, ensemble.followers()
    client = leader.client()
    client.create("/killed-follower", b"")
    for member in followers:
        member.kill()
        # Without a pause: the others are a quorum.
        client.set("/killed-follower", b"%d" % member.sid)
        ensemble.start(member)
        ensemble.wait_ready()
        client.set("/killed-follower", b"%d again" % member.sid)
    term.require_same_leader()
    client.close()
    serves(ensemble, "/behind-killed-follower-%x" % leader.zxid())


@on(*VOTERS, against_java="jjj jjjjj")
def test_killed_leader(ensemble):
    for at in range(2):
        leader = ensemble.leader()
        epoch = leader.zxid() >> 32
        client = leader.client()
        path = "/killed-leader-%d" % at
        client.create(path, b"")
        acknowledged = [client.create(path + "/n-", flags=wire.SEQUENTIAL) for _ in range(20)]
        client.create(path + "/mine", flags=wire.EPHEMERAL)
        leader.kill()
        term = ensemble.term()
        other = term.leader
        require(other.zxid() >> 32 > epoch, "the epoch stays at %d" % epoch)
        # The session goes on elsewhere, with its node.
        client.drop()
        there = other.client(session=(client.id, client.password))
        same(there.id, client.id, "the session on %r" % other)
        there.sync()
        same(there.exists(path + "/mine")["ephemeralOwner"], client.id, "owner of the node")
        same([path + "/" + name for name in there.children(path) if name != "mine"], acknowledged, "what is there")
        serves(ensemble, path + "-elsewhere")
        ensemble.start(leader)
        term.require_same_leader()
        there.close()
    same_trees(ensemble)


@on("zzz", "zzzzz")
def test_leader_and_follower_killed_in_both_orders(ensemble):
    """Leader and follower are killed, either first; the quorum is lost and comes back with either."""
    for leader_first in (True, False):
        for leader_back_first in (True, False):
            leader, follower = ensemble.leader(), ensemble.followers()[0]
            path = "/orders-%d-%d" % (leader_first, leader_back_first)
            client = leader.client()
            client.create(path, b"kept")
            client.close()
            first, second = (leader, follower) if leader_first else (follower, leader)
            first.kill()
            second.kill()
            back = (leader, follower) if leader_back_first else (follower, leader)
            ensemble.start(back[0])
            ensemble.wait_ready()
            client = back[0].client()
            client.sync()
            same(client.get(path), b"kept", "what was acknowledged")
            client.close()
            ensemble.start(back[1])
            ensemble.wait_ready()
    same_trees(ensemble)


@on("zzz")
def test_paused_leader(ensemble):
    """The others continue without it, and it rejoins them. Its client's write fails, or the new leader commits it."""
    leader = ensemble.leader()
    others = ensemble.followers()
    client = leader.client()
    client.create("/still", b"1")
    leader.pause()
    client.send(wire.SET, wire.set_data("/still", b"late"))
    process, leader.process = leader.process, None
    try:
        other = eventually(
            lambda: next((member for member in others if member.mode() == "leader"), None), "another leader")
        ensemble.wait_ready()
        there = other.client()
        there.set("/still", b"2")
    finally:
        leader.process = process
        leader.resume()
    same(ensemble.wait_ready(), other, "the leader")
    try:
        reply = client.receive()
    except wire.Gone:
        reply = None
    client.drop()
    there.sync()
    data, stat = there.read("/still")
    if reply and reply.code == 0:
        require(not leader.is_java, "the old leader acknowledged a write")
        same((data, stat["version"], stat["mzxid"]), (b"late", 2, reply.zxid), "the node after the forwarded write")
    else:
        same((data, stat["version"]), (b"2", 1), "what the quorum wrote")
    there.close()
    same_trees(ensemble)


@on("zzz+z", full("zzz+j"), full("jjj+z"), against_java="jjj+j")
def test_observers_rejoin(ensemble):
    """They come back under any leader, and have no vote."""
    for observer in ensemble.observers:
        # What it has ends with a transaction: Java sends others the whole state.
        ensemble.wait_in_sync()
        missing(ensemble, observer, 20)
        same(ensemble.rejoin(observer)[:1], ["DIFF"], "the sync of %r" % observer)
        observer.kill()
        observer.wipe()
        ensemble.start(observer)
        ensemble.wait_ready()
        client = observer.client()
        client.create("/through-%r" % observer, flags=wire.EPHEMERAL)
        leader = ensemble.leader()
        leader.kill()
        ensemble.wait_ready()
        client.drop()
        client = observer.client(session=(client.id, client.password))
        same(client.exists("/through-%r" % observer)["ephemeralOwner"], client.id, "owner of the node")
        client.close()
        ensemble.start(leader)
        ensemble.wait_ready()
    same_trees(ensemble)


@on("zzz", full("jjz"), "zzj", full("zzz+z"), against_java="jjj jjj+j")
def test_lost_quorum(ensemble):
    """Without a quorum nothing is acknowledged, and clients are sent away."""
    for lost_leader in (False, True):
        leader = ensemble.leader()
        followers = ensemble.followers()
        stays = followers[0] if lost_leader else leader
        client = stays.client()
        path = "/lost-%d" % lost_leader
        client.create(path, b"1")
        rest = [member for member in ensemble.voters if member is not stays]
        # With leader and half of the others away, the rest are not a quorum; those that stay beside it are killed first.
        gone = rest[:len(ensemble.voters) // 2]
        if lost_leader and leader not in gone:
            gone = [leader] + gone[:-1]
        while len(rest) - len(gone) + 1 > len(ensemble.voters) // 2:
            gone.append(next(member for member in rest if member not in gone))
        for member in gone:
            member.kill()
        acknowledged = False
        try:
            if lost_leader or not leader.may_keep_uncommitted():
                client.send(wire.SET, wire.set_data(path, b"2"))
            acknowledged = client.receive().code == 0
        except wire.Gone:
            pass
        require(not acknowledged, "a write was acknowledged without a quorum")
        client.drop()
        for member in ensemble.running():
            eventually(lambda member=member: member.mode() is None, "%r does not serve" % member)
            try:
                member.client()
                raise Failure("%r takes a client without a quorum" % member)
            except wire.Gone:
                pass
        ensemble.start(*gone)
        back = ensemble.wait_ready().client(session=(client.id, client.password))
        same(back.id, client.id, "the session")
        back.close()
    same_trees(ensemble)


@on("zzz")
def test_rolling_restart(ensemble):
    """A rolling restart by TERM under a client that goes from member to member."""
    client, epoch = None, ensemble.leader().zxid() >> 32
    path = "/rolling-%d" % epoch
    count = 0
    for member in ensemble.voters:
        at = next(other for other in ensemble.voters if other is not member)
        client = at.client(session=(client.id, client.password) if client else (0, bytes(16)))
        if count == 0:
            client.create(path, flags=wire.EPHEMERAL)
        client.set(path, b"%d" % count)
        count += 1
        client.drop()
        code = member.stop()
        require(code in (0, 143), "%r ended with %d" % (member, code))
        ensemble.wait_ready()
        ensemble.start(member)
        ensemble.wait_ready()
    client = member.client(session=(client.id, client.password))
    client.sync()
    same(client.read(path)[0], b"%d" % (count - 1), "what was written last")
    client.close()
    same_trees(ensemble)


ROUNDS = 6


@on("zzz", "zzzzz", full("jjz"))
def test_random_kills(ensemble, seed, rounds, sampled):
    """Acknowledged writes survive kills, pauses and stops of random members, up to all of them."""
    dice = random.Random("%d %s" % (seed, ensemble.kinds))
    writers = [CounterWriter(ensemble, number, "/writer-%d" % number) for number in range(4)]
    for writer in writers:
        writer.start()
    try:
        for at in range(rounds or (3 if sampled else ROUNDS)):
            wait_for_writes(writers, 20)
            # The moment is what this is about, not a wait for anything.
            time.sleep(dice.uniform(0, 0.3))
            victims = dice.sample(ensemble.voters, dice.choice((1, 1, 1, 2, len(ensemble.voters))))
            if any(member.may_keep_uncommitted() for member in ensemble.voters):
                del victims[(len(ensemble.voters) - 1) // 2:]
            for victim in victims:
                if dice.random() < 0.8:
                    victim.kill()
                else:
                    victim.stop()
            dice.shuffle(victims)
            ensemble.start(*victims)
            ensemble.wait_ready()
    finally:
        for writer in writers:
            writer.stopping.set()
    for writer in writers:
        writer.close()
        for member in ensemble.running():
            writer.settle(member)
    same_trees(ensemble)
    note("%d writes acknowledged, longest gap %.1f s" % (
        sum(writer.value for writer in writers), max(writer.longest_gap_s() for writer in writers)))


VALUE = b"the only copy"


def alone(member, folder):
    """Starts a server of its own on a folder, at the member's port."""
    member.launch([ZOOID, "serve", "--data-dir", folder, "--client-port", str(member.port)], process_group=0)
    eventually(lambda: member.mode() == "standalone", "%r serves %s alone" % (member, folder))


def folders(member):
    return sorted(name for name in os.listdir(member.data) if name.startswith("zooid-replaced."))


@on("zzz", "zzz+z", against_java=None)
def test_data_is_replaced_only_after_a_reset(ensemble):
    """The member stays out of a new ensemble until it is reset. Its data moves to a directory that a server can start on."""
    for member in ensemble.members:
        # Whatever happened to it before, its leaders had all that it had.
        same(folders(member), [], "folders of %r" % member)
    for member in [ensemble.voters[0], *ensemble.observers]:
        for other in ensemble.running():
            other.kill()
        for other in ensemble.members:
            other.wipe()
        alone(member, member.data)
        client = member.client()
        client.create("/app", VALUE)
        client.close()
        member.stop()
        # The others are there first and know nothing.
        others = [other for other in ensemble.members if other is not member]
        ensemble.initialize(*others)
        ensemble.start(*others)
        # A history without any write would give way to the member's.
        client = ensemble.wait_ready().client()
        client.create("/new")
        client.close()
        since = member.log_size()
        ensemble.start(member)
        report = follow(member, advice(lambda: member.log(since), "reset"))
        ensemble.start(member)
        ensemble.wait_ready()
        client = member.client()
        same(client.exists("/app"), None, "the old node of %r" % member)
        client.create("/app", b"another one")
        client.close()
        kept = os.path.join(member.data, folders(member)[-1])
        require(kept in report, "%s is not named: %s" % (kept, report))
        # The way back.
        member.stop()
        alone(member, kept)
        same(member.client().get("/app"), VALUE, "what was kept of %r" % member)
        member.stop()
        # A member that was only away keeps nothing.
        before = folders(member)
        ensemble.start(member)
        ensemble.wait_ready()
        same(folders(member), before, "folders of %r" % member)


@on("zzz", against_java=None)
def test_syncs_are_logged_on_both_sides(ensemble):
    leader = ensemble.leader()
    away = ensemble.followers()[0]
    # DIFF
    away.kill()
    ensemble.wait_ready()
    client = leader.client()
    path = "/told-%x" % client.id
    client.create(path)
    for at in range(10):
        client.set(path, b"%d" % at * 100)
    client.close()
    sizes = sizes_of(ensemble)
    ensemble.start(away)
    ensemble.wait_ready()
    sent = both_tell(leader, away, sizes, "DIFF")
    require(int(sent["entries"]) >= 11 and int(sent["bytes"]) > 1000, "a DIFF of %r" % (sent.groupdict(),))
    same(int(sent["to"], 16), leader.zxid(), "the end of a DIFF")
    # SNAP: without the begin of the log.
    fill(leader, path + "/for-snapshots", 250)
    ensemble.restart_all()
    leader = ensemble.restart_all(purged=True)
    away = ensemble.followers()[0]
    away.kill()
    away.wipe()
    ensemble.wait_ready()
    sizes = sizes_of(ensemble)
    ensemble.start(away)
    ensemble.wait_ready()
    sent = both_tell(leader, away, sizes, "SNAP")
    require(int(sent["bytes"]) > 300, "a SNAP of %r" % (sent.groupdict(),))


@on("zzz", against_java=None)
def test_role_changes_are_logged(ensemble):
    """Covers everything that the earlier tests did to this ensemble."""
    note("syncs: " + verify_role_changes(ensemble))


LEFT_OUT = {
    "read_per_namespace": "bytes by the first part of a path: a table that all reads would have to share",
    "write_per_namespace": "the same of writes",
    "ack_latency": "there with the first sample: which acknowledgement that is, is chance",
}
"""Names that one of both may lack, and why."""


def names_of(member):
    """Without the numbers of learners."""
    found = {re.sub(r"_\d+_(?=learner_handler|ack_latency)", "_N_", name) for name in member.monitor()}
    since_310 = ("zk_op_count_", "zk_ttl_node_")
    return {name for name in found if not name.endswith(tuple(LEFT_OUT)) and not name.startswith(since_310)}


@zooid_only
@pytest.mark.java
@pytest.mark.full
def test_metric_names_match_java(folder):
    names = {}
    for kinds in ("zzz+j", "jjj+z"):
        with Ensemble(kinds, os.path.join(folder, kinds)) as ensemble:
            # Some metrics appear only with their first sample.
            test_observers_rejoin(ensemble)
            names |= {(member.kind, member.mode()): names_of(member) for member in ensemble.members}
    for role in ("leader", "follower", "observer"):
        java, own = names["j", role], names["z", role]
        require(len(java) > 400, "%d names of a %s of Java" % (len(java), role))
        require(java == own, "of a %s only Java says %s, only Zooid %s" % (role, sorted(java - own), sorted(own - java)))
