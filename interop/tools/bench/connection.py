"""A client for load generators. It sends prepared bytes and only counts the replies, which takes little CPU."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable, Iterable
from typing import cast

from harness import wire

Request = tuple[int, bytes]
"""An opcode and a body."""

HEADER = struct.Struct(">iiqi")
"""The length, xid, zxid and error code of a reply."""
EVENT_XID = -1
CONNECT_REPLY_BYTES = 41
BUFFER = bytearray(1 << 18)
"""All connections read into this buffer."""


class Batch:
    """Encoded requests, which can be sent any number of times."""

    def __init__(self, requests: Iterable[Request]) -> None:
        frames = [struct.pack(">iii", 8 + len(body), xid, op) + body for xid, (op, body) in enumerate(requests, 1)]
        self.count, self.data = len(frames), b"".join(frames)


class Connection(asyncio.BufferedProtocol):
    transport: asyncio.Transport

    def __init__(self, timeout_ms: int, session: bytes | None) -> None:
        self._hello = struct.pack(">iqi", 0, 0, timeout_ms) + (session or bytes(8) + wire.buffer(bytes(16))) + b"\0"
        self.session = b""
        """The encoded ID and password, once the handshake is answered."""
        self.sent = self.replies = self.errors = self.events = 0
        self._partial_header = b""
        self._unread_body = 0
        self._changed = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.write(wire.buffer(self._hello))

    def connection_lost(self, exc: Exception | None) -> None:
        self._changed.set()

    def resume_writing(self) -> None:
        self._changed.set()

    def get_buffer(self, sizehint: int) -> memoryview:
        BUFFER[: len(self._partial_header)] = self._partial_header
        return memoryview(BUFFER)[len(self._partial_header) :]

    def buffer_updated(self, nbytes: int) -> None:
        at, end = self._unread_body, len(self._partial_header) + nbytes
        if not self.session and end >= CONNECT_REPLY_BYTES:
            self.session, at = bytes(BUFFER[12:40]), CONNECT_REPLY_BYTES
        while self.session and at + HEADER.size <= end:
            length, xid, _, error = HEADER.unpack_from(BUFFER, at)
            count = alike_frames(at, 4 + length, end)
            if xid == EVENT_XID:
                self.events += count
            elif xid > 0:
                self.replies += count
                # A multi has its error in the body, where the first result has the type -1.
                is_failed_multi = BUFFER.startswith(b"\xff\xff\xff\xff\0", at + HEADER.size, min(end, at + 4 + length))
                self.errors += count if error or is_failed_multi else 0
            at += count * (4 + length)
        self._partial_header, self._unread_body = bytes(BUFFER[at:end]), max(at - end, 0)
        self._changed.set()

    async def until(self, condition: Callable[[], object]) -> None:
        while not condition():
            if self.transport.is_closing():
                raise ConnectionError("the server closed the connection")
            self._changed.clear()
            await self._changed.wait()

    def send(self, batch: Batch) -> None:
        if self.transport.is_closing():
            raise ConnectionError("the server closed the connection")
        self.sent += batch.count
        self.transport.write(batch.data)

    async def run(self, batches: Iterable[Batch], depth: int = 1) -> None:
        """Sends the batches, with up to `depth` of them in flight, and waits for all replies."""
        _, high_water = self.transport.get_write_buffer_limits()
        for batch in batches:
            self.send(batch)
            await self.until(lambda: self._in_flight() <= (depth - 1) * batch.count)
            await self.until(lambda: self.transport.get_write_buffer_size() <= high_water)
        await self.until(lambda: not self._in_flight())

    def _in_flight(self) -> int:
        return self.sent - self.replies + (self._unread_body > 0)


def alike_frames(at: int, size: int, end: int) -> int:
    """Counts the consecutive frames that have the length, the sign of the xid and the error code of the first."""
    count = max((end - at) // size, 1)
    for offset in (2, 3, 4, 19) if count > 1 else ():
        column = BUFFER[at + offset : at + count * size : size]
        count -= len(column.lstrip(column[:1]))
    return count
