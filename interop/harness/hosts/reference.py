"""The reference deployment: the ensemble that docs/guides/deploy.md produces, with a past and with clients."""

import contextlib
import os
import signal
from collections.abc import Iterable

from harness import network, proxies
from harness.expect import eventually, require, same
from harness.server import Settings
from harness.volumes import Image, Volume
from harness.writer import wait_for_writes

from .deployment import client_tls, srvr
from .packaged import HOSTS, ROOT, Site
from .profile import REFERENCE
from .writer import MEMBER_WRITES, MemberWriter

CLIENT_PORT, QUORUM_PORT, ELECTION_PORT, HTTP_PORT = REFERENCE.ports
DISK_MIB = 2048
LAPTOP = "laptop"
"""A second workstation with the same files. It has no network apart from its tunnels."""


def server_id(host: str) -> int:
    return HOSTS.index(host) + 1


def address_of(host: str) -> str:
    return network.address(server_id(host))


class ReferenceDeployment(Site):
    """Members with host names and TLS, which run as the package's user and cannot write to their configuration.

    Their data is on ext4, which `harness.freezer` can freeze. A kazoo client of each member writes until the test ends."""

    def __init__(self) -> None:
        self.members: tuple[str, ...] = ()
        self.writers: dict[str, MemberWriter] = {}
        self._network = contextlib.ExitStack()
        self._tunnels: set[str] = set()
        super().__init__()
        self.translates_to_tls = True

    def _mount_disk(self, host: str, mib: int) -> Volume:
        return Image(str(ROOT / host / "data"), "ext4", mib) if host in self.members else super()._mount_disk(host, mib)

    def start(self, count: int, settings: Settings, proxied: bool) -> None:
        """Follows the guide on `count` hosts, starts the writers, and changes the leader once."""
        self.members = HOSTS[:count]
        for host in (None, *self.members) if proxied else ():
            self._network.enter_context(proxies.sidecar(host, (CLIENT_PORT, QUORUM_PORT, ELECTION_PORT)))
        self.run(f"zooid init {' '.join(self.members)} --name prod --tls && zooid context use prod")
        self.run("zooid tls init --dir prod/tls --client app")
        self._tls = client_tls(self.home / "prod/tls")
        for host in self.members:
            config = self.home / "prod" / host / "conf/zoo.cfg"
            lines = [line for line in config.read_text().splitlines() if line.partition("=")[0] not in settings]
            config.write_text("\n".join([*lines, *(f"{key}={value}" for key, value in settings.items()), ""]))
            self.equip(host, DISK_MIB)
            self.install(host)
        self.wait_healthy()
        self.writers = {host: MemberWriter(self.kazoo(host), host) for host in self.members}
        self.wait_for_writes()
        self.run("zooid transfer-leader")
        self.wait_for_writes()
        self.wait_healthy()

    def pid(self, host: str) -> int:
        return int((ROOT / host / "home/zooid.pid").read_text())

    def signal(self, host: str, which: signal.Signals) -> None:
        """Unlike `systemctl`, this does not wait for an exit, which a hung disk prevents."""
        os.kill(self.pid(host), which)

    def srvr(self, host: str) -> dict[str, str]:
        return srvr((address_of(host), CLIENT_PORT), self._tls)

    def leader(self) -> str:
        """Asks each member in turn, so a frozen one delays the answer."""
        return eventually(lambda: [host for host in self.members if self.srvr(host).get("Mode") == "leader"], "a leader")[0]

    def wait_for_writes(self, hosts: Iterable[str] | None = None) -> None:
        """Waits until these members, or all, have each acknowledged a write that started after this call."""
        wait_for_writes([self.writers[host] for host in hosts or self.members], 2)

    def open_tunnel(self, member: str) -> str:
        """Forwards a port of the laptop to a member. Returns a shell prefix under which no other member is resolvable or reachable."""
        local, hosts = f"127.0.0.{server_id(member)}", ROOT / member / "tunnel-hosts"
        if not self._tunnels:
            self._network.callback(network.Host(LAPTOP).remove)
        if member not in self._tunnels:
            self._tunnels.add(member)
            self._network.enter_context(proxies.tunnel(LAPTOP, (local, CLIENT_PORT), (address_of(member), CLIENT_PORT)))
            # The member's certificate is valid only for its name.
            hosts.write_text(f"127.0.0.1 localhost\n{local} {member}\n")
        return f"""{' '.join(network.prefix_of(LAPTOP))} sh -c 'mount --bind {hosts} /etc/hosts && exec "$@"' sh"""

    def verify(self) -> None:
        """Checks that each serving member has every acknowledged write."""
        for writer in self.writers.values():
            writer.close()
        acknowledged = {name for writer in self.writers.values() for name, _ in writer.acknowledged}
        serving = [host for host in self.members if "Mode" in self.srvr(host)]
        require(serving, "no member serves")
        for host in serving:
            reader = self.kazoo(host)
            reader.retry(reader.sync, MEMBER_WRITES)
            same(acknowledged - set(reader.retry(reader.get_children, MEMBER_WRITES)), set(), f"the writes that {host} lost")

    def close(self) -> None:
        for writer in self.writers.values():
            writer.stop()
        with self._network:
            super().close()
