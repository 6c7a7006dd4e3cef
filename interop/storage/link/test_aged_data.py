"""Links between ensembles whose versions wrap, and whose parents have had far more children than steps can repeat."""

import base64
import hashlib
import os

import pytest

from harness import aged, wire
from harness.expect import eventually, require, same
from storage.changes.follower import PASSWORD, SUPER

from .linked import Link, differences, new_ensemble, superuser, tree, zooid

PROTECTED = ((31, "digest", SUPER), (1, "world", "anyone"))


def start(kind, folder, name, nodes=None, **settings):
    ensemble = new_ensemble(kind, os.path.join(folder, name))
    ensemble.members[0].settings |= settings
    if nodes:
        aged.write_aged(ensemble.members[0].data, nodes)
    ensemble.members[0].start().wait_ready()
    return ensemble


def test_replication_and_switchover_across_the_wrap(folder):
    """The target's nodes wrap too, and so does the link's own state node."""
    state = {path: aged.Node(acl=PROTECTED) for path in ("/zooid", "/zooid/links")}
    state["/zooid/links/one"] = aged.Node(version=-12, acl=PROTECTED)
    source, target = start("z", folder, "a", aged.VERSIONED | aged.QUEUE), start("z", folder, "b", aged.VERSIONED | state)
    link = Link("one", source, target, ["/app"], folder)
    link.copied()
    there = superuser(target)
    aged.cross_the_wrap(superuser(source))
    eventually(lambda: not differences(tree(source, "/app"), tree(target, "/app")), lambda: f"equal trees: {link.log_tail()}")
    same(link.state()["conflicts"], {}, "conflicts")
    require(there.exists("/app/hot")["version"] < 0 < there.exists("/app/hotter")["version"], "the target's versions wrap")
    link.command("switch", "--from-clients", source.connect_string)
    require(there.exists("/zooid/links/one")["version"] > 0, "the version of the link's state passes -1")
    same(aged.next_item(there, "/app/queue"), aged.NEXT_ITEM + aged.ROUNDS, "the next number")


@pytest.mark.parametrize("kind", ["z", pytest.param("j", marks=[pytest.mark.java, pytest.mark.full])])
def test_no_write_conflicts_whether_or_not_the_target_skips_the_version_minus_one(kind, folder):
    """One node passes that version within a multi, and the other between two."""
    nodes = {"/app": aged.Node(creates=2), "/app/a": aged.Node(version=-3), "/app/b": aged.Node(version=-3)}
    state = {path: aged.Node(acl=PROTECTED) for path in ("/zooid", "/zooid/links")}
    state["/zooid/links/one"] = aged.Node(version=-9, acl=PROTECTED)
    source, target = start("z", folder, "a", nodes), start(kind, folder, "b", nodes | state)
    link = Link("one", source, target, ["/app"], folder)
    link.copied()
    here, there = superuser(source), superuser(target)
    for number in range(12):
        data = b"%d" % number
        here.call(wire.MULTI, wire.multi((wire.SET, wire.set_data("/app/a", b"%d" % it)) for it in range(6)))
        here.set("/app/b", data)
        eventually(lambda data=data: there.read("/app/b")[0] == data, lambda: f"the link goes on: {link.log_tail()}")
    same(there.read("/app/a")[0], b"5")
    same(link.state()["conflicts"], {}, "conflicts")
    require(there.exists("/zooid/links/one")["version"] > 0, "the version of the link's state passes -1")


def test_another_clients_node_is_kept_at_every_version(folder):
    """The other client's write gives the node the lowest version."""
    source = start("z", folder, "a", aged.VERSIONED)
    target = start("z", folder, "b", aged.VERSIONED | {"/app/hot": aged.Node(b"old", version=aged.MAX_INT)})
    link = Link("one", source, target, ["/app"], folder)
    link.copied()
    here, there = superuser(source), superuser(target)
    there.set("/app/hot", b"theirs")
    for number, change in enumerate([lambda: here.set("/app/hot", b"1"), lambda: here.set("/app/hot", b"2"), lambda: here.delete("/app/hot")]):
        change()
        here.create(f"/app/after-{number}")
        eventually(lambda number=number: there.exists(f"/app/after-{number}"), lambda: f"the link goes on: {link.log_tail()}")
        data, stat = there.read("/app/hot")
        same((data, stat["version"]), (b"theirs", -(2**31)), f"the node after change {number}")


@pytest.mark.parametrize("kind", ["z", pytest.param("j", marks=[pytest.mark.java, pytest.mark.full])])
def test_switchover_refuses_to_restart_sequence_numbers(kind, folder):
    """Java cannot jump, and Zooid lets only an administrator jump that far."""
    # The command logs in to both sides as the same user, who must be able to fence the source.
    source, target = start("z", folder, "a", aged.VERSIONED | aged.QUEUE, skipACL="yes"), start(kind, folder, "b")
    is_java = kind == "j"
    link = Link("one", source, target, ["/app"], folder, "--acl", "world:anyone:cdrw", to_user="super" if is_java else "linker")
    link.copied()
    verified = zooid("link", "verify", "--name", "one", *link.ends())
    same(verified.returncode, 0, "the exit code of verify")
    require(f"/app/queue is 3 in the target and {aged.NEXT_ITEM} in the source" in verified.stderr, verified.stderr)
    ends = ("--from-clients", source.connect_string)
    for words in (["--dry-run"], []):
        said = link.refusal("switch", *ends, *words)
        cause = "a leader that runs Zooid" if is_java else "needs an administrator"
        for part in ("/app/queue: cannot raise the sequence counter", cause, "--ignore-sequence-counters", "The source accepts writes"):
            require(part in said, f"{part!r} is in {said!r}")
    require(superuser(source).exists("/zooid/closed") is None, "the source was never fenced")
    if is_java:
        link.command("switch", *ends, "--ignore-sequence-counters")
        require(aged.next_item(superuser(target), "/app/queue") < 1000, "the numbers restart")
    else:
        link.command("switch", *ends, "--ignore-sequence-counters", "--dry-run")
        link.to_user = "super"
        linker = base64.b64encode(hashlib.sha1(f"linker:{PASSWORD}".encode()).digest()).decode()
        link.command("switch", *ends, "--trust", f"digest:linker:{linker}")
        same(aged.next_item(superuser(target), "/app/queue"), aged.NEXT_ITEM, "the next number")
