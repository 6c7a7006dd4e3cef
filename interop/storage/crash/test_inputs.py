"""Requests of which a server of Java dies, hangs or leaks (the list of known defects of 3.9.5): each is answered, the
server goes on, and a restart on the same directory works."""

import os
import resource
import struct
import subprocess

from harness import wire
from harness.expect import require, same
from harness.server import AGAINST_JAVA, ZOOID
from storage.disk.servers import serve, superuser

__test__ = not AGAINST_JAVA

CREATE_SESSION, DELETE_CONTAINER, MULTI_READ, SET_WATCHES = -10, 20, 22, 101


def code_of(client, op, body, xid=None):
    """The error code of a request; None when the server closed the connection instead."""
    client.send(op, body, xid)
    try:
        return client.receive().code
    except wire.Gone:
        return None


def cap_memory(server):
    """The server aborts if it grows by more than 256 MiB from now on."""
    with open("/proc/%d/status" % server.child.pid) as status:
        data_kb = next(int(line.split()[1]) for line in status if line.startswith("VmData:"))
    cap = data_kb * 1024 + (256 << 20)
    resource.prlimit(server.child.pid, resource.RLIMIT_DATA, (cap, cap))


def survives(server, folder, *lines):
    """Writes, dies, comes back, and has it."""
    client = server.client()
    client.create("/alive", b"yes")
    client.drop()
    server.kill()
    done = subprocess.run([ZOOID, "verify", os.path.join(folder, "data"), "-Dzookeeper.extendedTypesEnabled=true"],
                          capture_output=True, text=True)
    require(done.returncode == 0, "zooid verify: %s%s" % (done.stdout, done.stderr))
    server = serve("z", folder, *lines)
    client = server.client()
    same(client.get("/alive"), b"yes", "a node behind the restart")
    client.create("/again")
    require("digests in the log differ" not in server.log(), "the tree is not what the log says")
    server.kill()


def input_check(*lines):
    """Runs a test on a server with these lines of zoo.cfg, and then checks that the server recovers from a crash."""
    def wrap(function):
        def test(folder):
            server = serve("z", folder, *lines)
            function(server)
            survives(server, folder, *lines)
        return test
    return wrap


@input_check("extendedTypesEnabled=true")
def test_createttl_without_a_ttl_mode_and_a_negative_ttl(server):
    client = server.client()
    for flags in range(5):
        for ttl in (-1, -2**63):
            body = wire.create("/t", b"", flags=flags) + struct.pack(">q", ttl)
            same(code_of(client, wire.TTL, body), -8, "flags %d, ttl %d" % (flags, ttl))
            part = wire.multi([(wire.TTL, body)])
            reply = client.pipeline([(wire.MULTI, part)])[0]
            require(reply.code in (0, -8, -5), "in a multi: %d" % reply.code)


@input_check()
def test_limits_node_directly_below_the_quota_root(server):
    client = superuser(server)
    body = wire.create("/zookeeper/quota/zookeeper_limits", b"count=1,bytes=1")
    same(code_of(client, wire.CREATE, body), -8, "error")
    same(code_of(client, wire.CREATE2, body), -8, "error of create2")


def quota(server, limits, stats):
    client = superuser(server)
    for path, data in (("/q", b""), ("/zookeeper/quota/q", b""), ("/zookeeper/quota/q/zookeeper_limits", limits),
                       ("/zookeeper/quota/q/zookeeper_stats", stats)):
        client.create(path, data)
    client.set("/zookeeper/quota/q/zookeeper_stats", stats)
    return client


@input_check("enforceQuota=true")
def test_malformed_quota_data(server):
    client = quota(server, b"count=1000,bytes=1000000", b"")
    for name in ("zookeeper_stats", "zookeeper_limits"):
        for text in (b"nonsense", b"count=x,bytes=y", b"count=99999999999999999999,bytes=1", b"\xff\xfe=,,,", b"="):
            body = wire.set_data("/zookeeper/quota/q/" + name, text)
            same(code_of(client, wire.SET, body), -8, "%r in %s" % (text, name))
    client.create("/q/n", b"1")


@input_check()
def test_multi_read_of_a_gigabyte(server):
    client = server.client()
    client.create("/large", bytes(1_000_000))
    cap_memory(server)
    for path, count, code in (("/large", 1000, -8), ("/large", 68, -8), ("/large", 67, 0), ("/", 1001, 0)):
        body = wire.multi([(wire.GET, wire.reading(path))] * count)
        same(code_of(client, MULTI_READ, body), code, "%d reads of %s" % (count, path))


@input_check()
def test_auth_acl_that_expands_to_gigabytes(server):
    client = server.client()
    client.auth("digest", "u" * 500_000 + ":password")
    body = wire.multi([(wire.CREATE, wire.create("/n", acl=[(31, "auth", "")], flags=wire.SEQUENTIAL))] * 20_000)
    cap_memory(server)
    same(wire.multi_errors(client.call(wire.MULTI, body)), [-5] + [-2] * 19_999, "errors")


@input_check()
def test_malformed_write_requests(server):
    bodies = (b"", b"\0", b"\x7f\xff\xff\xff", wire.buffer("/x"), wire.buffer("/x") + b"\x7f\xff\xff\xff",
              b"\xff\xff\xff\xff" * 5)
    writes = (wire.CREATE, wire.DELETE, wire.SET, wire.SET_ACL, wire.CREATE2, wire.CONTAINER, wire.TTL,
              DELETE_CONTAINER, wire.MULTI, 16)
    other = server.client()
    other.create("/other")
    for op in writes:
        for body in bodies:
            client = server.client()
            code = code_of(client, op, body)
            require(code is None or code < 0 or op == wire.MULTI, "operation %d with %r: %s" % (op, body, code))
            client.drop()
            # Java's ensemble hangs here: for everybody.
            other.set("/other", body)


@input_check()
def test_delete_container_from_a_client(server):
    owner = server.client()
    owner.auth("digest", "owner:secret")
    owner.create("/mine", b"", [(31, "auth", "")])
    owner.create("/mine/empty", b"", [(31, "auth", "")])
    stranger = server.client()
    code = code_of(stranger, DELETE_CONTAINER, wire.buffer("/mine/empty"))
    require(code in (None, -102, -6), "deleteContainer of a stranger: %s" % code)
    require(owner.get("/mine/empty") == b"", "the node is gone")


@input_check()
def test_create_session_from_a_client(server):
    client = server.client()
    code = code_of(client, CREATE_SESSION, struct.pack(">i", 30000))
    require(code in (None, -6), "createSession from a client: %s" % code)


@input_check()
def test_reattach_with_a_wrong_password(server):
    rightful = server.client()
    rightful.create("/e", b"", flags=wire.EPHEMERAL)
    for password in (b"x" * 16, b"", bytes(16), b"y" * 10000):
        thief = server.client(session=(rightful.id, password))
        same(thief.id, 0, "session of a thief")
        same(rightful.get("/e"), b"", "the rightful client")


@input_check()
def test_set_watches_on_nodes_that_cannot_be_read(server):
    owner = server.client()
    owner.auth("digest", "owner:secret")
    owner.create("/secret", b"", [(31, "auth", "")])
    lists = struct.pack(">i", 1) + wire.buffer("/secret")
    stranger = server.client()
    body = struct.pack(">q", 0) + lists + struct.pack(">i", 0) + lists
    stranger.send(SET_WATCHES, body, xid=-8)
    stranger.receive()
    for body in (b"", struct.pack(">qi", 0, 0x7fffffff), struct.pack(">qiii", 0, -1, -1, -1)):
        client = server.client()
        code_of(client, SET_WATCHES, body, xid=-8)
        client.drop()


@input_check()
def test_container_flags_on_other_creates(server):
    client = server.client()
    at = 0
    for op in (wire.CREATE, wire.CREATE2, wire.CONTAINER):
        for flags in (0, 1, 2, 3, 4):
            at += 1
            code_of(client, op, wire.create("/k%d" % at, b"1", flags=flags))
            code_of(client, wire.SET, wire.set_data("/k%d" % at, b"22"))
            part = (op, wire.create("/m%d" % at, b"1", flags=flags))
            client.pipeline([(wire.MULTI, wire.multi([part]))])
    client.create("/behind")
    counted = [line for line in wire.word(server.port, "mntr").splitlines() if "digest_mismatches_count" in line]
    require(len(counted) == 1 and counted[0].endswith("\t0"), "digest mismatches: %s" % counted)


@input_check("closeSessionTxn.enabled=true")
def test_zookeeper_4306_closing_a_session_with_many_nodes(server):
    """Java acknowledges it and cannot start on it."""
    client = server.client()
    client.create("/long-" + "x" * 200)
    base = "/long-" + "x" * 200 + "/" + "e" * 200
    for reply in client.pipeline(((wire.CREATE, wire.create("%s%d" % (base, at), b"", flags=wire.EPHEMERAL))
                                  for at in range(8000)), window=512):
        same(reply.code, 0, "a create")
    client.close()
    other = server.client()
    same(other.call(wire.CHILDREN, wire.reading("/long-" + "x" * 200)).names(), [], "nodes of the session")


@input_check()
def test_multi_that_expands_beyond_the_log_limit(server):
    client = server.client()
    for user in range(60):
        client.auth("digest", "user%d:secret" % user)
    parts = [(wire.CREATE, wire.create("/grown%d" % at, b"", [(31, "auth", "")])) for at in range(2000)]
    reply = client.pipeline([(wire.MULTI, wire.multi(parts))])[0]
    same(wire.multi_errors(reply), [-5] + [-2] * 1999, "errors of a multi of 5 MB")
    reply = client.pipeline([(wire.EXISTS, wire.reading("/grown0"))])[0]
    same(reply.code, -101, "a part of a refused multi")
