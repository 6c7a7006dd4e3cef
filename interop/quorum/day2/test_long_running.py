"""Long-running commands outlast a refusal that clears by itself, and end with the cause of any other."""

import os

import pytest

from harness.expect import DEADLINE_S, eventually
from harness.server import installed_library, java_command

from .deployment import CONFIG

pytestmark = pytest.mark.namespaces

PRIVATE = "digest:app:AAAAAAAAAAAAAAAAAAAAAAAAAAA=:cdrwa"


def wait_for_message(command, text):
    def has_printed():
        printed.extend(command.stderr.buffer.read() or b"")
        return text.encode() in printed

    printed = bytearray()
    os.set_blocking(command.stderr.fileno(), False)
    eventually(has_printed, printed.decode)


def render(d, *options):
    d.zooid("create", "/app", "old")
    d.zooid("cli", "setAcl", "/app", PRIVATE)
    (d.folder / "template").write_text('{{ get("/app") }}')
    command = d.spawn("config", "render", "template", "-o", "rendered", *options)
    eventually((d.folder / "rendered").exists, "the file is rendered")
    return command


def test_a_revocation_ends_them_with_its_cause(deploy):
    d = deploy(members=1)
    d.zooid("admin", "create", "jobs")
    login = ["--admin-file", "jobs.token"]
    client = d.kazoo()
    client.create("/lock/holder-lock-", sequence=True, makepath=True)
    dns = d.spawn("dns", "--zone", "example.org", *login)
    wait_for_message(dns, "services loaded")
    commands = [render(d, *login), d.spawn("register", "/group", *login), d.spawn("lock", *login, "/lock", "true")]
    eventually(lambda: client.exists("/group") and client.get_children("/group") and client.get_children("/lock")[1:], "all run")
    commands.append(d.spawn("members", "--watch", "/group", *login))
    assert commands[-1].stdout.readline().startswith("+ ")
    holder = d.spawn("lock", *login, "/held", "--", "sh", "-c", "echo held >&2; exec cat")
    wait_for_message(holder, "held")
    d.zooid("admin", "rm", "jobs")
    wait_for_message(holder, "revoked")
    for command in [*commands, dns]:
        wait_for_message(command, "revoked")
        assert command.wait(DEADLINE_S) == (1 if command is dns else 125)


def test_the_wait_of_a_lock_includes_its_first_connection(deploy):
    d = deploy(members=1)
    d.hosts[1].stop()
    lock = d.spawn("lock", "--wait", "5m", "/lock", "true")
    wait_for_message(lock, "trying again")
    d.hosts[1].start()
    assert lock.wait(DEADLINE_S) == 0


@pytest.mark.java
def test_an_administrator_waits_instead_of_moving_to_a_java_member(deploy):
    d = deploy()
    java, used, other = d.running()
    servers = ["--server", f"{java.address},{used.address}", "--admin-file", d.dir / "admin.token"]
    java.stop()
    d.wait_ready()
    command = render(d, *servers, "--session-timeout", "6s")
    java.start(java_command(installed_library("j"), [], "org.apache.zookeeper.server.quorum.QuorumPeerMain") + [CONFIG])
    d.wait_ready()
    assert {d.zooid("get", "/app", *servers).stdout.strip() for _ in range(10)} == {"old"}
    used.stop()
    d.wait_ready()
    wait_for_message(command, "ignores the administrator's secret")
    wait_for_message(command, "cannot replace the expired session")
    # A new command has no rights to lose.
    assert "app" in d.zooid("ls", "/", *servers).stdout
    other.zooid("set", "/app", "new", "-c", CONFIG)
    used.start()
    eventually(lambda: (d.folder / "rendered").read_text() == "new", "the file follows")
