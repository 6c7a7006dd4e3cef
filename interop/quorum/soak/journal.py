"""Records what the soak did and when, which is the truth that the product's reports are compared with."""

import contextlib
import math
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

POLL_INTERVAL_S = 0.5
SYNC_LIMIT_EVIDENT_S = 12
"""`syncLimit` and one more tick."""
OUTAGE, FULL, HUNG = "outage", "full", "hung disk"


def timestamp(at: float) -> str:
    """The time of day as in the servers' logs."""
    return datetime.fromtimestamp(at, UTC).strftime("%H:%M:%S.%f")[:-3]


def within(timeout_s: float, condition: Callable[[], object], interval_s: float = POLL_INTERVAL_S) -> bool:
    """Polls slowly, because most conditions start a process or open a session."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(interval_s)
    return True


@dataclass
class Fault:
    kind: str
    host: str
    start: float
    evident_after_s: float
    """From then on, `zooid status` must not say Healthy."""
    end: float = math.inf


@dataclass
class Stop:
    """A stop that `zooid status --may-stop` or `/stopz` allowed while no other member had a fault younger than `syncLimit`."""

    host: str
    asked: float
    writes_continued: bool


class Journal:
    def __init__(self, file: Path) -> None:
        self._file = file.open("a", buffering=1)
        self.stops: list[Stop] = []
        self.begin_round()

    def begin_round(self) -> None:
        self.round_start = time.time()
        self.faults: list[Fault] = []
        self.may_recover: set[str] = set()
        """The hosts that have lost data in this round, or started without any."""
        self.strays: list[str] = []
        """What clones and retired hosts have done that only a voter may do."""
        self.old_quorum: list[str] = []
        """The same for the lost hosts that have returned after a recovery."""

    def note(self, text: str) -> None:
        self._file.write(f"{timestamp(time.time())} {text.strip()}\n")

    @contextlib.contextmanager
    def fault(self, kind: str, host: str, evident_after_s: float = math.inf) -> Iterator[Fault]:
        fault = Fault(kind, host, time.time(), evident_after_s)
        self.faults.append(fault)
        self.note(f"{host}: {kind} begins")
        try:
            yield fault
        finally:
            fault.end = time.time()
            self.note(f"{host}: {kind} ends")

    def calm_s(self, since: float) -> float:
        """The time since the last heal or `since`, whichever is later. It is negative during a fault."""
        return time.time() - max([since, *(fault.end for fault in self.faults)])

    def full_disks(self) -> list[Fault]:
        return [fault for fault in self.faults if fault.kind == FULL]
