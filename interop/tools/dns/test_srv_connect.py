"""`dns-srv://` connect strings. All name servers are on this namespace's loopback."""

import contextlib
import os
import re
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import network, wire
from harness.expect import DEADLINE_S, eventually
from harness.process import Process
from harness.server import ZOOID

from .fixtures import ZONE, create_server, dig, instance

pytestmark = pytest.mark.namespaces

NAME_SERVER = "127.0.0.53"
NOBODY = "127.0.0.54"
SERVFAIL = b"\x81\x82"


class Registry:
    """The server that stores the records, and the name server."""

    def __init__(self, folder):
        self.server = create_server(folder / "registry").start().wait_ready()
        self.client = self.server.client(600_000)
        self.client.create("/services")
        self.ports = {}
        self.dns = Process(str(folder))
        self.dns.launch([ZOOID, "dns", "--zone", ZONE, "--listen", f"{NAME_SERVER}:53", "--server", self.server.connect_string])

    def publish(self, service, *ports):
        """Replaces the records of a service, and returns its connect string."""
        path, name = f"/services/{service}", f"_{service}._tcp.{ZONE}"
        if service not in self.ports:
            self.client.create(path)
        for port in self.ports.get(service, ()):
            self.client.call(wire.DELETE, wire.versioned(f"{path}/{port}"))
        self.ports[service] = ports
        for port in ports:
            self.client.create(f"{path}/{port}", instance(service, str(port), "127.0.0.1", port=port))
        eventually(listens, self.dns.log)
        eventually(lambda: {int(data.split()[2]) for data in dig(53, name, "SRV", "+tcp", at=NAME_SERVER).data} == set(ports), name)
        return f"dns-srv://{name}"


def listens():
    return subprocess.run(["dig", "+tcp", "+tries=1", f"@{NAME_SERVER}", ZONE], capture_output=True).returncode == 0


def zooid(*words, **env):
    return subprocess.run([ZOOID, *words], capture_output=True, text=True, env={"PATH": os.environ["PATH"], **env}, timeout=120)


def output(*words, **env):
    done = zooid(*words, **env)
    assert done.returncode == 0, done
    return done.stdout


@pytest.fixture(scope="module")
def registry(module_folder):
    network.prepare()
    # A name service cache on the host must not answer.
    if Path("/run/nscd").is_dir():
        network.command("mount", "-t", "tmpfs", "nscd", "/run/nscd")
    network.set_name_servers(NAME_SERVER)
    return Registry(Path(module_folder))


@pytest.fixture(autouse=True)
def resolv_conf(registry):
    network.set_name_servers(NAME_SERVER)


def test_commands_connect_and_keep_the_chroot(registry):
    srv = registry.publish("zk", registry.server.port)
    output("create", "--server", srv, "/app")
    output("create", "/key", "value", ZOOID_SERVER=f"{srv}/app")
    assert registry.client.get("/app/key") == b"value"
    assert output("cli", "-server", srv, "get", "/app/key") == "value\n"
    output("cli", "--server", srv, "setquota", "-n", "100", "/app")
    assert f"127-0-0-1.zk.{ZONE}:{registry.server.port}" in output("status", srv, "--json")
    output("du", "--server", srv, "/app")
    output("lock", "--server", f"{srv}/app", "/lock", "--", "true")
    output("bench", "--server", f"{srv}/app", "--seconds", "0.1", "--warm-up", "0", "--connections", "1", "--keys", "1", "get")


def test_context_stores_the_name_and_needs_dns_only_to_connect(registry, folder):
    srv = registry.publish("context", registry.server.port)
    registry.client.create("/team")
    registry.client.create("/team/key", b"value")
    env = {"ZOOID_CONTEXT_FILE": f"{folder}/contexts.json"}
    network.set_name_servers(NOBODY)
    output("context", "add", "prod", "--server", f"{srv}/team", **env)
    assert output("get", "--context", "prod", "--server", registry.server.connect_string, "/key", **env) == "value\n"
    network.set_name_servers(NAME_SERVER)
    assert output("get", "--context", "prod", "/key", **env) == "value\n"
    assert output("get", "--context", "prod", "--server", srv, "/key", **env) == "value\n"
    assert f"{srv}/team" in Path(env["ZOOID_CONTEXT_FILE"]).read_text()


def test_search_domains_a_second_name_server_and_tcp(registry):
    # So many records do not fit in a UDP response, and only the last one leads to a server.
    registry.publish("many", *range(1000, 1040), registry.server.port)
    network.write_etc("resolv.conf", f"nameserver {NOBODY}\nnameserver {NAME_SERVER}\nsearch missing.{ZONE} {ZONE}\noptions ndots:3\n")
    assert "services" in output("ls", "--server", "dns-srv://_many._tcp", "/")


def test_the_search_continues_after_a_domain_that_fails(registry):
    srv = registry.publish("searched", registry.server.port)
    with socket.socket(type=socket.SOCK_DGRAM) as failing, ThreadPoolExecutor(1) as pool:
        failing.bind((NOBODY, 53))
        failing.settimeout(0.1)
        network.write_etc("resolv.conf", f"nameserver {NOBODY}\nsearch failing.org\noptions ndots:9\n")
        listing = pool.submit(output, "ls", "--server", srv, "/")
        while not listing.done():
            with contextlib.suppress(TimeoutError), socket.socket(type=socket.SOCK_DGRAM) as upstream:
                query, sender = failing.recvfrom(512)
                upstream.settimeout(DEADLINE_S)
                upstream.sendto(query, (NAME_SERVER, 53))
                failing.sendto(query[:2] + SERVFAIL + query[4:] if b"failing" in query else upstream.recv(4096), sender)
    assert "services" in listing.result()


@pytest.mark.parametrize("command", [("ls", "/"), ("status",)], ids=lambda command: command[0])
def test_failed_lookup_names_its_cause(registry, command):
    srv = registry.publish("known", registry.server.port)
    for name_server, servers, cause in [
        (NAME_SERVER, f"dns-srv://_unknown._tcp.{ZONE}", f"_unknown._tcp.{ZONE} does not exist"),
        (NAME_SERVER, f"dns-srv://{ZONE}", "has no SRV records"),
        (NAME_SERVER, "dns-srv://_zk._tcp.elsewhere.org", "Query Refused"),
        (NAME_SERVER, f"{srv}:2181", "without a port"),
        (NOBODY, srv, "no name server of /etc/resolv.conf answered"),
    ]:
        network.set_name_servers(name_server)
        done = zooid(*command, "--server", servers)
        assert done.returncode != 0 and cause in done.stderr, done


def test_session_follows_the_records_and_outlives_dns(registry, folder):
    """The server moves to another port with its data, and therefore with the session."""
    first = create_server(Path(folder, "server")).start().wait_ready()
    network.set_hosts({"localhost": ["127.0.0.1"], f"127-0-0-1.moving.{ZONE}": ["127.0.0.1"]})
    srv = registry.publish("moving", first.port)
    holder = Process(f"{folder}/holder")
    os.makedirs(holder.folder, exist_ok=True)
    holder.launch([ZOOID, "lock", "--server", srv, "--session-timeout", "10m", "/lock", "--", "sleep", "600"])

    def sessions(server):
        assert holder.alive()
        return re.findall(r"sid=(0x\w+)", wire.word(server.port, "cons"))

    session = eventually(lambda: sessions(first), holder.log)
    network.set_name_servers(NOBODY)
    with socket.socket(type=socket.SOCK_DGRAM) as failing:
        failing.bind((NOBODY, 53))
        failing.settimeout(DEADLINE_S)
        first.stop()
        # A lookup makes at most three attempts, so the fourth query shows that one has failed.
        for _ in range(4):
            query, sender = failing.recvfrom(512)
            failing.sendto(query[:2] + SERVFAIL + query[4:], sender)
    first.start().wait_ready()
    eventually(lambda: sessions(first) == session, holder.log)
    network.set_name_servers(NAME_SERVER)
    first.stop()
    second = create_server(Path(folder, "server")).start().wait_ready()
    assert second.port != first.port
    registry.publish("moving", second.port)
    eventually(lambda: sessions(second) == session, holder.log)
    holder.stop()
