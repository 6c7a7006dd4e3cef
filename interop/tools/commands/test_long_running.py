"""Long-running commands outlast a refusal that clears by itself, and end with the cause of any other."""

import contextlib
import itertools
import json
import select
import socket
import socketserver
import struct
import threading
import time
from pathlib import Path

import pytest
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, make_digest_acl

from harness.expect import DEADLINE_S, eventually
from harness.hosts.deployment import CONFIG
from harness.process import wait_for_message

pytestmark = pytest.mark.namespaces

PRIVATE = "digest:app:AAAAAAAAAAAAAAAAAAAAAAAAAAA=:cdrwa"


def render(d, *options):
    d.zooid("create", "/app", "old")
    d.zooid("cli", "setAcl", "/app", PRIVATE)
    (d.folder / "template").write_text('{{ get("/app") }}')
    command = d.spawn("config", "render", "template", "-o", "rendered", *options)
    eventually((d.folder / "rendered").exists, "the file is rendered")
    return command


def register(client, service, is_private):
    acl = [make_digest_acl("app", "secret", all=True)] if is_private else None
    client.ensure_path("/services")
    instance = json.dumps({"name": service, "id": "one", "address": "192.0.2.1", "port": 80})
    transaction = client.transaction()
    transaction.create(f"/services/{service}", acl=acl)
    transaction.create(f"/services/{service}/one", instance.encode(), acl=acl)
    assert transaction.commit()[0] == f"/services/{service}"


def resolve(service, port=5353):
    name = b"".join(bytes([len(label)]) + label.encode() for label in f"{service}.example.org.".split("."))
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(DEADLINE_S)
        udp.sendto(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + name + struct.pack(">2H", 1, 1), ("127.0.0.1", port))
        return {0: "NOERROR", 2: "SERVFAIL", 3: "NXDOMAIN"}[udp.recv(512)[3] & 15]


@contextlib.contextmanager
def load_balancer(targets, on_request=lambda _: None):
    """Yields an address whose connections go to the targets in turn."""
    turns = itertools.cycle(targets)

    def forward(client, *_):
        with contextlib.suppress(OSError), socket.create_connection(next(turns)) as server:
            while (ready := select.select([client, server], [], [], DEADLINE_S)[0]) and (data := ready[0].recv(65536)):
                if ready[0] is client:
                    on_request(data)
                (server if ready[0] is client else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), forward) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever).start()
        try:
            yield f"127.0.0.1:{listener.server_address[1]}"
        finally:
            listener.shutdown()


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
    commands.append(d.spawn("watch", "/app", *login))
    assert commands[-1].stdout.readline() == "present /app\n"
    holder = d.spawn("lock", *login, "/held", "--", "sh", "-c", "echo held >&2; exec cat")
    wait_for_message(holder, "held")
    d.zooid("admin", "rm", "jobs")
    wait_for_message(holder, "revoked")
    for command in [*commands, dns]:
        wait_for_message(command, "revoked")
        assert command.wait(DEADLINE_S) == (1 if command is dns else 125)


def test_dns_notices_acl_changes(deploy):
    d = deploy(members=1)
    client = d.kazoo(auth_data=[("digest", "app:secret")])
    register(client, "first", is_private=False)
    dns = d.spawn("dns", "--zone", "example.org", "--server", d.hosts[1].address)
    wait_for_message(dns, "services loaded")
    client.set_acls("/services", CREATOR_ALL_ACL)
    register(client, "second", is_private=False)
    wait_for_message(dns, "cannot read the services")
    assert (resolve("first"), resolve("second")) == ("NOERROR", "SERVFAIL")
    client.set_acls("/services/first", CREATOR_ALL_ACL)
    client.set_acls("/services", OPEN_ACL_UNSAFE)
    wait_for_message(dns, "has become unreadable")
    wait_for_message(dns, "up to date again")
    assert (resolve("first"), resolve("second")) == ("NXDOMAIN", "NOERROR")
    client.set_acls("/services/first", OPEN_ACL_UNSAFE)
    eventually(lambda: resolve("first") == "NOERROR", "the service is published again")


def test_dns_resolves_a_service_while_its_only_instance_is_replaced(deploy):
    d = deploy(members=1)
    client = d.kazoo()
    register(client, "web", is_private=False)
    wait_for_message(d.spawn("dns", "--zone", "example.org"), "services loaded")
    old, data = "one", client.get("/services/web/one")[0]
    for new in range(100):
        transaction = client.transaction()
        if new % 2:
            transaction.delete(f"/services/web/{old}")
        else:
            transaction.set_data(f"/services/web/{old}", json.dumps(json.loads(data) | {"enabled": False}).encode())
        transaction.create(f"/services/web/{new}", data)
        transaction.commit_async()
        deadline = time.monotonic() + DEADLINE_S
        while (resolve(f"{old}.web"), resolve(f"{new}.web")) != ("NXDOMAIN", "NOERROR"):
            assert resolve("web") == "NOERROR" and time.monotonic() < deadline, new
        old = new
    client.create("/services/web/unreadable", data, acl=[make_digest_acl("app", "secret", all=True)])
    anonymous = d.spawn("dns", "--zone", "example.org", "--listen", "127.0.0.1:5354", "--server", d.hosts[1].address)
    wait_for_message(anonymous, "services loaded")
    client.delete(f"/services/web/{old}")
    eventually(lambda: resolve("web", 5354) == "NXDOMAIN", "the wait for a successor ends")


@pytest.mark.parametrize(("disconnects", "has_successor"), [(False, True), (True, True), (True, False)])
def test_dns_fails_queries_while_the_successor_of_a_last_instance_is_unknown(deploy, disconnects, has_successor):
    def on_request(data):
        if disconnects and not is_open.is_set() and not client.exists("/services/web/one"):
            raise ConnectionError
        if b"/services/web/two" in data:
            is_open.wait(DEADLINE_S)

    d = deploy(members=1)
    client, is_open = d.kazoo(), threading.Event()
    for service in "web", "other":
        register(client, service, is_private=False)
    with load_balancer([(d.hosts[1].ip, d.port)], on_request) as address:
        wait_for_message(d.spawn("dns", "--zone", "example.org", "--server", address), "services loaded")
        with client.transaction() as transaction:
            transaction.delete("/services/web/one")
            if has_successor:
                transaction.create("/services/web/two", client.get("/services/web/one")[0])
        eventually(lambda: resolve("web") != "NOERROR", "the deleted instance is withdrawn")
        assert (resolve("web"), resolve("other")) == ("SERVFAIL", "NOERROR")
        is_open.set()
        eventually(lambda: resolve("one.web") == "NXDOMAIN", "the service is known again")
        assert resolve("web") == ("NOERROR" if has_successor else "NXDOMAIN")


def test_the_wait_of_a_lock_includes_its_first_connection(deploy):
    d = deploy(members=1)
    d.hosts[1].stop()
    lock = d.spawn("lock", "--wait", "5m", "/lock", "true")
    wait_for_message(lock, "trying again")
    d.hosts[1].start()
    assert lock.wait(DEADLINE_S) == 0


@pytest.mark.java
def test_an_administrator_waits_for_a_zooid_member_only_if_java_denies_it(deploy):
    d = deploy()
    (java, used), other = d.followers(), d.leader()
    servers = ["--server", f"{java.address},{used.address}", "--admin-file", d.dir / "admin.token"]
    java.stop()
    d.wait_ready()
    command = render(d, *servers, "--session-timeout", "6s")
    client = d.kazoo([other])
    d.spawn("register", "/open", *servers, "--session-timeout", "6s")
    [member] = eventually(lambda: client.exists("/open") and client.get_children("/open"), "it is registered")
    registration = client.exists(f"/open/{member}")
    holder = d.spawn("lock", "--server", other.address, *servers[2:], "/app/lock", "--", "sh", "-c", "echo held >&2; cat")
    wait_for_message(holder, "held")
    waiter = d.spawn("lock", *servers, "--session-timeout", "6s", "/app/lock", "true")
    eventually(lambda: client.get_children("/app/lock")[1:], "it waits")
    d.zooid("cli", "setAcl", "/app/lock", PRIVATE)
    java.start_java()
    d.wait_ready()
    assert {d.zooid("get", "/app", *servers).stdout.strip() for _ in range(10)} == {"old"}
    used.stop()
    d.wait_ready()
    wait_for_message(command, "waiting for a Zooid member")
    # Its session has expired.
    wait_for_message(waiter, "trying again")
    assert client.exists(f"/open/{member}") == registration
    # A new command has no rights to lose.
    assert "app" in d.zooid("ls", "/", *servers).stdout
    other.zooid("set", "/app", "new", "-c", CONFIG)
    holder.stdin.close()
    used.start()
    eventually(lambda: (d.folder / "rendered").read_text() == "new", "the file follows")
    assert waiter.wait(DEADLINE_S) == 0


@pytest.mark.java
def test_an_administrator_that_started_on_java_moves_to_zooid(deploy):
    d = deploy()
    java, used, other = d.running()
    java.stop()
    java.start_java()
    d.wait_ready()
    used.stop()
    d.wait_ready()
    client = d.kazoo([other], auth_data=[("digest", "app:secret")])
    register(client, "first", is_private=True)
    register(client, "public", is_private=False)
    servers = ["--server", f"{java.address},{used.address}", "--admin-file", d.dir / "admin.token"]
    dns = d.spawn("dns", "--zone", "example.org", *servers)
    wait_for_message(dns, "cannot read some services")
    assert (resolve("first"), resolve("public")) == ("SERVFAIL", "NOERROR")
    members = other.zooid("members", "--watch", "/services/first", "--server", other.address, check=False)
    assert members.returncode == 125 and "/services/first" in members.stderr
    job = [*servers, "/services/first/one/lock", "true"]
    assert d.zooid("lock", "--no-wait", *job, check=False).returncode == 125
    lock = d.spawn("lock", "--wait", "5m", *job)
    wait_for_message(lock, "waiting for a Zooid member")
    used.start()
    assert lock.wait(DEADLINE_S) == 0
    eventually(lambda: resolve("first") == "NOERROR", "it has moved by itself")
    brief = d.spawn("dns", "--zone", "example.org", "--listen", "127.0.0.1:5354", "--keep", "1s", *servers)
    wait_for_message(brief, "services loaded")
    wait_for_message(dns, "up to date again")
    used.stop()
    wait_for_message(dns, "cannot read some services")
    register(client, "second", is_private=True)
    assert (resolve("first"), resolve("second")) == ("NOERROR", "SERVFAIL")
    eventually(lambda: (resolve("first", 5354), resolve("public", 5354)) == ("SERVFAIL", "NOERROR"), "only denied records expire")
    used.start()
    eventually(lambda: resolve("second") == "NOERROR", "it has returned")
    eventually(lambda: resolve("third") == "NXDOMAIN", "the services are complete")


@pytest.mark.java
def test_an_administrator_whose_only_server_becomes_java_reports_what_it_cannot_read(deploy):
    d = deploy()
    used, other = d.followers()
    client = d.kazoo([other], auth_data=[("digest", "app:secret")])
    register(client, "private", is_private=True)
    servers = ["--server", used.address, "--admin-file", d.dir / "admin.token"]
    dns = d.spawn("dns", "--zone", "example.org", *servers)
    wait_for_message(dns, "services loaded")
    command = render(d, *servers)
    client.create("/late")
    watch = d.spawn("watch", "/late", *servers)
    assert watch.stdout.readline() == "present /late\n"
    client.delete("/late")
    assert watch.stdout.readline() == "deleted /late\n"
    d.spawn("register", "/group", "--session-timeout", "40s", *servers)
    [member] = eventually(lambda: client.exists("/group") and client.get_children("/group"), "it is registered")
    registration = client.exists(f"/group/{member}")
    used.stop()
    used.start_java()
    wait_for_message(dns, "cannot read some services")
    wait_for_message(command, "waiting for a Zooid member")
    register(client, "public", is_private=False)
    eventually(lambda: resolve("public") == "NOERROR", "readable services still follow")
    assert resolve("private") == "NOERROR"
    # Java sends no event for these.
    wait_for_message(watch, "ACLs apply")
    client.create("/late", acl=[make_digest_acl("app", "secret", all=True)])
    other.zooid("set", "/app", "new", "-c", CONFIG)
    wait_for_message(watch, "waiting for a Zooid member")
    used.stop()
    used.start()
    wait_for_message(dns, "up to date again")
    eventually(lambda: (d.folder / "rendered").read_text() == "new", "the file follows")
    assert watch.stdout.readline() == "created /late\n"
    assert client.exists(f"/group/{member}") == registration


@pytest.mark.java
def test_an_administrator_finds_zooid_behind_a_load_balancer(deploy):
    d = deploy()
    java, used, other = d.running()
    java.stop()
    java.start_java()
    d.wait_ready()
    used.stop()
    d.wait_ready()
    register(d.kazoo([other], auth_data=[("digest", "app:secret")]), "private", is_private=True)
    targets, login = [(host.ip, d.port) for host in (java, java, used)], ["--admin-file", d.dir / "admin.token"]
    with load_balancer(targets) as first, load_balancer(targets) as second:
        dns = d.spawn("dns", "--zone", "example.org", "--server", first, *login)
        wait_for_message(dns, "cannot read some services")
        lock = d.spawn("lock", "--wait", "5m", "--session-timeout", "6s", "--server", second, *login, "/services/private/one/lock", "true")
        # Its session has expired during the wait.
        wait_for_message(lock, "trying again")
        used.start()
        assert lock.wait(DEADLINE_S) == 0
        eventually(lambda: resolve("private") == "NOERROR", "it has moved by itself")


def test_a_template_follows_when_an_unchanged_node_is_readable_again(deploy):
    d = deploy(members=1)
    client = d.kazoo()
    client.create("/a", b"1")
    client.create("/b", b"1")
    (d.folder / "template").write_text('{{ get("/a") }}{{ get("/b") }}')
    host, rendered = d.hosts[1], Path(d.hosts[1].folder, "rendered")
    command = d.spawn("config", "render", d.folder / "template", "-o", "rendered", "--server", host.address, on=host)
    eventually(rendered.exists, "the file is rendered")
    d.zooid("cli", "setAcl", "/b", PRIVATE)
    d.zooid("session", "close", f"ip:{host.ip}")
    wait_for_message(command, "cannot update the cached nodes")
    client.set("/a", b"2")
    wait_for_message(command, "is unchanged")
    d.zooid("cli", "setAcl", "/b", "world:anyone:r")
    eventually(lambda: rendered.read_text() == "21", "the file follows")
