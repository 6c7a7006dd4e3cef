"""Detects the elections that no test caused, and lets tests wait for their end.

A busy machine can stall a member for longer than the shipped failure timeout. The harness tolerates the resulting
election only if a member has logged that timeout, so every other refused connection or change of leader still fails.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from typing import Any

from . import wire
from .expect import eventually, note
from .process import LAUNCHED
from .server import Server

NOT_SERVING = "This ZooKeeper instance is not currently serving requests\n"
FAILURE_TIMEOUT = re.compile(
    r"^.* LOOKING: (?:server \d+ is unresponsive|(?P<quorum_lost>lost contact with a quorum)).* epoch=(?P<epoch>\d+)$", re.M
)


class ElectionMonitor:
    """Finds unplanned elections in the logs of one ensemble's Zooid members."""

    def __init__(self, members: Sequence[Server]) -> None:
        self.members = members
        self.has_network_faults = False
        """Set by suites that partition members, where every failure timeout counts as planned."""
        self._was_paused = False
        self._earlier: list[str] = []
        self._offsets: dict[Server, int] = {}
        self._processes: list[object] = []

    def checkpoint(self) -> None:
        """Records that all running members serve, so the faults injected so far explain no later election."""
        self._record()
        for member in self.members:
            with contextlib.suppress(FileNotFoundError):
                self._offsets[member] = member.log_size()
        self._processes = [member.process for member in self.members]
        self._was_paused = False

    def on_pause(self) -> None:
        """Makes every failure timeout from now until the next checkpoint a planned one."""
        self._record()
        self._was_paused = True

    def unplanned(self) -> list[str]:
        """One log line for each unplanned election so far."""
        return self._earlier + self._since_checkpoint()

    def explains_outage(self) -> bool:
        """Whether an unplanned election, and no injected fault, has happened since the checkpoint."""
        return self._has_same_processes() and bool(self._since_checkpoint())

    def _record(self) -> None:
        for line in self._since_checkpoint():
            note(f"unplanned election: {line}")
            self._earlier.append(line)

    def _has_same_processes(self) -> bool:
        return self._processes == [member.process for member in self.members]

    def _since_checkpoint(self) -> list[str]:
        if self._was_paused or self.has_network_faults:
            return []
        by_epoch: dict[str, str] = {}
        for member in self.members:
            with contextlib.suppress(FileNotFoundError):
                for match in FAILURE_TIMEOUT.finditer(member.log(self._offsets.get(member, 0))):
                    # A leader also loses its quorum when a test stops its followers.
                    if not match["quorum_lost"] or self._has_same_processes():
                        by_epoch.setdefault(match["epoch"], match[0])
        return list(by_epoch.values())


class Member(Server):
    """A server of an ensemble. New sessions and four-letter words wait for the end of an unplanned election."""

    def __init__(self, elections: ElectionMonitor, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.elections = elections

    def pause(self) -> None:
        self.elections.on_pause()
        super().pause()

    def resume(self) -> None:
        self.elections.on_pause()
        super().resume()

    def client(self, *arguments: Any, **options: Any) -> wire.Session:
        try:
            return super().client(*arguments, **options)
        except wire.Gone:
            if not self._wait_for_election():
                raise
        return super().client(*arguments, **options)

    def word(self, text: str) -> str:
        reply = super().word(text)
        return super().word(text) if reply in ("", NOT_SERVING) and self._wait_for_election() else reply

    def _wait_for_election(self) -> bool:
        """Waits until this member serves again. Returns false at once if no unplanned election explains its outage."""

        def is_affected() -> bool:
            return self.alive() and self.elections.explains_outage()

        if not is_affected():
            return False
        eventually(lambda: "Mode: " in Server.word(self, "srvr") or not is_affected(), f"{self!r} serves after an election")
        return True


def unplanned_elections() -> list[str]:
    """The unplanned elections of the current test's ensembles, since their start."""
    monitors = dict.fromkeys(one.elections for one in list(LAUNCHED) if isinstance(one, Member))
    return [line for monitor in monitors for line in monitor.unplanned()]
