"""An ensemble of Zooid and Apache ZooKeeper servers."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

from .elections import ElectionMonitor, Member
from .expect import DEADLINE_S, eventually, same
from .server import Server, Settings

TICK_MS = 2000
SYNC_LIMIT = 5

SETTINGS: Settings = {
    # The values of the Helm chart. An ensemble's zoo.cfg has no default for the limits.
    "tickTime": TICK_MS,
    "initLimit": 10,
    "syncLimit": SYNC_LIMIT,
    # The raw client sends no pings, so its sessions must outlast a test.
    "maxSessionTimeout": 600_000,
    # Short tests also take snapshots and roll logs, and those logs stay small.
    "snapCount": 100,
    "preAllocSize": 64,
}


class Ensemble:
    """Members by their kinds: `jzz` is Java with ID 1 and Zooid with IDs 2 and 3, and `zzz+j` has a Java observer.

    The last voter leads after `begin`. `settings` override `SETTINGS`, `options` go to each `Server`, and `setup`
    adjusts each member before its first start. In a `dynamic` ensemble, members keep the zoo.cfg that they have
    rewritten, and any member may change its role."""

    def __init__(
        self,
        kinds: str,
        folder: str,
        settings: Settings | None = None,
        *,
        setup: Callable[[Server], object] | None = None,
        dynamic: bool = False,
        **options: Any,
    ) -> None:
        self.kinds, self.folder, self.dynamic = kinds, folder, dynamic
        self._settings, self._setup, self._options = {**SETTINGS, **(settings or {})}, setup, options
        self.members: list[Server] = []
        self.elections = ElectionMonitor(self.members)
        voters, _, observers = kinds.partition("+")
        for index, kind in enumerate(voters + observers):
            self.add(kind, observer=index >= len(voters))

    def __enter__(self) -> Self:
        try:
            self.begin()
        except BaseException:
            self.end()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def add(self, kind: str, observer: bool = False) -> Server:
        """Creates a member with the next ID, without starting it."""
        sid = max((member.sid or 0 for member in self.members), default=0) + 1
        folder = os.path.join(self.folder, f"member-{sid}")
        member = Member(self.elections, folder, kind, self._settings, sid=sid, observer=observer, **self._options)
        if self._setup:
            self._setup(member)
        self.members.append(member)
        return member

    @property
    def voters(self) -> list[Server]:
        return [member for member in self.members if not member.observer]

    @property
    def observers(self) -> list[Server]:
        return [member for member in self.members if member.observer]

    @property
    def connect_string(self) -> str:
        return ",".join(member.connect_string for member in self.members)

    def running(self) -> list[Server]:
        return [member for member in self.members if member.process]

    def start(self, *members: Server) -> None:
        for member in members or self.members:
            if self.dynamic and os.path.exists(member.config):
                member.start_as_configured()
            else:
                member.start(self.members)

    def initialize(self, *members: Server) -> None:
        """Lets empty members found an ensemble without the other voters."""
        for member in members:
            os.makedirs(member.data, exist_ok=True)
            Path(member.data, "initialize").touch()

    def begin(self) -> Server:
        """Starts all members and returns the leader."""
        # With equal data the highest ID wins, so the last voter is part of the first quorum.
        last = self.voters[-1]
        first = [last, *self.voters[: len(self.voters) // 2]]
        elections = len(self.elections.unplanned())
        if not any(any(Path(member.data).glob("version-2/snapshot.*")) for member in self.members):
            self.initialize(*(member for member in first if member.kind == "z"))
        self.start(*first)
        eventually(
            lambda: all(member.alive() for member in first) and last.mode() == "leader",
            lambda: f"{last!r} leads: {self.state()}",
        )
        if rest := [member for member in self.members if member not in first]:
            self.start(*rest)
        leader = self.wait_ready()
        if leader is not last and len(self.elections.unplanned()) > elections:
            return self.restart_all()
        return leader

    def end(self) -> None:
        for member in self.members:
            member.kill()

    def state(self) -> str:
        return ", ".join(f"{member!r} {member.mode()}" for member in self.members)

    def wait_ready(self, deadline_s: float = DEADLINE_S) -> Server:
        """Waits until all running members serve under one leader, and returns it."""

        def leader() -> Server | None:
            found = None
            for member in self.running():
                mode = member.mode()
                if mode == "leader" and found is None and not member.observer:
                    found = member
                elif self.dynamic and mode in ("observer", "follower"):
                    continue
                elif mode != ("observer" if member.observer else "follower"):
                    return None
            # A follower may still follow a leader that is gone.
            return found if found and (self.dynamic or self.synced(found)) else None

        elections = len(self.elections.unplanned())
        found = eventually(leader, lambda: f"all members serve: {self.state()}", deadline_s)
        assert found
        # A leader that stalled during the last poll has answered with its state from before the election.
        if len(self.elections.unplanned()) > elections:
            return self.wait_ready(deadline_s)
        self.elections.checkpoint()
        return found

    def synced(self, leader: Server) -> bool:
        metrics, running = leader.monitor(), self.running()
        observers = sum(member.observer for member in running)
        if "observerMasterPort" in leader.settings:
            followers = [member for member in running if not member.observer and member is not leader]
            masters = {member.monitor().get("zk_observer_master_id") for member in running if member.observer}
            # A follower may still count an observer that has left.
            served = sum(int(member.monitor().get("zk_synced_observers", -1)) for member in followers)
            attached = masters <= {str(member.sid) for member in followers} and served >= observers
            return attached and metrics.get("zk_synced_followers") == str(len(followers))
        counts = metrics.get("zk_synced_followers", ""), metrics.get("zk_synced_observers", "0")
        # With the Prometheus provider, every value has a decimal point.
        synced = tuple(count.removesuffix(".0") for count in counts)
        return synced == (str(len(running) - observers - 1), str(observers))

    def leader(self) -> Server:
        return self.wait_ready()

    def term(self) -> Term:
        return Term(self)

    def followers(self) -> list[Server]:
        leader = self.wait_ready()
        others = [member for member in self.voters if member.process and member is not leader]
        return [member for member in others if not self.dynamic or member.mode() == "follower"]

    def wait_in_sync(self) -> int:
        """Writes, waits until all running members have the same zxid, and returns it."""
        # Java's learners report the zxid of a new epoch only after its first transaction.
        self.running()[0].client().close()

        def common_zxid() -> int:
            found = {member.zxid() for member in self.running()}
            return found.pop() if len(found) == 1 else 0

        return eventually(common_zxid, lambda: f"equal zxids: {[(one, hex(one.zxid())) for one in self.running()]}")

    def restart_all(self, purged: bool = False) -> Server:
        """Restarts the ensemble so that the last voter leads, optionally without old logs."""
        leader = self.wait_ready()
        self.wait_in_sync()
        # The leader stops when it has no successor, or the last voter could miss the successor's epoch.
        for member in sorted(self.running(), key=lambda member: (member is self.voters[-1], member is leader)):
            member.stop()
        if purged:
            for member in self.members:
                member.purge()
        return self.begin()

    def rejoin(self, learner: Server) -> list[str]:
        """Starts a member, and returns the kinds of sync that it got from its first leader or observer master."""
        offsets = {member: member.log_size() for member in self.running()}
        self.start(learner)
        self.wait_ready()

        def syncs_by_sender() -> list[list[tuple[str, str]]]:
            return [syncs for member, since in offsets.items() if (syncs := logged_syncs(member, learner, since))]

        return [kind for _, kind in min(eventually(syncs_by_sender, f"a member logs the sync of {learner!r}"))]


class Term:
    """The time for which an ensemble's current leader leads."""

    def __init__(self, ensemble: Ensemble) -> None:
        self._ensemble, self.leader = ensemble, ensemble.leader()
        self._elections = len(ensemble.elections.unplanned())

    def was_interrupted(self) -> bool:
        """Whether an unplanned election has happened since."""
        return len(self._ensemble.elections.unplanned()) > self._elections

    def require_same_leader(self) -> None:
        """Waits until all members serve. Only an unplanned election may have replaced the leader."""
        leader = self._ensemble.leader()
        if not self.was_interrupted():
            same(leader, self.leader, "the leader")


JAVA_SYNC = {"DIFF": "Sending DIFF ", "SNAP": "Sending snapshot ", "TRUNC": "Sending TRUNC "}


def sync_kinds(leader: Server, learner: Server, since: int = 0) -> list[str]:
    """The kinds of sync, in order, that the leader's log says were sent to the learner."""
    return [kind for _, kind in logged_syncs(leader, learner, since)]


def logged_syncs(leader: Server, learner: Server, since: int) -> list[tuple[str, str]]:
    """The time of day and the kind of each sync that the leader sent to the learner."""
    found: list[tuple[str, str]] = []
    handlers: set[str | None] = set()
    for line in leader.log(since).splitlines():
        words = line.split()
        # Only Zooid logs a date.
        time = line.partition(" ")[0].rpartition("T")[2]
        if leader.kind == "z":
            if f"learner={learner.sid}" in words:
                found += [(time, word) for word in words if word in JAVA_SYNC]
            continue
        # Only some lines of Java name the learner, so track its handler thread.
        thread = next((word for word in words if word.startswith("[LearnerHandler-")), None)
        if "Synchronizing with Learner sid: " in line:
            same_sid = f"sid: {learner.sid} " in line
            handlers = handlers | {thread} if same_sid else handlers - {thread}
        elif thread in handlers:
            found += [(time, kind) for kind, text in JAVA_SYNC.items() if text in line]
    return found
