"""Readers of the change stream on an ensemble whose members are killed. `--rounds` is the number of changes."""

import contextlib
import json
import os
import random
import subprocess
import urllib.request
from itertools import islice, zip_longest

import pytest

from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, note, require, same
from harness.server import ZOOID
from storage.backup.writers import Load

from . import logs
from .follower import SUPER, Follower, changes, read_from
from .rebuilt import Tree

END = "/the-end"

MULTI = 50
"""Changes in each transaction of the long form."""

WRITTEN = 20_000
"""So many changes the writers make, which try all that a client can do. The others come in bulk."""


class World:
    """An ensemble of three, a reader that begins at each member, and writers."""

    def __init__(self, folder: str, seed: int, count: int, cleanup: contextlib.ExitStack) -> None:
        self.random = random.Random(seed)
        self.folder, self.count, self.cleanup = folder, count, cleanup
        self.is_recorded = False
        # The first member keeps all its files: its log is what the streams are compared with.
        settings = {"snapCount": 3000, "autopurge.purgeInterval": 0, "extendedTypesEnabled": "true",
                    "DigestAuthenticationProvider.superDigest": SUPER}
        self.ensemble = cleanup.enter_context(Ensemble("zzz", folder, settings, admin=True))
        self.members = self.ensemble.members
        self.load = cleanup.enter_context(Load(lambda: [member.port for member in self.members if member.process], seed))
        self.followers = [self.follow(f"reader-{at}", at, "0x0") for at in range(3)]
        self.late: list[Follower] = []

    def follow(self, name: str, first: int, place: str) -> Follower:
        ports = [member.admin_port for member in self.members[first:] + self.members[:first]]
        follower = Follower(os.path.join(self.folder, name), ports, "--from", place)
        self.cleanup.callback(follower.kill)
        return follower

    def writes(self, count: int) -> None:
        end = self.load.count() + count
        eventually(lambda: self.load.count() >= end, lambda: f"writes go on: {self.ensemble.state()}")

    def bulk(self, count: int) -> None:
        """Many changes in a short time, beside the writers."""
        while count > 0:
            words = [ZOOID, "bench", "multi", "--server", f"127.0.0.1:{self.ensemble.leader().port}", "--connections", "8",
                     "--outstanding", "4", "--multi", str(MULTI), "--size", "20", "--warm-up", "0", "--seconds", "5", "--json"]
            told = json.loads(subprocess.run(words, check=True, capture_output=True, text=True).stdout)
            count -= told["in_all"] * MULTI

    def trouble(self, step: int) -> None:
        """One member is killed. It comes back as it was, without its old files, or with an empty disk: then the leader
        sends a snapshot."""
        victim = self.members[step % 3]
        victim.kill()
        self.writes(self.random.randrange(200, 1000))
        if victim is not self.members[0]:
            if step % 2:
                victim.wipe()
            else:
                victim.purge()
        self.ensemble.start(victim)
        self.ensemble.wait_ready()


def record(world: World) -> None:
    """Injects faults of every kind, and ends the writers and the readers. Only the first call has an effect."""
    if world.is_recorded:
        return
    count = world.count
    steps = 6
    for step in range(steps):
        world.writes(min(count, WRITTEN) // steps)
        world.bulk((count - WRITTEN) // steps)
        if step % 2:
            # It reads the tree while the load goes on and a member is killed.
            world.late.append(world.follow(f"late-{step}", step % 3, "state"))
        world.trouble(step)
    # One that begins anew after the last change would have that somewhere in its tree, and not at the end.
    for follower in world.late:
        eventually(lambda: follower.find(b'"kind":"set"'), lambda: f"{follower.path} has its tree: {follower.log_tail()}")
    world.load.end()
    client = world.ensemble.leader().client()
    client.create(END)
    client.close()
    for follower in world.followers + world.late:
        follower.reaches(END)
    # The tests read logs and streams of members that may not have served any reader the last change.
    world.ensemble.wait_in_sync()
    world.is_recorded = True


@pytest.fixture
def world(request, shared, rounds, sampled):
    @contextlib.contextmanager
    def start(folder):
        with contextlib.ExitStack() as cleanup:
            yield World(folder, request.getfixturevalue("seed"), rounds or (3000 if sampled else 10_000), cleanup)
    return shared("world", start)


def test_readers_get_equal_streams_despite_faults(world):
    record(world)
    paths = [follower.path for follower in world.followers]
    for path in paths[1:]:
        with open(paths[0]) as first, open(path) as other:
            different = [(number, one[:150], two[:150]) for number, (one, two) in enumerate(zip_longest(first, other, fillvalue="")) if one != two]
        require(not different, f"{path} differs from {paths[0]} in {len(different)} lines: {different[:2]}")
    note(f"{sum(1 for _ in changes(paths[0]))} changes")


def test_stream_equals_the_log(world):
    """Each transaction of the log, and the digest of the tree after it."""
    record(world)
    tree, stream = Tree(), changes(world.followers[0].path)
    change, count = next(stream, None), 0
    for zxid, _, digest in logs.transactions(os.path.join(world.members[0].data, "version-2")):
        while change and int(change["zxid"], 16) <= zxid:
            same(int(change["zxid"], 16), zxid, f"the transaction of {change}")
            tree.apply(change)
            change = next(stream, None)
        if digest is not None:
            count += 1
            same(tree.digest, digest, f"the digest after 0x{zxid:x}")
        if change is None:
            # What comes later the readers have not waited for.
            break
    require(change is None, f"the log does not have {change}")
    require(count, "the log has no digest")
    note(f"{count} digests")


def test_initial_state_and_later_changes_give_the_same_tree(world):
    """Who begins with the tree as it is has the same one in the end as those who have read all."""
    record(world)
    whole = Tree()
    for change in changes(world.followers[0].path):
        whole.apply(change)
    count = 0
    for follower in world.late:
        tree = Tree()
        tree.catch_up({"kind": "again"})
        for change in changes(follower.path):
            tree.catch_up(change)
            count += change["kind"] == "state"
        for path in sorted(whole.nodes.keys() | tree.nodes.keys()):
            ours, theirs = tree.nodes.get(path), whole.nodes.get(path)
            # Each server writes those below /zookeeper for itself, without a transaction.
            if not path.startswith("/zookeeper/"):
                same(ours and vars(ours), theirs and vars(theirs), f"{path} in the tree of {follower.path}")
        same(tree.digest, whole.digest, f"the digest of {follower.path}")
    require(count > 0, "the tree comes first")
    note(f"{count} nodes")


def test_stream_equals_zooid_log(world):
    """What `zooid log` says of the same transactions."""
    record(world)
    words = [ZOOID, "log", "--json", "--reverse", "--data-dir", world.members[0].data]
    printed = subprocess.run(words, check=True, capture_output=True, text=True).stdout
    told = {}
    for line in printed.splitlines():
        transaction = json.loads(line)
        told[transaction["zxid"]] = sorted(node["path"] for node in transaction["nodes"])
    streamed: dict[str, set[str]] = {}
    for change in changes(world.followers[0].path):
        streamed.setdefault(change["zxid"], set()).add(change["path"])
    # Readers do not wait for what comes later.
    end = max(int(zxid, 16) for zxid in streamed)
    for zxid in sorted(told | streamed, key=lambda zxid: int(zxid, 16)):
        if int(zxid, 16) <= end:
            same(sorted(streamed.get(zxid, ())), told.get(zxid, []), f"the nodes of {zxid} in `zooid log`")
    note(f"{len(told)} transactions")


def test_reader_resumes_at_any_position(world):
    """A reader that stops anywhere, within a transaction too, goes on there at any member that has it."""
    record(world)
    with open(world.followers[0].path, "rb") as file:
        whole = file.readlines()
    first = world.members[0].admin_port
    for _ in range(5):
        at = world.random.randrange(len(whole) - 1)
        place = json.loads(whole[at])["id"]
        # A member that lacks it says so, and the next one is asked.
        other = world.random.choice(world.members[1:]).admin_port
        done = read_from([other, first], place)
        same(done.returncode, 0, f"the exit code of {done.args}: {done.stderr.decode()}")
        # A session that ends later deletes its nodes: the readers have not waited for that.
        rest = done.stdout.splitlines(keepends=True)[:len(whole) - at - 1]
        for ours, theirs in zip_longest(rest, whole[at + 1:]):
            same(ours, theirs, f"what comes after {place}")
    note("5 places")


def test_purged_position_is_rejected(world):
    """A member without the old changes says where it begins."""
    record(world)
    last = world.members[2]
    last.kill()
    last.wipe()
    world.ensemble.start(last)
    world.ensemble.wait_ready()
    done = read_from([last.admin_port], "0x0")
    error = done.stderr.decode()
    same(done.returncode, 3, f"the exit code: {error}")
    require("are no longer available" in error, f"it says why: {error}")
    note(error.strip().rpartition("; ")[2])


def test_stream_ends_without_a_leader(world, shared, request):
    """A member that has lost the others ends its streams: heartbeats would keep readers from those that go on."""
    record(world)
    request.addfinalizer(shared.close)
    with urllib.request.urlopen(f"http://127.0.0.1:{world.members[0].admin_port}/v1/changes", timeout=DEADLINE_S) as stream:
        for member in world.members[1:]:
            member.kill()
        eventually(lambda: not world.members[0].mode(), "the last member has no leader")
        beats = (line for line in stream if line.startswith(b"data: ") and b'"path"' not in line)
        last = json.loads(list(islice(beats, 10))[-1].partition(b" ")[2])
    require("no leader" in last.get("detail", "") and not last["tooOld"], f"its last word: {last}")
