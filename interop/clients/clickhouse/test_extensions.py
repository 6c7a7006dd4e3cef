"""Sends Keeper's extensions as raw requests to Zooid and to mixed ensembles, and checks the results with Java."""

import random
import struct
import subprocess

import pytest

from harness import wire
from harness.ensemble import SETTINGS
from harness.expect import DEADLINE_S, eventually, note, require, same
from harness.plugin import on
from harness.server import ZOOID, Server
from quorum.observers.masters import with_observer_masters

CHECK_NOT_EXISTS, CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE, CHECK_STAT, TRY_REMOVE = range(501, 506)
MULTI_READ = 22
WITH_WRITES, WITHOUT_WRITES = "fff6", "c5b6"
KEEPER_WORDS = {"4lw.commands.whitelist": "*, csnp, rqld, ydld"}


def on_observed(kinds):
    return on(kinds, against_java=None, settings=KEEPER_WORDS, factory=with_observer_masters)


def ask(member, word):
    return wire.word(member.port, word, DEADLINE_S)


def connect(member):
    """Returns a session that has read the feature flags, and those flags."""
    session = member.client()
    return session, session.get("/keeper/feature_flags").hex()


def offered(member):
    session, flags = connect(member)
    session.close()
    return flags


def code_of(session, op, body):
    session.send(op, body)
    return session.receive().code


def multi(session, ops):
    """Returns each result as its opcode, its created path or its error code."""
    reply, results = session.call(wire.MULTI, wire.multi(ops)), []
    while True:
        op, done, _ = struct.unpack(">i?i", reply.take(9))
        if done:
            same((len(results), reply.take(1)), (len(ops), b""), "the number of results and the remaining bytes")
            return results
        if op == -1:
            results.append(reply.int())
        else:
            results.append(reply.text() if op in (wire.CREATE, CREATE_IF_NOT_EXISTS) else op)


def write_randomly(sessions, count, seed):
    """Sends random extensions, alone and in multis. Each kind must succeed at least once."""
    rng, succeeded = random.Random(seed), set()
    sessions[0].call(CREATE_IF_NOT_EXISTS, wire.create("/r"))

    def operation():
        path = "/r" + "".join(f"/{rng.randrange(2)}" for _ in range(rng.randint(1, 3)))
        return rng.choice([(CREATE_IF_NOT_EXISTS, wire.create(path, path))] * 5 + [
            (wire.CREATE, wire.create(path, flags=wire.SEQUENTIAL)),
            (CREATE_IF_NOT_EXISTS, wire.create(path + "e", flags=wire.EPHEMERAL)),
            (REMOVE_RECURSIVE, wire.versioned(path, rng.randrange(30))),
            (TRY_REMOVE, wire.versioned(path)),
            (CHECK_NOT_EXISTS, wire.versioned(path)),
            (CHECK_STAT, wire.versioned(path) + b"\xff" * 68)])

    for _ in range(count):
        session, ops = rng.choice(sessions), [operation() for _ in range(rng.randint(1, 4))]
        if len(ops) == 1:
            code_of(session, *ops[0])
        elif not any(isinstance(result, int) and result < 0 for result in multi(session, ops)):
            succeeded.update(op for op, _ in ops)
    require(succeeded >= set(range(501, 506)), f"only {succeeded} succeeded with seed {seed}")


def contents(member):
    """Returns the data and stat of every node below /r."""
    session, nodes, paths = member.client(), {}, ["/r"]
    session.sync()
    for path in paths:
        nodes[path] = session.read(path)
        paths += [f"{path}/{name}" for name in session.children(path)]
    session.close()
    return nodes


def digests(member):
    """Returns the digest after every 128th transaction. The server must have found no mismatch."""
    same(ask(member, "mntr").partition("zk_digest_mismatches_count")[2].split()[0], "0", f"digest mismatches of {member}")
    lines = ask(member, "hash").splitlines()
    require(lines, f"{member} has recorded no digest")
    return lines


def table(member, word):
    return {name: int(value) for name, value in map(str.split, ask(member, word).splitlines())}


@pytest.fixture
def server(shared):
    """A server that takes no snapshot by itself, so a restart replays the whole log."""
    settings = {**SETTINGS, **KEEPER_WORDS, "snapCount": 100000, "availabilityZone": "zone-b"}
    return shared("standalone", lambda folder: Server(folder, "z", settings))


def restart_as(server, kind):
    server.kill()
    server.kind = kind
    server.start().wait_ready()


@pytest.mark.java
def test_java_replays_the_log(server, seed):
    write_randomly([connect(server)[0]], 600, seed)
    expected = contents(server), digests(server)
    restart_as(server, "j")
    same((contents(server), digests(server)[:len(expected[1])]), expected, "the state in Java")
    restart_as(server, "z")
    note(f"{len(expected[0])} nodes, {len(expected[1])} digests")


def test_history_omits_checks(server):
    session, _ = connect(server)
    multi(session, [(TRY_REMOVE, wire.versioned("/unchanged")), (CREATE_IF_NOT_EXISTS, wire.create("/changed"))])
    session.call(REMOVE_RECURSIVE, wire.versioned("/unchanged", 1))
    session.call(REMOVE_RECURSIVE, wire.versioned("/changed", 1))
    command = [ZOOID, "log", "--oneline", "--data-dir", server.data]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    same((output.count("/changed"), output.count("/unchanged")), (2, 0), "mentions in the history")


def test_words_report_and_snapshot(server):
    session, _ = connect(server)
    same(session.get("/keeper/availability_zone"), b"zone-b")
    same(ask(server, "apiv"), "2")
    flags = table(server, "ftfl")
    same((len(flags), [name for name, on in flags.items() if not on]), (16, ["create_ttl", "list_with_options"]))
    zxid = session.call(wire.CREATE, wire.create("/last")).zxid
    same(table(server, "lgif")["last_committed_log_idx"], zxid)
    require(table(server, "lgif")["last_snapshot_idx"] < zxid, "the snapshot exists already")
    same(ask(server, "csnp"), str(zxid))
    eventually(lambda: table(server, "lgif")["last_snapshot_idx"] == zxid, "the snapshot is written")
    same(ask(server, "ydld"), "Failed to yield leadership: this server is standalone.\n")
    require("this server is standalone" in ask(server, "rqld"), "a standalone server asked to lead")


@on_observed("zzz+z")
def test_every_member_replies_per_operation(ensemble):
    for member in ensemble.members:
        session, flags = connect(member)
        same(flags, WITH_WRITES, f"the flags of {member}")
        multi(session, [(wire.CREATE, wire.create(path)) for path in ("/t", "/t/a", "/t/a/x", "/other")])
        results = multi(session, [
            (REMOVE_RECURSIVE, wire.versioned("/t/a", 9)), (wire.DELETE, wire.versioned("/other")),
            (wire.CREATE, wire.create("/t/s", flags=wire.SEQUENTIAL)), (REMOVE_RECURSIVE, wire.versioned("/t", 9))])
        same(results, [503, wire.DELETE, "/t/s0000000001", 503], f"the results from {member}")
        session.close()


def await_leader(ensemble, member):
    eventually(lambda: member.mode() == "leader", lambda: f"{member} leads: {ensemble.state()}")
    same(ensemble.wait_ready(), member, "the leader")


def request_leadership(ensemble, member):
    same(ask(member, "rqld"), "Sent leadership request to leader.")
    await_leader(ensemble, member)


def yield_leadership(ensemble):
    """Returns the new leader."""
    leader = ensemble.wait_ready()
    same(ask(leader, "ydld"), "Sent yield leadership request to leader.")
    eventually(lambda: leader.mode() == "follower", lambda: f"{leader} follows: {ensemble.state()}")
    return ensemble.wait_ready()


@on_observed("zzz+z")
def test_words_move_leadership(ensemble):
    first, observer = ensemble.followers()[0], ensemble.observers[0]
    require("an observer cannot lead" in ask(observer, "rqld"), "an observer asked to lead")
    require("not the leader" in ask(first, "ydld"), "a follower yielded")
    session, _ = connect(ensemble.voters[1])
    request_leadership(ensemble, first)
    require(yield_leadership(ensemble) is not first, "the leader has not changed")
    same(code_of(session, CREATE_IF_NOT_EXISTS, wire.create("/kept")), 0, "an extension on a connection from before")
    session.close()


@on_observed("zjz+z")
def test_java_follower_stays_equal(ensemble, seed):
    zooids = [member for member in ensemble.voters if member.kind == "z"]
    write_randomly([connect(member)[0] for member in zooids], 200, seed)
    expected = contents(zooids[0])
    for member in ensemble.members:
        same(contents(member), expected, f"the nodes of {member}")
    ensemble.wait_in_sync()
    same(len({digests(member)[-1] for member in ensemble.members}), 1, "different digests")


@on_observed("zjz+z")
def test_java_leader_gets_no_extension(ensemble):
    follower, java, leader = ensemble.voters
    request_leadership(ensemble, follower)
    request_leadership(ensemble, leader)
    earlier, flags = connect(follower)
    same(flags, WITH_WRITES)
    earlier.call(CREATE_IF_NOT_EXISTS, wire.create("/r"))
    ensemble.wait_in_sync()
    # The logs are equal, so the highest remaining ID wins. A leader that only yields would still vote, and could
    # elect the other Zooid member before Java has voted.
    leader.kill()
    same(ensemble.wait_ready(), java, "the successor")
    ensemble.start(leader)
    same(ensemble.wait_ready(), java, "the leader")
    try:
        earlier.ping()
        require(False, "a connection that was offered the write extensions is still open")
    except wire.Gone:
        pass
    remove = (REMOVE_RECURSIVE, wire.versioned("/r", 1000))
    for member in (follower, leader, *ensemble.observers):
        session, flags = connect(member)
        same(flags, WITHOUT_WRITES, f"the flags of {member}")
        same(code_of(session, wire.MULTI, wire.multi([remove])), -5, "an extension in a multi")
        same(code_of(session, 507, wire.versioned("/r", 1)), 0, "a read extension")
        same(code_of(session, *remove), -6, "an extension alone")
    require("Apache ZooKeeper" in ask(follower, "rqld"), "a Java leader was asked to step down")
    java.kill()
    ensemble.wait_ready()
    same(offered(follower), WITH_WRITES, "the flags after the Java leader has stopped")
    ensemble.start(java)
    previous = ensemble.wait_ready()
    require(yield_leadership(ensemble) is not previous, "the leader of a mixed ensemble has not changed")


@on_observed("jz+z")
def test_java_observer_master_gets_no_extension(ensemble):
    same((offered(ensemble.voters[-1]), offered(ensemble.observers[0])), (WITH_WRITES, WITHOUT_WRITES))


def test_existing_ancestors_need_no_permission(folder):
    with Server(folder, "z") as server:
        session, _ = connect(server)
        session.create("/own")
        session.call(wire.SET_ACL, wire.set_acl("/", [(1, "world", "anyone")]))
        paths = ["/own", "/own/table"]
        same(multi(session, [(CREATE_IF_NOT_EXISTS, wire.create(path)) for path in paths]), paths)
        same(code_of(session, CREATE_IF_NOT_EXISTS, wire.create("/other")), -102, "a new node below the root")


def test_multi_read_of_a_deduplication_window(folder):
    """Sends the request of a restarted replica's cleanup thread, which exceeds both ordinary size limits."""
    with Server(folder, "z", properties=["-Dzookeeper.multiRead.maxResponseBytes=100000"]) as server:
        session, _ = connect(server)
        paths = [f"/{number:0110}" for number in range(10_500)]
        for start in range(0, len(paths), 3500):
            multi(session, [(wire.CREATE, wire.create(path)) for path in paths[start:start + 3500]])
        reply = session.call(MULTI_READ, wire.multi([(wire.EXISTS, wire.reading(path)) for path in paths]))
        same({reply.take(9 + wire.STAT.size)[:9] for _ in paths}, {struct.pack(">i?i", wire.EXISTS, False, 0)})
        session.create("/large", bytes(1_000_000))
        same(code_of(session, MULTI_READ, wire.multi([(wire.GET, wire.reading("/large"))] * 100)), -8, "copies of one node")
        eventually(lambda: "the reply is too large" in server.log(), "the rejection is logged")
