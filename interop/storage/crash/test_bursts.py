"""The limit on queued output spares a client that keeps reading, and disconnects one that does not."""

import struct

from harness import wire
from harness.expect import eventually, same
from harness.plugin import zooid_only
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


@zooid_only
def test_the_session_limit_applies_once_the_socket_is_full(folder):
    with Server(folder, properties=["-Dzookeeper.waitingBytes.session=1048576"]) as server:
        writer, stalled = server.client(), server.client()
        path = writer.create("/" + "n" * 200_000)
        stalled.call(ADD_WATCH, wire.buffer("/") + struct.pack(">i", RECURSIVE))

        def is_disconnected():
            writer.set(path, b"")
            return "the client is not reading" in server.log()
        eventually(is_disconnected, "the stalled client is disconnected")
        same(server.log().count("setting=waitingBytes.session"), 1, "disconnects for the session limit")
