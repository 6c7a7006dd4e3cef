"""An ensemble whose members each have their own network namespace, disk and clock."""

import contextlib
import itertools
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from harness.ensemble import Ensemble
from harness.expect import require
from harness.network import BRIDGE_ADDRESS, Network, address, command
from harness.server import Server, Settings

from .links import entrance

HERE = os.path.dirname(os.path.abspath(__file__))
PORTS = 2181, 2888, 3888, 8080
DISK_SIZE = "256m"
FAKETIME = "/usr/lib/%s-linux-gnu/faketime/libfaketimeMT.so.1" % os.uname().machine

# With a syncLimit of four seconds, members detect a fault while it lasts but tolerate a brief stall of the machine.
SETTINGS = {"tickTime": 500, "initLimit": 40, "syncLimit": 8, "maxSessionTimeout": 120_000, "snapCount": 1000,
            # A purge could save the member whose disk a fault fills.
            "autopurge.purgeInterval": 0, "clientPortAddress": None}


def set_clock(member: Server, offset_s: int) -> str:
    """Sets the wall clock of a member that was started with `own_clock`. Returns libfaketime's file."""
    path = os.path.join(member.folder, "clock")
    with open(path + ".new", "w") as file:
        file.write("%+d\n" % offset_s)
    os.replace(path + ".new", path)
    return path


def fill_disk(member: Server) -> None:
    """Shrinks the disk to its used size."""
    # A tmpfs cannot become smaller than its contents, so they must not grow meanwhile.
    member.pause()
    stat = os.statvfs(member.data)
    command("mount", "-o", "remount,size=%d" % ((stat.f_blocks - stat.f_bfree) * stat.f_frsize), member.data)
    member.resume()


def free_disk(member: Server) -> None:
    command("mount", "-o", "remount,size=" + DISK_SIZE, member.data)


class SlowLinks:
    """The program that stands between members: see links.py."""

    def __init__(self, network):
        for host in network.hosts.values():
            host.run("ip", "route", "add", "10.78.0.0/16", "via", BRIDGE_ADDRESS)
        for sender, receiver in itertools.permutations(network.hosts, 2):
            command("ip", "address", "replace", entrance(sender, receiver) + "/32", "dev", "lan")
        self.process = subprocess.Popen(
            [sys.executable, os.path.join(HERE, "links.py"), str(len(network.hosts))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        require(self.process.stdout.readline() == "ready\n", "no links")

    def _ask(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().strip()

    def delay(self, ms, jitter_ms):
        require(self._ask("delay %d %d" % (ms, jitter_ms)) == "ok", "the links are gone")

    def reset(self):
        """Ends all connections between members; returns how many there were."""
        return int(self._ask("reset"))

    def end(self):
        self.process.kill()
        self.process.wait()


@dataclass
class Cluster:
    """An ensemble with its network, and optionally a proxy between its members."""

    ensemble: Ensemble
    network: Network
    links: SlowLinks | None

    def start(self, member: Server, own_clock: bool = False) -> None:
        member.environment = {}
        if own_clock:
            require(os.path.exists(FAKETIME), "libfaketime is missing (Debian package faketime)")
            member.environment = {
                "LD_PRELOAD": FAKETIME,
                "FAKETIME_TIMESTAMP_FILE": set_clock(member, 0),
                "FAKETIME_CACHE_DURATION": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
        lines = []
        for other in self.ensemble.members:
            host = entrance(member.sid, other.sid) if self.links and other is not member else other.host
            lines.append(f"server.{other.sid}={host}:{other.quorum_port}:{other.election_port}")
        member.start(lines)

    def leader_among(self, members: Sequence[Server]) -> Server | None:
        """Returns the one of `members` that leads a majority, if any."""
        for member in members:
            if member.mode() == "leader":
                synced = int(member.monitor().get("zk_synced_followers", "0"))
                if synced + 1 > len(self.ensemble.members) // 2:
                    return member
        return None


@contextlib.contextmanager
def create_cluster(
    kinds: str, folder: str, settings: Settings = SETTINGS, *, slow_links: bool = False, tmpfs: bool = True
) -> Iterator[Cluster]:
    """The members are not started. Without `tmpfs`, their data is on the disk that holds `folder`."""
    with contextlib.ExitStack() as stack:
        network = Network(len(kinds))
        stack.callback(network.remove)
        links = SlowLinks(network) if slow_links else None
        if links:
            stack.callback(links.end)

        def setup(member: Server) -> None:
            member.host, member.prefix = address(member.sid), network.hosts[member.sid].prefix
            member.peer_host = member.host
            if not tmpfs:
                return
            command("mount", "-t", "tmpfs", "-o", "size=" + DISK_SIZE, "member", member.data)
            # A killed process may hold its mounts for a moment.
            stack.callback(command, "umount", "-l", member.data)
            with open(os.path.join(member.data, "myid"), "w") as file:
                file.write(f"{member.sid}\n")

        ensemble = Ensemble(kinds, folder, settings, setup=setup, ports=PORTS)
        ensemble.elections.has_network_faults = True
        stack.callback(ensemble.end)
        yield Cluster(ensemble, network, links)
