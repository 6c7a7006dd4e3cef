"""Assertions and workloads for ensembles, which other suites also use."""

import os

from harness import wire
from harness.expect import Failure, require, same
from harness.process import pause_together
from harness.wire import Session
from harness.writer import Writer
from storage.changes import logs

NO_NODE = -101
DIGEST_EVERY = 128
"""Members record their digest at every zxid that is a multiple of this, and report it with `hash`."""


def refused(code, function, *words):
    try:
        function(*words)
    except wire.Refused as error:
        same(error.code, code, "error code")
        return
    raise Failure("done, where error %d was due" % code)


def no_session(member, session, what, **options):
    try:
        client = member.client(session=session, **options)
    except wire.Gone:
        # The thread of Java that hears from the leader may end the connection under the one that answers
        # (`CancelledKeyException` of `NIOServerCnxn`): the client gets no answer.
        require(member.kind != "z", "%s: %r does not answer" % (what, member))
        return
    same(client.id, 0, what)
    client.drop()


def tree(member):
    """All that a client of the member sees, after a sync: path to (data, stat, ACL)."""
    client = member.client()
    client.sync()
    found, level = {}, ["/"]
    while level:
        requests = [request for path in level for request in (
            (wire.GET, wire.reading(path)), (wire.GET_ACL, wire.buffer(path)), (wire.CHILDREN, wire.reading(path)))]
        replies = iter(client.pipeline(requests))
        below = []
        for path in level:
            data, acl, children = next(replies), next(replies), next(replies)
            for reply in (data, acl, children):
                require(reply.code == 0, "%s of %r: error %d" % (path, member, reply.code))
            found[path] = (data.buffer(), data.stat(), acl.acl())
            below += [path.rstrip("/") + "/" + name for name in children.names()]
        level = below
    client.close()
    # Each member makes this one from its own zoo.cfg, with its own time.
    del found["/zookeeper/config"]
    return found


def same_trees(ensemble):
    """Trees must be equal everywhere, and so the digests at a transaction that comes behind all of them."""
    zxid = ensemble.wait_in_sync()
    members = ensemble.running()
    first = tree(members[0])
    for member in members[1:]:
        other = tree(member)
        wrong = ["%s: %r, %r" % (path, first.get(path), other.get(path))
                 for path in sorted(first.keys() | other.keys()) if first.get(path) != other.get(path)]
        require(not wrong, "%r and %r differ in %d nodes: %s" % (members[0], member, len(wrong), "; ".join(wrong[:3])))
    # Digests of Java from before may be those of a state that was sent while it changed (a fuzzy snapshot).
    client = members[0].client()
    client.pipeline([(wire.SET, wire.set_data("/", b""))] * DIGEST_EVERY)
    client.close()
    ensemble.wait_in_sync()
    told = [{line for line in member.word("hash").splitlines() if int(line.partition(":")[0], 16) > zxid}
            for member in members]
    require(told[0], "no digest on %r" % members[0])
    for member, digests in zip(members, told):
        same(digests, told[0], "digests on %r" % member)
        if member.kind == "z":
            same(member.monitor().get("zk_digest_mismatches_count"), "0", "wrong digests on %r" % member)
    return first


def fill(member, path, count, data=b"x"):
    """`count` nodes below a new one."""
    client = member.client()
    client.create(path)
    replies = client.pipeline((wire.CREATE, wire.create("%s/%d" % (path, at), data)) for at in range(count))
    require(all(reply.code == 0 for reply in replies), "a create failed")
    client.close()


def is_logged(member, data):
    """Whether one of the member's transaction logs contains these bytes."""
    folder = os.path.join(member.data, "version-2")
    for name in os.listdir(folder):
        if name.startswith("log."):
            with open(os.path.join(folder, name), "rb") as file:
                if data in file.read():
                    return True
    return False


def send_without_a_quorum(ensemble, op, body, connect=lambda member: member.client()):
    """Pauses the followers and sends a request to the leader. Returns the leader and the client."""
    term = ensemble.term()
    client = connect(term.leader)
    term.require_same_leader()
    if term.was_interrupted():
        client.close()
        return send_without_a_quorum(ensemble, op, body, connect)
    # The leader steps down soon after its followers fall silent, so the request must be waiting for it by then.
    pause_together(*ensemble.voters)
    client.send(op, body)
    term.leader.resume()
    return term.leader, client


def transactions_between(ensemble, before, after):
    """The number of transactions after one zxid and up to another, even if an election restarted the counter."""
    epoch_start = after >> 32 << 32
    if before >= epoch_start:
        return after - before
    logged = logs.transactions(os.path.join(ensemble.leader().data, "version-2"))
    return sum(before < zxid < epoch_start for zxid, _, _ in logged) + after - epoch_start


def sync(member, client):
    """Returns once the client's member has applied every write that any member has acknowledged."""
    # A Java leader announces a commit before applying it, and answers its own clients' sync at once. A write, even a
    # rejected one, is ordered after that commit.
    if member.is_java and member.mode() == "leader":
        refused(NO_NODE, client.delete, "/no-such-node")
    client.sync()


def serves(ensemble, path):
    """A write through each member is read on all others."""
    members = ensemble.running()
    clients = [member.client() for member in members]
    for at, client in enumerate(clients):
        client.create("%s-%d" % (path, at), b"%d" % at)
        for member, other in zip(members, clients):
            sync(member, other)
            same(other.get("%s-%d" % (path, at)), b"%d" % at, "what %d wrote" % at)
    for client in clients:
        client.close()


class CounterWriter(Writer[int]):
    """Increments a node, and creates a sequential child at every tenth value. It resumes its session on the next member."""

    def __init__(self, ensemble, number, path, pace_s=0):
        super().__init__(path, pace_s, tolerated=(wire.Gone,), retry_interval_s=0.02)
        self.ensemble, self.number, self.path = ensemble, number, path
        self.value = self.sent = 0
        """The last value that is known to be stored, and the last one that was sent."""
        self.names = []
        self.unsure = 0
        self.session = (0, bytes(16))
        self.client = None
        self.is_connected = False
        self.zxid = 0

    def write(self):
        # Only a failed connection attempt delays the next one, so a gap measures the ensemble.
        while not self.stopping.is_set():
            if not self.is_connected:
                try:
                    self.client, self.is_connected = self._connect(), True
                except OSError as error:
                    raise wire.Gone(str(error)) from error
            try:
                self._increment(self.client)
                return
            except wire.Gone:
                self.client.drop()
                self.is_connected = False

    def _connect(self):
        members = self.ensemble.members
        self.number += 1
        member = members[self.number % len(members)]
        if member.process is None:
            raise wire.Gone("killed")
        client = Session(member.port, 120_000, session=self.session, timeout_s=8)
        require(not self.session[0] or client.id == self.session[0], "the session of %s is lost" % self.path)
        if not self.session[0]:
            self.session = (client.id, client.password)
        client.send(wire.CREATE, wire.create(self.path))
        require(client.receive().code in (0, -110), "no node to write to")
        client.sync()
        # A write without an answer may have happened or not, but none that was answered is missing.
        data = client.read(self.path)[0]
        found = int(data or b"0")
        require(self.value <= found <= self.sent, "%s holds %d, acknowledged are %d, sent %d" % (
            self.path, found, self.value, self.sent))
        self.value = self.sent = found
        return client

    def _increment(self, client):
        self.sent += 1
        client.send(wire.SET, wire.set_data(self.path, b"%d" % self.sent))
        reply = client.receive()
        require(reply.code == 0, "a set of %s: error %d" % (self.path, reply.code))
        require(reply.zxid > self.zxid, "zxid 0x%x behind 0x%x" % (reply.zxid, self.zxid))
        self.value, self.zxid = self.sent, reply.zxid
        if self.sent % 10 == 0:
            self.unsure += 1
            name = client.create(self.path + "/n-", flags=wire.SEQUENTIAL)
            self.unsure -= 1
            self.names.append(name.rpartition("/")[2])
        self.acknowledge(self.value)

    def settle(self, member):
        client = member.client()
        client.sync()
        found = int(client.read(self.path)[0] or b"0")
        require(self.value <= found <= self.sent, "%s holds %d, acknowledged are %d" % (
            self.path, found, self.value))
        names = client.children(self.path)
        lost = set(self.names) - set(names)
        require(not lost, "acknowledged and lost: %s" % sorted(lost)[:5])
        require(len(names) <= len(self.names) + self.unsure, "%s has %d nodes, %d are acknowledged, %d unsure" % (
            self.path, len(names), len(self.names), self.unsure))
        # The counter of a node has no gap, under any leader.
        same(names, ["n-%010d" % at for at in range(len(names))], "sequential names below %s" % self.path)
        client.close()
