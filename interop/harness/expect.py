"""Assertions, polling, ports and log notes."""

import fcntl
import itertools
import os
import random
import socket
import sys
import time
import traceback
from collections.abc import Callable
from typing import TypeVar

HERE = os.path.dirname(os.path.abspath(__file__))

PORTS = range(10_000, 24_000)
"""Below the ports of outgoing connections, and those that the crates' tests, zooid-test and zooid.testing pick."""
LAST_PORT_FILE = f"/tmp/zooid-ports-{os.getuid()}"
"""Shared by all checkouts of a user. It is not in TMPDIR, because each suite has its own."""

DEADLINE_S = 120
"""The polling timeout. It is long because a machine that stalls for seconds must not fail a test."""

MIN_POLL_INTERVAL_S = 0.02
MAX_POLL_INTERVAL_S = 0.2

T = TypeVar("T")
What = str | Callable[[], str]
"""A message, or a function that builds it on failure."""


class Failure(Exception):
    """A check found something wrong."""


def describe(error: BaseException) -> str:
    """One line with the cause and then the call chain, because summaries keep only the start of a line."""
    frames = reversed(traceback.extract_tb(error.__traceback__))
    calls = " < ".join(f"{os.path.basename(f.filename)}:{f.lineno}" for f in frames if "site-packages" not in f.filename)
    cause = str(error) if isinstance(error, Failure) else f"{type(error).__name__}: {error}"
    return f"{' | '.join(cause.strip().splitlines())} at {calls}"


def note(text: str) -> None:
    """Writes a remark to the log."""
    print("# " + text, file=sys.stderr, flush=True)


def require(condition: object, what: What) -> None:
    if not condition:
        raise Failure(what() if callable(what) else what)


def same(got: object, want: object, what: str = "value") -> None:
    require(got == want, lambda: f"{what}: got {got!r}, want {want!r}")


def eventually(condition: Callable[[], T], what: What, deadline_s: float = DEADLINE_S) -> T:
    """Polls until `condition()` is true and returns its value."""
    end = time.monotonic() + deadline_s
    while True:
        start = time.monotonic()
        if value := condition():
            return value
        require(time.monotonic() < end, lambda: f"not in {deadline_s} s: {what() if callable(what) else what}")
        # A condition that starts a process must leave CPU time to the servers that it waits for.
        time.sleep(min(max(time.monotonic() - start, MIN_POLL_INTERVAL_S), MAX_POLL_INTERVAL_S))


def free_ports(count: int) -> list[int]:
    """Reserves ports that no other suite gets, so that a stopped server can restart on them."""
    with open(LAST_PORT_FILE, "a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        last = file.read().strip()
        # Round robin: a port is reused only after all others.
        start = int(last) + 1 - PORTS.start if last.isdigit() else random.SystemRandom().randrange(len(PORTS))
        ports = list(itertools.islice(filter(is_free, itertools.chain(PORTS[start:], PORTS[:start])), count))
        require(len(ports) == count, f"there are fewer than {count} free ports in {PORTS}")
        file.truncate(0)
        print(ports[-1] if ports else last, file=file)
    return ports


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True


def free_port() -> int:
    return free_ports(1)[0]
