"""Checks of `zooid dns` with the programs that ask it."""

import random
import socket
import subprocess
import time
from pathlib import Path

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually, note, require, same
from harness.plugin import java_mark
from harness.server import KIND, ZOOID

from . import forwarders
from .fixtures import ZONE, Dns, create_server, dig, instance

pytestmark = [pytest.mark.namespaces, *java_mark(KIND)]

SERVICES = 10_000
SESSION_MS = 4000


class World:
    """What most checks share."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.server = create_server(folder / "server").start().wait_ready()
        self.client = self.server.client(600_000)
        self.client.create("/services")
        self.dns = Dns(self.server, folder / "shared").ready()

    def service(self, name: str, *instances: bytes) -> None:
        self.client.create(f"/services/{name}")
        for number, data in enumerate(instances):
            self.client.create(f"/services/{name}/{number}", data)


@pytest.fixture(scope="module")
def world(module_folder):
    forwarders.prepare()
    return World(Path(module_folder))


def test_dig_resolves_curator_instances(world: World) -> None:
    world.service(
        "Web", instance("Web", "a", "10.0.0.5"), instance("Web", "b", "10.0.0.6", payload="v2", sslPort=8443),
        instance("Web", "c", "fd00::5"), instance("Web", "d", "10.0.0.7", enabled=False), b"no instance")
    world.service("mail", instance("mail", "a", "mx.example.org", port=25))
    dns = world.dns
    eventually(lambda: dns.addresses("mail"), "all that was written is there")
    same(dns.addresses("web"), ["10.0.0.5", "10.0.0.6"])
    same(dns.ask("WEB", "AAAA").data, ["fd00::5"])
    answer = dns.ask("web")
    same((answer.status, answer.flags), ("NOERROR", ["qr", "aa", "rd"]))
    ports = ["0 1 8080 10-0-0-5.web." + ZONE + ".", "0 1 8080 10-0-0-6.web." + ZONE + ".",
             "0 1 8080 fd00--5.web." + ZONE + "."]
    same(sorted(dns.ask("_web._tcp", "SRV").data), ports)
    same(sorted(dns.ask("_web._tcp", "SRV", "+tcp").data), ports)
    same(dns.addresses("10-0-0-6.web"), ["10.0.0.6"])
    same(dns.ask("1.web", "TXT").data, ['"id=b" "tls-port=8443" "payload=v2"'])
    same(dns.ask("mail").data, ["mx.example.org."])
    same(dns.ask("_mail._tcp", "SRV").data, ["0 1 25 mx.example.org."])
    # An answer that there is none can be remembered, too.
    none = dns.ask("none")
    same((none.status, none.data, none.owner), ("NXDOMAIN", [], ZONE + "."))
    same(dns.ask("*", "SOA").status, "NXDOMAIN")
    same(dig(dns.port, "www.example.org").status, "REFUSED")
    same(dig(dns.port, ZONE, "SOA").data[0].split()[0], f"ns.{ZONE}.")


def test_instance_is_registered_while_its_command_runs(world: World) -> None:
    words = ["register", "/services/shop", "--port", "80", "--address", "10.1.0.1", "--server",
             f"127.0.0.1:{world.server.port}", "--", "cat"]
    with subprocess.Popen([ZOOID, *words], stdin=subprocess.PIPE) as process:
        eventually(lambda: world.dns.addresses("shop") == ["10.1.0.1"], "the instance is there")
        require(process.stdin, "it has an input")
        assert process.stdin
        process.stdin.close()
    eventually(lambda: world.dns.ask("shop").status == "NXDOMAIN", "the instance is gone")


def test_killed_instance_expires_with_its_session(world: World) -> None:
    """The server ends the session; the value is how long the answer stayed after that, and after the death. test_expiry.py
    checks these times."""
    words = ["register", "/services/frail", "--port", "80", "--address", "10.1.0.2", "--timeout", str(SESSION_MS),
             "--id", "a", "--server", f"127.0.0.1:{world.server.port}"]
    world.client.create("/services/frail")
    with subprocess.Popen([ZOOID, *words]) as process:
        eventually(lambda: world.dns.addresses("frail") == ["10.1.0.2"], "the instance is there")
        process.kill()
    died = time.monotonic()

    def is_gone() -> bool:
        try:
            world.client.get("/services/frail/a")
            return False
        except wire.Refused:
            return True
    eventually(is_gone, "its session ends")
    ended = time.monotonic()
    eventually(lambda: not world.dns.addresses("frail"), "its address is gone")
    now = time.monotonic()
    note(f"{now - died:.1f} s after its death, {1000 * (now - ended):.0f} ms after its session of {SESSION_MS // 1000} s")


def test_stale_answers_during_an_outage(world: World) -> None:
    folder = world.folder / "outage"
    server = create_server(folder / "server")
    # It may be started first.
    dns = Dns(server, folder, "--keep", "3")
    eventually(lambda: "listening on" in dns.log(), "it listens")
    same(dns.ask("web").status, "SERVFAIL")
    same((dns.get("/health")[0], dns.metric("dns_works"), dns.metric("dns_answers_total", ',code="servfail"')), (503, 0, 1))
    server.start().wait_ready()
    client = server.client()
    for path, data in (("/services", b""), ("/services/web", b""), ("/services/web/a", instance("web", "a", "10.0.0.5"))):
        client.create(path, data)
    dns.ready()
    eventually(lambda: dns.addresses("web"), "the service is there")
    same((dns.get("/health"), dns.metric("dns_works"), dns.metric("dns_services")), ((200, "works\n"), 1, 1))
    before = dns.metric("dns_answers_total", ',code="nxdomain"')
    for how in ("+tcp", "+notcp"):
        dns.ask("none", "A", how)
    same(dns.metric("dns_answers_total", ',code="nxdomain"'), before + 2)
    # A busy machine may need more than three seconds for one query, so a second process shows the stale answer.
    lasting = Dns(server, folder / "lasting", "--keep", "3600").ready()
    server.kill()
    for one in (dns, lasting):
        eventually(lambda: "no connection to ZooKeeper" in one.log(), "it notices")
    same(lasting.addresses("web"), ["10.0.0.5"])
    lasting.stop()
    eventually(lambda: dns.ask("web").status == "SERVFAIL", "the answers are too old")
    same((dns.get("/health")[0], dns.metric("dns_works")), (503, 0))
    require(dns.metric("dns_stale_seconds") >= 3, "it says for how long")
    same(dig(dns.port, "www.example.org").status, "REFUSED")
    server.start().wait_ready()
    eventually(lambda: dns.addresses("web") == ["10.0.0.5"], "the service is back")
    eventually(lambda: dns.metric("dns_stale_seconds") == 0, "it says that the services are current")
    dns.stop()
    server.kill()


def a_program_without_a_client_finds_a_service(world: World, kind: str) -> None:
    """Its host asks the usual server, which sends the questions of one zone here."""
    with forwarders.forwarder(kind, world.folder, world.dns.port) as forwarder:
        def found(service: str = "old") -> list[str]:
            done = subprocess.run(["getent", "ahosts", f"{service}.{ZONE}"], capture_output=True, text=True)
            return sorted({line.split()[0] for line in done.stdout.splitlines()})
        eventually(lambda: found() == ["10.2.0.1", "fd00::9"],
                   lambda: f"getent finds both, not {found()}: {forwarder.log_tail()}")
        if kind == "systemd-resolved":
            same(found("named"), ["10.2.0.1", "fd00::9"], "the addresses behind a CNAME")
        at = forwarders.ADDRESS[kind]
        same(dig(53, f"_old._tcp.{ZONE}", "SRV", at=at).data[0].split()[2], "8080")
        same(dig(53, f"none.{ZONE}", at=at).status, "NXDOMAIN")


def test_forwarders(world: World) -> None:
    world.service("named", instance("named", "a", f"old.{ZONE}"))
    world.service("old", instance("old", "a", "10.2.0.1"), instance("old", "b", "fd00::9"))
    eventually(lambda: world.dns.addresses("old") and world.dns.ask("old", "AAAA").data, "both instances are there")
    for kind in forwarders.KINDS:
        a_program_without_a_client_finds_a_service(world, kind)
    note(", ".join(forwarders.KINDS))


def test_large_answers_fall_back_to_tcp(world: World) -> None:
    world.client.create("/services/big")
    parts = [(wire.CREATE, wire.create(f"/services/big/{number}", instance("big", str(number), f"10.3.0.{number}")))
             for number in range(200)]
    world.client.pipeline(parts)
    eventually(lambda: len(world.dns.addresses("big")) == 200, "dig gets all, as it asks again by TCP")
    cut = world.dns.ask("big", "A", "+ignore", "+noedns")
    require("tc" in cut.flags and 20 < len(cut.data) < 30, f"an answer of 512 bytes: {cut}")


@pytest.mark.full
def test_churn_of_ten_thousand_services(world: World, seed: int) -> None:
    """Each address has the number of its service, so that an answer can be judged at any time."""
    server = create_server(world.folder / "many" / "server").start().wait_ready()
    steady = server.client(600_000)
    steady.create("/services")
    names = [f"s{number}" for number in range(SERVICES)]
    steady.pipeline([(wire.CREATE, wire.create(f"/services/{name}")) for name in names], window=500)
    there: dict[str, set[str]] = {}

    def come(client: wire.Client, numbers: list[int], round_: int) -> None:
        parts = []
        for number in numbers:
            address = f"10.{round_}.{number >> 8}.{number & 255}"
            there.setdefault(names[number], set()).add(address)
            path = f"/services/{names[number]}/{round_}"
            data = instance(names[number], str(round_), address)
            parts.append((wire.CREATE, wire.create(path, data, flags=wire.EPHEMERAL)))
        replies = client.pipeline(parts, window=500)
        same({reply.code for reply in replies}, {0}, "codes")

    come(steady, list(range(SERVICES)), 1)
    begun = time.monotonic()
    dns = Dns(server, world.folder / "many").ready()
    loaded = time.monotonic() - begun

    def answers() -> dict[str, set[str]]:
        found: dict[str, set[str]] = {}
        for start in range(0, SERVICES, 1000):
            # All questions together may take longer than a session lives without a word.
            steady.get("/services")
            found.update(dns.all(names[start:start + 1000], world.folder))
        return found
    same(answers(), there, "addresses")
    chance = random.Random(seed)
    for round_ in range(2, 5):
        mortal = server.client(SESSION_MS)
        numbers = chance.sample(range(SERVICES), 2000)
        come(mortal, numbers, round_)
        # Its process is killed: nothing says goodbye.
        mortal.socket.close()
        for number in numbers:
            there[names[number]].discard(f"10.{round_}.{number >> 8}.{number & 255}")
        leaving = chance.sample([number for number in range(SERVICES) if f"10.1.{number >> 8}.{number & 255}" in
                                 there[names[number]]], 500)
        steady.pipeline([(wire.DELETE, wire.versioned(f"/services/{names[number]}/1")) for number in leaving], window=500)
        for number in leaving:
            there[names[number]].clear()
        for name, addresses in dns.all(chance.sample(names, 1000), world.folder).items():
            for address in addresses:
                _, _, high, low = map(int, address.split("."))
                same(f"s{high << 8 | low}", name, f"whose address {address} is")
    want = {name: addresses for name, addresses in there.items() if addresses}
    eventually(lambda: answers() == want, "the answers are what is registered")
    dns.stop()
    server.kill()
    note(f"read in {loaded:.1f} s")


def test_malformed_query_is_not_logged(world: World) -> None:
    """Otherwise strangers could fill a disk."""
    question = b"\0\7\1\0\0\1\0\0\0\0\0\1" + b"\3svc\7example\3org\0" + b"\0\6\0\1"
    # An option of EDNS that ends before its length.
    broken = b"\0\0\x29\x10\0\0\0\0\0\0\2" + b"\0\1"
    before = world.dns.log()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.settimeout(DEADLINE_S)
        udp.sendto(question + broken, ("127.0.0.1", world.dns.port))
        same(udp.recv(1000)[:2], b"\0\7", "the number of the question")
    same(world.dns.log(), before, "the log")


def test_invalid_arguments_are_named(world: World) -> None:
    taken = f"127.0.0.1:{world.dns.port}"
    for code, culprit, words in ((1, taken, ["--zone", ZONE, "--listen", taken]), (2, "a b", ["--zone", "a b"]),
                                 (1, "services", ["--zone", ZONE, "--prefix", "services"])):
        done = subprocess.run([ZOOID, "dns", *words], capture_output=True, text=True, timeout=60)
        require(done.returncode == code and culprit in done.stderr, f"{done}")


def test_sigterm_stops_it(world: World) -> None:
    world.dns.stop()
