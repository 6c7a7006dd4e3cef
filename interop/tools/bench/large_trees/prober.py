"""Finds the longest small read and write in a window of time. Each has its own process and session, so neither waits for the other."""

import multiprocessing
import time
from multiprocessing.connection import Connection

from harness import wire
from harness.expect import require

from .dataset import PROBE_PATH
from .servers import SESSION_MS, TIMEOUT_S

INTERVAL_S = 0.002
"""The pause between requests, and therefore the most by which a stall is understated."""
REQUESTS = {"read": (wire.GET, wire.reading(PROBE_PATH)), "write": (wire.SET, wire.set_data(PROBE_PATH, b"x"))}


class Prober:
    """Sends one kind of request between `begin` and `end`. It can start before its server."""

    def __init__(self, port: int, kind: str) -> None:
        self.kind = kind
        context = multiprocessing.get_context("spawn")
        self._pipe, theirs = context.Pipe()
        self._process = context.Process(target=probe, args=(port, kind, theirs), daemon=True)
        self._process.start()
        theirs.close()
        self._receive()

    def begin(self) -> None:
        self._pipe.send(None)
        self._receive()

    def end(self) -> float:
        """Returns the longest latency, in seconds."""
        self._pipe.send(None)
        return self._receive()

    def close(self) -> None:
        self._process.kill()
        self._process.join()

    def _receive(self) -> float:
        require(self._pipe.poll(TIMEOUT_S), f"the {self.kind} prober does not respond")
        return float(self._pipe.recv())


def probe(port: int, kind: str, pipe: Connection) -> None:
    """A failed request ends the process, and so fails the measurement."""
    pipe.send(0)
    pipe.poll(None)
    client = wire.Client(port, SESSION_MS, timeout_s=TIMEOUT_S)
    # The first write creates a log file.
    client.call(*REQUESTS[kind])
    while True:
        pipe.recv()
        pipe.send(0)
        longest_s = 0.0
        while True:
            start = time.monotonic()
            client.call(*REQUESTS[kind])
            longest_s = max(longest_s, time.monotonic() - start)
            if pipe.poll(INTERVAL_S):
                break
        pipe.recv()
        pipe.send(longest_s)
