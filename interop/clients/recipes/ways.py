"""The ways between parties and servers: each party reaches each server through a port of its own, so that it can be cut off
alone.

    ways.py PARTY:LISTEN=SERVER...       ports of the loopback interface

It reads commands and answers each, and `ready` first, with a line:

    mute PARTY      its connections stay open, and nothing passes: those it has and those that it makes
    stall PARTY     the same, for those that it has
    reset PARTY     ends its connections without a farewell
    heal PARTY      what was held back passes, and all that comes"""

import asyncio
import contextlib
import socket
import struct
import sys
from typing import cast

AT_ONCE = struct.pack("ii", 1, 0)
"""For SO_LINGER: close with a reset."""


class End(asyncio.Protocol):
    """One end of a connection: what it reads goes out at the other."""

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.other: End | None = None
        self.early: list[bytes] = []
        self.waits = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        end = transport.get_extra_info("socket")
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, AT_ONCE)
        for data in self.early:
            self.transport.write(data)
        self.early.clear()

    def data_received(self, data: bytes) -> None:
        other = self.other
        if other is None:
            return
        if other.transport is None:
            other.early.append(data)
        else:
            other.transport.write(data)

    def connection_lost(self, error: Exception | None) -> None:
        if self.other and self.other.transport:
            self.other.transport.abort()

    def hold(self, held: bool) -> None:
        if self.transport is None or self.transport.is_closing() or self.waits == held:
            return
        self.waits = held
        if held:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()


class Way:
    """All connections of one party."""

    def __init__(self) -> None:
        self.ends: set[End] = set()
        self.mute = False

    async def open(self, listen: int, server: int) -> None:
        await asyncio.get_running_loop().create_server(lambda: Entrance(self, server), "127.0.0.1", listen)

    def hold(self, held: bool) -> None:
        for end in list(self.ends):
            end.hold(held)

    def reset(self) -> None:
        for end in list(self.ends):
            if end.transport:
                end.transport.abort()


class Entrance(End):
    """The end at the party."""

    def __init__(self, way: Way, server: int) -> None:
        super().__init__()
        self.way, self.server = way, server

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.way.ends.add(self)
        # Before Python 3.11.4, a pause in this callback has no effect.
        asyncio.get_running_loop().call_soon(lambda: self.hold(self.way.mute))
        self.reaching = asyncio.ensure_future(self.reach())

    async def reach(self) -> None:
        far = End()
        self.other, far.other = far, self
        try:
            await asyncio.get_running_loop().create_connection(lambda: far, "127.0.0.1", self.server)
        except OSError:
            if self.transport:
                self.transport.abort()
            return
        if self.transport and self.transport.is_closing() and far.transport:
            far.transport.abort()
            return
        self.way.ends.add(far)
        far.hold(self.waits)

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self.way.ends -= {self, cast(End, self.other)}


async def main(words: list[str]) -> None:
    ways: dict[str, Way] = {}
    for word in words:
        party, _, ports = word.partition(":")
        listen, _, server = ports.partition("=")
        await ways.setdefault(party, Way()).open(int(listen), int(server))
    print("ready", flush=True)
    while line := await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline):
        command, party = line.split()
        way = ways[party]
        if command == "reset":
            way.reset()
        else:
            way.mute = command == "mute"
            way.hold(command != "heal")
        print("ok", flush=True)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(sys.argv[1:]))
