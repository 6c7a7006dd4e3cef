"""Runs the workload that libraries.py describes with kazoo."""

import itertools
import os
import sys
import time

from kazoo.client import KazooClient
from kazoo.interfaces import IAsyncResult

BATCH = 8
PAUSE_S = 0.1


def report(*words: object) -> None:
    """Writes one line atomically, because several threads report."""
    os.write(1, " ".join(map(str, words)).encode() + b"\n")


def main(server: str, timeout_ms: str, counter: str, signal: str) -> None:
    client = KazooClient(server, timeout=int(timeout_ms) / 1000)
    client.start(timeout=int(timeout_ms) / 1000)
    client.add_listener(lambda state: report("state", state))

    def watch(path: str) -> None:
        def on_read(result: IAsyncResult) -> None:
            if result.successful():
                report("watch", path, result.value.version)
            else:
                report("error", repr(result.exception))

        client.exists_async(path, lambda _: watch(path)).rawlink(on_read)

    watch(counter)
    watch(signal)
    for first in itertools.count(0, BATCH):
        versions = range(first, first + BATCH)
        for reply in [client.set_async(counter, b"", -1 if version % 2 else version) for version in versions]:
            report("write", reply.get().version)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
