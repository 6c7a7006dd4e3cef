"""Local sessions and read-only mode. They are in one file because read-only mode needs local sessions, so both share
ensembles."""

import os
import subprocess

import pytest
from kazoo.client import KazooClient, KazooState, KeeperState
from kazoo.exceptions import NotReadOnlyCallError

from harness import wire
from harness.expect import DEADLINE_S, eventually, require, same
from harness.plugin import full, on
from harness.server import ORACLE, QUICK
from harness.wire import Session
from quorum.ensemble.checks import no_session, sync, transactions_between

from .client import (EPHEMERAL_ON_LOCAL, EXPIRED, NO_NODE, NOT_READ_ONLY, SHORT_MS, attach, error, expect_counts, gone, level,
                     sets, wait_closed)

READ_ONLY = ["-Dreadonlymode.enabled=true"]
LOCAL = {"localSessionsEnabled": "true"}
UPGRADING = LOCAL | {"localSessionsUpgradingEnabled": "true"}
VOTERS = ("zzz", full("jzz"), full("zjj"))

with_upgrading = on(*VOTERS, "zjj+z", "jzz+j", against_java="jjj jjj+j", settings=UPGRADING, properties=READ_ONLY)
with_upgrading_sampled_on_zooid = on(*VOTERS, full("zjj+z"), full("jzz+j"), against_java="jjj jjj+j", settings=UPGRADING,
                                     properties=READ_ONLY)
with_upgrading_and_no_observer = on(*VOTERS, settings=UPGRADING, properties=READ_ONLY)
without_upgrading = on(*VOTERS, settings=LOCAL, properties=READ_ONLY)


def ephemeral(path):
    return wire.CREATE, wire.create(path, flags=wire.EPHEMERAL)


def others(ensemble, member):
    return [other for other in ensemble.running() if other is not member]


@with_upgrading
def test_local_sessions_write_no_transaction(ensemble):
    before = level(ensemble)
    clients = {member: member.client() for member in ensemble.running()}
    expect_counts(ensemble.running(), {member: 1 for member in clients}, 0)
    for member, client in clients.items():
        client.create("/local-%d" % member.sid, b"1")
        client.set("/local-%d" % member.sid, b"2")
        client.sync()
        same(client.get("/local-%d" % member.sid), b"2", "what a local session of %r wrote" % member)
    for member, client in clients.items():
        client.delete("/local-%d" % member.sid)
        client.close()
    expect_counts(ensemble.running(), {}, 0)
    same(transactions_between(ensemble, before, level(ensemble)), 3 * len(clients) + 1, "transactions: sessions make none")


@with_upgrading
def test_local_session_resumes_only_on_its_member(ensemble):
    for member in ensemble.running():
        client = member.client()
        for other in others(ensemble, member):
            no_session(other, (client.id, client.password), "a local session of %r on %r" % (member, other))
        client.ping()
        again = attach(member, client)
        same((again.id, again.password), (client.id, client.password), "a local session on its own %r" % member)
        wait_closed(client, "the connection before")
        same(error(again.create, "/back"), 0, "a write after that")
        again.delete("/back")
        again.close()
        no_session(member, (again.id, again.password), "a closed local session on %r" % member)


@with_upgrading_sampled_on_zooid
def test_local_session_expires(ensemble):
    """A member ends its silent local sessions by itself, and nobody else hears of it."""
    before = level(ensemble)
    silent = [member.client(timeout_ms=SHORT_MS) for member in ensemble.running()]
    for client in silent:
        wait_closed(client, "a silent local session")
    expect_counts(ensemble.running(), {}, 0)
    for member, client in zip(ensemble.running(), silent):
        no_session(member, (client.id, client.password), "an expired local session on %r" % member)
    same(transactions_between(ensemble, before, level(ensemble)), 1, "transactions")


@with_upgrading
def test_ephemeral_node_upgrades_the_session(ensemble):
    for member in ensemble.running():
        before = level(ensemble)
        client = member.client()
        # What makes the session global is a transaction before the first of them.
        requests = [ephemeral("/up-a"), ephemeral("/up-b"), (wire.SET, wire.set_data("/", b""))]
        # A Java learner can drop, without a reply, a request that arrives just as the upgrade commits: it checks
        # "global" and then "upgrading", and misses both. Only Zooid members therefore get the requests in a pipeline.
        replies = client.pipeline(requests) if member.kind == "z" else [client.call(*request) for request in requests]
        same([reply.code for reply in replies], [0, 0, 0], "codes")
        counts = [transactions_between(ensemble, before, reply.zxid) for reply in replies]
        same(counts, [2, 3, 4], "transactions of a session on %r" % member)
        same(client.exists("/up-a")["ephemeralOwner"], client.id, "the owner")
        expect_counts(ensemble.running(), {}, 1)
        other = others(ensemble, member)[0]
        moved = attach(other, client)
        same((moved.id, moved.password), (client.id, client.password), "a global session elsewhere")
        sync(other, moved)
        require(moved.exists("/up-b"), "its nodes went with its move")
        # Late words of the old connection do nothing.
        require(gone(client.create, "/up-late"), "a late write is answered")
        same(error(moved.create, "/up-c", b"", wire.OPEN, wire.EPHEMERAL), 0, "another one")
        moved.close()
        witness = member.client()
        sync(member, witness)
        same([path for path in ("/up-a", "/up-b", "/up-c", "/up-late") if witness.exists(path)], [], "left behind")
        witness.close()
        expect_counts(ensemble.running(), {}, 0)


@with_upgrading
def test_multi_upgrades_the_session(ensemble):
    for member in ensemble.running():
        before = level(ensemble)
        client = member.client()
        persistent = wire.CREATE, wire.create("/multi-a")
        zxid = client.call(wire.MULTI, wire.multi([persistent])).zxid
        same(transactions_between(ensemble, before, zxid), 1, "a multi without ephemeral nodes")
        expect_counts([member], {member: 1}, 0)
        parts = [(wire.DELETE, wire.versioned("/multi-a")), (wire.CREATE2, ephemeral("/multi-b")[1])]
        zxid = client.call(wire.MULTI, wire.multi(parts)).zxid
        same(transactions_between(ensemble, before, zxid), 3, "one with an ephemeral node")
        expect_counts(ensemble.running(), {}, 1)
        client.close()


@with_upgrading
def test_create_container_does_not_upgrade(ensemble):
    """Java looks at create and create2 only."""
    for member in ensemble.running():
        client = member.client()
        code = error(client.call, wire.CONTAINER, wire.create("/other", flags=wire.EPHEMERAL))
        same(code, EXPIRED, "an ephemeral node by createContainer on %r" % member)
        expect_counts([member], {member: 1}, 0)
        client.close()


@with_upgrading
def test_upgraded_session_expires(ensemble):
    # All at once: each takes its time.
    silent = {member: member.client(timeout_ms=SHORT_MS) for member in ensemble.running()}
    for member, client in silent.items():
        client.create("/dies-%d" % member.sid, flags=wire.EPHEMERAL)
    for member, client in silent.items():
        wait_closed(client, "a silent session")
        witness = member.client()
        eventually(lambda: witness.exists("/dies-%d" % member.sid) is None, "its node is gone")
        witness.close()
        no_session(member, (client.id, client.password), "an expired session")
    expect_counts(ensemble.running(), {}, 0)


@with_upgrading
def test_dump_lists_local_and_global_sessions(ensemble):
    for member in ensemble.running():
        here, upgraded = member.client(), member.client()
        upgraded.create("/dumped", flags=wire.EPHEMERAL)
        expect_counts(ensemble.running(), {member: 1}, 1)
        lines = member.word("dump").splitlines()
        same(sets(lines, "Local"), ["0x%x" % here.id], "local sessions of %r" % member)
        if member.mode() == "leader":
            same(sets(lines, "Global"), ["0x%x" % upgraded.id], "global sessions")
        else:
            at = lines.index("Global Sessions(1):")
            same(lines[at + 1], "0x%x\t%dms" % (upgraded.id, upgraded.timeout_ms), "global sessions")
        here.close()
        upgraded.close()
        expect_counts(ensemble.running(), {}, 0)


@on("zzz", against_java=None, settings=UPGRADING, properties=READ_ONLY)
def test_local_sessions_survive_an_election(ensemble):
    local = {member: member.client() for member in ensemble.members}
    leader = ensemble.leader()
    local.pop(leader).drop()
    leader.kill()
    ensemble.wait_ready()
    for member, client in local.items():
        client.set("/", b"")
        expect_counts([member], {member: 1}, 0)
    for client in local.values():
        client.create("/upgraded-later-", flags=wire.EPHEMERAL_SEQUENTIAL)
    expect_counts(ensemble.running(), {}, len(local))
    for client in local.values():
        client.close()
    ensemble.start(leader)
    ensemble.wait_ready()
    level(ensemble)


@on(full("jzz"), full("zjj"), "zjj+z", "jzz+j", against_java="jjj jjj+j", settings=UPGRADING, properties=READ_ONLY)
def test_election_ends_local_sessions(ensemble):
    """A member closes its connections if it or its leader is Java. Only global sessions can then be resumed."""
    leader = ensemble.leader()
    stays = others(ensemble, leader)[0]
    here, upgraded = stays.client(), stays.client()
    upgraded.create("/outlives", flags=wire.EPHEMERAL)
    leader.kill()
    wait_closed(here, "a local session")
    wait_closed(upgraded, "a global session")
    ensemble.wait_ready()
    no_session(stays, (here.id, here.password), "the local session behind the election")
    again = attach(stays, upgraded)
    same(again.id, upgraded.id, "the global session behind the election")
    require(again.exists("/outlives"), "its node")
    again.close()
    ensemble.start(leader)
    ensemble.wait_ready()
    level(ensemble)


@without_upgrading
def test_local_sessions_write_no_transaction_without_upgrading(ensemble):
    test_local_sessions_write_no_transaction(ensemble)


@without_upgrading
def test_ephemeral_nodes_are_rejected_without_upgrading(ensemble):
    for member in ensemble.running():
        before = level(ensemble)
        client = member.client()
        requests = [ephemeral("/no"), (wire.CREATE2, ephemeral("/no")[1]),
                    (wire.CREATE, wire.create("/no-", flags=wire.EPHEMERAL_SEQUENTIAL)), (wire.SET, wire.set_data("/", b""))]
        replies = client.pipeline(requests)
        same([reply.code for reply in replies], [EPHEMERAL_ON_LOCAL] * 3 + [0], "codes on %r" % member)
        counts = [transactions_between(ensemble, before, reply.zxid) for reply in replies]
        same(counts, [1, 2, 3, 4], "transactions: each of the errors is one")
        # Only who makes the transaction puts the reason into a multi.
        reply = client.call(wire.MULTI, wire.multi([ephemeral("/no")]))
        reply.take(9)
        same(reply.int(), EPHEMERAL_ON_LOCAL if member.mode() == "leader" else EXPIRED, "in a multi on %r" % member)
        client.close()
        expect_counts(ensemble.running(), {}, 0)


HERE = os.path.dirname(os.path.abspath(__file__))
OFFICIAL = ["java", "-Xmx128m", QUICK,
            "-Dlogback.configurationFile=" + os.path.join(HERE, "..", "reconfig", "quiet.xml"),
            "-cp", "%s/*" % ORACLE, os.path.join(HERE, "ReadOnly.java")]
WRITES = [
    (wire.CREATE, wire.create("/ro")), (wire.CREATE2, wire.create("/ro")), (wire.CONTAINER, wire.create("/ro", flags=4)),
    (wire.TTL, wire.create_ttl("/ro", b"", wire.OPEN, 1000)), (wire.DELETE, wire.versioned("/ro")),
    (wire.SET, wire.set_data("/", b"x")), (wire.SET_ACL, wire.set_acl("/", wire.OPEN)), (wire.SYNC, wire.buffer("/")),
    (wire.MULTI, wire.multi([(wire.CREATE, wire.create("/ro"))])), (wire.CREATE, b"not a request"),
]


def cut_off(ensemble, member):
    """Ends the others, and waits until the member serves reads."""
    # The leader goes last, or the rest could elect another one and change the member's zxid.
    for other in sorted(others(ensemble, member), key=lambda other: other.mode() == "leader"):
        other.kill()
    eventually(lambda: member.mode() == "read-only", lambda: "%r is read-only, not %r" % (member, member.srvr()))


def bring_back(ensemble, member):
    ensemble.start(*(other for other in ensemble.members if other is not member))
    ensemble.wait_ready()


@with_upgrading_sampled_on_zooid
def test_read_only_member_serves_reads(ensemble):
    observers = [member for member in ensemble.members if member.observer]
    for member in [ensemble.followers()[0], ensemble.leader()] + observers:
        writer = member.client()
        writer.create("/read", b"1")
        writer.create("/read/child")
        writer.create("/global", flags=wire.EPHEMERAL)
        zxid = member.zxid()
        cut_off(ensemble, member)
        wait_closed(writer, "a session of before")
        require(gone(member.client), "a client that wants to write is let in")
        require(gone(attach, member, writer, read_only=True), "a global session is let in")
        strange = Session(member.port, 10_000, session=(writer.id + 999, writer.password), read_only=True)
        same((strange.id, strange.is_read_only), (0, True), "a session with the wrong password")

        client = member.client(read_only=True)
        require(client.id != 0 and client.is_read_only, "the handshake of a client that is content")
        same(client.read("/read", watch=True)[0], b"1", "a read")
        same(client.children("/read"), ["child"], "children")
        same(error(client.get, "/none"), NO_NODE, "a node that is not there")
        same(client.exists("/global")["ephemeralOwner"], writer.id, "a node whose owner is somewhere else")
        replies = client.pipeline(WRITES + [(wire.GET, wire.reading("/read"))])
        # Zooid refuses a multi in its results, and Java in the header.
        codes = [reply.code or wire.multi_errors(reply)[0] for reply in replies[:-1]] + [replies[-1].code]
        same(codes, [NOT_READ_ONLY] * len(WRITES) + [0], "codes on %r" % member)
        same({reply.zxid for reply in replies}, {member.zxid()}, "zxids of replies")
        same(member.zxid(), zxid, "the state after that")
        client.ping()
        again = attach(member, client, read_only=True)
        same((again.id, again.is_read_only), (client.id, True), "its session once more")
        wait_closed(client, "the connection before")
        other = member.client(read_only=True)
        same(error(other.call, wire.CLOSE), 0, "the end of a session")
        wait_closed(other, "a closed session")
        same(attach(member, other, read_only=True).id, 0, "a closed session")
        bring_back(ensemble, member)
        wait_closed(again, "a session of the server without a leader")
        eventually(lambda: member.mode() in ("leader", "follower", "observer"), "it serves all")
        same(attach(member, again, read_only=True).id, 0, "that session behind the election")
        client = member.client(read_only=True)
        same(client.is_read_only, False, "the handshake of a server with a leader")
        same(error(client.set, "/read", b"2"), 0, "a write")
        client.delete("/read/child")
        client.delete("/read")
        client.close()
        back = attach(member, writer)
        same(back.id, writer.id, "the session of before")
        back.close()
        level(ensemble)


@with_upgrading_and_no_observer
def test_read_only_member_reports_its_state(ensemble):
    """And ends silent sessions by itself."""
    member = ensemble.followers()[0]
    same(member.word("isro"), "rw", "isro with a leader")
    whole = member.monitor()
    conf = member.word("conf")
    require("\nmembership: \nserver.1=" in conf and "\nserverId=%d\n" % member.sid in conf, conf)
    cut_off(ensemble, member)
    same(member.word("isro"), "ro", "isro without one")
    for name in ("srvr", "stat"):
        lines = member.word(name).splitlines()
        require(lines[0].startswith("Zookeeper version: "), lines[0])
        same(lines[1], "READ-ONLY mode; serving only read-only clients", name)
    told = member.monitor()
    same(told.get("zk_server_state"), "read-only", "state")
    same({name for name in ("zk_peer_state", "zk_quorum_size") if name in told}, set(), "what only members with a leader have")
    same({name for name in whole if name not in told} - {"zk_peer_state", "zk_quorum_size"}, set(), "what is left out")
    same(told.get("zk_local_sessions"), "0", "local sessions")
    client = member.client(read_only=True)
    same(member.monitor().get("zk_local_sessions"), "1", "local sessions")
    lines = member.word("dump").splitlines()
    same(sets(lines, "Local"), ["0x%x" % client.id], "local sessions in dump")
    require("Global Sessions(0):" in lines, lines)
    read_only_conf = member.word("conf")
    require(read_only_conf.endswith("\npeerType=0\n"), read_only_conf)
    stable = ("dataDirSize", "dataLogSize")
    lines = [line for line in read_only_conf.splitlines() if not line.startswith(stable)]
    same([line for line in conf.splitlines() if not line.startswith(stable)][:len(lines)], lines, "conf")
    client.drop()
    client = member.client(timeout_ms=SHORT_MS, read_only=True)
    wait_closed(client, "a silent session")
    no_session(member, (client.id, client.password), "an expired session", read_only=True)
    bring_back(ensemble, member)
    same(member.word("isro"), "rw", "isro with a leader again")


@pytest.mark.java
@with_upgrading_and_no_observer
def test_client_libraries_continue_in_read_only_mode(ensemble):
    """kazoo and the official client, whose server loses its leader and finds one again."""
    member = ensemble.followers()[0]
    address = "127.0.0.1:%d" % member.port
    # Its virtual machine starts meanwhile.
    official = subprocess.Popen([*OFFICIAL, address, "/kazoo"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True)
    client = KazooClient(hosts=address, read_only=True, timeout=30)
    try:
        client.start(timeout=DEADLINE_S)
        client.create("/kazoo", b"1")
        cut_off(ensemble, member)
        eventually(lambda: client.client_state == KeeperState.CONNECTED_RO, lambda: "kazoo is %r" % client.client_state)
        same(client.get("/kazoo")[0], b"1", "a read")
        try:
            client.set("/kazoo", b"2")
            require(False, "a write is done")
        except NotReadOnlyCallError:
            pass
        official.stdin.write("go\n")
        official.stdin.flush()
        same(official.stdout.readline(), "reads 1\n", "what the official client says")
        bring_back(ensemble, member)
        eventually(lambda: client.client_state == KeeperState.CONNECTED, lambda: "kazoo is %r" % client.client_state)
        eventually(lambda: client.state == KazooState.CONNECTED, lambda: "kazoo is %r" % client.state)
        same(official.stdout.readline(), "has written\n", "what the official client says")
        same(client.get("/kazoo")[0], b"2", "what it wrote")
        client.set("/kazoo", b"3")
        client.delete("/kazoo")
        same(official.wait(DEADLINE_S), 0, "how the official client ended")
    finally:
        official.kill()
        official.wait()
        client.stop()
        client.close()


@on("zzz", properties=READ_ONLY)
def test_read_only_mode_needs_local_sessions(ensemble):
    """Java answers with a frame that is none of a handshake, and leaves the client to wait."""
    member = ensemble.followers()[0]
    writer = member.client()
    cut_off(ensemble, member)
    require(gone(member.client), "a client that wants to write is let in")
    try:
        client = member.client(read_only=True)
        same(client.password, b"", "the password in a frame that does not answer a handshake")
        client.drop()
    except wire.Gone:
        pass
    require(gone(attach, member, writer, read_only=True), "a global session is let in")
    same(member.word("isro"), "ro", "isro")
    bring_back(ensemble, member)
    back = attach(member, writer)
    same(back.id, writer.id, "the session of before")
    back.close()
