"""The scenario of all systems: a live migration from Apache ZooKeeper, leader kills and the system's own failover."""

import itertools
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence

from harness import network
from harness.ensemble import Ensemble
from harness.expect import note, same
from harness.server import KIND, Settings
from harness.writer import Writer

from .daemon import Daemon, Unavailable, expect, when_available

SETTINGS: Settings = {
    # Restores the defaults that the harness overrides, so that a suite shows which settings its system needs.
    **dict.fromkeys(["maxSessionTimeout", "maxClientCnxns", "snapCount", "preAllocSize"]),
    "4lw.commands.whitelist": "srvr,mntr",
}
WRITE_INTERVAL_S = 0.5
WRITES_PER_STEP = 3


class System(ABC):
    """A running system with two hosts, of which ZooKeeper elects one. Any method may raise `Unavailable`."""

    hosts: Sequence[Sequence[Daemon]]
    """The processes that fail together."""

    @abstractmethod
    def is_primary(self, host: int) -> bool:
        """Whether a running host considers itself elected."""

    @abstractmethod
    def write(self, key: int) -> None:
        """Returns when the system has acknowledged the write."""

    @abstractmethod
    def check(self, keys: set[int]) -> None:
        """Expects that both hosts are healthy, and that the system has kept the acknowledged writes."""

    def after_migration(self) -> None:
        """Makes an administrative change, so that the system also depends on metadata that it wrote to Zooid."""

    def running(self) -> list[int]:
        return [host for host, daemons in enumerate(self.hosts) if all(daemon.process for daemon in daemons)]

    def primary(self) -> int:
        found = [host for host in self.running() if self.is_primary(host)]
        expect(len(found) == 1, f"the primaries are {found}")
        return found[0]


def expect_keys(stored: list[int], acknowledged: set[int]) -> None:
    """A failed write may also be stored, but none twice."""
    same(sorted(stored), sorted(set(stored)), "the stored keys")
    expect(acknowledged <= set(stored), f"acknowledged writes are missing: {sorted(acknowledged - set(stored))}")


class KeyWriter(Writer[int]):
    """Writes consecutive keys, and never retries one."""

    def __init__(self, system: System) -> None:
        super().__init__(type(system).__name__, WRITE_INTERVAL_S, tolerated=(Unavailable,))
        self.system = system
        self._keys = itertools.count()

    def write(self) -> None:
        self.system.write(key := next(self._keys))
        self.acknowledge(key)

    def verify(self, step: str) -> None:
        self.wait_for(WRITES_PER_STEP)
        keys = set(self.acknowledged)
        when_available(lambda: self.system.check(keys))
        primary = when_available(self.system.primary)
        note(f"{step}: primary {primary}; {len(self.acknowledged)} writes acknowledged and {len(self.failures)} failed so far")


def run_scenario(folder: str, start: Callable[[str, Ensemble], System], settings: Settings | None = None) -> None:
    """Needs the marker `namespaces`. Only loopback exists there, so the systems can use fixed ports."""
    network.prepare()
    network.set_hosts(dict.fromkeys(["localhost", socket.gethostname()], ["127.0.0.1"]))
    with Ensemble("jjj", folder, {**SETTINGS, **(settings or {})}) as ensemble, KeyWriter(start(folder, ensemble)) as writer:
        system = writer.system
        writer.verify("on Apache ZooKeeper")
        for member in sorted(ensemble.members, key=lambda member: member.mode() == "leader"):
            member.stop()
            member.kind = KIND
            ensemble.start(member)
            ensemble.wait_ready()
            writer.verify(f"replaced server {member.sid}")
        system.after_migration()

        # The second failover goes to a host that has started on Zooid.
        for _ in range(2):
            leader = ensemble.leader()
            leader.kill()
            ensemble.wait_ready()
            writer.wait_for(WRITES_PER_STEP)
            ensemble.start(leader)
            ensemble.wait_ready()
            writer.verify("killed the ensemble's leader")

            daemons = system.hosts[when_available(system.primary)]
            for daemon in daemons:
                daemon.kill()
            when_available(system.primary)
            writer.wait_for(WRITES_PER_STEP)
            for daemon in daemons:
                daemon.start()
            writer.verify("killed the system's primary")
