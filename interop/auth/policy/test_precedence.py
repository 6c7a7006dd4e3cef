"""The operator's files beside run-time changes: an edit stays on its member, and an overridden line is named."""

import json
import os
import re
import subprocess
import sys
import urllib.error
import urllib.request

import pytest

from harness.access_rules import admits
from harness.expect import DEADLINE_S, eventually
from harness.hosts.deployment import CONF, CONFIG

pytestmark = pytest.mark.namespaces

APP = ("app", "secret")
REQUIRE = "sessionRequireClientSASLAuth"


def status(d):
    return " ".join(d.zooid("status", check=False).stdout.split())


def get(host, path):
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{host.ip}:8080{path}", timeout=DEADLINE_S) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def restart(host):
    host.stop()
    host.start()
    host.deployment.wait_ready()


def operator_files(d):
    return [(host.conf / name).read_bytes() for host in d.running() for name in ("zoo.cfg", "users")]


def connection_limits(d):
    return [json.loads(get(host, "/commands/configuration")[1])["max_client_cnxns"] for host in d.running()]


@pytest.mark.parametrize("read_only", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_stricter_line_that_is_overridden_fails_status(deploy, read_only):
    d = deploy(members=1, login=APP, read_only=read_only)
    host, named = d.hosts[1], re.compile(f"{REQUIRE}: has no effect.*{REQUIRE}=false.*--unset {REQUIRE}")
    host.configure({REQUIRE: "true"})
    d.zooid("reload")
    before = operator_files(d)
    assert named.search(d.zooid("reload", "--set", f"{REQUIRE}=false").stdout)
    eventually(lambda: named.search(host.log()), host.log_tail)
    # The template is written again, which is no edit.
    host.configure({REQUIRE: "true"})
    restart(host)
    assert admits(host.ip, None) and operator_files(d) == before
    for text in host.log(), host.zooid("check-config", CONFIG).stdout, d.zooid("reload").stdout:
        assert named.search(text), text
    assert re.match(f"Degraded.* overrides {REQUIRE}", status(d)) and "\npolicy_fault 1" in get(host, "/metrics")[1]

    d.zooid("reload", "--unset", REQUIRE, "--force")
    assert admits(host.ip, None) is False and "\npolicy_fault 0" in get(host, "/metrics")[1]
    assert f"{REQUIRE} now has the value of its line" in d.zooid("reload", "--unset", REQUIRE).stdout
    # A line that only the file has ends with that line, also after `user add`.
    d.zooid("user", "add", "oncall", input="oncall")
    host.configure({REQUIRE: None})
    restart(host)
    assert admits(host.ip, None) and "Warnings" not in d.zooid("reload").stdout


def test_an_edit_joins_the_policy_once_all_members_have_it(deploy):
    d = deploy()
    first, second, third = d.running()
    d.zooid("reload", "--set", "maxClientCnxns=200")
    for host in d.running():
        assert connection_limits(d) == [500] * (host.sid - 1) + [200] * (4 - host.sid)
        host.configure({"maxClientCnxns": 500})
        restart(host)
    eventually(lambda: "maxClientCnxns=500 (policy)" in d.zooid("reload", "--dry-run").stdout, "the policy adopts the edit")

    # `--set` leaves the edit of another key for a reload.
    third.configure({"maxClientCnxns": 50})
    assert "maxClientCnxns has changed in the configuration file" in d.zooid("reload", "--set", "maxCnxns=900", "--set", "log.level=debug").stdout
    assert connection_limits(d) == [500] * 3

    for limit in 60, 70, 80:
        for host in d.running():
            host.configure({"maxClientCnxns": limit})
        d.zooid("reload")
        assert connection_limits(d) == [limit] * 3 and f"maxClientCnxns={limit} (policy)" in d.zooid("reload", "--dry-run").stdout

    # A command is later than an edit that a member has not read yet, whether it runs or not.
    first.stop()
    d.wait_ready()
    for host in first, second:
        host.configure({"maxClientCnxns": 90})
    d.zooid("reload", "--set", "maxClientCnxns=100")
    first.start()
    d.wait_ready()
    restart(second)
    assert connection_limits(d) == [100] * 3 and re.match("Healthy.* override its files for maxClientCnxns", status(d))

    # The advice for a local override works, although the other members have nothing to unset.
    assert "`zooid reload --unset administrators`" in first.zooid("reload", "--set", "administrators=", "--local", "-c", CONFIG).stdout
    second.zooid("reload", "--unset", "administrators", "-c", CONFIG)
    assert "administrators: has no effect" not in d.zooid("reload").stdout


@pytest.mark.full
def test_a_canary_changes_one_member_until_it_is_undone(deploy):
    d = deploy(login=APP)
    canary = d.hosts[1]
    d.zooid("reload", "--set", f"{REQUIRE}=true")
    canary.configure({REQUIRE: "false"})
    restart(canary)
    eventually(lambda: re.match(f"Degraded.* differ.* would lose: {REQUIRE}", status(d)), lambda: status(d))
    assert [admits(host.ip, None) for host in d.running()] == [True, False, False] and "edits override the policy" in canary.log()
    canary.configure({REQUIRE: None})
    canary.zooid("reload", "--local", "-c", CONFIG, "--force")
    assert admits(canary.ip, None) is False and status(d).startswith("Healthy")

    for line in "true", None:
        canary.configure({REQUIRE: line})
        restart(canary)
        eventually(lambda: (REQUIRE in (canary.data / "zooid.last-read").read_text()) == bool(line), "the member remembers the edit")
    eventually(lambda: re.search(f"{REQUIRE}: deleting this line has no effect.*--unset {REQUIRE}", canary.log()), canary.log_tail)
    assert [admits(host.ip, None) for host in d.running()] == [False] * 3

    for host in d.running():
        host.configure({REQUIRE: "false"})
    d.zooid("reload")
    eventually(lambda: any(re.search("WARN.*replaced the access setting", host.log()) for host in d.running()), "a member warns")


@pytest.mark.full
def test_unset_gives_the_default_for_a_line_of_a_writable_file(deploy):
    d = deploy(login=APP)
    for host in d.running():
        host.configure({"maxClientCnxns": 25, "leaderPriority": 7, REQUIRE: "true"})
    d.zooid("reload")
    before, unset = operator_files(d), ("reload", "--unset", "maxClientCnxns", "--unset", "leaderPriority")
    assert "Changes" not in d.hosts[1].zooid(*unset, "--local", "-c", CONFIG).stdout
    output = d.zooid(*unset).stdout
    assert "leaderPriority: 7 -> 0" in output and "the default of maxClientCnxns applies as a run-time value" in output
    restart(d.hosts[1])
    assert "Changes" not in d.zooid(*unset).stdout and connection_limits(d) == [60] * 3 and operator_files(d) == before
    d.zooid("reload", "--set", "maxClientCnxns=60")
    for _ in range(2):
        d.zooid("reload", "--unset", "maxClientCnxns")
        assert connection_limits(d) == [25] * 3

    assert "To lift that rule, add --force" in d.zooid("reload", "--unset", REQUIRE, check=False).stderr
    assert admits(d.hosts[1].ip, None) is False
    d.zooid("reload", "--unset", REQUIRE, "--force")
    assert f"`zooid reload --set {REQUIRE}=true`" in d.zooid("reload", "--unset", REQUIRE).stdout
    assert admits(d.hosts[1].ip, None) and f"--set {REQUIRE}=VALUE" in status(d)
    (d.hosts[2].conf / "zoo.cfg").chmod(0o444)
    assert "Remove administrators there" in d.zooid("reload", "--unset", "administrators", check=False).stderr


def test_an_invalid_password_file_fails_status(deploy):
    d = deploy(members=1, login=APP)
    host = d.hosts[1]
    valid = (host.conf / "users").read_text()
    host.install("users", valid + "SCRAM-SHA-256$4096:c2FsdA==\n")
    eventually(lambda: re.search("keeps its previous users.*line", status(d)), lambda: status(d))
    assert "SCRAM" not in status(d) and "\npolicy_fault 1" in get(host, "/metrics")[1]
    host.install("users", valid)
    eventually(lambda: "previous users" not in status(d), lambda: status(d))


@pytest.mark.full
def test_edits_of_the_password_file_apply_beside_the_users_of_the_policy(deploy):
    def edit(host, user, *options):
        host.zooid("passwd", f"{CONF}/users", user, *options, input="file")

    def logins(*users):
        return {admits(host.ip, user) for host in d.running() for user in users}

    d = deploy(login=APP)
    for host in d.running():
        for user in "leaver", "rotated":
            edit(host, user)
    d.zooid("reload")
    d.zooid("user", "add", "oncall", input="command")
    assert "user rotated: its password in" in d.zooid("user", "passwd", "rotated", input="command").stdout
    # Another salt is no edit.
    for host in d.running():
        edit(host, "rotated")
        edit(host, "leaver", "--delete")
        edit(host, "joiner")
    eventually(lambda: logins(("joiner", "file")) == {True} and logins(("leaver", "file")) == {False}, "the members read the file")
    assert logins(("oncall", "command"), ("rotated", "command"), APP) == {True}

    for host in d.running():
        edit(host, "rotated", "--delete")
        eventually(lambda host=host: "`zooid user remove rotated`" in host.log(), host.log_tail)
    eventually(lambda: logins(("rotated", "command")) == {True}, "the user still logs in")
    d.zooid("user", "remove", "rotated")
    users = {one["name"]: one["source"] for one in json.loads(d.zooid("user", "list", "--json").stdout)}
    assert users == {"app": "password file", "joiner": "password file", "oncall": "policy"}


def test_only_a_conflict_about_access_closes_a_member(deploy):
    d = deploy(login=APP)
    first, second, _ = d.running()
    d.zooid("reload", "--set", "minSessionTimeout=30000")
    first.configure({"tickTime": 1000})
    assert "SessionTimeout" in first.zooid("check-config", CONFIG).stdout
    restart(first)
    assert admits(first.ip, None) and get(first, "/readyz")[0] == 200
    assert re.match("Degraded.* ignores a setting.*SessionTimeout", status(d))
    d.zooid("reload", "--unset", "minSessionTimeout")

    # The first member lacks the line that the change needs, and misses its validation.
    first.stop()
    for host in d.running():
        host.configure({"enforce.auth.schemes": "sasl"})
    d.wait_ready()
    d.zooid("reload", "--partial")
    d.zooid("reload", "--set", "enforce.auth.enabled=true")
    first.start()
    d.wait_ready()
    assert admits(first.ip, APP) is None and get(first, "/readyz")[0] == 503
    assert "only administrators" in first.zooid("ready", "-c", CONFIG, check=False).stderr
    assert [d.zooid("status", "--may-stop", host.sid, check=False).returncode == 0 for host in (first, second)] == [True, False]
    first.configure({"enforce.auth.schemes": "sasl"})
    first.zooid("reload", "--local", "-c", CONFIG)
    assert admits(first.ip, APP) and get(first, "/readyz")[0] == 200


@pytest.mark.full
def test_a_playbook_that_templates_both_files_reports_no_change(deploy):
    def changes():
        site = os.path.join(os.environ["INTEROP_OUT"], "policy/site")
        env = d.env | {"PYTHONPATH": site, "LC_ALL": "C.UTF-8", "ANSIBLE_REMOTE_TEMP": str(d.folder / "ansible")}
        command = [sys.executable, "-m", "ansible", "playbook", "-i", "inventory", "playbook.json"]
        done = subprocess.run(command, cwd=d.folder, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_S)
        assert done.returncode == 0, done.stdout + done.stderr
        return [int(count) for count in re.findall(r"changed=(\d+)", done.stdout)]

    d = deploy(login=APP)
    first = d.hosts[1]
    (d.folder / "zoo.cfg.j2").write_text((first.conf / "zoo.cfg").read_text() + "maxClientCnxns={{ limit }}\n")
    (d.folder / "users.j2").write_text("# {{ inventory_hostname }}\n" + (first.conf / "users").read_text())
    (d.folder / "inventory").write_text("".join(f"{host.name} conf={host.conf}\n" for host in d.running()))
    tasks = [{"template": {"src": f"{name}.j2", "dest": "{{ conf }}/" + name, "mode": "0640"}} for name in ("zoo.cfg", "users")]
    variables = {"limit": 100, "ansible_python_interpreter": sys.executable}
    (d.folder / "playbook.json").write_text(json.dumps([{"hosts": "all", "connection": "local", "gather_facts": False, "vars": variables, "tasks": tasks}]))
    assert changes() == [2] * 3
    d.zooid("reload")
    d.zooid("reload", "--set", "maxClientCnxns=200", "--set", f"{REQUIRE}=true", "--set", "log.level=debug")
    d.zooid("user", "add", "oncall", input="oncall")
    restart(first)
    assert changes() == [0] * 3
    assert connection_limits(d) == [200] * 3 and admits(first.ip, ("oncall", "oncall"))
