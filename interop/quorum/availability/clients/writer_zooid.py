"""Runs the workload that libraries.py describes with Zooid's client, through its Python package."""

import itertools
import os
import sys
import threading
import time

from zooid import Client

BATCH = 8
PAUSE_S = 0.1


def report(*words: object) -> None:
    """Writes one line atomically, because several threads report."""
    os.write(1, " ".join(map(str, words)).encode() + b"\n")


def main(server: str, timeout_ms: str, counter: str, signal: str) -> None:
    client = Client(server, session_timeout=int(timeout_ms) / 1000, connect_timeout=int(timeout_ms) / 1000)
    states = client.states()

    def report_states() -> None:
        for state in states:
            report("state", state)

    def watch(path: str) -> None:
        for _, stat in client.follow(path):
            report("watch", path, stat.version)

    threading.Thread(target=report_states, daemon=True).start()
    for path in (counter, signal):
        threading.Thread(target=watch, args=(path,), daemon=True).start()
    for first in itertools.count(0, BATCH):
        versions = range(first, first + BATCH)
        for reply in [client.submit(client.set, counter, b"", None if version % 2 else version) for version in versions]:
            report("write", reply.result().version)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
