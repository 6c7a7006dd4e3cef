"""Settings that control how members connect, catch up and serve. Each test starts its own ensemble."""

import os
import socket

import pytest

from harness import wire
from harness.elections import NOT_SERVING
from harness.ensemble import SETTINGS, Ensemble
from harness.expect import eventually, require, same
from harness.plugin import full, on


@pytest.fixture
def ensemble(request, folder):
    """The ensemble that `on` selects, not yet started."""
    return Ensemble(request.param.kinds, folder)


def counted(member, name):
    return int(member.monitor()["zk_" + name])


def syncs(leader):
    """How many learners got transactions and how many a state, as soon as all are counted: figures are a moment late."""
    def told():
        found = {kind: counted(leader, kind) for kind in ("diff_count", "snap_count")}
        return found if sum(found.values()) >= 2 else None
    return eventually(told, "the syncs of two followers")


def rejoins_by(ensemble, member, kind, what):
    """The stopped member gets that kind of sync. The leader stays, and counts one more of that kind and none of the other."""
    term = ensemble.term()
    want = syncs(term.leader)
    want[kind.lower() + "_count"] += 1
    same(ensemble.rejoin(member)[:1], [kind], "%s: the sync" % (what,))
    term.require_same_leader()
    eventually(lambda: term.was_interrupted() or syncs(term.leader) == want,
               lambda: "%s: syncs: %r, not %r" % (what, syncs(term.leader), want))


def write(member, path, data=b""):
    client = member.client()
    client.create(path, data)
    client.close()


def logs(member):
    folder = os.path.join(member.data, "version-2")
    return [name for name in os.listdir(folder) if name.startswith("log.")]


def led(members):
    """A member that has something from a leader that is there: `mode` may be that of a moment ago."""
    for member in members:
        try:
            same(member.read("/a"), b"one", "what was written before")
            return member
        except wire.Gone:
            pass
    return None


@on("zzz", full("jjz"))
def test_leader_serves_no_clients(ensemble):
    """`leaderServes=no`: the leader is to its clients as a server without a leader."""
    for member in ensemble.members:
        member.settings["leaderServes"] = "no"
    ensemble.start()

    def followers():
        found = [member for member in ensemble.running() if member.mode() == "follower"]
        return len(found) == 2 and found
    served = eventually(followers, lambda: "two followers: %s" % ensemble.state())
    leader, = [member for member in ensemble.members if member not in served]
    client = served[0].client()
    client.create("/a", b"one")
    same(served[1].read("/a"), b"one", "what the other follower has")
    for word in ("srvr", "mntr", "stat"):
        same(leader.word(word), NOT_SERVING, "%s of the leader" % word)
    try:
        leader.client().drop()
        require(False, "the leader takes a client")
    except wire.Gone:
        pass
    client.drop()
    # One that begins to lead sends its clients away.
    clients = {member: member.client() for member in served}
    leader.kill()
    follower = eventually(lambda: led(served), lambda: "one follows: %s" % ensemble.state())
    second, = [member for member in served if member is not follower]
    same(second.word("srvr"), NOT_SERVING, "srvr of the next leader")
    try:
        clients[second].get("/a")
        require(False, "the next leader keeps a client")
    except wire.Gone:
        pass
    # The one that led takes clients when it follows.
    leader.start(ensemble.members)
    served = eventually(followers, lambda: "two followers: %s" % ensemble.state())
    eventually(lambda: led(served[:1]) and led(served[1:]), lambda: "both have all: %s" % ensemble.state())


@on("zzz", full("zzj"))
def test_multiple_addresses(ensemble):
    """Members that are reached at 127.0.0.2 when nobody answers at the port that is listed first."""
    for member in ensemble.members:
        member.flags = ["-Dzookeeper.multiAddress.enabled=true"]
        if member.kind == "z":
            member.settings["multiAddress.enabled"] = "true"
    lines = {member: member.line() for member in ensemble.members}
    for member in ensemble.members:
        _, _, own = lines[member].partition("127.0.0.1")
        ports = own.split(":")
        second = "127.0.0.2:%s:%s:%s" % (ports[1], ports[2], ports[3])
        both = "server.%d=127.0.0.1%s|%s" % (member.sid, own, second)
        member.line = lambda both=both: both
    ensemble.begin()
    for member in ensemble.members:
        hosts = {host for host in ("127.0.0.1", "127.0.0.2") if listens(host, member.election_port)}
        same(hosts, {"127.0.0.1", "127.0.0.2"}, "addresses of the election port of %r" % member)
    write(ensemble.members[0], "/a", b"one")
    same(ensemble.members[1].read("/a"), b"one", "what another member has")


def listens(host, port):
    try:
        with socket.create_connection((host, port), timeout=5):
            return True
    except OSError:
        return False


@on("zzz", against_java=None)
def test_unreachable_first_address(ensemble):
    """In the files of the others, the first address of each member is one where nothing is."""
    everyone = list(ensemble.members)
    for member in everyone:
        member.settings["multiAddress.enabled"] = "true"

    class Seen:
        """A member as others have it in their files."""

        def __init__(self, member, own):
            self.member, self.own = member, own

        def line(self):
            line = self.member.line()
            if self.own:
                return line
            name, _, address = line.partition("=")
            return "%s=127.0.0.3%s|%s" % (name, address.partition("127.0.0.1")[2], address)

    def start(member):
        member.start([Seen(other, other is member) for other in everyone])
    for member in everyone:
        start(member)
    leader = ensemble.wait_ready()
    write(leader, "/a", b"one")
    leader.kill()
    ensemble.wait_ready()
    start(leader)
    ensemble.wait_ready()
    for member in everyone:
        same(member.read("/a"), b"one", "what %r has" % member)


@on("zzz", against_java=None)
def test_election_port_in_use(ensemble):
    member = ensemble.members[0]
    member.settings["electionPortBindRetry"] = "2"
    ensemble.initialize(*ensemble.members[1:])
    with socket.create_server(("127.0.0.1", member.election_port)):
        ensemble.start()
        eventually(lambda: member.process.poll() is not None, "it ends")
        same(member.process.returncode, 14, "exit code")
    require("electionPortBindRetry" in member.log_tail(), lambda: member.log_tail())
    member.kill()
    ensemble.wait_ready()
    member.settings["electionPortBindRetry"] = "0"
    with socket.create_server(("127.0.0.1", member.election_port)):
        member.start(ensemble.members)
        eventually(lambda: "cannot bind this member's address yet" in member.log(), lambda: member.log_tail())
    ensemble.wait_ready()


@on("zzz")
def test_members_on_one_host_share_a_quorum_port(ensemble):
    for member in ensemble.members:
        member.quorum_port = ensemble.members[0].quorum_port
    ensemble.start()
    leader = ensemble.wait_ready()
    write(leader, "/a", b"one")
    leader.stop()
    ensemble.wait_ready()
    ensemble.start(leader)
    ensemble.wait_ready()
    same(leader.read("/a"), b"one", "the data on the former leader")


@on("zzz", full("jjz"))
def test_force_snapshot_sync(ensemble):
    """`forceSnapshotSync`: a member that is one transaction behind gets the state."""
    for member in ensemble.members:
        member.settings["forceSnapshotSync"] = "true"
    leader = ensemble.begin()
    behind = ensemble.followers()[0]
    behind.stop()
    write(leader, "/a", b"one")
    rejoins_by(ensemble, behind, "SNAP", "forceSnapshotSync")
    same(behind.read("/a"), b"one", "what it got")


@on("zzz", against_java=None)
def test_thresholds_for_snapshot_sync(ensemble):
    """`commitLogCount` and `snapshotSizeFactor` decide between transactions and state."""
    for settings, kind in [
            ({"commitLogCount": "500"}, "SNAP"),
            ({"commitLogCount": "1000"}, "DIFF"),
            ({"commitLogCount": "500", "snapshotSizeFactor": "0"}, "DIFF"),
            ({"commitLogCount": "1000", "snapshotSizeFactor": "-1"}, "DIFF"),
            ({"commitLogCount": "500", "snapshotSizeFactor": "-1"}, "SNAP"),
            ({}, "DIFF")]:
        for member in ensemble.members:
            member.settings = {**SETTINGS, "autopurge.purgeInterval": "0", **settings}
        leader = ensemble.restart_all() if ensemble.running() else ensemble.begin()
        behind = ensemble.followers()[0]
        behind.stop()
        client = leader.client()
        if not client.exists("/a"):
            client.create("/a")
        client.pipeline([(wire.SET, wire.set_data("/a", b"x"))] * 700)
        client.close()
        rejoins_by(ensemble, behind, kind, settings)
        ensemble.wait_in_sync()


@on("zzz+z", full("jjj+z"), against_java="jjj+j")
def test_observer_without_a_log(ensemble):
    """`syncEnabled=false`: what an observer has got since its last state is not on its disk."""
    observer = ensemble.members[-1]
    observer.settings["syncEnabled"] = "false"
    leader = ensemble.begin()
    write(leader, "/a", b"one")
    ensemble.wait_in_sync()
    same(logs(observer), [], "logs of the observer")
    eventually(lambda: logs(leader), "the leader has logs")
    same(observer.read("/a"), b"one", "what it has")
    for ending in (observer.kill, observer.stop):
        ending()
        write(leader, "/%s" % ending.__name__, b"two")
        observer.start(ensemble.members)
        ensemble.wait_ready()
        same(observer.read("/%s" % ending.__name__), b"two", "what it has got since")
        same(observer.read("/a"), b"one", "what it had")
    same(logs(observer), [], "logs of the observer")
    # It can write a log from now on.
    observer.settings["syncEnabled"] = "true"
    observer.stop()
    observer.start(ensemble.members)
    ensemble.wait_ready()
    write(leader, "/c", b"three")
    ensemble.wait_in_sync()
    eventually(lambda: logs(observer), "the observer has a log")
    observer.kill()
    observer.start(ensemble.members)
    ensemble.wait_ready()
    for path in ("/a", "/kill", "/stop", "/c"):
        require(observer.read(path), "%s is there" % path)
