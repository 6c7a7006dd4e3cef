"""A raw client. It can pipeline requests, and never retries or hides an error."""

import itertools
import socket
import ssl
import struct
import threading
from collections.abc import Iterable

from .expect import eventually

CREATE, DELETE, EXISTS, GET, SET, GET_ACL, SET_ACL, SYNC = 1, 2, 3, 4, 5, 6, 7, 9
PING, CHILDREN, CHECK, MULTI, CREATE2, CONTAINER, TTL = 11, 12, 13, 14, 15, 19, 21
AUTH, CLOSE = 100, -11
PINGED = -2
"""The number of each answer to a ping."""

PERSISTENT, EPHEMERAL, SEQUENTIAL, EPHEMERAL_SEQUENTIAL, AS_CONTAINER, WITH_TTL = 0, 1, 2, 3, 4, 5

OPEN = [(31, "world", "anyone")]

Stat = tuple[int, ...]
STAT = struct.Struct(">qqqqiiiqiiq")
STAT_FIELDS = ("czxid", "mzxid", "ctime", "mtime", "version", "cversion", "aversion", "ephemeralOwner", "dataLength",
               "numChildren", "pzxid")


def buffer(data: str | bytes | None) -> bytes:
    if data is None:
        return struct.pack(">i", -1)
    if isinstance(data, str):
        data = data.encode()
    return struct.pack(">i", len(data)) + data


def acl_list(acl):
    return struct.pack(">i", len(acl)) + b"".join(
        struct.pack(">i", perms) + buffer(scheme) + buffer(name) for perms, scheme, name in acl)


def create(path: str, data: bytes | None = b"", acl: list[tuple[int, str, str]] = OPEN, flags: int = PERSISTENT) -> bytes:
    return buffer(path) + buffer(data) + acl_list(acl) + struct.pack(">i", flags)


def create_ttl(path: str, data: bytes | None, acl: list[tuple[int, str, str]], ttl_ms: int) -> bytes:
    return create(path, data, acl, WITH_TTL) + struct.pack(">q", ttl_ms)


def versioned(path: str, version: int = -1) -> bytes:
    return buffer(path) + struct.pack(">i", version)


def set_data(path: str, data: bytes | None, version: int = -1) -> bytes:
    return buffer(path) + buffer(data) + struct.pack(">i", version)


def set_acl(path, acl, version=-1):
    return buffer(path) + acl_list(acl) + struct.pack(">i", version)


def reading(path: str) -> bytes:
    return buffer(path) + b"\0"


def multi(parts: Iterable[tuple[int, bytes]]) -> bytes:
    head = struct.Struct(">i?i")
    return b"".join(head.pack(op, False, -1) + body for op, body in parts) + head.pack(-1, True, -1)


def multi_errors(reply: "Reply") -> list[int]:
    """The code of each operation of a failed multi, or nothing if it has succeeded."""
    body = bytes(reply._rest)
    if struct.unpack_from(">i?", body) != (-1, False):
        return []
    return [code for *_, code in struct.iter_unpack(">i?ii", body[:-9])]


class Gone(Exception):
    """The server closed the connection, or did not take it."""


class Refused(Exception):
    """The server answered with an error code."""

    def __init__(self, code):
        super().__init__("error %d" % code)
        self.code = code


class Reply:
    """One answer: its zxid, its error code, a cursor in its body."""

    def __init__(self, frame):
        self.xid, self.zxid, self.code = struct.unpack_from(">iqi", frame)
        self._rest = memoryview(frame)[16:]

    def take(self, count):
        taken, self._rest = bytes(self._rest[:count]), self._rest[count:]
        return taken

    def int(self):
        return struct.unpack(">i", self.take(4))[0]

    def buffer(self) -> bytes | None:
        length = self.int()
        return None if length < 0 else self.take(length)

    def text(self):
        return self.buffer().decode()

    def stat(self) -> Stat:
        return STAT.unpack(self.take(STAT.size))

    def acl(self):
        return [(self.int(), self.text(), self.text()) for _ in range(self.int())]

    def names(self):
        return [self.text() for _ in range(self.int())]


CONNECTIONS = itertools.count(1)


def first_xid(session):
    """Behind which number a connection counts its requests. Libraries go on counting when a client object connects
    again, and so must a session that was elsewhere before: else a server of Java takes a write of the old connection,
    when it is committed, for the request of the new one with that number, and may end for it ("Committed proposal cached
    out of order")."""
    return next(CONNECTIONS) % 0x7fff << 16 if session[0] else 0


class Client:
    """One session on one connection."""

    tls: ssl.SSLContext | None = None
    """Set if the servers require TLS."""

    def __init__(self, port: int, timeout_ms=600_000, session=(0, bytes(16)), timeout_s=30, read_only=False,
                 host="127.0.0.1", handshake_s=None):
        self._lock = threading.Lock()
        self._xid = first_xid(session)
        try:
            self.socket = socket.create_connection((host, port), timeout=min(timeout_s, handshake_s or timeout_s))
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self.tls:
                self.socket = self.tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
            self._from = self.socket.makefile("rb")
            hello = struct.pack(">iqiq", 0, 0, timeout_ms, session[0]) + buffer(session[1]) + (b"\1" if read_only else b"\0")
            self.socket.sendall(buffer(hello))
            frame = self._frame()
            self.socket.settimeout(timeout_s)
        except OSError as error:
            raise Gone(str(error)) from error
        _, self.timeout_ms, self.id = struct.unpack_from(">iiq", frame)
        self.password = frame[20:36]
        self.is_read_only = frame[36:] == b"\1"

    def _frame(self):
        head = self._from.read(4)
        if len(head) < 4:
            raise Gone("closed")
        length = struct.unpack(">i", head)[0]
        frame = self._from.read(length)
        if len(frame) < length:
            raise Gone("closed in the middle of a frame")
        return frame

    def send(self, op: int, body=b"", xid=None):
        if xid is None:
            self._xid += 1
            xid = self._xid
        try:
            self.socket.sendall(buffer(struct.pack(">ii", xid, op) + body))
        except OSError as error:
            raise Gone(str(error)) from error

    def receive(self) -> Reply:
        try:
            return Reply(self._frame())
        except OSError as error:
            raise Gone(str(error)) from error

    def call(self, op: int, body=b"", xid=None):
        """Sends a request and returns its reply; an error code is raised."""
        self.send(op, body, xid)
        reply = self.receive()
        while reply.xid == PINGED and op != PING:
            # The reply to an earlier ping, or an unrequested one of Zooid 0.1.1.
            reply = self.receive()
        if reply.code != 0:
            raise Refused(reply.code)
        return reply

    def pipeline(self, requests: Iterable[tuple[int, bytes]], window=64) -> list[Reply]:
        """Replies of (op, body) pairs, with up to `window` of them under way."""
        requests = list(requests)
        replies, sent = [], 0
        while len(replies) < len(requests):
            while sent < len(requests) and sent - len(replies) < window:
                self.send(*requests[sent])
                sent += 1
            replies.append(self.receive())
        return replies

    def auth(self, scheme, name):
        self.call(AUTH, struct.pack(">i", 0) + buffer(scheme) + buffer(name), xid=-4)

    def create(self, path: str, data=b"", acl=OPEN, flags=PERSISTENT) -> str:
        return self.call(CREATE, create(path, data, acl, flags)).text()

    def get(self, path):
        return self.call(GET, reading(path)).buffer()

    def set(self, path: str, data: bytes | None) -> None:
        self.call(SET, set_data(path, data))

    def close(self) -> None:
        """Ends the session."""
        self.call(CLOSE)
        self.drop()

    def cut(self):
        """Ends the connection under a thread that uses it."""
        # An `SSLSocket` has a `shutdown` of its own, and would go on in plain text.
        socket.socket.shutdown(self.socket, socket.SHUT_RDWR)

    def drop(self) -> None:
        """Leaves the session to its timeout, as a killed client does."""
        self._from.close()
        self.socket.close()


class Event(tuple):
    """(type, state, path) of a watch."""


class Session(Client):
    """A session whose events are kept in order; `call` gives replies only."""

    def __init__(self, port: int, *words, **options):
        self.events = []
        self.port = port
        super().__init__(port, *words, **options)

    def receive(self) -> Reply:
        while True:
            reply = super().receive()
            if reply.xid != -1:
                return reply
            self.events.append(Event((reply.int(), reply.int(), reply.text())))

    def ping(self):
        self.send(PING, xid=-2)
        self.receive()

    def sync(self, path="/"):
        self.call(SYNC, buffer(path))

    def exists(self, path: str, watch: bool = False) -> dict[str, int] | None:
        """The stat, None without the node."""
        self.send(EXISTS, buffer(path) + (b"\1" if watch else b"\0"))
        reply = self.receive()
        if reply.code == -101:
            return None
        if reply.code:
            raise Refused(reply.code)
        return dict(zip(STAT_FIELDS, reply.stat()))

    def read(self, path: str, watch: bool = False) -> tuple[bytes | None, dict[str, int]]:
        """Data and stat."""
        reply = self.call(GET, buffer(path) + (b"\1" if watch else b"\0"))
        return reply.buffer(), dict(zip(STAT_FIELDS, reply.stat()))

    def children(self, path: str, watch: bool = False) -> list[str]:
        return sorted(self.call(CHILDREN, buffer(path) + (b"\1" if watch else b"\0")).names())

    def delete(self, path, version=-1):
        self.call(DELETE, versioned(path, version))

    def await_events(self, count):
        """The first `count` events, which are taken."""
        def there():
            self.ping()
            return len(self.events) >= count
        eventually(there, lambda: "%d events, there are %r" % (count, self.events))
        taken, self.events = self.events[:count], self.events[count:]
        return taken


def word(port, text, timeout_s=10):
    """The answer to a four-letter word."""
    with socket.create_connection(("127.0.0.1", port), timeout=timeout_s) as to:
        to.sendall(text.encode())
        answer = b""
        while chunk := to.recv(65536):
            answer += chunk
    return answer.decode(errors="replace")
