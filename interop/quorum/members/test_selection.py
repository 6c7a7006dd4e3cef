"""Every command finds a TLS ensemble from a context or from `-c`, also after its members have changed."""

import json

import pytest

from harness.expect import eventually
from harness.hosts.deployment import CONFIG
from harness.hosts.profile import TLS_AND_SASL

from .test_members import wait_for_voters

pytestmark = pytest.mark.namespaces

COMMANDS = [
    "status", "doctor", "top --once -i 10ms", "du", "member ls", "user ls", "admin ls", "limit ls", "session ls", "reload --dry-run",
    "create -p /app/a 1", "get /app/a", "ls /", "tree /app", "backup --backup backup", "set /app/a 2",
    "restore --backup backup --path /app", "changes --no-follow", "lock --list /app/lock", "wait /app", "queue put /app/q job",
    "migrate check", "bench --connections 1 --keys 1 --warm-up 0 --seconds 10ms", "rm -r /app",
]


def test_commands_follow_a_replaced_member(deploy):
    d = deploy(spares=1, profile=TLS_AND_SASL)
    old, host = d.followers()
    d.hosts[4].join(json.loads(d.zooid("member", "replace", old.sid, "zk4", "--json").stdout)["command"])
    wait_for_voters(d, {1, 2, 3, 4} - {old.sid})
    old.kill()
    eventually(lambda: d.zooid("status", check=False).returncode == 0, "a healthy ensemble")
    context, = json.loads(d.zooid("context", "ls", "--json").stdout)
    assert context["server"].split(",") == [one.address for one in d.running()]
    assert context["http_server"].split(",") == [f"https://{one.name}:8080" for one in d.running()]
    assert f"{old.address}: does not answer" in d.zooid("status", f"{context['server']},{old.address}", "--context", "ensemble").stdout
    for change in ["replace", old.sid, "zk4"], ["add", "zk4"], ["rm", f"server.{old.sid}"]:
        assert d.zooid("member", *change).stdout.startswith("Nothing to do")

    for operator, options in (d, []), (host, ["--config", CONFIG]):
        for command in COMMANDS:
            done = operator.zooid(*command.split(), *options, check=command != "doctor")
            assert command not in ("status", "doctor") or "3 of 3 voters up" in done.stdout and "not checked" not in done.stdout
    assert "Mode: " in host.zooid("mode", "-c", CONFIG).stdout
    assert d.hosts[4].address in d.zooid("tls", "check", "--context", "ensemble").stdout
    d.zooid("ls", "/", "--context", "ensemble", "--server", "zk4")
    zxid = json.loads(host.zooid("log", "/app/a", "-n", 1, "--json", "-c", CONFIG).stdout)["zxid"]
    host.zooid("undo", zxid, "-c", CONFIG)
    host.zooid("ls", "/", "-c", CONFIG, "--server", d.hosts[4].address)
    host.kill()
    assert host.zooid("get", "/app/a", "-c", CONFIG).stdout == "1\n"


def test_a_members_file_shows_the_access_rules(deploy):
    d = deploy()
    host = d.hosts[1]
    d.zooid("user", "add", "bob", input="secret")
    assert "user_bob" in host.zooid("migrate", "plan", "--to", "java", "-c", CONFIG, check=False).stdout
    d.hosts[2].configure({"superUser": "bob"})
    d.hosts[2].zooid("reload", "--local", "-c", CONFIG)
    assert "superUser is" in host.zooid("status", "--json", "-c", CONFIG, check=False).stdout


@pytest.mark.full
def test_a_plaintext_port_on_loopback_is_not_used_for_other_hosts(deploy):
    d = deploy()
    host = d.followers()[0]
    host.kill()
    host.configure({"clientPort": 12181, "clientPortAddress": "127.0.0.1"})
    host.start()
    host.wait_ready()
    members = json.loads(host.zooid("status", "--json", "-c", CONFIG, check=False).stdout)["members"]
    assert [one["address"] for one in members] == [one.address for one in d.running()]
