"""A proxy that injects faults, and a mounted subtree."""

import contextlib
import errno
import itertools
import os
import socket
import struct
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import wire
from harness.expect import DEADLINE_S, Failure, eventually, require, same
from harness.plugin import java_mark
from harness.process import Process
from harness.server import KIND, ZOOID, Server

Acl = list[tuple[int, str, str]]
READ, DELETE, ADMIN, ALL = 1, 8, 16, 31
SESSION_TIMEOUT_MS = 600_000
CREDENTIALS = "bob:secret"
CREATOR: Acl = [(ALL, "auth", "")]
"""Grants access only to `CREDENTIALS`."""


def has_fuse() -> bool:
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError:
        return False
    return True


MARKS = [pytest.mark.namespaces("--mount"), pytest.mark.skipif(not has_fuse(), reason="needs root and /dev/fuse")]
server_independent = pytest.mark.parametrize("kind", [pytest.param(KIND, marks=java_mark(KIND))])
"""The test is not repeated against Apache ZooKeeper."""


@contextlib.contextmanager
def fails(code: int) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        same(errno.errorcode[error.errno or 0], errno.errorcode[code], "errno")
    else:
        raise Failure(f"succeeded instead of failing with {errno.errorcode[code]}")


def create_server(folder: str, kind: str) -> Server:
    """A standalone server that enforces quotas."""
    settings = {"clientPortAddress": None, "maxSessionTimeout": SESSION_TIMEOUT_MS, "enforceQuota": "true", "forceSync": "no"}
    return Server(folder, kind, settings, flags=["-Xmx512m"])


class Proxy:
    """Forwards one client's frames to a server."""

    def __init__(self, server_port: int) -> None:
        self.server_port = server_port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.session = (0, b"")
        self.is_blocked = False
        self.on_multi: Callable[[Callable[[], None]], None] | None = None
        """Called instead of forwarding the next multi, with a function that executes it. The connection then closes."""
        self.on_exists: Callable[[], None] = lambda: None
        self.clients: list[socket.socket] = []
        self.lock = threading.Lock()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                with self.lock:
                    if self.is_blocked:
                        client.close()
                        continue
                    self.clients.append(client)
                threading.Thread(target=self.forward, args=(client,), daemon=True).start()

    def forward(self, client: socket.socket) -> None:
        server = socket.create_connection(("127.0.0.1", self.server_port))
        withheld: list[bytes] = []
        executed = threading.Event()

        def frames(source: socket.socket) -> Iterator[tuple[bytes, bytes]]:
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with source.makefile("rb") as reader:
                while len(head := reader.read(4)) == 4:
                    yield head, reader.read(int.from_bytes(head, "big"))

        def replies() -> None:
            with contextlib.suppress(OSError):
                for number, (head, frame) in enumerate(frames(server)):
                    if number == 0:
                        self.session = (struct.unpack_from(">q", frame, 8)[0], frame[20:36])
                    if frame[:4] in withheld:
                        executed.set()
                    elif not withheld:
                        client.sendall(head + frame)
            disconnect(client)

        def execute(request: bytes) -> None:
            withheld.append(request[4:8])
            server.sendall(request)
            executed.wait(DEADLINE_S)

        threading.Thread(target=replies, daemon=True).start()
        with contextlib.suppress(OSError):
            for number, (head, frame) in enumerate(frames(client)):
                if number and self.on_multi and struct.unpack_from(">i", frame, 4)[0] == wire.MULTI:
                    action, self.on_multi = self.on_multi, None
                    action(lambda request=head + frame: execute(request))
                    break
                if number and struct.unpack_from(">i", frame, 4)[0] == wire.EXISTS:
                    self.on_exists()
                server.sendall(head + frame)
        disconnect(client)
        disconnect(server)

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        with self.lock:
            self.is_blocked = True
            for client in self.clients:
                disconnect(client)
        yield
        self.is_blocked = False

    @contextlib.contextmanager
    def withheld_request(self) -> Iterator[threading.Event]:
        """Stops forwarding at the next `exists` request, and sets the event."""
        received, released = threading.Event(), threading.Event()

        def withhold() -> None:
            received.set()
            released.wait()

        self.on_exists = withhold
        try:
            yield received
        finally:
            released.set()

    def expire_session(self) -> None:
        wire.Client(self.server_port, session=self.session, timeout_s=DEADLINE_S).close()


def disconnect(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Mount(Process):
    """A new subtree, a mount point for it, and a client. Node names are relative to the subtree."""

    numbers = itertools.count()

    def __init__(self, port: int, base: Path) -> None:
        self.port, self.root = port, f"/test{next(self.numbers)}"
        self.outside = base / self.root[1:]
        self.directory = self.outside / "mount point"
        self.directory.mkdir(parents=True)
        super().__init__(str(self.outside))
        self.connect(port)
        self.client.create(self.root)

    def connect(self, port: int) -> None:
        self.client = wire.Session(port, SESSION_TIMEOUT_MS, timeout_s=DEADLINE_S)
        self.client.auth("digest", CREDENTIALS)

    def __truediv__(self, name: str) -> Path:
        return self.directory / name

    def command(self, *options: str, servers: str = "") -> list[str]:
        if "--io-timeout" not in options:
            options += ("--io-timeout", f"{DEADLINE_S}s")
        return [ZOOID, "mount", self.root, str(self.directory), "--server", servers or f"127.0.0.1:{self.port}",
                "--session-timeout", f"{DEADLINE_S}s", *options]

    def start(self, *options: str, servers: str = "") -> None:
        Path(self.log_file).write_bytes(b"")
        self.launch(self.command(*options, servers=servers), stdout=subprocess.DEVNULL)
        eventually(lambda: self.ended() or "watching for changes" in self.log(), "mounted")
        same(self.child.poll(), None, "exit code")

    def start_with_proxy(self, *options: str) -> Proxy:
        proxy = Proxy(self.port)
        self.start(*options, servers=f"127.0.0.1:{proxy.port}")
        return proxy

    def is_mounted(self) -> bool:
        return str(self.directory).replace(" ", "\\040") in Path("/proc/self/mounts").read_text()

    def wait(self) -> int:
        code = self.child.wait(DEADLINE_S)
        self.process = None
        return code

    def unmount(self) -> None:
        if self.process:
            same(self.stop(), 0, f"exit code after SIGTERM ({self.log_tail()})")
        require(not self.is_mounted(), "the directory is still mounted")

    def shell(self, script: str, *, succeeds: bool = True) -> str:
        """Runs a script in the mount. Returns its standard output, or its standard error if it must fail."""
        environment = {**os.environ, "LC_ALL": "C", "OUTSIDE": str(self.outside), "HOME": str(self.outside)}
        # With `cwd=`, Python before 3.11.5 blocks the proxy's threads while the child waits for the mount.
        done = subprocess.run(["env", "-C", self.directory, "bash", "-ec", script], env=environment, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=DEADLINE_S)
        require((done.returncode == 0) == succeeds, f"{script}: exit code {done.returncode}: {done.stdout}{done.stderr}")
        # `close` does not wait for the release of a file, but the mount handles it before this request.
        os.statvfs(self.directory)
        return done.stdout if succeeds else done.stderr

    def node(self, name: str) -> str:
        return f"{self.root}/{name}".rstrip("/")

    def create(self, name: str, data: bytes | None = b"", acl: Acl = wire.OPEN, flags: int = 0) -> None:
        self.client.create(self.node(name), data, acl, flags)

    def set(self, name: str, data: bytes) -> None:
        self.client.set(self.node(name), data)

    def delete(self, name: str) -> None:
        self.client.delete(self.node(name))

    def get(self, name: str) -> tuple[bytes, int]:
        """Returns the data and the version."""
        data, stat = self.client.read(self.node(name))
        return data, stat["version"]

    def stat(self, name: str) -> dict[str, int]:
        return self.client.exists(self.node(name))

    def children(self, name: str = "") -> list[str]:
        return self.client.children(self.node(name))

    def schemes(self, name: str) -> list[str]:
        """Returns the schemes of a node's ACL."""
        reply = self.client.call(wire.GET_ACL, wire.buffer(self.node(name)))
        return [(reply.int(), reply.text(), reply.text())[1] for _ in range(reply.int())]
