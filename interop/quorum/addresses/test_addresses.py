"""Name resolution, address families and unreachable members. All members share one private network namespace."""

import os
import re
import socket

import pytest

from harness import network, resolver
from harness.ensemble import Ensemble
from harness.expect import eventually, require, same
from harness.plugin import on, zooid_only
from harness.process import Process
from harness.server import ZOOID, Server

pytestmark = pytest.mark.namespaces

CLIENT, QUORUM, ELECTION = 2180, 2880, 3880
"""A member's ports are these plus its ID."""
SETTINGS = dict.fromkeys(["clientPortAddress", "maxClientCnxns", "maxSessionTimeout", "snapCount"])
BLACKHOLE = {4: "10.99.0.%d", 6: "fd99::%d"}
"""Addresses 1 to 3 of each family silently drop all packets."""


@pytest.fixture(scope="module", autouse=True)
def interfaces():
    network.prepare()
    network.command("ip", "link", "add", "v0", "type", "veth", "peer", "name", "v1")
    for end in ("v0", "v1"):
        network.command("ip", "link", "set", end, "up")
    for family, width in ((4, "/24"), (6, "/64")):
        pattern = BLACKHOLE[family]
        network.command("ip", "address", "add", pattern % 99 + width, "dev", "v0", *(["nodad"] if family == 6 else []))
        for last in range(1, 4):
            network.command("ip", "neighbour", "add", pattern % last, "lladdr", "02:00:00:00:00:01", "dev", "v0",
                            "nud", "permanent")
    resolver.serve("127.0.0.53", None)
    resolver.serve("127.0.0.54", {"zk%d.test" % sid: "127.0.0.1" for sid in (1, 2, 3)})


@pytest.fixture
def ensemble(request, folder):
    """The members that `on` selects, not yet started, on a network without faults."""
    def setup(member):
        member.port, member.quorum_port, member.election_port = (base + member.sid for base in (CLIENT, QUORUM, ELECTION))

    network.firewall()
    network.set_name_servers()
    network.set_hosts({"localhost": ["127.0.0.1", "::1"]})
    return Ensemble(request.param.kinds, folder, SETTINGS, setup=setup, ports=(0, 0, 0, 0))


def start(member: Server, hosts: list[str], **settings: str) -> None:
    """`hosts` has the host of each member, in the order of their IDs."""
    member.settings.update(settings)
    member.start(["server.%d=%s:%d:%d" % (sid, host, QUORUM + sid, ELECTION + sid) for sid, host in enumerate(hosts, 1)])


def start_all(ensemble: Ensemble, hosts: list[str], **settings: str) -> None:
    for member in ensemble.members:
        start(member, hosts, **settings)


def is_open(address: str, port: int) -> bool:
    try:
        socket.create_connection((address, port), timeout=5).close()
        return True
    except OSError:
        return False


def reached_at(addresses: list[str], ports: list[int]) -> None:
    for address in addresses:
        for port in ports:
            eventually(lambda: is_open(address, port), "%s port %d is open" % (address, port))


PORTS = [CLIENT + 1, QUORUM + 1, ELECTION + 1]


@zooid_only
@on("z")
def test_listens_on_all_addresses_of_a_name(ensemble: Ensemble) -> None:
    network.set_hosts({"zk1": ["127.0.0.1", "::1"]})
    start(ensemble.members[0], ["zk1", "127.0.0.1", "127.0.0.1"], clientPortAddress="zk1")
    reached_at(["127.0.0.1", "::1"], PORTS)


@on("z", against_java="j")
def test_wildcard_address_covers_both_families(ensemble: Ensemble) -> None:
    start(ensemble.members[0], ["0.0.0.0", "127.0.0.1", "127.0.0.1"], clientPortAddress="0.0.0.0")
    # A server of Java opens its quorum port when it leads.
    reached_at(["127.0.0.1", "::1"], PORTS if ensemble.members[0].kind == "z" else [CLIENT + 1, ELECTION + 1])


@zooid_only
@on("z")
def test_single_stack_host(ensemble: Ensemble) -> None:
    member = ensemble.members[0]
    off = "/proc/sys/net/ipv6/conf/lo/disable_ipv6"
    for address, other, switch in [
            ("127.0.0.1", "::1", lambda on: network.command("sh", "-c", "echo %d > %s" % (on, off))),
            ("::1", "127.0.0.1", lambda on: network.command(
                "ip", "address", "delete" if on else "add", "127.0.0.1/8", "dev", "lo"))]:
        switch(True)
        try:
            start(member, ["0.0.0.0", "zk2", "zk3"], clientPortAddress="0.0.0.0")
            reached_at([address], PORTS)
            require(not is_open(other, PORTS[0]), "%s is there" % other)
            same(member.stop(), 0, "exit code")
        finally:
            switch(False)


@on("zjj")
def test_java_members_reach_a_dual_stack_name(ensemble: Ensemble) -> None:
    """Java dials the IPv4 address of a name only, and calls a member with a lower number back."""
    hosts = ["zk1", "zk2", "zk3"]
    network.set_hosts({host: ["::1", "127.0.0.1"] for host in hosts})
    first, *others = ensemble.members
    for member in others:
        start(member, hosts)
    eventually(lambda: {member.mode() for member in others} == {"leader", "follower"}, "two of Java serve")
    start(first, hosts)
    eventually(lambda: first.mode() == "follower", "%r is a follower" % first)


@zooid_only
@on("zzz")
def test_one_address_of_a_name_is_unreachable(ensemble: Ensemble) -> None:
    for silent, good in ((6, "127.0.0.1"), (4, "::1")):
        network.set_hosts({"zk%d" % sid: [BLACKHOLE[silent] % sid, good] for sid in (1, 2, 3)})
        start_all(ensemble, ["zk1", "zk2", "zk3"])
        ensemble.leader()
        ensemble.end()


@on("z", against_java="j")
def test_client_tries_all_addresses_of_a_name(ensemble: Ensemble) -> None:
    """One address after the other is the only way to the server; the name gets the last one while the client runs."""
    member = ensemble.members[0]
    start(member, ["127.0.0.1"])
    eventually(member.mode, "the server serves")
    addresses = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
    client = Process(os.path.join(ensemble.folder, "client"))
    os.makedirs(client.folder)

    def sessions() -> list[str]:
        return re.findall(r"sid=(0x\w+)", member.word("cons"))

    seen = set()
    try:
        for number, address in enumerate(addresses):
            network.set_hosts({"zk": [BLACKHOLE[4] % 1, *addresses[:max(2, number + 1)]]})
            network.firewall(*("ip daddr %s tcp dport %d reject with tcp reset" % (other, member.port)
                               for other in addresses if other != address))
            if not client.process:
                client.launch([ZOOID, "watch", "--recursive", "--server", "zk:%d" % member.port, "/"])
                eventually(lambda: "present /\n" in client.log(), "the client watches")
            # The event makes the client send something, so that it meets the firewall at once.
            network.command(ZOOID, "cli", "-server", "127.0.0.1:%d" % member.port, "create", "/%d" % number, "")
            eventually(lambda: "created /%d\n" % number in client.log(), lambda: "news by %s: %s" % (address, client.log()))
            eventually(lambda: network.command("ss", "-Htn", "state", "established", "dst", address), "it is at " + address)
            seen.update(eventually(lambda: len(found := sessions()) == 1 and found, "one session is there"))
        same(len(seen), 1, "sessions that the client had")
    finally:
        client.kill()


@zooid_only
@on("zzz")
def test_slow_dns(ensemble: Ensemble) -> None:
    """The first of two name servers is down: each answer takes as long as the resolver waits for it."""
    network.set_name_servers("127.0.0.53", "127.0.0.54")
    start_all(ensemble, ["zk1.test", "zk2.test", "zk3.test"], quorumListenOnAllIPs="true")
    ensemble.leader()


@on("zzz")
def test_election_during_a_dns_outage(ensemble: Ensemble) -> None:
    """The name service goes away, and then the leader."""
    hosts = ["zk1", "zk2", "zk3"]
    network.set_hosts({host: ["127.0.0.1"] for host in hosts})
    start_all(ensemble, hosts)
    leader = ensemble.leader()
    network.set_hosts({})
    leader.kill()
    ensemble.leader()


@zooid_only
@on("zzz")
def test_firewall_drops_an_election_connection(ensemble: Ensemble) -> None:
    """What the two that are left send each other on the old connection for votes vanishes."""
    start_all(ensemble, ["127.0.0.1"] * 3)
    leader = ensemble.leader()
    left = {ELECTION + member.sid for member in ensemble.members if member is not leader}
    pids = {member.process.pid for member in ensemble.members if member is not leader}

    def connections() -> list[tuple[int, ...]]:
        """The ports of the followers' election connections, once the two are connected to each other."""
        owned = []
        for line in network.command("ss", "-Htnp", "state", "established").splitlines():
            ends = tuple(int(port) for port in re.findall(r"127\.0\.0\.1\]?:(\d+)", line))
            owner = re.search(r"pid=(\d+)", line)
            if len(ends) == 2 and set(ends) & left and owner and int(owner[1]) in pids:
                owned.append(ends)
        return owned if any(ends[::-1] in owned for ends in owned) else []

    found = eventually(connections, "the followers have an election connection")
    network.firewall(*("tcp sport %d tcp dport %d drop" % ends for ends in found))
    leader.kill()
    ensemble.leader()


@zooid_only
@on("zzz")
def test_unreachable_members_are_logged(ensemble: Ensemble) -> None:
    """Which, at which address and why; and when they are there."""
    first, second, _ = ensemble.members
    hosts = ["127.0.0.1"] * 3
    start(first, hosts)
    for sid in (2, 3):
        told = r"WARN.* election port of server %d .*127\.0\.0\.1:%d: Connection refused" % (sid, ELECTION + sid)
        eventually(lambda: re.search(told, first.log()), "the log names server %d and why it is away" % sid)
    start(second, hosts)
    eventually(lambda: "connected to the election port of server 2" in first.log(), "the log says that server 2 is there")
    lines = [line for line in first.log().splitlines() if "election port of server 2" in line]
    require(len(lines) <= 4, lambda: "a flood: %r" % lines)


@zooid_only
@on("zzz")
def test_a_winner_behind_a_firewall_helps_to_elect_the_only_other_voter(ensemble: Ensemble) -> None:
    network.firewall("tcp dport %d drop" % (QUORUM + 3))
    first, _, third = ensemble.members
    ensemble.end()
    ensemble.initialize(first, third)
    for member in (third, first):
        start(member, ["127.0.0.1"] * 3)
    eventually(lambda: (first.srvr().get("Mode"), third.srvr().get("Mode")) == ("leader", "follower"), "the lower ID leads")
    network.firewall()


@zooid_only
@on("zzz")
def test_unreachable_leader_is_logged(ensemble: Ensemble) -> None:
    network.firewall("tcp dport %d reject with tcp reset" % (QUORUM + 3))
    hosts = ["127.0.0.1"] * 3
    first, second, third = ensemble.members
    told = r"WARN.* quorum port of server 3 .*127\.0\.0\.1:%d: Connection refused" % (QUORUM + 3)
    # One follower at a time, because together they could elect server 2.
    for member in (first, second):
        ensemble.end()
        ensemble.initialize(third, member)
        start(third, hosts)
        start(member, hosts)
        eventually(lambda: re.search(told, member.log()), "%r says why it does not follow" % member)
    start(first, hosts)
    network.firewall()
    ensemble.leader()
