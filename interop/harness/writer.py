"""A client that keeps writing in a thread, and records the outcome of its writes."""

import itertools
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any, Generic, Self, TypeVar

from .expect import DEADLINE_S, eventually, require

T = TypeVar("T")


class Writer(ABC, Generic[T]):
    """Repeats `write`, which a subclass defines for its client and workload.

    It waits `interval_s` between calls, or `retry_interval_s` after a `tolerated` error. Any other error ends the thread,
    and the test gets it from `check`, `wait_for`, `join` or `close`."""

    def __init__(
        self, name: str, interval_s: float = 0, tolerated: tuple[type[Exception], ...] = (), retry_interval_s: float | None = None
    ) -> None:
        self.name = name
        self.acknowledged: list[T] = []
        self.times: list[float] = []
        """The monotonic time of each acknowledgement."""
        self.failures: list[Exception] = []
        """The tolerated errors. A write that failed this way may or may not have been applied."""
        self.error: Exception | None = None
        self.stopping = threading.Event()
        self._interval_s, self._tolerated = interval_s, tolerated
        self._retry_interval_s = interval_s if retry_interval_s is None else retry_interval_s
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    @abstractmethod
    def write(self) -> None:
        """Sends one or more writes, and calls `acknowledge` for each that succeeds. A long call must watch `stopping`."""

    def acknowledge(self, write: T) -> None:
        self.times.append(time.monotonic())
        self.acknowledged.append(write)

    def start(self) -> None:
        self._start_time = time.monotonic()
        self._thread.start()

    def _run(self) -> None:
        delay_s = self._interval_s
        while not self.stopping.wait(delay_s):
            try:
                self.write()
                delay_s = self._interval_s
            except self._tolerated as error:
                self.failures.append(error)
                delay_s = self._retry_interval_s
            except Exception as error:
                self.error = error
                return

    def check(self) -> None:
        if self.error:
            raise self.error

    def wait_for(self, writes: int) -> None:
        """Waits until this many more writes are acknowledged."""
        wait_for_writes([self], writes)

    def longest_gap_s(self, since: float = 0) -> float:
        """The longest wait for an acknowledgement that arrived after the monotonic time `since`."""
        times = [self._start_time, *self.times]
        return max((end - start for start, end in itertools.pairwise(times) if end > since), default=0)

    def stop(self) -> None:
        """Ends the thread without checking its result."""
        self.stopping.set()
        self._thread.join(DEADLINE_S)

    def join(self, timeout_s: float = DEADLINE_S) -> None:
        """Requires that the thread ends, and without an error."""
        self._thread.join(timeout_s)
        require(not self._thread.is_alive(), f"{self.name} is still writing after {timeout_s} s")
        self.check()

    def close(self) -> None:
        self.stopping.set()
        self.join()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def wait_for_writes(writers: Sequence[Writer[Any]], writes: int) -> None:
    """Waits until each writer has this many more acknowledged writes."""
    goals = {writer: len(writer.acknowledged) + writes for writer in writers}

    def pending() -> dict[str, list[Exception]]:
        for writer in writers:
            writer.check()
        return {writer.name: writer.failures[-1:] for writer, goal in goals.items() if len(writer.acknowledged) < goal}

    eventually(lambda: not pending(), lambda: f"{writes} more writes; the pending writers and their last failures: {pending()}")
