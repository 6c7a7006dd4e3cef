"""Links after a wipe, a restore, a wrong option or a lost site. The checks run the commands that the messages recommend."""

import json
import os
import re
import shutil
import subprocess

from harness import wire
from harness.expect import eventually, require, same
from harness.server import ZOOID
from storage.changes.follower import PASSWORD

from .linked import Link, differences, tree, zooid
from .pair import Pair

SECRET = [(31, "digest", "ann:Zm9vYmFyZm9vYmFyZm9vYmFyZm8=")]


def exits(link: Link) -> int:
    eventually(link.ended, lambda: f"the link exits: {link.log_tail()}")
    return link.stop()


def await_log(link: Link, text: str) -> None:
    """The link may publish its state before it writes the log line."""
    eventually(lambda: text in link.log(), lambda: f"the log has {text}: {link.log_tail()}")


def promote(pair: Pair, *words: str) -> subprocess.CompletedProcess[str]:
    return zooid("link", "promote", "--name", pair.link.name, "--to", pair.target.connect_string, "--auth", f"digest:super:{PASSWORD}", *words)


def restore_source(pair: Pair, folder: str, point: int) -> None:
    member, archive = pair.source.members[0], os.path.join(folder, "archive")
    member.stop()
    subprocess.run([ZOOID, "backup", "--backup", archive, "--data-dir", member.data], check=True, capture_output=True)
    shutil.rmtree(member.data)
    subprocess.run([ZOOID, "restore", "--backup", archive, "--at", hex(point), "--data-dir", member.data], check=True, capture_output=True)
    pair.restart_source()


def next_number(client: wire.Client, parent: str) -> int:
    return int(client.call(wire.CREATE, wire.create(f"{parent}/n-", flags=wire.SEQUENTIAL)).text()[-10:])


def test_wiped_source_is_not_replicated(folder):
    pair = Pair(folder)
    for name in "abc":
        pair.carry(name)
    before = tree(pair.target, "/copy")
    pair.source.members[0].kill()
    pair.source.members[0].wipe()
    pair.restart_source()
    eventually(lambda: pair.link.ended() or not pair.there.exists("/copy"), "the link notices the empty source")
    same(tree(pair.target, "/copy"), before, "the standby")
    same(exits(pair.link), 1, "the exit code")
    require("not the link's source ensemble" in pair.link.log_tail() and "zooid link promote" in pair.link.log_tail(), pair.link.log_tail())
    same((pair.status()["state"], pair.link.status().returncode), ("failed", 1), "the status")
    pair.link.command("verify", code=1)
    pair.link.start()
    same(exits(pair.link), 1, "the exit code after a restart")
    same((promote(pair).returncode, pair.status()["state"]), (0, "ended"), "the promotion")
    same(tree(pair.target, "/copy"), before, "the promoted standby")
    pair.end()


def test_mass_deletion_needs_consent(folder):
    pair = Pair(folder)
    pair.there.create("/other")
    for number in range(30):
        pair.there.create(f"/other/{number}")
    link = Link("two", pair.source, pair.target, ["/app=/other"], folder, "--conflicts", "overwrite")
    eventually(lambda: link.ended() or link.state().get("place"), "the link decides")
    same(len(pair.there.children("/other")), 30, "the nodes in the target")
    same((exits(link), link.status().returncode), (1, 1), "the exit codes of the link and of its status")
    advice = re.search(r"--allow-deletes \d+", link.log_tail())
    require(advice, link.log_tail())
    link.words += advice[0].split()
    link.start()
    link.copied()
    same((pair.there.children("/other"), link.status().returncode), ([], 0), "the target and the status after consent")
    link.kill()
    pair.end()


def test_unreadable_nodes_are_reported(folder):
    """The target already has the protected nodes, as the old source does after a switchover."""
    pair = Pair(folder)
    for client in (pair.here, pair.there):
        client.create("/sec")
        client.create("/sec/closed", b"precious", acl=SECRET)
        client.create("/sec/closed/child")
    link = Link("two", pair.source, pair.target, ["/sec"], folder, "--conflicts", "overwrite", from_user=None)
    link.copied()
    require(pair.there.exists("/sec/closed/child"), "the link keeps the target's copy of a node that it may not read")
    await_log(link, '"/sec/closed"')
    status = link.status()
    require(status.returncode == 1 and "incomplete" in status.stdout and "--from-user super" in status.stdout, f"{status}")
    pair.here.create("/sec/later", acl=SECRET)
    eventually(lambda: link.state().get("unreadable") == 2, lambda: f"a new unreadable node is counted: {link.state()}")
    lines = link.command("verify", code=1).splitlines()
    same(lines[2:4], ["unreadable /sec/closed", "unreadable /sec/later"], "what verify lists")
    for words in (["--dry-run"], []):
        said = link.refusal("switch", "--from-clients", pair.source.connect_string, *words)
        require("unreadable /sec/closed" in said and "The source accepts writes" in said, said)
    pair.here.call(wire.SET_ACL, wire.set_acl("/sec/later", wire.OPEN))
    eventually(lambda: pair.there.exists("/sec/later"), lambda: f"a node that becomes readable arrives: {link.log_tail()}")
    link.stop()
    pair.here.set("/sec/closed", b"newer")
    link.from_user = "super"
    link.start()
    eventually(lambda: pair.there.get("/sec/closed") == b"newer" and link.status().returncode == 0, "super replicates everything")
    require("equal: 4 nodes" in link.command("verify"), "verify agrees")
    link.kill()
    pair.end()


def test_missing_subtree_is_reported(folder):
    pair = Pair(folder)
    link = Link("two", pair.source, pair.target, ["/a,/b"], folder)
    link.copied()
    status = link.status()
    require(status.returncode == 1 and "/a,/b does not exist in the source" in status.stdout, f"{status}")
    await_log(link, "does not exist in the source")
    require("absent   /a,/b" in link.command("verify", code=1), "verify names the subtree")
    for path in ("/a,", "/a,/b"):
        pair.here.create(path)
    eventually(lambda: link.status().returncode == 0, "the link is healthy once the subtree exists")
    link.kill()
    pair.end()


def test_sequence_counters_never_go_back(folder):
    pair = Pair(folder)
    pair.link.stop()
    for path in ("/seq", "/seq/queue", "/seq/old", "/seq/live"):
        pair.here.create(path)

    def issue(parent: str, count: int, flags: int) -> list[str]:
        return [pair.here.call(wire.CREATE, wire.create(f"{parent}/n-", flags=flags)).text() for _ in range(count)]
    for path in issue("/seq/queue", 10, wire.SEQUENTIAL)[:5] + issue("/seq/old", 19, wire.EPHEMERAL_SEQUENTIAL):
        pair.here.delete(path)
    pair.link = Link("two", pair.source, pair.target, ["/seq"], folder)
    pair.link.copied()
    same(pair.there.exists("/seq/old")["cversion"], 2 * 19, "the counter after the full sync")
    issue("/seq/live", 7, wire.EPHEMERAL_SEQUENTIAL)
    eventually(lambda: pair.there.exists("/seq/live")["cversion"] == 2 * 7, "skipped ephemeral nodes raise the counter")
    same([next_number(pair.there, f"/seq/{name}") for name in ("queue", "old", "live")], [10, 19, 7], "the next numbers")
    pair.end()


def test_standby_is_promoted(folder):
    pair = Pair(folder, "--ephemerals", "keep")
    pair.here.create("/app/lock", flags=wire.EPHEMERAL)
    for name in ("doc", "doc/owner", "q"):
        pair.carry(name)
    pair.there.create("/copy/q/n-0000000005")
    refused = promote(pair)
    require(refused.returncode == 1 and "--force" in refused.stderr, f"a link that reaches its source is not promoted: {refused}")
    for is_first in (True, False):
        promoted = promote(pair, "--force", "--json")
        same((promoted.returncode, json.loads(promoted.stdout)["changed"]), (0, is_first), "the result")
    same(exits(pair.link), 0, "the link's exit code")
    same((sorted(pair.there.children("/copy")), next_number(pair.there, "/copy/q")), (["doc", "q"], 1), "the target")
    pair.link.start()
    same(exits(pair.link), 1, "the exit code of a link that was ended")
    pair.end()


def test_link_follows_a_restored_source(folder):
    """The link's cursor is in the history that the restore abandons. The operator has agreed to roll back two nodes."""
    pair = Pair(folder, "--allow-deletes", "2")
    for name in ("config", "keep"):
        pair.carry(name)
    point = pair.here.exists("/app/keep")["czxid"]
    pair.here.set("/app/config", b"BAD")
    pair.here.delete("/app/keep")
    pair.carry("late")
    restore_source(pair, folder, point)
    pair.carry("after")
    eventually(lambda: pair.link.state()["place"], "no full sync is in progress")
    same(differences(tree(pair.source, "/app"), tree(pair.target, "/copy")), [], "the differences")
    pair.end()


def test_newer_standby_is_not_rolled_back(folder):
    """The source is restored to a point before changes to a small share of the tree."""
    pair = Pair(folder)
    for number in range(30):
        pair.here.create(f"/app/old{number}")
    point = pair.here.exists("/app/old29")["czxid"]
    for number in range(6):
        pair.here.set(f"/app/old{number}", b"newer")
        pair.carry(f"new{number}")
    before = tree(pair.target, "/copy")
    restore_source(pair, folder, point)
    eventually(lambda: pair.link.ended() or not pair.there.exists("/copy/new0"), "the link notices the restore")
    same(tree(pair.target, "/copy"), before, "the standby")
    same((exits(pair.link), pair.status()["state"]), (1, "failed"), "the exit code and the status")
    require("zooid link promote" in pair.link.log_tail() and "--allow-deletes 12" in pair.link.log_tail(), pair.link.log_tail())
    pair.link.start()
    same((exits(pair.link), tree(pair.target, "/copy")), (1, before), "the exit code and the standby after a restart")
    pair.link.words += ["--allow-deletes", "12"]
    pair.link.start()
    eventually(lambda: not differences(tree(pair.source, "/app"), tree(pair.target, "/copy")), "the standby is rolled back")
    pair.end()


def test_nodes_that_become_unreadable_are_reported(folder):
    """Nodes become unreadable after the link has copied them."""
    pair = Pair(folder)
    for path in ("/up", "/up/sec", "/up/sec/dir", "/up/sec/dir/old", "/up/sec/tmp", "/up/sec/tmp/child"):
        pair.here.create(path)
    link = Link("two", pair.source, pair.target, ["/up/sec=/sec"], folder, from_user=None)
    link.copied()

    def restrict(path: str) -> None:
        pair.here.call(wire.SET_ACL, wire.set_acl(path, SECRET))

    def is_reported(path: str) -> None:
        eventually(lambda: link.state().get("unreadable") == 1, lambda: f"{path} is counted: {link.state()}")
        status = link.status()
        require(status.returncode == 1 and "incomplete" in status.stdout, f"{status}")
        await_log(link, f'"{path}"')

    def recovers() -> None:
        # Both fields must come from one state: a full sync clears the cursor and the count together.
        eventually(lambda: (state := link.state())["place"] and not state.get("unreadable"), lambda: f"the link recovers: {link.log_tail()}")
        same(differences(tree(pair.source, "/up/sec"), tree(pair.target, "/sec")), [], "the differences")
        same(link.status().returncode, 0, "the exit code of the status")
    restrict("/up/sec/dir")
    pair.here.delete("/up/sec/dir/old")
    pair.here.create("/up/sec/dir/new")
    is_reported("/up/sec/dir")
    require(pair.there.exists("/sec/dir/old"), "the link keeps the target's copy")
    pair.here.call(wire.SET_ACL, wire.set_acl("/up/sec/dir", wire.OPEN))
    recovers()
    # While the link is stopped, a restriction hides the deletion of a child.
    link.stop()
    restrict("/up/sec/tmp")
    pair.here.delete("/up/sec/tmp/child")
    link.start()
    is_reported("/up/sec/tmp")
    pair.here.delete("/up/sec/tmp")
    recovers()
    # The ACL of an unreplicated parent hides the changes of the subtree's root.
    restrict("/up")
    pair.here.set("/up/sec", b"hidden")
    is_reported("/up/sec")
    link.kill()
    pair.end()


def test_overwritten_nodes_get_the_acl_of_the_source(folder):
    """A `set` event has no ACL, so the link must look it up."""
    pair = Pair(folder, "--conflicts", "overwrite")
    names = ("missing", "replaced", "forgotten")
    for name in names:
        pair.here.create(f"/app/{name}", b"", SECRET)
    pair.carry("created")
    for name in names:
        pair.there.delete(f"/copy/{name}")
        if name != "missing":
            pair.there.create(f"/copy/{name}")
            pair.there.set(f"/copy/{name}", b"theirs")
        if name == "forgotten":
            pair.link.stop()
            pair.link.start()
        pair.here.set(f"/app/{name}", b"secret")
        pair.carry(f"after-{name}")
        same(pair.there.get(f"/copy/{name}"), b"secret", name)
        acl = pair.there.call(wire.GET_ACL, wire.buffer(f"/copy/{name}"))
        same([(acl.int(), acl.text(), acl.text()) for _ in range(acl.int())], SECRET, name)
    pair.end()
