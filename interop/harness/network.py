"""Virtual networks and their faults. Everything here refuses to run outside the namespaces of `harness.namespaces`."""

import os
import re
import subprocess
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from .expect import require
from .namespaces import require_isolation

BRIDGE_ADDRESS = "10.77.0.254"
"""The address of the test process, and therefore of its clients."""
ETC_FILES = Path("/dev/shm/etc")


def command(*words: str, text: str | None = None) -> str:
    """Runs a command that may change networks or mounts, and returns its output."""
    require_isolation()
    done = subprocess.run(words, input=text, capture_output=True, text=True)
    require(done.returncode == 0, f"{' '.join(words)}: {done.stdout}{done.stderr}")
    return done.stdout


def prepare() -> None:
    """Sets up new namespaces. Call it once, before anything else here."""
    command("mount", "--make-rprivate", "/")
    # libfaketime names its files there by PID, and PIDs repeat in each namespace.
    command("mount", "-t", "tmpfs", "shm", "/dev/shm")
    command("mkdir", str(ETC_FILES))
    command("ip", "link", "set", "lo", "up")


def write_etc(name: str, text: str) -> None:
    """Replaces a file of /etc in this mount namespace."""
    require_isolation()
    file = ETC_FILES / name
    is_mounted = file.exists()
    # A bind mount follows the inode, so the file is rewritten in place.
    file.write_text(text)
    if not is_mounted:
        command("mount", "--bind", str(file), os.path.realpath("/etc/" + name))


def set_hosts(table: Mapping[str, Sequence[str]]) -> None:
    """Replaces /etc/hosts by these names and their addresses."""
    write_etc("hosts", "".join(f"{address} {name}\n" for name, addresses in table.items() for address in addresses))


def set_name_servers(*addresses: str) -> None:
    write_etc("nsswitch.conf", "hosts: files dns\n")
    write_etc("resolv.conf", "".join(f"nameserver {address}\n" for address in addresses))


def firewall(*rules: str, prefix: Sequence[str] = ()) -> None:
    """Atomically replaces the nftables rules for incoming packets. `prefix` selects a `Host`."""
    lines = ["add table inet faults", "add chain inet faults in { type filter hook input priority 0; }"]
    lines += ["flush chain inet faults in", *(f"add rule inet faults in {rule}" for rule in rules)]
    command(*prefix, "nft", "-f", "-", text="\n".join(lines) + "\n")


def create_bridge() -> None:
    """Creates the bridge that connects the hosts to each other and to the test process."""
    command("mkdir", "-p", "/run/netns")
    command("mount", "-t", "tmpfs", "netns", "/run/netns")
    # By default a bridge takes the lowest MAC address of its ports, which invalidates ARP caches as hosts come and go.
    command("ip", "link", "add", "lan", "address", "02:00:00:00:00:01", "type", "bridge")
    command("ip", "address", "add", BRIDGE_ADDRESS + "/24", "dev", "lan")
    command("ip", "link", "set", "lan", "up")


def address(number: int) -> str:
    """An address in the bridge's subnet."""
    return f"10.77.0.{number}"


def prefix_of(host: str) -> list[str]:
    """The words that run a command on the `Host` of this name."""
    return ["ip", "netns", "exec", host]


class Host:
    """A network namespace on the bridge. Its name also names an interface, so it has at most 15 characters."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.prefix = prefix_of(name)
        """Runs a command on this host without forking."""
        command("ip", "netns", "add", name)
        command("ip", "link", "add", "name", name, "type", "veth", "peer", "name", "eth0", "netns", name)
        command("ip", "link", "set", "dev", name, "master", "lan", "up")
        for interface in ("lo", "eth0"):
            command("ip", "-n", name, "link", "set", interface, "up")

    def run(self, *words: str, text: str | None = None) -> str:
        return command(*self.prefix, *words, text=text)

    def set_address(self, ip: str) -> None:
        command("ip", "-n", self.name, "address", "flush", "dev", "eth0")
        command("ip", "-n", self.name, "address", "add", ip + "/24", "dev", "eth0")

    def remove(self) -> None:
        # The kernel deletes a namespace and its interfaces asynchronously, and the next host may have the same name.
        command("ip", "link", "del", "dev", self.name)
        command("ip", "netns", "del", self.name)


class Network:
    """One host for each server ID from 1 to `count`, at `address(sid)`. Faults between hosts do not affect clients."""

    def __init__(self, count: int) -> None:
        self.hosts = {sid: Host(f"member-{sid}") for sid in range(1, count + 1)}
        self._filtered: set[int] = set()
        self._throttled: set[int] = set()
        for sid, host in self.hosts.items():
            host.set_address(address(sid))
            firewall(prefix=host.prefix)

    def drop(self, sender: int, receiver: int) -> None:
        """Drops all packets in one direction."""
        self._add_rule(receiver, f"ip saddr {address(sender)} counter drop")

    def cut(self, one: int, other: int) -> None:
        self.drop(one, other)
        self.drop(other, one)

    def split(self, side: Collection[int]) -> None:
        """Partitions these hosts from the others."""
        for one in side:
            for other in self.hosts:
                if other not in side:
                    self.cut(one, other)

    def isolate(self, sids: Collection[int]) -> None:
        """Partitions each of these hosts from all others. It needs only one command per host, which suits short faults."""
        for receiver in self.hosts:
            senders = [address(sid) for sid in (self.hosts if receiver in sids else sids) if sid != receiver]
            self._add_rule(receiver, f"ip saddr {{ {', '.join(senders)} }} counter drop")

    def lose(self, receiver: int, percent: int, clients: bool = False) -> None:
        """Randomly drops packets from other hosts, and optionally from clients."""
        source = "meta nfproto ipv4" if clients else f"ip saddr != {BRIDGE_ADDRESS}"
        self._add_rule(receiver, f"{source} iifname eth0 numgen random mod 100 < {percent} counter drop")

    def throttle(self, sid: int, kbit: int) -> None:
        """Limits a host's outgoing bandwidth."""
        limit = "tbf", "rate", f"{kbit}kbit", "burst", "8kb", "latency", "400ms"
        self.hosts[sid].run("tc", "qdisc", "replace", "dev", "eth0", "root", *limit)
        self._throttled.add(sid)

    def heal(self) -> int | None:
        """Ends all faults. Returns how many packets they dropped or delayed, or `None` if there was no fault."""
        if not self._filtered and not self._throttled:
            return None
        counts: list[str] = []
        for host in (self.hosts[sid] for sid in self._filtered):
            counts += re.findall(r"counter packets (\d+)", host.run("nft", "list chain inet faults in"))
            firewall(prefix=host.prefix)
        for host in (self.hosts[sid] for sid in self._throttled):
            counts += re.findall(r"overlimits (\d+)", host.run("tc", "-s", "qdisc", "show", "dev", "eth0"))
            host.run("tc", "qdisc", "del", "dev", "eth0", "root")
        self._filtered.clear()
        self._throttled.clear()
        return sum(map(int, counts))

    def remove(self) -> None:
        for host in self.hosts.values():
            host.remove()

    def _add_rule(self, sid: int, rule: str) -> None:
        self._filtered.add(sid)
        self.hosts[sid].run("nft", "-f", "-", text=f"add rule inet faults in {rule}\n")
