"""Injects faults into the reference deployment, and derives what is true of an ensemble that has them."""

import contextlib
import signal
import time
from pathlib import Path

from harness import network
from harness.expect import eventually
from harness.freezer import frozen
from harness.hosts.reference import ReferenceDeployment, address_of
from harness.volumes import MIB

TICK_S, SYNC_LIMIT = 1, 4
SETTINGS = {"tickTime": 1000 * TICK_S, "syncLimit": SYNC_LIMIT, "maxSessionTimeout": 60_000}
EVIDENT_AFTER_S = (SYNC_LIMIT + 1) * TICK_S
"""Members check their timeouts once in each tick."""
BACKUP = Path("/srv/backup")

KILLED, FROZEN, CUT_OFF, HUNG, FULL, NO_SPACE = "killed", "frozen", "cut-off", "hung", "full", "no-space"
KINDS = KILLED, FROZEN, CUT_OFF, HUNG, FULL, NO_SPACE
CERTIFICATE = "certificate"
FREE_MIB = {FULL: 3, NO_SPACE: 0}
"""With 3 MiB, a server reports its disk as full and can still write its log. `NO_SPACE` also takes the server's reserve."""


class Faults:
    """The faults of one deployment. They are the truth that its reports are compared with."""

    def __init__(self, site: ReferenceDeployment) -> None:
        self.site = site
        self.members: dict[str, str] = {}
        """The kind of fault of each faulty member."""
        self.other: set[str] = set()
        """What a warning must be about, apart from members."""
        self.cut_links: set[frozenset[str]] = set()
        self._repairs = contextlib.ExitStack()
        self._evident_at = 0.0

    def inject(self, kind: str, host: str) -> None:
        site = self.site
        if kind == KILLED:
            site.kill(host)
        elif kind == FROZEN:
            site.signal(host, signal.SIGSTOP)
            self._repairs.callback(site.kill, host)
        elif kind == CUT_OFF:
            self.cut(host, *(peer for peer in site.members if peer != host))
        elif kind == HUNG:
            self._repairs.enter_context(frozen(site.disks[host].path))
        else:
            disk = site.disks[host]
            disk.fill(FREE_MIB[kind])
            self._repairs.callback(disk.unfill)
            if kind == NO_SPACE:
                eventually(lambda: disk.free() > MIB or not site.srvr(host), f"{host} releases its reserve, or exits")
                disk.fill()
        self.members[host] = kind
        self._evident_at = time.monotonic() + EVIDENT_AFTER_S

    def cut(self, host: str, *peers: str) -> None:
        """Drops the packets between a member and these peers. Clients still reach all of them."""
        self.cut_links |= {frozenset((host, peer)) for peer in peers}
        for end in (host, *peers):
            rules = [f"ip saddr {address_of(peer)} drop" for peer in self.site.members if {end, peer} in self.cut_links]
            network.firewall(*rules, prefix=network.prefix_of(end))
            self._repairs.callback(network.firewall, prefix=network.prefix_of(end))
        self._evident_at = time.monotonic() + EVIDENT_AFTER_S

    def lose_backup(self, noticed_after_s: float) -> None:
        """Empties the backup's location. It stays writable."""
        for entry in list(BACKUP.iterdir()):
            # The rename keeps the writer from adding files during the removal.
            network.command("rm", "-r", str(entry.rename(BACKUP / ".lost")))
        self.other.add("backup")
        self._evident_at = time.monotonic() + noticed_after_s + EVIDENT_AFTER_S

    def wait_until_evident(self) -> None:
        """The claims hold only for faults that are older than syncLimit."""
        time.sleep(max(0, self._evident_at - time.monotonic()))

    def repair(self) -> None:
        """Repairs the disks and the network, and kills frozen servers. It starts no server."""
        self._repairs.close()
        self.members.clear()
        self.cut_links.clear()

    def of_kind(self, *kinds: str) -> list[str]:
        return [host for host, kind in self.members.items() if kind in kinds]

    @property
    def sound(self) -> list[str]:
        """The members without a fault of their own."""
        return [host for host in self.site.members if host not in self.members]

    @property
    def exist(self) -> bool:
        return bool(self.members or self.cut_links or self.other)

    def has_quorum(self, *without: str) -> bool:
        """Whether some sound member reaches a majority of sound members, itself included, without the given ones."""
        voters = [host for host in self.sound if host not in without]
        reached = (sum({leader, voter} not in self.cut_links for voter in voters) for leader in voters)
        return max(reached, default=0) > len(self.site.members) // 2
