"""Replication under crashes, in rings, with conflicts and through a switchover."""

import os
import random
import shlex
import threading
from typing import Any

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, free_port, note, require, same
from storage.backup.writers import Load
from storage.changes.follower import PASSWORD

from .linked import Link, admin_addresses, differences, new_ensemble, superuser, tree, zooid

COUNTED = "/counted"


class Counter(threading.Thread):
    """Counts in nodes of its own, and remembers the last number that was acknowledged for each. It takes nothing back: after
    a broken connection it looks which number there is."""

    def __init__(self, top: str, ensemble: Ensemble, nodes: int = 20) -> None:
        super().__init__(daemon=True)
        self.top, self.ensemble, self.last = top, ensemble, dict.fromkeys(range(nodes), 0)
        self.done = threading.Event()
        self.is_closed = False
        self.wrong: Exception | None = None

    def run(self) -> None:
        try:
            while not self.done.is_set() and not self.is_closed:
                try:
                    running = [member for member in self.ensemble.members if member.process]
                    self.count(wire.Client(random.choice(running).port, 10_000, timeout_s=10))
                except (wire.Gone, IndexError):
                    self.done.wait(0.05)
        except Exception as error:
            self.wrong = error

    def count(self, client: Any) -> None:
        try:
            for path in (self.top, *(f"{self.top}/{at}" for at in self.last)):
                client.call(wire.SYNC, wire.buffer("/"))
                try:
                    client.create(path, b"0")
                except wire.Refused as refused:
                    if refused.code == -119:
                        self.is_closed = True
                        return
                    require(refused.code == -110, f"{path} is there: {refused}")
            while not self.done.is_set():
                at = random.choice(list(self.last))
                path = f"{self.top}/{at}"
                there = int(client.get(path))
                require(there >= self.last[at], f"{path} has {there}, and {self.last[at]} was acknowledged")
                try:
                    client.set(path, b"%d" % (there + 1))
                except wire.Refused as refused:
                    same(refused.code, -119, "why a write is refused")
                    self.is_closed = True
                    return
                self.last[at] = there + 1
        finally:
            client.drop()

    def end(self) -> None:
        self.done.set()
        self.join()
        if self.wrong:
            raise self.wrong


def serve(*ensembles: Ensemble) -> None:
    for ensemble in ensembles:
        eventually(lambda: all(member.mode() for member in ensemble.members), lambda: f"all servers serve: {ensemble.state()}")


def equal(link: Link, source: str, target: str) -> int:
    """Waits until both trees are equal; how many nodes they have."""
    def look() -> list[str]:
        return differences(tree(link.source, source), tree(link.target, target))
    eventually(lambda: not look(), lambda: f"{link.name}: {look()[:5]} differ; {link.log_tail()}")
    return len(tree(link.target, target))


@pytest.mark.java
def test_trees_are_equal_after_crashes(folder, seed, rounds, sampled, request):
    """Random operations of several sessions, while everything is killed: the trees are equal at the end, and each change of a
    node came once, which its version shows."""
    dice = random.Random(seed)
    source, java, zooid = (new_ensemble(kinds, os.path.join(folder, name), reap_containers=rounds is not None)
                           for kinds, name in (("zzz", "a"), ("j", "b"), ("z", "c")))
    for ensemble in (source, java, zooid):
        ensemble.start()
    serve(source, java, zooid)
    links = [Link(name, source, target, ["/=/copy"], folder) for name, target in (("java", java), ("zooid", zooid))]
    for link in links:
        link.copied()
    load = Load(lambda: [member.port for member in source.members if member.process], seed, pause_s=0.01)
    request.addfinalizer(load.end)
    counter = Counter(COUNTED, source)
    request.addfinalizer(counter.done.set)
    counter.start()
    for step in range(rounds or (2 if sampled else 4)):
        end = load.count() + 300
        eventually(lambda: load.count() >= end, "writes go on")
        link = links[step % 2]
        link.kill()
        victim = dice.choice([*source.members, *java.members, *zooid.members])
        victim.kill()
        link.start()
        end = load.count() + 100
        eventually(lambda: load.count() >= end, "writes go on")
        victim.start(next(one for one in (source, java, zooid) if victim in one.members).members)
        source.wait_ready()
    load.end()
    counter.end()
    serve(source, java, zooid)
    nodes = [equal(link, "/", "/copy") for link in links]
    for link in links:
        client = superuser(link.target)
        for at, number in counter.last.items():
            data, stat = client.read(f"/copy{COUNTED}/{at}")
            require(int(data) >= number, f"{link.name} has {data!r} for {at}, and {number} was acknowledged")
            same(stat["version"], int(data), f"the changes of {at} at {link.name}")
        client.close()
        same(link.state()["conflicts"], {}, f"conflicts of {link.name}")
        require("equal: " in link.command("verify"), "verify says so, too")
        link.stop()
    for ensemble in (source, java, zooid):
        ensemble.end()
    note(f"{nodes[0]} nodes, {load.count()} writes")


def test_no_change_circles_a_ring_twice(folder):
    """Two ensembles that mirror a subtree each way, and three in a ring: each change goes around once."""
    names = "abc"
    ring = {name: new_ensemble("z", os.path.join(folder, name)) for name in names}
    for ensemble in ring.values():
        ensemble.start()
    serve(*ring.values())
    for ensemble in ring.values():
        client = superuser(ensemble)
        client.create("/ring")
        client.close()
    links = [Link("ring", ring[one], ring[two], ["/ring"], os.path.join(folder, one), "--conflicts", "overwrite") for one, two in ("ab", "bc", "ca")]
    links.append(Link("there", ring["a"], ring["b"], ["/of-a"], folder))
    links.append(Link("back", ring["b"], ring["a"], ["/of-b"], folder))
    for link in links:
        link.copied()
    for name, ensemble in ring.items():
        client = superuser(ensemble)
        for path in (f"/ring/{name}", f"/of-{name}"):
            client.create(path, b"")
            for number in range(50):
                client.set(path, b"%d" % number)
            client.call(wire.SET_ACL, wire.set_acl(path, [(1, "world", "anyone")]))
        client.close()
    for link in links[:3]:
        equal(link, "/ring", "/ring")
    equal(links[3], "/of-a", "/of-a")
    equal(links[4], "/of-b", "/of-b")
    for name, ensemble in ring.items():
        client = superuser(ensemble)
        for other in names:
            same(client.read(f"/ring/{other}")[1]["version"], 50, f"changes of /ring/{other} at {name}")
        client.close()
    for link in links:
        link.stop()
    for ensemble in ring.values():
        ensemble.end()


@pytest.mark.java
def test_target_keeps_conflicting_writes(folder):
    """What somebody else has written to the target stays, and is counted by its kind; ephemeral nodes with their owners, and
    other identities."""
    source, target = new_ensemble("z", os.path.join(folder, "a")), new_ensemble("j", os.path.join(folder, "b"))
    source.start()
    target.start()
    serve(source, target)
    here, there = superuser(source), superuser(target)
    for path in ("/app", "/app/set", "/app/gone", "/app/full"):
        here.create(path, b"0")
    words = ["--ephemerals", "keep", "--acl", "digest:alice:..=digest:bob:hash"]
    link = Link("one", source, target, ["/app"], folder, *words)
    link.copied()
    there.create("/app/made", b"theirs")
    there.create("/app/full/child", b"theirs")
    there.set("/app/set", b"theirs")
    there.delete("/app/gone")
    here.create("/app/made", b"1")
    here.set("/app/set", b"1")
    here.set("/app/gone", b"1")
    here.delete("/app/full")
    here.create("/app/member", b"1", flags=wire.EPHEMERAL)
    here.create("/app/mine", b"1", acl=[(1, "digest", "alice:secret")])
    eventually(lambda: there.exists("/app/mine"), lambda: f"the last change arrives: {link.log_tail()}")
    same(link.state()["conflicts"], {"changed": 1, "children": 1, "exists": 1, "missing": 1}, "conflicts")
    same([there.get(path) for path in ("/app/made", "/app/set", "/app/full/child")], [b"theirs"] * 3, "what stays")
    same(there.call(wire.GET_ACL, wire.buffer("/app/mine")).acl(), [(1, "digest", "bob:hash")], "the ACL")
    require(there.get("/app/member/owner").startswith(b"0x"), "an ephemeral node has its owner")
    here.close()
    eventually(lambda: not there.exists("/app/member"), "it goes with its session")
    # Servers delete empty containers by themselves, each at its own time. A link that has begun anew asks the source about them.
    here = superuser(source)
    here.call(wire.CONTAINER, wire.create("/app/box", b"1", flags=wire.AS_CONTAINER))
    eventually(lambda: there.exists("/app/box"), "the container is there")
    link.stop()
    there.delete("/app/box")
    link.start()
    here.create("/app/box/child", b"1")
    eventually(lambda: there.exists("/app/box/child"), lambda: f"the container comes again: {link.log_tail()}")
    same(sum(link.state()["conflicts"].values()), 4, "conflicts")
    for ensemble in (source, target):
        ensemble.end()


def reverse_link(output: str, source: Ensemble, target: Ensemble, folder: str) -> Link:
    """Starts the link that a switchover has printed."""
    words = shlex.split(output.rpartition("zooid link run")[2])
    same(words[2:8], ["--from", admin_addresses(source), "--from-user", "super", "--to", target.connect_string], "the addresses of the reverse link")
    link = Link(words[1], source, target, [], folder, *words[8:])
    link.copied()
    return link


def switch_back(output: str) -> str:
    """Runs the switchover that a switchover has printed, and returns its output."""
    [words] = [shlex.split(line) for line in output.splitlines() if line.startswith("  zooid link switch ")]
    done = zooid(*words[1:], "--auth", f"digest:super:{PASSWORD}")
    require(done.returncode == 0, f"the printed switchover succeeds: {done}")
    return done.stdout


def test_switchover_loses_no_write(folder, request):
    """A change of sides under clients that remember what was acknowledged, there and back."""
    one, two = new_ensemble("z", os.path.join(folder, "one")), new_ensemble("z", os.path.join(folder, "two"))
    for ensemble in (one, two):
        ensemble.start()
    serve(one, two)
    client = superuser(one)
    client.create("/app")
    client.create("/app/private", acl=[(31, "digest", "ann:one")])
    client.close()
    link = Link("there", one, two, ["/app=/moved"], folder, "--ephemerals", "keep", "--acl", "digest:ann:one=digest:bob:two")
    link.copied()
    holder = superuser(one)
    holder.create("/app/lock", b"", flags=wire.EPHEMERAL)
    words = ("--from-clients", one.connect_string, "--to-http", admin_addresses(two))
    for wrong in (admin_addresses(one), f"127.0.0.1:{free_port()}"):
        said = link.refusal("switch", "--from-clients", one.connect_string, "--to-http", wrong)
        require(f"--to-http {wrong} does not lead to the target" in said, said)
    client = superuser(two)
    client.create("/moved/theirs")
    for more in (["--dry-run"], []):
        said = link.refusal("switch", *words, *more)
        require("/moved/theirs" in said and "The source accepts writes" in said, f"it says why not: {said}")
    client.delete("/moved/theirs")
    client.close()
    counter = Counter("/app/counted", one)
    request.addfinalizer(counter.done.set)
    counter.start()
    eventually(lambda: sum(counter.last.values()) > 200, "writes go on")
    require("estimated write outage" in link.command("switch", *words, "--dry-run"), "a dry run says so")
    told = link.command("switch", *words)
    same(link.child.wait(DEADLINE_S), 0, "the exit code of the link that has ended")
    # The thread ends when the source rejects a write.
    counter.join(DEADLINE_S)
    counter.end()
    require(counter.is_closed, "the source is closed")
    client = superuser(two)
    for at, number in counter.last.items():
        same(int(client.get(f"/moved/counted/{at}")), number, f"what was acknowledged for {at}")
    require("--map '/moved=/app' --ephemerals keep" in told, f"the command for the other direction: {told}")
    require("--from-user 'super'" in told.rpartition("zooid link run")[2], f"that command keeps the login: {told}")
    require(not client.exists("/moved/lock"), "nobody waits for a session of the other side")
    holder.drop()
    back = reverse_link(told, two, one, folder)
    client.create("/moved/new", b"there")
    client.close()
    eventually(lambda: "/new" in tree(one, "/app"), "the reverse link replicates")
    back.command("verify")
    told = switch_back(told)
    said = link.refusal("switch", *words)
    require("zooid link run --name there" in said and "The source accepts writes" in said, said)
    again = reverse_link(told, one, two, folder)
    client = superuser(one)
    client.create("/app/home")
    client.close()
    eventually(lambda: "/home" in tree(two, "/moved"), "the first link replicates again")
    here, there = tree(one, "/app"), tree(two, "/moved")
    same(differences(here, there), ["/private"], "the differences")
    same((here["/private"][1], there["/private"][1]), ([(31, "digest", "ann:one")], [(31, "digest", "bob:two")]), "the mapped ACLs")
    again.kill()
    for ensemble in (one, two):
        ensemble.end()
    note(f"{sum(counter.last.values())} writes")
