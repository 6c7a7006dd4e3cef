"""Administrative commands suit a configuration manager: each can be repeated, and says whether it changed anything."""

import json
import socket
from pathlib import Path

import pytest

from harness.plugin import on, zooid_only
from harness.server import Server

from .test_administrators import fails
from .test_limits import DEFAULTS, DefaultEnsemble, prepare, says, succeeds
from .test_transfer_leader import zooid


@pytest.fixture(autouse=True)
def workstation(folder, monkeypatch):
    monkeypatch.chdir(folder)
    monkeypatch.setenv("XDG_CONFIG_HOME", folder)


def changed(command):
    result = zooid(*command.split(), "--json")
    assert result.returncode == 0, f"{command}: {result.stderr}"
    return json.loads(result.stdout)["changed"]


@zooid_only
@on("zzz", settings=DEFAULTS, setup=prepare, factory=DefaultEnsemble)
def test_a_repeated_command_changes_nothing(ensemble):
    member = ensemble.followers()[0]
    for name in ("one", "two", "three"):
        Path(name).write_text(name)
    client = member.client()
    local = [
        "admin add alice",
        "user add app --password-file one",
        "user passwd app --password-file two",
        "user passwd app --password-file three --keep-old",
        "user passwd app --discard-old",
        "user passwd app --password-file three --scram-only",
        "user passwd app --password-file one --scram-only",
        "user remove app",
        "reload --set log.level=debug",
        "reload --set maxClientCnxns=77",
        "reload --unset maxClientCnxns",
        "limit set ip:192.0.2.1 --rate 5",
        "limit set ip:192.0.2.1 --block",
        "limit rm ip:192.0.2.1",
        "subtree-acl set /app world:anyone:r",
        "subtree-acl remove /app",
        f"session close {client.id:#x}",
    ]
    commands = [f"{command} --config {member.config}" for command in local] + [
        f"context add alice --server {member.connect_string} --admin-file alice.token",
        "context use alice",
        "context remove alice",
        f"admin rm alice --config {member.config}",
        "tls init --member zk1,10.0.0.1 --client app",
        "tls init --member zk1,10.0.0.1 --client app other",
    ]
    assert {command: [changed(command), changed(command)] for command in commands} == {command: [True, False] for command in commands}
    assert not changed(f"reload --config {member.config}")
    assert json.loads(zooid("tls", "check", "--json", "tls/ca.pem").stdout)["certificates"][0]["days_left"] > 0
    for different in (["zk1,10.0.0.2"], ["zk1,10.0.0.1", "--days", "5"], ["zk1,10.0.0.1", "--rsa"]):
        says(fails("tls", "init", "--member", *different), "already exists")
    assert changed(f"admin add bob --config {member.config}")
    says(fails("admin", "add", "bob", "--for", "1h", "--config", member.config), "another expiry")
    says(fails("admin", "add", "alice", "--config", member.config), "cannot create alice.token")
    assert changed(f"user add app --password-file one --config {member.config}")
    says(fails("user", "add", "app", "--password-file", "two", "--config", member.config), "exists with another password")


@zooid_only
@on("zzz", settings=DEFAULTS, setup=prepare, factory=DefaultEnsemble)
def test_history_needs_only_the_client_addresses(ensemble):
    member = ensemble.followers()[0]
    member.client().create("/found", b"here")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        silent = f"127.0.0.1:{closed.getsockname()[1]}"
        succeeds("context", "add", "prod", "--server", f"{silent},{member.connect_string}")
        says(zooid("log", "/found", "--context", "prod").stdout, "/found")
        says(zooid("changes", "--from", "state", "--prefix", "/found", "--no-follow", "--context", "prod").stdout, "/found")
        says(fails("log", "--server", silent), f"is unknown ({silent}: ")


@zooid_only
def test_a_standalone_server_reports_its_http_port(folder):
    server = Server(f"{folder}/server")
    server.admin = True
    with server:
        server.client().create("/found", b"here")
        says(zooid("log", "/found", "--server", server.connect_string).stdout, "/found")
        assert [changed(f"backup --backup saved --server {server.connect_string}") for _ in range(2)] == [True, False]
