"""Runs one disturbance on a new ensemble with default settings, and checks the outcome against Zooid's guarantees."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from harness import wire
from harness.ensemble import SETTINGS, Ensemble
from harness.expect import eventually
from harness.network import Network, address
from harness.server import Server, Settings
from quorum.partitions.cluster import PORTS

from .holders import Holders
from .scenario import PRODUCTION

DEFAULTS: Settings = {**dict.fromkeys(SETTINGS), **PRODUCTION}
TICK_S = 2
AFTERMATH_S = 2 * TICK_S
"""How long the clients are observed after a disturbance."""
LOCK, LOCK_SESSION_S = "/lock", 10
EXPIRY_BOUND_S = LOCK_SESSION_S * 4 / 3 + 2 * TICK_S
"""Time without a serving leader is added to this."""
LOCK_WAIT_S = 60
LOCK_POLL_S = 0.2


@dataclass(frozen=True)
class Disturbance:
    title: str
    run: Callable[[Trial], object]
    kinds: str = "zzz"
    """The last voter leads. For the comparison, Java replaces every member."""
    clients_on: Sequence[int] = (1, 2, 3)
    timeouts_s: Sequence[int] = (30,)
    activities: Sequence[str] = ("idle", "read", "write")
    settings: Settings = field(default_factory=dict)
    setup: Callable[[Server], object] | None = None
    may_disconnect: bool = False
    """The outage exceeds a third of the session timeout, or the election involves a Java member."""
    is_zooid_only: bool = False
    is_exclusive: bool = False
    """It depends on the CPU or the disk, so no other disturbance may run at the same time."""


@dataclass
class Outcome:
    clients: int
    disconnected: list[str]
    expired: list[str]
    longest_read_ms: int
    elections: int
    lock_held_s: float | None
    outage_s: float

    def violations(self, disturbance: Disturbance) -> list[str]:
        found = []
        if self.disconnected and not disturbance.may_disconnect:
            found.append(f"disconnected: {' '.join(self.disconnected)}")
        if self.expired:
            found.append(f"expired: {' '.join(self.expired)}")
        bound_s = min(EXPIRY_BOUND_S + self.outage_s, LOCK_WAIT_S)
        if self.lock_held_s is not None and self.lock_held_s >= bound_s:
            found.append(f"a dead client held its lock for {self.lock_held_s:.1f} s; the bound is {bound_s:.1f} s")
        return found


class Trial:
    """The ensemble and the network that a disturbance acts on."""

    def __init__(self, ensemble: Ensemble, network: Network) -> None:
        self.ensemble, self.network = ensemble, network
        self.lock_held_s: float | None = None
        self.outage_s = 0.0
        self.lock_wait_ended = threading.Event()

    def member(self, sid: int) -> Server:
        return self.ensemble.members[sid - 1]

    def leader_among(self, members: Sequence[Server]) -> Server:
        return eventually(lambda: [member for member in members if member.mode() == "leader"], f"one of {members} leads")[0]

    def epoch(self) -> int:
        return self.ensemble.leader().zxid() >> 32

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Counts the block and the election after it as time without a serving leader."""
        start = time.monotonic()
        yield
        self.leader_among(self.ensemble.running())
        self.outage_s += time.monotonic() - start

    @contextlib.contextmanager
    def dead_client(self, sid: int) -> Iterator[wire.Session]:
        """Takes a lock with a client that never pings. After the block, waits until a member shows the lock free."""
        client = self.member(sid).client(timeout_ms=LOCK_SESSION_S * 1000)
        client.create(LOCK, flags=wire.EPHEMERAL)
        start, held_s = time.monotonic(), []
        eventually(lambda: all(LOCK in member.word("dump") for member in self.ensemble.members), "all members show the lock")

        def watch(member: Server) -> None:
            while not self.lock_wait_ended.wait(LOCK_POLL_S):
                dump, elapsed_s = member.word("dump"), time.monotonic() - start
                if ("Sessions with Ephemerals" in dump and LOCK not in dump) or elapsed_s >= LOCK_WAIT_S:
                    held_s.append(elapsed_s)
                    self.lock_wait_ended.set()

        # Any member may be paused, so each has its own thread.
        for member in self.ensemble.members:
            threading.Thread(target=watch, args=(member,), daemon=True).start()
        try:
            yield client
            self.lock_wait_ended.wait()
            self.lock_held_s = min(held_s)
        finally:
            self.lock_wait_ended.set()
            client.drop()


def measure(disturbance: Disturbance, kind: str, folder: str) -> Outcome:
    """Needs the bridge of `prepare_network`."""
    kinds = disturbance.kinds.replace("z", kind)
    with contextlib.ExitStack() as stack:
        network = Network(len(kinds.replace("+", "")))
        stack.callback(network.remove)

        def setup(member: Server) -> None:
            member.host = member.peer_host = address(member.sid)
            member.prefix = network.hosts[member.sid].prefix
            if disturbance.setup:
                disturbance.setup(member)

        ensemble = stack.enter_context(Ensemble(kinds, folder, {**DEFAULTS, **disturbance.settings}, setup=setup, ports=PORTS))
        ensemble.elections.has_network_faults = True
        trial = Trial(ensemble, network)
        members = [trial.member(sid) for sid in disturbance.clients_on]
        holders = stack.enter_context(contextlib.closing(Holders(members, disturbance.timeouts_s, disturbance.activities, folder)))
        holders.begin()
        epoch = trial.epoch()
        disturbance.run(trial)
        time.sleep(AFTERMATH_S)
        expired = holders.expired(ensemble.followers()[0])
        return Outcome(
            clients=len(holders.names),
            disconnected=sorted(holders.reporting("disconnected", "expired")),
            expired=sorted(expired),
            longest_read_ms=holders.longest_read_ms(),
            elections=trial.epoch() - epoch,
            lock_held_s=trial.lock_held_s,
            outage_s=trial.outage_s,
        )
