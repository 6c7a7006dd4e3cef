"""`zooid migrate` inspects real ensembles, refuses unsafe steps, and guides a migration and its rollback."""

import contextlib
import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
import threading

import pytest

from harness import wire
from harness.expect import eventually, free_ports, note, require, same
from harness.plugin import zooid_only
from harness.server import REFERENCE, ZOOID

from .members import MemberControl, ScriptedEnsemble, migrate

DIGEST = [(31, "digest", "somebody:AAAAAAAAAAAAAAAAAAAAAAAAAAA=")]
READER = [(31, "digest", "somebody:AAAAAAAAAAAAAAAAAAAAAAAAAAA="), (1, "world", "anyone")]


# --- without any server ---------------------------------------------------------------------------------------------

def test_invalid_input(folder):
    nowhere = "127.0.0.1:%d" % free_ports(1)[0]
    ran = migrate(folder, "plan", nowhere)
    require(ran.code == 2 and nowhere in ran.err and "refused" in ran.err, lambda: "nobody listens: %r" % ran)
    ran = migrate(folder, "plan", "no-such-host.invalid:2181")
    require(ran.code == 2 and "no-such-host.invalid" in ran.err, lambda: "no such host: %r" % ran)
    for words in (["plan", "127.0.0.1:x"], ["plan", "$(true):1"], ["plan"], ["plan", "--config", "/none/zoo.cfg"],
                  ["follow", nowhere, "--yes"], ["plan", nowhere, "--to", "etcd"]):
        ran = migrate(folder, *words)
        require(ran.code == 2 and ran.err, lambda: "%s: %r" % (words, ran))
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        def serve():
            while True:
                try:
                    client, _ = stranger.accept()
                except OSError:
                    return
                with client:
                    client.recv(1024)
                    client.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        threading.Thread(target=serve, daemon=True).start()
        ran = migrate(folder, "plan", "127.0.0.1:%d" % stranger.getsockname()[1])
        stranger.shutdown(socket.SHUT_RDWR)
    require(ran.code == 2 and "this is an HTTP port" in ran.err,
            lambda: "a stranger: %r" % ran)


# --- an ensemble of Java: three voters, the second is of the line 3.8, the third leads; the fourth observes -------------

KINDS = ["java", "java38", "java", "java"]


def fill(ensemble):
    client = ensemble.members[0].session()
    client.create("/app", b"x")
    client.create("/app/hidden", b"x", acl=DIGEST)
    client.create("/app/mixed", b"x", acl=READER)
    client.close()


@contextlib.contextmanager
def java_ensemble(folder):
    with contextlib.closing(ScriptedEnsemble(folder, 3, observers=1)) as ensemble:
        ensemble.begin(KINDS, ensemble.members[1:3])
        fill(ensemble)
        yield ensemble


@pytest.fixture
def ensemble(shared):
    """The tests that stop members for good come last."""
    return shared("java", java_ensemble)


@pytest.mark.java
def test_ensemble_starts(ensemble):
    same([member.mode() for member in ensemble.members], ["follower", "follower", "leader", "observer"], "roles")


@pytest.mark.java
def test_plan(ensemble):
    # More clients than the second has, even if a session of the tool itself is not quite gone there.
    keepers = [ensemble.members[0].session(timeout_ms=120_000) for _ in range(4)]
    keepers[0].create("/keeper", flags=wire.EPHEMERAL)
    first, second, quiet = (ensemble.members[at] for at in (0, 1, 3))
    older = second.srvr()["Zookeeper version"].partition("-")[0]
    require(older.startswith("3.8."), older)
    words = (ensemble.addresses, "--config", first.config)
    ran = migrate(ensemble.folder, "plan", *words, "--json")
    found = ran.json()
    require(ran.code == 0 and found["safe"], lambda: repr(ran))
    same([(one["id"], one["kind"], one["version"], one["role"]) for one in found["members"]],
         [(1, "java", REFERENCE, "follower"), (2, "java", older, "follower"), (3, "java", REFERENCE, "leader"),
          (4, "java", REFERENCE, "observer")], "members")
    same([one["id"] for one in found["steps"]], [4, 2, 1, 3], "order")
    same(found["sizes"]["ephemerals_count"], 1, "ephemeral nodes")
    same((found["acls"]["schemes"], found["acls"]["hidden"]), ({"world": 4, "digest": 1}, 1), "ACLs")
    same([one for one in found["findings"] if one["level"] == "risk"], [], "risks")
    require("4394" in notes(found, second), lambda: "what is known of 3.8: %r" % found)
    require("mntr, conf, cons, hash" in notes(found, quiet), lambda: "words that are missed: %r" % found)
    # Its admin server tells some of it.
    told = migrate(ensemble.folder, "plan", *words, "--json", "--admin-port", str(quiet.admin_port)).json()
    require("does not answer conf, cons:" in notes(told, quiet), lambda: "the admin server is asked: %r" % told)
    text = migrate(ensemble.folder, "plan", *words).out
    require(f"Java {REFERENCE}" in text and "1. server.4" in text and "Safe" in text, lambda: text)
    for keeper in keepers:
        keeper.close()


def notes(found, member):
    """What is noted of a member."""
    return " ".join(one["text"] for one in found["findings"]
                    if one["level"] == "note" and one["about"].startswith("server.%d " % member.sid))


@pytest.mark.java
def test_blockers(ensemble):
    ran = migrate(ensemble.folder, "plan", ensemble.addresses, "--json")
    risks = [one for one in ran.json()["findings"] if one["level"] == "risk"]
    require(ran.code == 0 and any("no configuration file" in one["text"] for one in risks), lambda: repr(ran))
    config = os.path.join(ensemble.folder, "sasl.cfg")
    with open(ensemble.members[0].config) as file, open(config, "w") as to:
        to.write(file.read() + "quorum.auth.enableSasl=true\n")
    ran = migrate(ensemble.folder, "plan", ensemble.addresses, "--config", config)
    require(ran.code == 1 and "BLOCKER" in ran.out and "sasl.cfg" in ran.out and "quorum.auth.enableSasl" in ran.out,
            lambda: repr(ran))
    ran = migrate(ensemble.folder, "follow", ensemble.addresses, "--config", config, "--yes", "--accept-risks",
                  "--start-command", "touch %s/touched" % ensemble.folder)
    require(ran.code == 1 and "quorum.auth.enableSasl" in ran.err, lambda: repr(ran))
    require(not os.path.exists(os.path.join(ensemble.folder, "touched")), "a command ran in spite of a blocker")
    # Java gives this node no meaning, so any client can create it, also with an ACL that hides it.
    client = ensemble.members[0].session()
    client.create("/zooid")
    client.create("/zooid/closed", b"/", acl=DIGEST)
    ran = migrate(ensemble.folder, "plan", ensemble.addresses, "--max-nodes", "0")
    client.call(wire.DELETE, wire.versioned("/zooid/closed"))
    client.call(wire.DELETE, wire.versioned("/zooid"))
    client.close()
    require(ran.code == 1 and "/zooid/closed exists" in ran.out, lambda: repr(ran))
    # One address for three voters: where the others are is not known.
    ran = migrate(ensemble.folder, "plan", ensemble.members[0].address)
    require(ran.code == 1 and "server.2" in ran.out and "not known" in ran.out, lambda: repr(ran))


@pytest.mark.java
def test_check(ensemble):
    ran = migrate(ensemble.folder, "check", ensemble.addresses)
    require(ran.code == 0 and ran.out.rstrip().endswith("healthy"), lambda: repr(ran))
    require("2 of 2 followers and 1 of 1 observers are synchronised" in ran.out, lambda: ran.out)


@pytest.mark.java
@pytest.mark.full
def test_check_times_out_on_a_paused_member(ensemble):
    paused = ensemble.members[0]
    paused.pause()
    ran = migrate(ensemble.folder, "check", ensemble.addresses)
    paused.resume()
    require(ran.code == 1 and "server.1" in ran.out and "does not answer" in ran.out, lambda: repr(ran))
    eventually(lambda: migrate(ensemble.folder, "check", ensemble.addresses).code == 0, "whole again")


@pytest.mark.java
def test_check_compares_digests(ensemble):
    """Enough transactions for two entries in the digest log of each member, which then are compared."""
    client = ensemble.members[1].session()
    for _ in client.pipeline((wire.SET, wire.set_data("/app", b"%d" % at)) for at in range(300)):
        pass
    client.close()
    ran = migrate(ensemble.folder, "check", ensemble.addresses)
    require(ran.code == 0 and "digests: equal, last at zxid 0x" in ran.out.replace("\n", " "), lambda: repr(ran))


class Life:
    """A session with an ephemeral node that writes, and goes on at the next member when its own is gone."""

    def __init__(self, ensemble):
        self.ensemble, self.at, self.written, self.wrong = ensemble, 0, 0, None
        self.client = ensemble.members[0].session(timeout_ms=120_000)
        self.session = (self.client.id, self.client.password)
        self.client.create("/life", b"0", flags=wire.EPHEMERAL)
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self):
        try:
            while not self.ending.is_set():
                try:
                    self.client.set("/life", b"%d" % (self.written + 1))
                    self.written += 1
                    self.ending.wait(0.02)
                except (wire.Gone, OSError):
                    self._connect()
        except Exception as error:
            self.wrong = error

    def _connect(self):
        while not self.ending.is_set():
            self.at += 1
            member = self.ensemble.members[self.at % 3]
            try:
                self.client = wire.Client(member.port, 120_000, session=self.session, timeout_s=10)
            except (wire.Gone, OSError):
                self.ending.wait(0.1)
                continue
            require(self.client.id == self.session[0], "the session is lost")
            return

    def end(self):
        self.ending.set()
        self.thread.join(120)
        if self.wrong:
            raise self.wrong


@pytest.fixture
def commands(ensemble):
    with MemberControl(ensemble) as control:
        request = f"{shlex.quote(sys.executable)} -m harness.control {control.port}"
        yield ["--yes", "--accept-risks", "--stop-command", request + " stop_member {id}",
               "--start-command", request + " start_member {id} {to}", "--patience", "240"]


@pytest.mark.java
@zooid_only
def test_migration_and_rollback(ensemble, commands):
    """There and back under a client that keeps its session."""
    folder, config = ensemble.folder, ensemble.members[0].config
    ran = migrate(folder, "follow", ensemble.addresses, "--config", config, "--json", *commands, "--dry-run")
    would = ran.events("would")
    require(ran.code == 0 and [one["id"] for one in would][0] == 4 and would[-1]["id"] == 3, lambda: repr(ran))
    same({member.kind() for member in ensemble.members}, {"java"}, "kinds after a dry run")

    life = Life(ensemble)
    ran = migrate(folder, "follow", ensemble.addresses, "--config", config, "--json", *commands,
                  "--steps", "1")
    require(ran.code == 0 and ran.events("stopped"), lambda: repr(ran))
    same([member.kind() for member in ensemble.members], ["java"] * 3 + ["zooid"], "kinds after one step")

    # The start command fails once: the member is down then.
    broken = list(commands)
    broken[5] = "exit 7"
    ran = migrate(folder, "follow", ensemble.addresses, "--config", config, "--json", *broken)
    require(ran.code == 4 and ran.events("failed")[0]["what"] == "start", lambda: repr(ran))
    down = ran.events("failed")[0]["id"]
    require(ensemble.members[down - 1].mode() is None, "server %d is down" % down)
    # Begun anew, it brings back what is down, and goes on.
    ran = migrate(folder, "follow", ensemble.addresses, "--config", config, "--json", *commands)
    require(ran.code == 0 and ran.events("done"), lambda: repr(ran))
    same(ran.events("start")[0]["id"], down, "the first to be started")
    same([one["id"] for one in ran.events("step")], [3 - down, 3], "steps that were left")
    same({member.kind() for member in ensemble.members}, {"zooid"}, "kinds behind the move")
    check_life(ensemble, life)

    ran = migrate(folder, "follow", ensemble.addresses, "--to", "java", "--json", *commands)
    require(ran.code == 0 and ran.events("done"), lambda: repr(ran))
    steps = ran.events("step")
    same(steps[0]["id"], 4, "the first step back")
    same([one["role"] for one in steps], ["observer", "follower", "follower", "leader"], "roles of the way back")
    same({member.kind() for member in ensemble.members}, {"java"}, "kinds behind the way back")
    check_life(ensemble, life)
    life.end()
    client = ensemble.members[0].session()
    client.call(wire.SYNC, wire.buffer("/"))
    same(client.get("/life"), b"%d" % life.written, "what was written last")
    client.close()
    life.client.close()
    note("%d writes of one session" % life.written)


def check_life(ensemble, life):
    before = life.written
    eventually(lambda: life.wrong or life.written > before + 20, "writes go on")
    if life.wrong:
        raise life.wrong


@pytest.mark.java
@zooid_only
def test_follow_with_manual_steps(ensemble):
    """Without --yes nothing is touched: it names the member, and goes on when somebody has replaced it, or another one."""
    by_hand(ensemble, lambda named: named)
    by_hand(ensemble, lambda named: next(member for member in ensemble.members[:3]
                                         if member is not named and member.mode() == "follower"))


def by_hand(ensemble, replaced):
    before = [member.kind() for member in ensemble.members]
    path = os.path.join(ensemble.folder, "by-hand.out")
    with open(path, "w") as out:
        process = subprocess.Popen([ZOOID, "migrate", "follow", ensemble.addresses, "--config",
                                    ensemble.members[0].config, "--json", "--steps", "1"],
                                   stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.DEVNULL)

    def events():
        with open(path) as file:
            return [json.loads(line) for line in file.read().splitlines(True) if line.endswith("\n")]
    try:
        step = eventually(lambda: next((one for one in events() if one["event"] == "step"), None), "a step")
        same([member.kind() for member in ensemble.members], before, "kinds while nobody does anything")
        member = replaced(ensemble.members[step["id"] - 1])
        member.stop()
        member.start("zooid")
        same(process.wait(300), 0, "exit code")
        names = [one["event"] for one in events()]
        # The leader may count it a moment after it serves, and another member that is replaced is seen down.
        same([name for name in names if name not in ("waiting", "careful")], ["whole", "step", "whole", "stopped"], "events")
    finally:
        if process.poll() is None:
            process.kill()
            process.wait()


@pytest.mark.java
def test_one_member_down(ensemble):
    ensemble.members[0].kill()
    # It may have been the leader.
    ensemble.await_roles(ensemble.members[1:])
    ran = migrate(ensemble.folder, "plan", ensemble.addresses, "--json")
    found = ran.json()
    require(ran.code == 1 and not found["safe"], lambda: repr(ran))
    require(any(one["about"].startswith("server.1 ") and one["level"] == "blocker" for one in found["findings"]),
            lambda: repr(ran))
    # It waits, touches nobody, and gives up.
    ran = migrate(ensemble.folder, "follow", ensemble.addresses, "--config", ensemble.members[0].config, "--json",
                  "--patience", "3")
    require(ran.code == 3 and not ran.events("step") and ran.events("waiting"), lambda: repr(ran))


@pytest.mark.java
def test_no_quorum(ensemble):
    """Two of three voters are gone: nobody serves, and nothing can be said."""
    for member in ensemble.members[:2]:
        member.kill()
    survivors = [ensemble.members[2], ensemble.members[3]]
    eventually(lambda: all(one.mode() is None for one in survivors), "nobody serves")
    ran = migrate(ensemble.folder, "plan", ensemble.addresses)
    require(ran.code == 2 and "no member serves" in ran.err and "has no leader" in ran.err, lambda: repr(ran))
    ran = migrate(ensemble.folder, "check", ensemble.addresses)
    require(ran.code == 2, lambda: repr(ran))


# --- other data -----------------------------------------------------------------------------------------------------

@zooid_only
@pytest.mark.parametrize(("kind", "words"), [
    pytest.param("java", "*", marks=[pytest.mark.java, pytest.mark.full], id="java"), pytest.param("zooid", "*", id="zooid"),
    # The default whitelist.
    pytest.param("zooid", "srvr", id="srvr")])
def test_diverged_member_is_detected(folder, kind, words):
    """A member that has other data under the same zxid, as a disk that was swapped has. Java serves it, and Zooid stays out."""
    with contextlib.closing(ScriptedEnsemble(folder, 3, named=True)) as ensemble:
        for member in ensemble.members:
            member.words = words
            member.configure([])
            member.start("zooid")
            client = member.session()
            client.create("/seed", b"other" if member.sid == 1 else b"equal")
            client.close()
            member.stop()
            member.configure(ensemble.lines)
        # Times are of the data, too: all but the first have the same history.
        second, third = (os.path.join(member.data, "version-2") for member in ensemble.members[1:])
        shutil.rmtree(second)
        shutil.copytree(third, second)
        if kind == "java":
            ensemble.begin([kind] * 3, ensemble.members[1:])
        else:
            for member in reversed(ensemble.members):
                member.start(kind)
            ensemble.await_roles(ensemble.members[1:])
            log = ensemble.members[0].server.log
            eventually(lambda: "stays out of the ensemble" in log(), log)
        # One is named; where the others are, the list of members says.
        ran = migrate(folder, "check", ensemble.members[1].address)
        require(ran.code == 1 and "server.1 " in ran.out and (kind != "java" or "DIFFER" in ran.out), lambda: repr(ran))
        to = "java" if kind == "zooid" else "zooid"
        marks = ["touch %s/touched" % folder] * 2
        ran = migrate(folder, "follow", ensemble.addresses, "--config", ensemble.members[1].config, "--to", to,
                      "--json", "--yes", "--accept-risks", "--stop-command", marks[0], "--start-command", marks[1],
                      "--patience", "3")
        require(ran.code in (1, 3) and not ran.events("step"), lambda: repr(ran))
        require(not os.path.exists(os.path.join(folder, "touched")), "a member was touched")
