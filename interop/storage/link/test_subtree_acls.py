"""Links between ensembles with subtree ACLs: the rules that a target lacks, and the logins that may switch."""

import contextlib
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

from .linked import Link, new_ensemble, superuser, zooid
from .pair import Pair

ODD = "it's $HOME"


@contextlib.contextmanager
def standalone(kind, folder):
    ensemble = new_ensemble(kind, folder)
    ensemble.start()
    try:
        eventually(ensemble.members[0].mode, "the server serves")
        yield ensemble
    finally:
        ensemble.end()


def set_rule(ensemble, path, acl, *words):
    done = zooid("subtree-acl", "set", path, acl, "--data-dir", ensemble.members[0].data, *words)
    assert done.returncode == 0, done.stderr


def run(link, command, *words):
    return zooid("link", command, "--name", link.name, *link.ends(), *words)


def switch_options(link):
    return ["--from-clients", link.source.connect_string]


def test_a_missing_rule_is_reported_with_the_command_that_copies_it(folder):
    pair = Pair(folder)
    link = pair.link
    pair.carry(ODD)
    assert run(link, "verify").stderr == ""
    set_rule(pair.source, "/app", "ip:10.0.0.1:cdrwa")
    set_rule(pair.source, f"/app/{ODD}", "ip:10.0.0.2:r")
    set_rule(pair.source, "/other", "ip:10.0.0.3:r")
    set_rule(pair.target, "/copy", "ip:10.0.0.1:cdrwa", "--trial")
    link.stop()
    link.start()
    pair.carry("restarted")
    eventually(lambda: "zooid subtree-acl set /copy ip:10.0.0.1:cdrwa --server" in link.log(), link.log_tail)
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
        link.copied()
        for words in ["--dry-run"], []:
            done = run(link, "switch", *switch_options(link), *words)
            assert "give the link's user cdrwa" in done.stderr
            assert (done.returncode, "must grant this user ADMIN" in done.stderr) == ((0, False) if "a" in permissions else (1, True)), done.stderr
        link.kill()


@pytest.mark.java
@pytest.mark.full
def test_the_rules_of_a_java_target_are_unknown(folder):
    with standalone("z", f"{folder}/a") as source, standalone("j", f"{folder}/b") as target:
        superuser(source).create("/app")
        set_rule(source, "/app", "ip:10.0.0.1:r")
        link = Link("one", source, target, ["/app"], folder)
        link.copied()
        done = run(link, "verify")
        assert done.returncode == 0 and "the target's are unknown" in done.stderr, done.stderr
        link.kill()
