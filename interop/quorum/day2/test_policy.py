"""Access rules travel with the data: every way to get a member, with every kind of rule.

`ZOOID_RELEASED=BINARY interop/run day2 -m slow -k policy` upgrades release 0.1.1. The suite `containers` covers `--peers`."""

import json
import os
import re
import shutil
import subprocess
import urllib.request

import pytest

from harness.access_rules import AccessRules, admits
from harness.expect import DEADLINE_S, eventually, require

from .deployment import CONF, CONFIG, DATA
from .writer import PARENT, Writer

pytestmark = pytest.mark.namespaces
full = pytest.mark.full

APP = ("app", "secret")
LOGIN = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}}
REQUIRE = "sessionRequireClientSASLAuth"
WAYS = ["add", "replace", "wipe", "old image", "missed change", "regenerated", "reset", "recover", "restore", "earlier restore"]
SAMPLED = [("wipe", True), ("regenerated", False), ("earlier restore", True)]


def status(d):
    return " ".join(d.zooid("status", check=False).stdout.split())


def wait_for_agreement(d):
    eventually(lambda: not re.search("the policy (is|in)|only administrators|access rules|would lose|Unavailable", status(d)), lambda: status(d))


def wipe(host):
    host.wipe()
    (host.data / "myid").write_text(str(host.sid))


def replace_tree(source, target):
    shutil.rmtree(target)
    shutil.copytree(source, target)


@pytest.mark.parametrize("way, read_only", [
    pytest.param(way, read_only, marks=() if (way, read_only) in SAMPLED else full) for way in WAYS for read_only in (True, False)
])
def test_every_member_has_the_same_rules(deploy, way, read_only):
    d = deploy(spares=1, login=APP, read_only=read_only)
    members, first, host, command = d.running(), d.hosts[1], d.hosts[3], None
    rules = AccessRules(d.zooid)
    earlier = d.writer.client.create("/earlier", include_data=True)[1].czxid
    if way in ("old image", "missed change"):
        host.stop()
        shutil.copytree(host.folder, d.folder / "image")
        if way == "old image":
            host.start()
        d.wait_ready()
    if way in ("add", "replace"):
        # The invitation has the earlier files.
        command = d.zooid("member", way, *([3] if way == "replace" else []), "zk4").stdout.splitlines()[-1].strip()
        host = d.hosts[4]
    rules.change()

    forks = way in ("recover", "restore", "earlier restore")
    started = members if forks or way == "regenerated" else [host]
    if forks:
        d.writer.stop()
    for one in started:
        if one.alive():
            one.stop()
    if way == "wipe":
        wipe(host)
    elif way == "reset":
        host.zooid("reset", "-c", CONFIG)
    elif way == "old image":
        replace_tree(d.folder / "image/data", host.data)
        replace_tree(d.folder / "image/conf", host.conf)
    elif "restore" in way:
        first.zooid("backup", "--data-dir", DATA, "--backup", "backup")
    for one in members if forks or way == "regenerated" else []:
        shutil.copytree(d.dir / one.name / "conf", one.conf, dirs_exist_ok=True)
        d.zooid("passwd", one.conf / "users", APP[0], input=APP[1])
        if forks and (way, one) != ("recover", first):
            wipe(one)
    if way == "recover":
        first.zooid("recover", "-c", CONFIG, "--lost", "2,3", "--yes")
    elif forks:
        first.zooid("restore", "--backup", "backup", "-c", CONFIG, "--at", "latest" if way == "restore" else hex(earlier))

    with rules.enforced_by(*(one.ip for one in started)):
        for one in started:
            one.start(command)
    wait_for_agreement(d)
    if forks:
        d.zooid("cli", "deleteall", PARENT)
        d.writer = Writer(d.kazoo(None, **LOGIN))


@pytest.mark.slow
@pytest.mark.parametrize("read_only", [True, False])
def test_upgrade_from_and_rollback_to_the_release(deploy, read_only):
    def old_zooid(*args, input=None):
        return subprocess.run([released, *args], cwd=d.folder, env=d.env, input=input, text=True, check=True, stdout=subprocess.PIPE)

    def switch(host, is_old):
        host.stop()
        host.start([released, "serve", "--config", CONFIG] if is_old else None)
        d.wait_ready()

    released = os.environ.get("ZOOID_RELEASED", "")
    require(os.path.isfile(released), "set ZOOID_RELEASED to the absolute path of a released zooid binary")
    d = deploy(login=APP, read_only=read_only)
    members = d.running()
    for host in members:
        switch(host, True)
    rules = AccessRules(old_zooid)
    switch(members[0], False)
    rules.zooid = d.zooid if read_only else old_zooid
    rules.change()
    with rules.enforced_by(*(host.ip for host in members)):
        for host in members[1:]:
            switch(host, False)
        wait_for_agreement(d)
        members[2].stop()
        wipe(members[2])
        members[2].start()
    d.zooid("user", "add", "later", input="later")
    with rules.enforced_by(members[2].ip):
        switch(members[2], True)
    assert admits(members[2].ip, ("later", "later")) and "ignores the replicated users" in status(d)
    # Its files never get this user, so only the policy can tell it of the removal.
    members[2].stop()
    d.zooid("user", "add", "guest", input="guest")
    members[2].start([released, "serve", "--config", CONFIG])
    d.wait_ready()
    d.zooid("transfer-leader", members[2].sid)
    d.wait_ready()
    unfinished = d.zooid("user", "remove", "guest", check=False)
    assert unfinished.returncode == 1 and "zooid transfer-leader" in unfinished.stderr
    assert admits(members[0].ip, ("guest", "guest")) is False
    d.zooid("transfer-leader", members[0].sid)
    d.wait_ready()
    d.zooid("user", "remove", "guest")
    switch(members[2], False)
    assert admits(members[2].ip, ("guest", "guest")) is False
    # The released command changes only files.
    members[2].stop()
    d.zooid("user", "add", "guest", input="guest")
    members[2].start([released, "serve", "--config", CONFIG])
    d.wait_ready()
    before = [host.log().count("common changes") for host in members[:2]]
    old_zooid("passwd", "--delete", "guest")
    eventually(lambda: [host.log().count("common changes") for host in members[:2]] != before, "the policy has the removal")
    switch(members[2], False)
    assert admits(members[2].ip, ("guest", "guest")) is False


def test_a_user_that_most_members_have_removed_is_removed_on_all(deploy):
    d, guest = deploy(login=APP), ("guest", "guest")
    d.zooid("user", "add", "guest", input="guest")
    first, second, third = d.running()
    d.zooid("transfer-leader", third.sid, check=False)
    d.wait_ready()
    first.zooid("user", "remove", "guest", "--local", "-c", CONFIG)
    assert "Degraded" in status(d) and admits(third.ip, guest)
    second.zooid("user", "remove", "guest", "--local", "-c", CONFIG)
    wait_for_agreement(d)
    assert admits(third.ip, guest) is False


@full
def test_a_new_member_gets_the_password_file_that_a_copy_has_replaced(deploy):
    """Its configuration names that file, and needs it on an empty disk."""
    d = deploy(spares=1, login=APP, read_only=True)
    d.zooid("user", "add", "bob", input="secret")
    assert "has no effect" in d.zooid("reload").stdout and "Warnings" not in d.zooid("reload", "--set", "maxClientCnxns=99").stdout
    d.hosts[4].start(d.zooid("member", "add", "zk4").stdout.splitlines()[-1].strip())
    d.wait_ready()
    assert (d.hosts[4].conf / "users").exists()


def test_a_local_change_is_reported_until_all_members_have_it(deploy):
    d = deploy(login=APP, read_only=True)
    local = ("--local", "-c", CONFIG, "--force")
    for host in d.running():
        host.zooid("reload", "--set", f"{REQUIRE}=true", *local)
        if host.sid == 1:
            assert "Degraded" in status(d) and "[sasl] on server.1" in status(d)
            assert "access rules" in d.zooid("doctor", check=False).stdout
            d.zooid("status", "--may-stop", 2)
    wait_for_agreement(d)
    assert f"{REQUIRE}=true (policy)" in d.zooid("reload").stdout
    # The owner of a data directory ends a lock-out, until the policy changes that setting again.
    host.zooid("reload", "--unset", REQUIRE, *local)
    host.stop()
    host.start()
    d.wait_ready()
    assert [admits(one.ip, None) for one in d.running()] == [False, False, True]
    d.zooid("reload", "--set", f"{REQUIRE}=true", "--force")
    assert admits(host.ip, None) is False


def test_users_are_listed_and_their_hashes_stay_on_the_members(deploy):
    def http(path):
        request = urllib.request.Request(f"http://{host.ip}:8080{path}", headers={"Authorization": f"Bearer {secret}"})
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=DEADLINE_S).read()

    d = deploy(members=1, login=APP)
    host, secret = d.hosts[1], d.zooid("admin", "create", "ann", "--output", "-", "--for", "12h").stdout.strip()
    for command, is_accepted in ("passwd", False), ("add", True), ("add", False), ("remove", True), ("add", True), ("passwd", True):
        assert (d.zooid("user", command, "bob", input="secret", check=False).returncode == 0) == is_accepted, command
    users = [(one["name"], one["source"]) for one in json.loads(d.zooid("user", "list", "--json").stdout)]
    assert users == [("app", "password file"), ("bob", "policy")]

    node = "/zookeeper/policy/" + d.writer.client.get_children("/zookeeper/policy")[0]
    assert d.writer.client.get(node)[0] == b""
    shown = [http(f"/v1/{route}{node}").decode() for route in ("nodes", "history")]
    shown += [d.zooid("cli", "export", "/zookeeper/policy").stdout, host.zooid("log", "--data-dir", DATA, "--json").stdout]
    assert [text for text in shown if re.search("ZPL|AFpQT", text)] == []
    eventually(lambda: (host.data / "version-2").stat().st_mode & 0o007 == 0, "other users lose access to the logs")
    snapshot = http("/commands/snapshot")
    assert b"\0ZPL" in snapshot and b"SCRAM" not in snapshot
    (d.folder / "snapshot.100000000").write_bytes(snapshot)
    assert node in d.zooid("snapshot", "snapshot.100000000").stdout


@full
def test_a_rollback_is_blocked_until_the_files_are_as_strict(deploy):
    def plan():
        return " ".join(d.zooid("migrate", "plan", "--to", "java", check=False).stdout.split())

    d = deploy(members=1, login=APP, read_only=True)
    host = d.hosts[1]
    d.zooid("reload", "--set", f"{REQUIRE}=true")
    d.zooid("limit", "set", "ip:10.1.2.3", "--block")
    assert f"{REQUIRE}=true" in plan() and "blocks ip:10.1.2.3" in plan()
    host.install("jaas", re.search(r"Server \{.*?\};", plan())[0].replace("PASSWORD", APP[1]))
    host.configure({REQUIRE: "true"})
    d.zooid("limit", "rm", "ip:10.1.2.3")
    host.stop()
    host.env["SERVER_JVMFLAGS"] = f"-Djava.security.auth.login.config={CONF}/jaas"
    host.start()
    d.wait_ready()
    assert not re.search("Java would|log in to Java", plan()) and "password hashes" in plan()
