"""Runs the same calls in all libraries at once, and compares their results with the tree.

Each call has a node of its own, whose data is its path. A result therefore identifies its call, and the node's version
and number of children show how often the call was executed.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from harness import wire
from harness.expect import eventually, note, require, same
from harness.server import Server

from .driver import LIBRARIES, Driver, Library
from .known_failures import KNOWN_FAILURES, Cause, KnownFailure
from .servers import session

ROOT = "/matrix"
NODES_PER_LIBRARY = 100

SESSION_TIMEOUT_MS = 30_000
"""The least patient library waits 12 s for a reply, which leaves a busy machine 6 s beyond a delay of the sample."""

SMALL_BYTES = 500
"""Larger than a node's initial data, so that an alarm or a quota also refuses a `set`."""

MIXED = ("create", "set", "get", "multi")
WRITES = ("create", "set", "multi")
"""A read can wait for the writes before it, and the writes after it would then never reach the write window."""
REFUSAL_ROUNDS = (("create", "get", "set"), ("multi", "get"))
"""Multis have their own reply format, and a known exit in one round must not hide the other."""

EFFECTS = {"ephemeral": (1, 0), "create": (1, 0), "set": (0, 1), "get": (0, 0), "multi": (1, 1)}
"""The number of children and the version of a call's node after one execution."""
NO_EFFECT = (0, 0)


@dataclass
class Call:
    driver: Driver
    op: str
    path: str
    size: int
    result: str | None = None

    def success(self) -> str:
        values = {"ephemeral": f"{self.path}/e", "set": self.size, "get": self.path}
        return f"ok {values.get(self.op, f'{self.path}/n0000000000')}"

    def refusal(self, code: int) -> str:
        return f"error {self.driver.library.error_names.get(code, code)}"


class Workload:
    """One driver for each library, all connected to `server`."""

    def __init__(self, server: Server, folder: str, timeout_ms: int = SESSION_TIMEOUT_MS, read_only: bool = False) -> None:
        """Creates the calls' nodes, so the server must accept writes. `connect` starts the drivers."""
        self.server, self._read_only = server, read_only
        self.drivers = [Driver(library, folder, server, timeout_ms, read_only) for library in LIBRARIES]
        self.observed: set[KnownFailure] = set()
        self._unused = {driver: iter(paths(driver.library)) for driver in self.drivers}
        self._sessions: dict[Driver, int] = {}
        with session(server) as client:
            client.create(ROOT)
            for library in LIBRARIES:
                client.call(wire.MULTI, wire.multi((wire.CREATE, wire.create(path, path.encode())) for path in paths(library)))

    def connect(self) -> None:
        """Starts each driver that is not running, and waits for its session."""
        for driver in self.drivers:
            if driver.process is None or driver.ended():
                driver.start()
                self._sessions.pop(driver, None)
        for driver in self.drivers:
            eventually(lambda: driver.alive() and driver.is_ready(), f"{driver!r} connects")

    def submit(self, ops: Sequence[str] = MIXED, count: int = 12, size: int = SMALL_BYTES) -> list[Call]:
        """Starts `count` concurrent calls in each library, which cycle through `ops`."""
        calls = []
        for driver in self.drivers:
            supported = itertools.cycle(op for op in ops if op != "multi" or driver.library.has_multi)
            own = [Call(driver, op, next(self._unused[driver]), size + index) for index, op in zip(range(count), supported)]
            driver.send("".join(f"{call.op} {call.path} {call.size}\n" for call in own))
            calls += own
        return calls

    def pending(self, calls: Sequence[Call]) -> set[Driver]:
        """Collects results, and returns the drivers whose calls have not all returned."""
        for driver in self.drivers:
            # The status comes first, so that no result is missed that was printed just before an exit.
            status, results = driver.child.poll(), driver.results()
            for call in calls:
                if call.driver is driver and call.result is None:
                    call.result = results.get(call.path, None if status is None else f"exit {status}")
        return {call.driver for call in calls if call.result is None}

    def wait(self, calls: Sequence[Call]) -> None:
        eventually(lambda: not self.pending(calls), lambda: f"the calls of {self.pending(calls)} return")

    def check(self, calls: Sequence[Call], cause: Cause | None = None) -> None:
        """Requires that each call succeeds and is executed once. If `cause` is an error code, each write must instead
        fail with it and have no effect. Only a known failure with this cause may have another result."""
        self.wait(calls)
        known = [one for one in KNOWN_FAILURES if one.cause == cause]
        problems: dict[Driver, list[str]] = {}
        for call, stat in zip(calls, self._stats([call.path for call in calls])):
            if isinstance(cause, int) and call.op != "get":
                result, effects = call.refusal(cause), {NO_EFFECT}
            else:
                result, effects = call.success(), {EFFECTS[call.op]}
            assert call.result
            for failure in known:
                if failure.library == call.driver.library.name and call.result.startswith(failure.result):
                    if failure not in self.observed:
                        note(f"known failure: {call.driver!r} has {call.result!r} under {cause}")
                    self.observed.add(failure)
                    # A write that was not refused has an unknown outcome, but still must not be repeated.
                    result, effects = call.result, effects | {NO_EFFECT}
            effect = stat["numChildren"], stat["version"]
            if call.result != result or effect not in effects:
                problem = f"{call.op} {call.path} returned {call.result!r} and left (children, version) = {effect}"
                problems.setdefault(call.driver, []).append(f"{problem}, want {result!r} and {max(effects)}")
        require(not problems, "; ".join(f"{driver!r}: {len(own)} wrong, such as {own[0]}" for driver, own in problems.items()))

    def check_healthy(self) -> None:
        """Requires that all calls succeed, and that each process still has its first session."""
        self.connect()
        ephemerals = self.submit(["ephemeral"], 1)
        self.check(ephemerals + self.submit(count=len(MIXED)))
        for call, stat in zip(ephemerals, self._stats([f"{call.path}/e" for call in ephemerals])):
            owner = stat["ephemeralOwner"]
            same(owner, self._sessions.setdefault(call.driver, owner), f"the session of {call.driver!r}")

    def check_refusal(self, code: int, rounds: Sequence[Sequence[str]] = REFUSAL_ROUNDS) -> None:
        """Requires that writes fail with `code`, while reads succeed. A driver that exits is restarted for the next round."""
        for ops in rounds:
            self.connect()
            self.check(self.submit(ops), code)

    def _stats(self, paths: Sequence[str]) -> Iterator[dict[str, int]]:
        with session(self.server, self._read_only) as client:
            if not client.is_read_only:
                client.sync()
            replies = client.pipeline((wire.EXISTS, wire.reading(path)) for path in paths)
        for path, reply in zip(paths, replies):
            same(reply.code, 0, f"the code of exists {path}")
            yield dict(zip(wire.STAT_FIELDS, reply.stat()))


def paths(library: Library) -> list[str]:
    return [f"{ROOT}/{library.name}-{number}" for number in range(NODES_PER_LIBRARY)]
