"""Links between ensembles with subtree ACLs: the rules that travel with the data, and the logins that may switch."""

import os
import pty
import re
import shlex
import subprocess

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually
from harness.server import ZOOID
from storage.changes.follower import environment

from .linked import Link, standalone, superuser, zooid
from .pair import Pair
from .test_accidents import exits

ODD = "it's $HOME"


def set_rule(ensemble, path, acl, *words):
    done = zooid("subtree-acl", "set", path, acl, "--data-dir", ensemble.members[0].data, *words)
    assert done.returncode == 0, done.stderr


def run(link, command, *words):
    return zooid("link", command, "--name", link.name, *link.ends(), *words)


def switch_options(link):
    return ["--from-clients", link.source.connect_string]


def rules(ensemble):
    listed = zooid("subtree-acl", "list", "--export", "--data-dir", ensemble.members[0].data)
    return [line.split() for line in listed.stdout.splitlines() if line.startswith("/")]


def test_a_running_link_installs_a_rule_before_its_data_and_updates_only_its_own(folder):
    pair = Pair(folder)
    anonymous = pair.target.members[0].client()
    set_rule(pair.source, "/app/new", "ip:10.0.0.1:cdrwa")
    set_rule(pair.source, "/app/new/inner", "ip:10.0.0.2:r")
    pair.carry("new")
    with pytest.raises(wire.Refused):
        anonymous.get("/copy/new")
    set_rule(pair.target, "/copy/new/inner", "ip:10.0.0.9:r")
    pair.link.stop()
    for path in ("/app/new", "/app/new/inner"):
        set_rule(pair.source, path, "ip:10.0.0.3:r")
    pair.link.start()
    pair.carry("later")
    assert rules(pair.target) == [["/copy/new", "ip:10.0.0.3:r"], ["/copy/new/inner", "ip:10.0.0.9:r"]]
    assert pair.there.get("/zooid/links/one/rules").startswith(b'{"format":1,"installed":{"/copy/new":["')
    assert run(pair.link, "verify").returncode == 0

    set_rule(pair.target, "/copy/new", "world:anyone:r")
    pair.carry("still-running")
    done = run(pair.link, "verify")
    assert done.returncode == 1 and "anyone can read" in done.stderr, done.stderr
    pair.end()


@pytest.mark.full
def test_a_link_removes_its_rule_after_the_source_unless_it_protects_a_conflict(folder):
    pair = Pair(folder)
    set_rule(pair.source, "/app", "ip:10.0.0.1:cdrwa")
    pair.carry("protected")
    set_rule(pair.source, "/app/retired", "ip:10.0.0.2:r")
    pair.carry("retired")
    assert rules(pair.target) == [["/copy", "ip:10.0.0.1:cdrwa"], ["/copy/retired", "ip:10.0.0.2:r"]]
    set_rule(pair.source, "/app/open", "ip:10.0.0.3:r")
    pair.carry("open")
    pair.there.set("/copy/retired", b"edited")
    pair.here.delete("/app/retired")
    for path in "/app/retired", "/app/open":
        assert zooid("subtree-acl", "remove", path, "--data-dir", pair.source.members[0].data).returncode == 0
    eventually(lambda: "removed a subtree ACL" in pair.link.log(), pair.link.log_tail)
    assert [path for path, _ in rules(pair.target)] == ["/copy", "/copy/retired"]
    pair.end()


def test_a_missing_rule_is_reported_with_the_command_that_copies_it(folder):
    pair = Pair(folder, "--accept-target-access")
    link = pair.link
    pair.carry(ODD)
    assert run(link, "verify").stderr == ""
    set_rule(pair.source, "/app", "ip:10.0.0.1:cdrwa")
    set_rule(pair.source, f"/app/{ODD}", "ip:10.0.0.2:r")
    set_rule(pair.source, "/other", "ip:10.0.0.3:r")
    set_rule(pair.target, "/copy", "ip:10.0.0.1:cdrwa", "--trial")
    for done in run(link, "switch", "--dry-run", *switch_options(link)), run(link, "verify"):
        assert done.returncode == 0 and "no rule protects /copy there" in done.stderr, done.stderr

    keyboard, terminal = pty.openpty()
    os.write(keyboard, b"n\n")
    words = [ZOOID, "link", "switch", "--name", link.name, *link.ends(), *switch_options(link)]
    assert subprocess.run(words, env=environment(), stdin=terminal, stderr=terminal, timeout=DEADLINE_S, check=False).returncode == 1
    assert b"Switch although" in os.read(keyboard, 65536)
    os.close(keyboard)
    os.close(terminal)
    pair.carry("still-writable")

    commands = re.findall(r"^  zooid (.*)", done.stderr, re.M)
    assert len(commands) == 2
    token = zooid("admin", "add", "ops", "--output", f"{folder}/ops.token", "--data-dir", pair.target.members[0].data)
    assert token.returncode == 0, token.stderr
    for command in commands:
        copied = zooid(*shlex.split(command), "--admin-file", f"{folder}/ops.token")
        assert copied.returncode == 0, copied.stderr
    with pytest.raises(wire.Refused):
        pair.target.members[0].client().get(f"/copy/{ODD}")
    assert run(link, "verify").stderr == ""

    set_rule(pair.target, "/copy", "world:anyone:r")
    done = run(link, "switch", *switch_options(link))
    assert done.returncode == 0 and "is under its rule for /copy, world:anyone:r" in done.stderr, done.stderr
    pair.end()


class AnonymousLink(Link):
    def ends(self):
        return super().ends()[:-2]


@pytest.mark.parametrize("permissions", ["cdrwa", "cdrw"])
def test_an_ordinary_login_switches_only_a_subtree_that_it_administers(folder, permissions):
    with standalone("z", f"{folder}/a") as source, standalone("z", f"{folder}/b") as target:
        admin = superuser(source)
        for path in "/app", "/other", "/zooid":
            admin.create(path)
        admin.create("/zooid/closed", b"/other\n")
        set_rule(source, "/other", "ip:10.0.0.1:cdrwa")
        set_rule(source, "/app", f"ip:127.0.0.0/8:{permissions}")
        link = AnonymousLink("one", source, target, ["/app"], folder, from_user=None)
        assert exits(link) == 1
        assert "only an administrator" in link.log() and not superuser(target).exists("/app"), link.log()
        link.words.append("--accept-target-access")
        link.start()
        link.copied()
        for words in ["--dry-run"], []:
            done = run(link, "switch", *switch_options(link), *words)
            assert "give the link's user cdrwa" in done.stderr
            assert (done.returncode, "must grant this user ADMIN" in done.stderr) == ((0, False) if "a" in permissions else (1, True)), done.stderr
        link.kill()


@pytest.mark.java
@pytest.mark.full
def test_a_running_link_to_java_continues_and_fails_its_verification(folder):
    with standalone("z", f"{folder}/a") as source, standalone("j", f"{folder}/b") as target:
        here, there = superuser(source), superuser(target)
        here.create("/app")
        link = Link("one", source, target, ["/app"], folder)
        link.copied()
        set_rule(source, "/app", "ip:10.0.0.1:r")
        here.create("/app/later")
        eventually(lambda: there.exists("/app/later"), link.log_tail)
        assert "anyone can read the copy" in link.log()
        done = run(link, "verify")
        assert done.returncode == 1 and "the target's are unknown" in done.stderr, done.stderr
        link.kill()


class ChrootedLink(Link):
    def ends(self):
        return [f"{word}/site" if word == self.target.connect_string else word for word in super().ends()]


def test_a_rule_follows_the_chroot_of_the_target(folder):
    with standalone("z", f"{folder}/a") as source, standalone("z", f"{folder}/b") as target:
        superuser(source).create("/app")
        superuser(target).create("/site")
        set_rule(source, "/app", "ip:10.0.0.1:r")
        link = ChrootedLink("one", source, target, ["/app=/copy"], folder)
        eventually(lambda: "full sync complete" in link.log(), link.log_tail)
        assert rules(target) == [["/site/copy", "ip:10.0.0.1:r"]]
        assert run(link, "verify").stderr == ""
        set_rule(target, "/copy", "ip:10.0.0.1:r")
        set_rule(target, "/site/copy", "world:anyone:r")
        done = run(link, "verify")
        assert done.returncode == 1 and f"set /site/copy ip:10.0.0.1:r --server {target.connect_string}\n" in done.stderr, done.stderr
        link.kill()


@pytest.mark.parametrize(("conflicts", "reason"), [("refuse", "would also apply to /copy/"), ("overwrite", "--allow-deletes 12")])
def test_a_new_link_locks_no_client_out_of_other_nodes(folder, conflicts, reason):
    with standalone("z", f"{folder}/a") as source, standalone("z", f"{folder}/b") as target:
        superuser(source).create("/app")
        set_rule(source, "/app", "ip:10.0.0.1:r")
        there = superuser(target)
        for path in "/copy", *(f"/copy/{number}" for number in range(12)):
            there.create(path)
        link = Link("one", source, target, ["/app=/copy"], folder, "--conflicts", conflicts)
        assert exits(link) == 1 and reason in link.log(), link.log()
        assert rules(target) == []


def test_an_administrator_closes_the_id_that_a_refused_link_has_left_open(folder):
    with standalone("z", f"{folder}/a") as source, standalone("z", f"{folder}/b") as target:
        superuser(source).create("/app")
        set_rule(source, "/app", "ip:10.0.0.1:r")
        link = AnonymousLink("one", source, target, ["/app"], folder)
        assert exits(link) == 1
        assert zooid("admin", "add", "ops", "--output", f"{folder}/ops.token", "--data-dir", target.members[0].data).returncode == 0
        link.words += ["--admin-file", f"{folder}/ops.token"]
        link.start()
        link.copied()
        with pytest.raises(wire.Refused):
            target.members[0].client().set("/zooid/id", b"other")
        link.kill()
