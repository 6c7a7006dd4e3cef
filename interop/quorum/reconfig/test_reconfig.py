"""Membership changes in running ensembles."""

import contextlib
import os
import re
import socket
import tempfile

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness import wire
from harness.expect import DEADLINE_S, Failure, eventually, free_ports, require, same
from harness.plugin import full, on
from quorum.ensemble.checks import is_logged, send_without_a_quorum

from .members import COMMENT, CONFIG, RECONFIG, config_files, connect, dynamic_ensemble, read_config, reconfig, start_joiner
from .tools import cli, zkcli

JOINER = {"zzz": "z", "zjz": "j", "zzj": "z", "jjz": "z", "jjj": "j"}
"""The kind of each ensemble's fourth member."""

on_all = on("zzz", "zjz", "zzj", full("jjz"), factory=dynamic_ensemble)
on_swappable = on("zzz", full("zzj"), against_java=None, factory=dynamic_ensemble)


def version_of(text):
    return int(text.rpartition("version=")[2], 16)


def lines_of(text):
    return sorted(text.splitlines()[:-1])


def everywhere(ensemble, text, members=None):
    """All members have this list, in one state, and in their files."""
    members = members or ensemble.running()
    found = {}

    def agreed():
        found.clear()
        found.update({member: read_config(member) for member in members})
        return all(data.decode() == text for data, _ in found.values())
    eventually(agreed, lambda: "%r everywhere: %r" % (text, found))
    want = found[members[0]][1]
    for member, (_, stat) in found.items():
        for field in ("mzxid", "version", "dataLength"):
            same(stat[field], want[field], "%s of the node at %r" % (field, member))
        # Java writes the node of a list that comes without a transaction with the time of each member.
    dynamic = ".dynamic.%x" % version_of(text)
    for member in members:
        pointer = "dynamicConfigFile=%s%s\n" % (os.path.realpath(member.config), dynamic)

        def written():
            files = config_files(member)
            static = files.get("", "")
            return (files.get(dynamic) == "\n".join(lines_of(text)) and ".dynamic.next" not in files
                    and static.endswith(pointer) and "server." not in static)
        eventually(written, lambda: "%r has the list %r in its files: %r" % (member, text, config_files(member)))


def writes_through(member, name):
    with contextlib.closing(connect(member)) as session:
        same(session.create("/" + name), "/" + name, "a write through %r" % member)


def refused(code, function, *arguments, **named):
    try:
        answer = function(*arguments, **named)
    except wire.Refused as error:
        return same(error.code, code, "the refusal")
    raise Failure("done instead of refused with %d: %r" % (code, answer))


@on_all
def test_initial_configuration(ensemble):
    """A list that stood in the static file gets a version and files."""
    text = read_config(ensemble.members[0])[0].decode()
    same(lines_of(text), sorted(member.line() for member in ensemble.members), "the first list")
    same(version_of(text) & 0xffffffff, 0, "the counter of the first version")
    require(version_of(text) > 0, "the first version")
    everywhere(ensemble, text)
    for member in ensemble.members:
        files = config_files(member)
        require("server.1=" in files[".bak"] and files[".bak"].startswith(COMMENT), "the copy of %r" % member)
        same(sorted(files), ["", ".bak", ".dynamic.%x" % version_of(text)], "the files of %r" % member)


@on_all
def test_member_joins(ensemble):
    """A new member follows first, and votes behind the change. Watches see it at each member."""
    joiner = start_joiner(ensemble, JOINER[ensemble.kinds])
    watching = [connect(member) for member in ensemble.members]
    for session in watching:
        session.read(CONFIG, watch=True)
    through = ensemble.followers()[0]
    with contextlib.closing(connect(through)) as session:
        text, stat = reconfig(session, joining=joiner.line())
        same(session.read(CONFIG), (text.encode(), stat), "the answer is what a read says")
        same((stat["version"], stat["mzxid"]), (-1, version_of(text)), "version and mzxid of the node")
    require(joiner.line() in lines_of(text), "the new member is in the list: %r" % text)
    for session in watching:
        def seen():
            session.send(wire.PING, xid=-2)
            session.receive()
            return session.events
        eventually(seen, "an event of the node")
        same(session.events, [(3, 3, CONFIG)], "the events of a watch")
        session.close()
    everywhere(ensemble, text)
    writes_through(joiner, "by-the-new-one")


def fourth_member(ensemble):
    """Returns the member that joined, as a follower. Adds it if that test was not selected."""
    if len(ensemble.members) == 3:
        test_member_joins(ensemble)
    member = ensemble.members[-1]
    if ensemble.elections.unplanned() and ensemble.leader() is member:
        member.stop()
        ensemble.wait_ready()
        ensemble.rejoin(member)
    return member


@on_all
def test_new_member_counts_for_the_quorum(ensemble):
    """Of four members three are needed: without the new one and another one nothing is written."""
    joiner = fourth_member(ensemble)
    leader = ensemble.wait_ready()
    others = [member for member in ensemble.running() if member not in (joiner, leader)]
    others[0].kill()
    writes_through(joiner, "with-three-of-four")
    ensemble.start(others[0])
    ensemble.wait_ready()


@on_all
def test_voter_becomes_an_observer_and_back(ensemble):
    """Roles change without an election for the others."""
    member = fourth_member(ensemble)
    term = ensemble.term()
    for role, mode in (("observer", "observer"), ("participant", "follower")):
        with contextlib.closing(connect(term.leader)) as session:
            text, _ = reconfig(session, joining=member.line(role))
        eventually(lambda: member.mode() == mode, lambda: "%r becomes %s: %s" % (member, role, ensemble.state()))
        everywhere(ensemble, text)
        writes_through(member, "as-" + role)
    term.require_same_leader()


@on_all
def test_member_leaves(ensemble):
    """Who is not in the list any more still follows, and does not count."""
    member = fourth_member(ensemble)
    with contextlib.closing(connect(ensemble.wait_ready())) as session:
        text, _ = reconfig(session, leaving=str(member.sid))
    require(member.line() not in lines_of(text), "the member is gone from the list: %r" % text)
    everywhere(ensemble, text)
    eventually(lambda: member.mode() == "follower", lambda: "%r follows: %s" % (member, ensemble.state()))
    writes_through(member, "by-who-has-no-vote")
    member.stop()
    ensemble.members.remove(member)
    # All that are left are needed and enough.
    writes_through(ensemble.wait_ready(), "without-it")


@on_all
def test_invalid_requests(ensemble):
    """What is refused, with the code that Java has for it."""
    leader = ensemble.wait_ready()
    ports = iter(range(40001, 40100))

    def new(sid=9, role="participant"):
        return "server.%d=127.0.0.9:%d:%d:%s;127.0.0.9:%d" % (sid, next(ports), next(ports), role, next(ports))
    listed = [member.line() for member in ensemble.members]
    version = version_of(read_config(leader)[0].decode())
    first = ensemble.members[0]
    two = ",".join(member.line() for member in ensemble.members[:2])
    observers = ",".join(member.line("observer") for member in ensemble.members)
    cases = [
        (-103, dict(version=version + 1)),
        (-103, dict(version=0)),
        (-103, dict(joining="server.x", version=5)),
        (-5, dict(leaving="x")),
        (-5, dict(leaving="1,,y")),
        (-5, dict(joining="server.x=127.0.0.9:1:2;3")),
        (-8, dict(joining="server.9")),
        (-8, dict(joining="server.9=127.0.0.9:1:2:participant")),
        (-8, dict(joining="server.9=127.0.0.9:1:1;3")),
        (-8, dict(joining="server.9=127.0.0.9:1;3")),
        (-8, dict(joining="server.9=127.0.0.9:1:2:voter;3")),
        (-8, dict(joining="nonsense")),
        (-8, dict(leaving="1,2")),
        (-8, dict(leaving=",".join(str(member.sid) for member in ensemble.members))),
        (-8, dict(members=first.line())),
        (-8, dict(members="what=ever")),
        (-8, dict(members="server.1=127.0.0.1:1:1;3")),
        (-5, dict(members="server.x=127.0.0.9:1:2;3")),
        (-13, dict(joining=",".join(new(sid) for sid in (11, 12, 13, 14)))),
        (-13, dict(members=",".join([first.line(), new(11), new(12)]))),
        (-8, dict(members="")),
        # Java fails on these as on what cannot be read.
        (-5, dict(members=observers)),
        (-5, dict(members="%s,%s" % (first.line(), new(11, "observer")))),
        (-5, dict(members="%s,group.1=1:x" % two)),
        (-5, dict(members="%s,weight.1=x" % two)),
        (-5, dict(members="%s,version=x" % two)),
        (-8, dict(members="%s,group.1=1" % two)),
        (-8, dict(members="%s,group.1=1:2,group.2=2" % two)),
        # Several addresses need multiAddress.enabled.
        (-8, dict(joining="server.9=127.0.0.9:1:2|127.0.0.8:1:2;3")),
        (-8, dict(members="%s,server.9=127.0.0.9:1:2|127.0.0.8:1:2;3" % two)),
        # An address that another member has, on this machine for the loopback alone.
        (-8, dict(joining="server.9=10.1.2.3:1:2;3,server.10=10.1.2.3:2:4;5")),
    ]
    for through in (leader, ensemble.followers()[0]):
        with contextlib.closing(connect(through)) as session:
            for code, request in cases:
                try:
                    refused(code, reconfig, session, **request)
                except Failure as error:
                    raise Failure("%r through %r: %s" % (request, through, error)) from None
        with contextlib.closing(connect(through, auth=False)) as session:
            refused(-102, reconfig, session)
            refused(-103, reconfig, session, version=1)
            refused(-13, reconfig, session, joining=",".join(new(sid) for sid in (11, 12, 13, 14)))
    text = read_config(leader)[0].decode()
    same((lines_of(text), version_of(text)), (sorted(listed), version), "the list behind all that was refused")
    with contextlib.closing(connect(leader)) as session:
        # Numbers that nobody has may leave; the lists may be empty.
        text, _ = reconfig(session, joining="", leaving="77", version=version)
    same(lines_of(text), sorted(listed), "the list")
    everywhere(ensemble, text)


def everyone_may(ensemble):
    """zkCli.sh cannot say who it is and what it wants in one line."""
    with contextlib.closing(connect(ensemble.wait_ready())) as session:
        session.call(wire.SET_ACL, wire.set_acl(CONFIG, [(31, "world", "anyone")]))


@pytest.mark.java
@on("zzz", factory=dynamic_ensemble)
def test_shells(ensemble, sampled):
    everyone_may(ensemble)
    # The lowest ID is the last to win an unplanned election.
    leaving, through = ensemble.followers()
    all_three = ",".join(member.line() for member in ensemble.members)
    text = read_config(through)[0].decode()
    with tempfile.NamedTemporaryFile("w", suffix=".dynamic") as file:
        file.write(all_three.replace(",", "\n"))
        file.flush()
        compared = (
            ("config",),
            ("config", "-s"),
            ("config", "-c"),
            ("reconfig", "-v", "1", "-remove", "1"),
            ("reconfig", "-remove", "1,2"),
            ("reconfig", "-add", "server.9=127.0.0.1"),
            ("reconfig", "-remove", "x"),
            ("reconfig", "-add", "server.11=h:1:2;3,server.12=h:3:4;5,server.13=h:6:7;8,server.14=h:9:10;11"),
        )
        # Each command of zkCli.sh starts a JVM.
        for words in compared[::4] if sampled else compared:
            mine, its = cli(through, *words), zkcli(through, *words)
            if "-c" in words:
                # zkCli.sh has the addresses in the order of a hash table.
                mine, its = ((code, sorted(re.split("[ ,\n]", out)), err) for code, out, err in (mine, its))
            same(mine, its, "zooid cli beside zkCli.sh: %s" % (words,))
        for words in ((), ("-v", "x", "-remove", "1"), ("-members", "x", "-add", "y"), ("-members", "x", "-file", "y"),
                      ("-file", "/nowhere/at/all")):
            # zkCli.sh ends with 1 there, too, and has its own words for how it is used.
            same(cli(through, "reconfig", *words)[:2], (1, ""), "zooid cli refuses %s" % (words,))
        for tool in (cli,) if sampled else (cli, zkcli):
            before = read_config(through)[0].decode()
            version = before.rpartition("version=")[2]
            for words in (("-remove", str(leaving.sid), "-v", version), ("-add", leaving.line()), ("-file", file.name),
                          ("-members", all_three)):
                code, out, err = tool(through, "reconfig", *words)
                now = read_config(through)[0].decode()
                same((code, out, err), (0, "Committed new configuration:\n%s\n" % now, ""), "%s %s" % (tool.__name__, words))
                require(now != before, "another version")
                before = now
                # A member that left does not count as a follower until it comes back.
                eventually(lambda: leaving.mode() == "follower", "%r follows" % leaving)
    same(before.splitlines()[:-1], text.splitlines()[:-1], "the list behind all")


@on("zzz", factory=dynamic_ensemble)
def test_kazoo(ensemble):
    everyone_may(ensemble)
    through = ensemble.followers()[0]
    leaving = [member for member in ensemble.followers() if member is not through][0]
    client = KazooClient("127.0.0.1:%d" % through.port, timeout=60)
    client.start(timeout=DEADLINE_S)
    try:
        before = client.get(CONFIG)[0].decode()
        version = int(before.rpartition("version=")[2], 16)
        data, stat = client.reconfig(joining=None, leaving=str(leaving.sid), new_members=None, from_config=version)
        require(leaving.line() not in data.decode(), "the member is gone: %r" % data)
        same((data, stat), client.get(CONFIG), "the answer")
        data, _ = client.reconfig(joining=leaving.line(), leaving=None, new_members=None)
        same(data.decode().splitlines()[:-1], before.splitlines()[:-1], "the list")
        try:
            client.reconfig(joining=None, leaving=None, new_members=None, from_config=version)
        except KazooException as error:
            same(type(error).__name__, "BadVersionError", "the refusal")
        else:
            raise Failure("an old version was taken")
    finally:
        client.stop()
        client.close()


@on_all
def test_leader_leaves(ensemble):
    """Another one leads at once, and all that was written is there."""
    old = ensemble.wait_ready()
    through = ensemble.followers()[0]
    writes_through(old, "before-the-leader-left")
    session = connect(through)
    try:
        reconfig(session, leaving=str(old.sid))
    except wire.Gone:
        # A member that follows another leader from here on cuts its clients off, with Java at times before the answer.
        require(through.kind == "j", "the answer comes before the end of the connection")
    session.drop()
    rest = [member for member in ensemble.members if member is not old]
    new = eventually(lambda: next((member for member in rest if member.mode() == "leader"), None),
                     lambda: "another one leads: %s" % ensemble.state())
    ensemble.wait_ready()
    text = read_config(rest[0])[0].decode()
    same(lines_of(text), sorted(member.line() for member in rest), "the list without the leader")
    everywhere(ensemble, text)
    for member in ensemble.members:
        with contextlib.closing(connect(member)) as session:
            session.read("/before-the-leader-left")
    writes_through(new, "behind-the-leader")
    with contextlib.closing(connect(new)) as session:
        text, _ = reconfig(session, joining=old.line())
    everywhere(ensemble, text)


@on_all
def test_non_incremental_change(ensemble):
    """All members instead of what changes, with a new port for clients; those that are there stay connected."""
    moved = ensemble.wait_ready()
    stays = connect(moved)
    stays.create("/before-the-port-moved")
    old = moved.port
    moved.port = free_ports(1)[0]
    text, _ = reconfig(stays, members=",".join(member.line() for member in ensemble.members))
    same(lines_of(text), sorted(member.line() for member in ensemble.members), "the list")
    ensemble.wait_ready()
    everywhere(ensemble, text)
    stays.read("/before-the-port-moved")
    stays.close()

    def closed():
        with contextlib.suppress(wire.Gone, OSError):
            wire.Session(old).drop()
            return False
        return True
    eventually(closed, "the old port is closed")


def recover_proposal(ensemble, other_kind):
    """A change that was proposed when all fell is found beside the configuration file, and made."""
    leaving = ensemble.followers()[0]
    request = wire.buffer(None) + wire.buffer(str(leaving.sid)) + wire.buffer(None) + b"\xff" * 8
    leader, session = send_without_a_quorum(ensemble, RECONFIG, request, connect)
    proposal = eventually(lambda: config_files(leader).get(".dynamic.next"), "%r keeps the proposal" % leader)
    # The file is written first. Only the transaction makes this member win the next election.
    eventually(lambda: is_logged(leader, b"version=%x" % version_of(proposal)), "%r logs the proposal" % leader)
    for member in ensemble.members:
        member.kill()
    session.drop()
    if other_kind:
        leader.kind = "z" if leader.kind == "j" else "j"
    # Alone with the one that has it: it is needed in both lists.
    for member in ensemble.members:
        if member is not leaving:
            ensemble.start(member)
    ensemble.wait_ready()
    text = read_config(leader)[0].decode()
    same(sorted(text.splitlines()), sorted(proposal.splitlines()), "the list that was proposed")
    ensemble.start(leaving)
    ensemble.wait_ready()
    everywhere(ensemble, text)
    with contextlib.closing(connect(leader)) as session:
        text, _ = reconfig(session, joining=leaving.line())
    everywhere(ensemble, text)


@on_all
def test_proposal_survives_a_full_crash(ensemble):
    recover_proposal(ensemble, other_kind=False)


@on("zzz", *map(full, ("zjz", "zzj", "jjz")), factory=dynamic_ensemble)
def test_members_move_to_new_ports(ensemble):
    """A follower and then the leader are moved to other ports, where the others find them."""
    for member in (ensemble.followers()[0], ensemble.wait_ready()):
        through = next(other for other in ensemble.members if other is not member)
        member.quorum_port, member.election_port = free_ports(2)
        session = connect(through)
        with contextlib.suppress(wire.Gone):
            # A leader at another address is another one: it has to be elected.
            reconfig(session, joining=member.line())
        session.drop()

        def changed():
            # Moving the leader causes an election, which closes connections.
            with contextlib.suppress(wire.Gone):
                return member.line() in lines_of(read_config(through)[0].decode())
        eventually(changed, "the list has the new ports")
        ensemble.wait_ready()
        everywhere(ensemble, read_config(through)[0].decode())
        # It is found at its new ports also by those that start.
        other = next(other for other in ensemble.followers() if other is not member)
        other.stop()
        ensemble.start(other)
        leader = ensemble.wait_ready()
        if leader is not member:
            leader.kill()
            ensemble.start(leader)
            ensemble.wait_ready()
        writes_through(member, "from-port-%d" % member.quorum_port)


@pytest.mark.java
@on_swappable
def test_other_implementation_recovers_a_proposal(ensemble):
    recover_proposal(ensemble, other_kind=True)


@pytest.mark.java
@on_swappable
def test_other_implementation_takes_over_the_files(ensemble):
    """Each member is started as the other kind, from the files that the first one wrote."""
    ensemble.wait_ready()
    before = read_config(ensemble.members[0])[0].decode()
    for member in ensemble.members:
        member.stop()
        member.kind = "z" if member.kind == "j" else "j"
    for member in ensemble.members:
        ensemble.start(member)
    leader = ensemble.wait_ready()
    everywhere(ensemble, before)
    with contextlib.closing(connect(leader)) as session:
        # Nothing changes but the version.
        text, _ = reconfig(session, version=version_of(before))
    same(lines_of(text), lines_of(before), "the list")
    everywhere(ensemble, text)


@pytest.mark.java
@on("z", against_java="j", settings={"standaloneEnabled": "false"}, factory=dynamic_ensemble)
def test_single_member_grows_and_shrinks(ensemble):
    """An ensemble of one, as operators of clusters begin, gets two more members and loses them again."""
    only = ensemble.members[0]
    everywhere(ensemble, read_config(only)[0].decode())
    for kind in (only.kind, "j"):
        joiner = start_joiner(ensemble, kind, "observer")
        with contextlib.closing(connect(only)) as session:
            text, _ = reconfig(session, joining=joiner.line("observer"))
            eventually(lambda: joiner.mode() == "observer", ensemble.state)
            if len(ensemble.members) == 2:
                # Observers do not count for the quorum of the new list. Who is in no list is none.
                refused(-13, reconfig, session, joining=joiner.line())
                reconfig(session, leaving=str(joiner.sid))
                eventually(lambda: joiner.mode() == "follower", ensemble.state)
            text, _ = reconfig(session, joining=joiner.line())
        eventually(lambda: joiner.mode() == "follower", ensemble.state)
        everywhere(ensemble, text)
        writes_through(joiner, "by-%d" % joiner.sid)
    for member in ensemble.members[1:]:
        with contextlib.closing(connect(only)) as session:
            text, _ = reconfig(session, leaving=str(member.sid))
        member.stop()
        ensemble.members.remove(member)
        everywhere(ensemble, text)
    writes_through(only, "alone-again")
    with contextlib.closing(connect(only)) as session:
        refused(-8, reconfig, session, leaving="1")
    only.stop()
    ensemble.start(only)
    eventually(lambda: only.mode() == "leader", lambda: "it leads again: %s" % ensemble.state())
    everywhere(ensemble, text)
    with contextlib.closing(connect(only)) as session:
        session.read("/by-2")


@on("zzj", factory=dynamic_ensemble, static_client_port=True)
def test_client_port_in_the_static_file(ensemble):
    """Where the own line has no address for clients, the static file keeps it, and the node does not show it."""
    text = read_config(ensemble.members[0])[0].decode()
    require(";" not in text, "no address for clients: %r" % text)
    everywhere(ensemble, text)
    for member in ensemble.members:
        require("clientPort=%d\n" % member.port in config_files(member)[""], "%r keeps its port" % member)
    first = ensemble.members[0]
    with contextlib.closing(connect(first)) as session:
        text, _ = reconfig(session, joining=first.line())
        session.read(CONFIG)
    everywhere(ensemble, text)
    require("clientPort" not in config_files(first)[""], "the own line of %r has its port now" % first)
    # The same port at all addresses: the old listener is in the way of the new one.
    with contextlib.closing(connect(first)) as session:
        text, _ = reconfig(session, joining=first.line().replace(";127.0.0.1:", ";0.0.0.0:"))
    everywhere(ensemble, text)

    def at_all_addresses():
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.2", first.port), timeout=5):
            return True
    eventually(at_all_addresses, "%r takes clients at another address" % first)
    for member in ensemble.members:
        member.stop()
    for member in ensemble.members:
        ensemble.start(member)
    ensemble.wait_ready()
    everywhere(ensemble, text)
