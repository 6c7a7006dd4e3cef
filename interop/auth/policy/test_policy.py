"""Access rules travel with the data: every way to get a member, with every kind of rule.

`ZOOID_RELEASED=BINARY interop/run policy -m slow` upgrades that release. The suite `containers` covers `--peers`."""

import json
import os
import re
import shutil
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from harness.access_rules import AccessRules, admits, http_status
from harness.expect import DEADLINE_S, eventually, require
from harness.hosts.deployment import CONF, CONFIG, DATA
from harness.hosts.writer import PARENT, SessionWriter
from harness.leases import block_opens

pytestmark = pytest.mark.namespaces
full = pytest.mark.full

APP = ("app", "secret")
LOGIN = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}}
GUEST = ("guest", "guest")
REQUIRE = "sessionRequireClientSASLAuth"
WAYS = ["add", "replace", "wipe", "old image", "missed change", "regenerated", "reset", "recover", "restore", "earlier restore"]
SAMPLED = [("wipe", True), ("regenerated", False), ("earlier restore", True)]


def status(d):
    return " ".join(d.zooid("status", check=False).stdout.split())


def http_get(host, path, secret):
    request = urllib.request.Request(f"http://{host.ip}:8080{path}", headers={"Authorization": f"Bearer {secret}"})
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=DEADLINE_S).read()


def members_view(d, host):
    return json.loads(http_get(host, "/v1/members", (d.dir / "admin.token").read_text().strip()))


def wait_for_agreement(d, faults="the policy (is|in)|only administrators|access rules|would lose|would refuse|Unavailable"):
    eventually(lambda: not re.search(faults, status(d)), lambda: status(d))


def wait_for_upgrade(d):
    wait_for_agreement(d)
    eventually(lambda: status(d).startswith("Healthy"), lambda: status(d))


def wipe(host):
    host.wipe()
    (host.data / "myid").write_text(str(host.sid))


def released():
    path = os.environ.get("ZOOID_RELEASED", "")
    require(os.path.isfile(path), "set ZOOID_RELEASED to the absolute path of a released zooid binary")
    return path


def run_released(d, *args, input=None):
    return subprocess.run([released(), *args], cwd=d.folder, env=d.env, input=input, text=True, check=True, stdout=subprocess.PIPE)


def restart(d, host, is_old=False):
    if host.alive():
        host.stop()
    host.start([released(), "serve", "--config", CONFIG] if is_old else None)
    d.wait_ready()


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
        d.writer = SessionWriter(d.kazoo(None, **LOGIN))


@pytest.mark.slow
@pytest.mark.parametrize("read_only", [True, False])
def test_upgrade_from_and_rollback_to_the_release(deploy, read_only):
    d = deploy(login=APP, read_only=read_only)
    old_zooid, switch = partial(run_released, d), partial(restart, d)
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
        wait_for_upgrade(d)
        members[2].stop()
        wipe(members[2])
        members[2].start()
    d.zooid("user", "add", "later", input="later")
    with rules.enforced_by(members[2].ip):
        switch(members[2], True)
    assert admits(members[2].ip, ("later", "later"))
    assert "ignores the replicated users" not in status(d)
    members[2].stop()
    wipe(members[2])
    with rules.enforced_by(members[2].ip):
        switch(members[2], True)
    with rules.enforced_by(*(host.ip for host in members)):
        for is_old in True, False:
            for host in members:
                switch(host, is_old)
    wait_for_upgrade(d)


@pytest.mark.slow
@pytest.mark.parametrize("old_peers, read_only", [(0, True), (1, False), (2, True), (2, False)])
def test_an_upgrade_undoes_no_change_of_the_release(deploy, old_peers, read_only):
    d = deploy(login=APP, read_only=read_only)
    *peers, host = d.running()
    d.zooid("reload", "--set", f"{REQUIRE}=true")
    d.zooid("reload", "--unset", REQUIRE)
    rules = AccessRules(d.zooid)
    for one in host, *peers[:old_peers]:
        restart(d, one, is_old=True)
    rules.zooid = partial(run_released, d)
    rules.change()
    with rules.enforced_by(*(one.ip for one in d.running())):
        for one in host, *peers[:old_peers]:
            restart(d, one)
    wait_for_upgrade(d)


@pytest.mark.slow
def test_a_removal_by_the_release_holds_on_a_member_that_has_missed_the_user(deploy):
    d = deploy(login=APP, read_only=True)
    host = d.hosts[3]
    host.stop()
    d.wait_ready()
    d.zooid("user", "add", "guest", input="guest")
    restart(d, host, is_old=True)
    run_released(d, "passwd", "guest", "--delete")
    restart(d, host)
    assert [admits(one.ip, GUEST) for one in d.running()] == [False] * 3
    wait_for_agreement(d)


@pytest.mark.slow
@pytest.mark.parametrize("read_only", [True, False])
def test_a_command_changes_a_line_on_the_members_of_the_release(deploy, read_only):
    d = deploy(login=APP, read_only=read_only)
    *peers, host = d.running()
    for one in d.running():
        one.configure({REQUIRE: "false"})
        restart(d, one, is_old=one is not host)
    d.zooid("reload", "--set", f"{REQUIRE}=true")
    assert [admits(one.ip, None) for one in d.running()] == [False] * 3


@pytest.mark.slow
def test_an_upgrade_keeps_and_reports_a_password_that_the_release_has_changed_locally(deploy):
    d = deploy(login=APP, read_only=True)
    host = d.hosts[3]
    for one in d.running():
        restart(d, one, is_old=True)
    run_released(d, "passwd", "guest", input="new")
    subprocess.run([*host.prefix, released(), "passwd", "guest", "--local", "-c", CONFIG], env=host.env, input="guest", text=True, check=True)
    for one in d.running():
        restart(d, one)
    eventually(lambda: "access rules: differ" in status(d), lambda: status(d))
    assert [admits(one.ip, GUEST) for one in d.running()] == [False, False, True]
    d.zooid("user", "passwd", "guest", input="new")
    wait_for_agreement(d)
    assert admits(host.ip, GUEST) is False


@pytest.mark.slow
def test_a_rollback_and_an_upgrade_keep_a_canary_on_its_member(deploy):
    def state():
        return [(admits(one.ip, None), admits(one.ip, GUEST)) for one in d.running()]

    d = deploy(login=APP)
    canary = d.hosts[1]
    d.zooid("user", "add", "guest", input="other")
    d.zooid("reload", "--set", f"{REQUIRE}=true")
    for one in d.running():
        one.configure({"api.access": "all", "log.level": "debug", "superUser": "ann"})
    d.zooid("reload")
    d.zooid("reload", "--unset", "api.access", "--unset", "log.level", "--unset", "superUser")
    canary.configure({REQUIRE: "false"})
    canary.zooid("passwd", f"{CONF}/users", "guest", input="guest")
    canary.zooid("reload", "--local", "-c", CONFIG)
    for is_old in True, False:
        for one in d.running():
            restart(d, one, is_old)
        assert state() == [(True, True), (False, False), (False, False)]
    canary.configure({REQUIRE: None})
    canary.zooid("passwd", f"{CONF}/users", "guest", "--delete")
    restart(d, canary)
    assert state() == [(False, False)] * 3 and admits(canary.ip, ("guest", "other"))


@full
def test_two_new_disks_do_not_spread_a_local_change(deploy):
    d = deploy(login=APP, read_only=True)
    first, *others = d.running()
    d.zooid("reload", "--set", f"{REQUIRE}=true")
    first.zooid("reload", "--set", f"{REQUIRE}=false", "--local", "-c", CONFIG)
    for host in others:
        host.stop()
        wipe(host)
        restart(d, host)
    assert [admits(one.ip, None) for one in d.running()] == [True, False, False]
    d.zooid("reload", "--set", f"{REQUIRE}=true", "--force")
    wait_for_agreement(d)


def test_a_new_disk_does_not_reject_an_administrator_that_it_has_yet_to_learn(deploy):
    d = deploy()
    *peers, host = members = d.running()
    secret = d.zooid("admin", "create", "link", "--output", "-").stdout.strip()
    for one in members:
        one.stop()
    wipe(host)
    host.start()
    # A link ends on 401, and tries the next member on 503.
    assert eventually(lambda: http_status(host.ip, "/v1/changes", secret), "the HTTP port opens") == 503
    for one in peers:
        one.start()
    d.wait_ready()
    assert [http_status(host.ip, "/v1/nodes/zookeeper", one) for one in (secret, secret[::-1])] == [200, 401]


def test_a_member_that_has_missed_a_local_change_serves_and_is_reported(deploy):
    d = deploy(login=APP)
    first, second, host = d.running()
    host.stop()
    d.wait_ready()
    d.zooid("user", "add", "guest", input="guest")
    for one in first, second:
        one.zooid("user", "remove", "guest", "--local", "-c", CONFIG)
    restart(d, host)
    assert [admits(one.ip, GUEST) for one in d.running()] == [False, False, True]
    eventually(lambda: re.search(r"^Degraded.* user guest is .*set \(\w+\) on server\.3", status(d)), lambda: status(d))
    d.zooid("user", "remove", "guest")
    wait_for_agreement(d)
    assert admits(host.ip, GUEST) is False


@full
def test_a_new_member_gets_the_password_file_and_the_users_of_the_policy(deploy):
    d = deploy(spares=1, login=APP, read_only=True)
    d.zooid("user", "add", "guest", input="guest")
    assert "Warnings" not in d.zooid("reload").stdout
    d.hosts[4].start(d.zooid("member", "add", "zk4").stdout.splitlines()[-1].strip())
    d.wait_ready()
    assert (d.hosts[4].conf / "users").read_text() == (d.hosts[1].conf / "users").read_text()
    assert admits(d.hosts[4].ip, APP) and admits(d.hosts[4].ip, GUEST)
    assert "Warnings" not in d.zooid("reload").stdout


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
    # The owner of a data directory ends a lock-out, until the override ends.
    host.zooid("reload", "--set", f"{REQUIRE}=false", *local)
    host.stop()
    host.start()
    d.wait_ready()
    assert [admits(one.ip, None) for one in d.running()] == [False, False, True]
    host.zooid("reload", "--unset", REQUIRE, *local)
    assert admits(host.ip, None) is False
    wait_for_agreement(d)


@pytest.mark.full
def test_status_compares_access_rules_after_a_slow_save_of_the_policy(deploy):
    # Without secret passwords, the local change commits the first policy.
    d = deploy(login=APP, read_only=True, settings={"session.secretPasswords": "false"})
    first, *others = d.running()
    with block_opens(host.conf / "zoo.cfg" for host in others):
        first.zooid("reload", "--set", f"{REQUIRE}=true", "--local", "-c", CONFIG, "--force")
        eventually(lambda: "access rules: differ" not in status(d), "only the first member has saved the new policy")
        waiting = d.spawn("status", "--timeout", "60s")
        meanwhile, view = status(d), members_view(d, first)
    assert waiting.communicate(timeout=DEADLINE_S)[0].startswith("Degraded")
    assert meanwhile.startswith("Degraded") and "were not compared" in meanwhile
    assert view["state"] == "warning"


def test_a_change_of_the_policy_raises_no_alarm(deploy):
    d = deploy(login=APP)
    eventually(lambda: status(d).startswith("Healthy"), lambda: status(d))
    with ThreadPoolExecutor() as pool:
        for number in range(5):
            change = pool.submit(d.zooid, "user", "add", f"user{number}", input="secret")
            while not change.done():
                assert status(d).startswith("Healthy")
                assert [members_view(d, host)["state"] for host in d.running()] == ["healthy"] * 3
            change.result()


def test_users_are_listed_and_their_hashes_stay_on_the_members(deploy):
    def http(path):
        return http_get(host, path, secret)

    d = deploy(members=1, login=APP)
    host, secret = d.hosts[1], d.zooid("admin", "create", "ann", "--output", "-", "--for", "12h").stdout.strip()
    for command, is_accepted in ("passwd", False), ("add", True), ("add", True), ("remove", True), ("add", True), ("passwd", True):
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
    d.zooid(*re.search(r"`zooid (reload --set session[^`]*)`", plan())[1].split())
    host.stop()
    host.env["SERVER_JVMFLAGS"] = f"-Djava.security.auth.login.config={CONF}/jaas"
    host.start()
    d.wait_ready()
    eventually(lambda: not re.search("Java would|log in to Java|session password", plan()), plan)
    assert "password hashes" in plan()
