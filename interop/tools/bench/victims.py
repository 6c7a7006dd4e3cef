"""The well-behaved clients of the noisy-neighbour benchmark. Each runs in a process of its own."""

import multiprocessing
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection

from harness import wire

SESSION_MS = 4000
READ_TIMEOUT_S = SESSION_MS / 1000 * 2 / 3
INTERVAL_S = 0.005
RECONNECT_INTERVAL_S = 0.05


@dataclass
class Experience:
    latencies_s: list[float] = field(default_factory=list)
    """A request's latency includes any reconnects."""
    disconnects: int = 0
    errors: int = 0
    """Refused writes and expired sessions."""


def weighted_p99(latencies_s: Sequence[float]) -> float:
    """Weights each request by the time until the next, so that a stall counts as all the requests that it held up."""
    left = sum(max(latency, INTERVAL_S) for latency in latencies_s) / 100
    for latency in sorted(latencies_s, reverse=True):
        if (left := left - max(latency, INTERVAL_S)) < 0:
            return latency
    raise ValueError("a victim has sent no request")


class Victim:
    """Holds a lock node, and writes to it every 5 ms between `begin` and `end`."""

    def __init__(self, port: int) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, theirs = context.Pipe()
        self._process = context.Process(target=run, args=(port, theirs), daemon=True)
        self._process.start()
        theirs.close()

    def begin(self) -> None:
        self._pipe.send("begin")
        self._pipe.recv()

    def end(self) -> Experience:
        self._pipe.send("end")
        experience: Experience = self._pipe.recv()
        return experience

    def close(self) -> None:
        self._process.kill()
        self._process.join()


def acquire(port: int) -> tuple[wire.Client, str]:
    client = wire.Client(port, SESSION_MS, timeout_s=READ_TIMEOUT_S)
    return client, client.create("/lock-", b"x", flags=wire.EPHEMERAL_SEQUENTIAL)


def run(port: int, pipe: Connection) -> None:
    pipe.recv()
    client, lock = acquire(port)
    pipe.send("ready")
    seen, is_connected, began = Experience(), True, time.monotonic()
    while True:
        try:
            if not is_connected:
                resumed = wire.Client(port, SESSION_MS, (client.id, client.password), READ_TIMEOUT_S)
                client, lock = (resumed, lock) if resumed.timeout_ms else acquire(port)
                seen.errors += client is not resumed
                is_connected = True
            client.set(lock, b"x")
        except wire.Refused:
            seen.errors += 1
        except wire.Gone:
            seen.disconnects += is_connected
            is_connected = False
            client.drop()
            if not pipe.poll(RECONNECT_INTERVAL_S):
                continue
        seen.latencies_s.append(time.monotonic() - began)
        if pipe.poll():
            return pipe.send(seen)
        time.sleep(max(began + INTERVAL_S - time.monotonic(), 0))
        began = time.monotonic()
