"""Holds the sessions that holders.py describes with kazoo."""

import sys
import threading
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from writer_kazoo import report

PAUSE_S = 0.25
STATES = {KazooState.CONNECTED: "connected", KazooState.SUSPENDED: "disconnected", KazooState.LOST: "expired"}


def work(client: KazooClient, name: str, writes: bool) -> None:
    while True:
        time.sleep(PAUSE_S)
        start = time.monotonic()
        try:
            if writes:
                client.set("/", b"")
            else:
                client.exists("/")
                report(name, "read", int((time.monotonic() - start) * 1000))
        except KazooException as error:
            print(name, repr(error), file=sys.stderr)


def hold(name: str, server: str, timeout_ms: str, activity: str, scope: str) -> None:
    # The other libraries retry about once per second. Kazoo's default backoff can outlast a session.
    client = KazooClient(server, timeout=int(timeout_ms) / 1000, connection_retry={"max_tries": -1, "max_delay": 1})
    client.add_listener(lambda state: report(name, STATES[state]))
    client.start(timeout=None)
    if scope == "global":
        client.create("/" + name, ephemeral=True)
    report(name, "ready")
    if activity != "idle":
        threading.Thread(target=work, args=(client, name, activity == "write"), daemon=True).start()


if __name__ == "__main__":
    for session in sys.argv[1:]:
        hold(*session.split(","))
    threading.Event().wait()
