"""One directory handed from Zooid to Apache ZooKeeper and back: each must find what the other acknowledged."""

import os
import re

import pytest
from harness import wire
from harness.expect import eventually, require, same

from .load import Load, settle
from .servers import NO_REAPING, compare, copy_of, last_zxid, serve, sessions, superuser, tree, wait_for_log

pytestmark = pytest.mark.java

LINES = ("snapCount=200", "preAllocSize=64", "maxSessionTimeout=3600000", "minSessionTimeout=500",
         "extendedTypesEnabled=true")
REAPING = "-Dznode.container.checkIntervalMs=500"
WRITES = 1500


def is_count_of_quota(path):
    """Java counts these in memory; a snapshot taken under load may hold them at another moment than their nodes."""
    return path.startswith("/zookeeper/quota/") and path.endswith("/zookeeper_stats")


def files(folder, kind):
    names = os.listdir(os.path.join(folder, "data", "version-2"))
    return [name for name in names if name.startswith(kind)]


def no_longer(server, path):
    reader = server.client()

    def gone():
        try:
            reader.call(wire.EXISTS, wire.reading(path))
        except wire.Refused as refused:
            same(refused.code, -101, path)
            return True
        return False

    eventually(gone, "%s goes with its session" % path)
    reader.close()


def written_until_killed(kind, folder, lines, load_seed, lists):
    """Serves a load and is killed in the middle of it. Returns the load."""
    server = serve(kind, folder, *lines, properties=REAPING)
    settle(server)
    # Long enough for the requests below on a busy machine.
    dying = server.client(timeout_ms=3000)
    dying.create("/load/shared/of-a-dead-client", flags=wire.EPHEMERAL)
    # The server itself deletes these: their transactions have no client.
    for op, body in ((wire.CONTAINER, wire.create("/load/swept", flags=wire.AS_CONTAINER)),
                     (wire.CREATE, wire.create("/load/swept/child")),
                     (wire.DELETE, wire.versioned("/load/swept/child")),
                     (wire.TTL, wire.create_ttl("/load/expired", b"", wire.OPEN, 1))):
        dying.call(op, body)
    dying.drop()
    load = Load(server, load_seed, lists)
    load.start()
    load.wait_for(WRITES)
    for path in ("/load/shared/of-a-dead-client", "/load/swept", "/load/expired"):
        no_longer(server, path)
    server.kill()
    load.join()
    return load


def relink(server, nodes, expected):
    """Java 3.9.5 loses the way to a node if its parent was deleted and made anew while Java wrote the snapshot: the node is
    there, and its parent does not list it. Completes `nodes` as if it did."""
    for path in sorted(expected.keys() - nodes.keys()):
        parent = os.path.dirname(path)
        if path not in nodes and parent in nodes and exists(server, path):
            nodes.update(tree(server, path))
            data, stat, acl = nodes[parent]
            # The cversion that clients see counts deletions as well.
            change = {"numChildren": 1, "cversion": -1}
            nodes[parent] = data, tuple(value + change.get(name, 0) for name, value in zip(wire.STAT_FIELDS, stat)), acl


def exists(server, path):
    client = superuser(server)
    reply, = client.pipeline([(wire.EXISTS, wire.reading(path))])
    client.close()
    return reply.code == 0


def opened(kind, folder, lines, known, relinked=None):
    """Starts on a directory, looks at everything, is killed. Returns zxid, tree, sessions."""
    server = serve(kind, folder, *lines, properties=NO_REAPING)
    seen = last_zxid(server), tree(server), sessions(server, known)
    relink(server, seen[1], relinked or {})
    digests_agree(server, own_java_snapshot=relinked is not None)
    server.kill()
    return seen


def digests_agree(server, own_java_snapshot=False):
    """Java's own snapshot can contain part of the transaction after its digest's zxid, and Java then reports that zxid once.
    A mismatch at a transaction logs a second line, "First digest mismatch on txn", which is never accepted."""
    lines = server.log().lower().splitlines()
    fuzzy = [line for line in lines if own_java_snapshot and "digests are not matching" in line][:1]
    for line in lines:
        require("digest" not in line or "superdigest" in line or "digestauthenticationprovider" in line or line in fuzzy,
                "%s complains of a digest: %s" % (server.kind, line))
    if server.kind == "j":
        counts = re.findall(r"zk_digest_mismatches_count\t(\d+)", wire.word(server.port, "mntr"))
        require(counts == ["0"] or fuzzy and counts == ["1"], "digest mismatches: %s" % counts)


def both_open(folder, lines, load, of_java=False):
    """Zooid and Java open copies of one directory and must see the same, and all that was acknowledged."""
    a, b = copy_of(folder), copy_of(folder)
    known = load.sessions | load.in_doubt
    zxid, nodes, alive = opened("z", a, lines, known)
    java_zxid, java_nodes, java_alive = opened("j", b, lines, known, nodes if of_java else None)
    compare(nodes, java_nodes, "Zooid and Java on one directory")
    same(java_zxid, zxid, "zxid")
    same(java_alive, alive, "sessions")
    same(sorted(alive.keys() - load.in_doubt.keys()), sorted(load.sessions), "sessions that were not closed")
    require(zxid >= load.acknowledged_zxid, "zxid 0x%x, but 0x%x was acknowledged" % (zxid, load.acknowledged_zxid))
    all_kinds_are_there(nodes)


def all_kinds_are_there(nodes):
    """The comparison says little unless the load left some of everything."""
    require(len(nodes) > 200, "only %d nodes" % len(nodes))
    owner = wire.STAT_FIELDS.index("ephemeralOwner")
    kinds = {
        "nodes without data": [path for path, (data, _, _) in nodes.items() if data is None],
        "nodes with empty data": [path for path, (data, _, _) in nodes.items() if data == b""],
        "nodes with much data": [path for path, (data, _, _) in nodes.items() if len(data or b"") > 1000],
        "nodes with an ACL": [path for path, (_, _, acl) in nodes.items() if acl != wire.OPEN],
        "containers": [path for path in nodes if path.startswith("/load/containers/")],
        "nodes with a time to live": [path for path in nodes if path.endswith("-t")],
        "sequential nodes": [path for path in nodes if path[-10:].isdigit()],
        "sessions with ephemeral nodes": {stat[owner] for _, stat, _ in nodes.values() if stat[owner]},
        "counts of quotas": [path for path in nodes if is_count_of_quota(path)],
    }
    for kind, found in kinds.items():
        require(len(found) >= 2, "the load left %d %s" % (len(found), kind))


def handed_over(folder, method, load_seed):
    lines = LINES + (("snapshot.compression.method=" + method,) if method else ())
    # Zooid writes, is killed under load; both open it.
    load = written_until_killed("z", folder, lines, load_seed, lists=True)
    require(len(files(folder, "snapshot.")) >= 3, "no snapshots under load")
    require(len(files(folder, "log.")) >= 3, "logs did not roll")
    if method:
        compressed = [name for name in files(folder, "snapshot.") if name.endswith("." + method)]
        require(len(compressed) >= 3, "snapshots are not compressed")
    both_open(folder, lines, load)

    # Java goes on with what Zooid wrote, is killed under load; both open it.
    known = load.sessions
    load = written_until_killed("j", folder, lines, "%s java" % load_seed, lists=False)
    load.sessions.update(known)
    both_open(folder, lines, load, of_java=True)

    if method:
        # What follows does not depend on the form of snapshots.
        return

    # Each of them at rest, seen by clients, then killed; the other one shows the same.
    known = load.sessions
    for kind, other in (("z", "j"), ("j", "z"), ("z", "z")):
        server = serve(kind, folder, *lines, properties=NO_REAPING)
        load = Load(server, "%s at rest %s" % (load_seed, kind), lists=kind == "z")
        load.start()
        load.wait_for(400)
        load.stop()
        known.update(load.sessions)
        seen = tree(server)
        zxid = last_zxid(server)
        if kind == "z":
            digests_agree(server)
        server.kill()
        found_zxid, found, alive = opened(other, folder, lines, known)
        leave_out = is_count_of_quota if kind == "j" else lambda path: False
        compare(seen, found, "what clients of %s saw, and %s after it" % (kind, other), leave_out)
        same(found_zxid, zxid, "zxid of %s behind %s" % (other, kind))
        same(sorted(alive), sorted(known), "sessions")


def test_parent_recreated_during_a_java_snapshot(folder):
    server = serve("j", folder, *LINES)
    client = server.client()
    client.create("/parent")
    begun = last_zxid(server)
    client.call(wire.DELETE, wire.versioned("/parent"))
    client.create("/parent")
    client.create("/parent/child")
    client.close()
    ended, written = last_zxid(server), tree(server)
    server.kill()
    # Its start writes a snapshot. With an earlier name, that is one which saw all three changes while it was written.
    serve("j", folder, *LINES).kill()
    newest = max(files(folder, "snapshot."), key=lambda name: int(name.split(".")[1], 16))
    require(int(newest.split(".")[1], 16) >= ended, "no snapshot at the start: %s" % newest)
    data = os.path.join(folder, "data", "version-2")
    os.rename(os.path.join(data, newest), os.path.join(data, "snapshot.%x" % begun))
    compare(written, opened("z", copy_of(folder), LINES, {})[1], "what was written, and Zooid")
    server = serve("j", folder, *LINES)
    nodes = tree(server)
    require("/parent/child" not in nodes, "Java lists the child: `relink` and a line of docs/reference/differences.md can go")
    relink(server, nodes, written)
    compare(written, nodes, "what was written, and Java")


def test_handover_in_both_directions(folder, seed):
    handed_over(folder, None, seed)


@pytest.mark.full
def test_handover_with_gzip_snapshots(folder, seed):
    handed_over(folder, "gz", seed)


@pytest.mark.full
def test_handover_with_snappy_snapshots(folder, seed):
    handed_over(folder, "snappy", seed)


def test_startup_logs_write_fences_created_on_java(folder):
    """Java gives /zooid/closed no meaning, so any client may have written it there."""
    server = serve("j", folder)
    client = server.client()
    client.create("/zooid")
    client.create("/zooid/closed", b"/app")
    server.kill()
    wait_for_log(serve("z", folder), "/zooid/closed lists write fences", 'first="/app"')
