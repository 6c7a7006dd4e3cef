"""A client that keeps reading survives a burst of output."""

import struct

from harness import wire
from harness.expect import same
from harness.server import Server

ADD_WATCH, RECURSIVE = 106, 1


def test_events_of_one_transaction_exceed_the_session_limit(folder):
    with Server(folder, properties=["-Dzookeeper.waitingBytes.session=1048576"]) as server:
        owner, watcher = server.client(), server.client()
        owner.pipeline((wire.CREATE, wire.create(f"/{number:01000}", flags=wire.EPHEMERAL)) for number in range(1500))
        watcher.call(ADD_WATCH, wire.buffer("/") + struct.pack(">i", RECURSIVE))
        owner.close()
        watcher.ping()
        same(len(watcher.events), 1500, "the number of events")
