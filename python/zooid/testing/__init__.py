"""Real servers for tests, standalone or as an ensemble, with fault injection.

    with zooid.testing.Server() as server, server.client() as client:
        client.create("/a")

Each server is a subprocess that exits with its parent. The pytest fixtures are `zooid_server` and `zooid_ensemble`.
"""

from __future__ import annotations

import os
import random
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, TYPE_CHECKING

from .. import _zooid
from ..client import Client

if TYPE_CHECKING:
    from typing import Any, Self

__all__ = ["Ensemble", "Server"]

#: The timeout for starting and stopping, generous enough for a busy machine.
DEADLINE_S = 60.0
#: Below the ephemeral port range.
PORTS = range(24_000, 32_000)

#: The defaults of every server, and the additional ones of an ensemble's members.
SETTINGS: Mapping[str, object] = dict(_zooid.default_settings())
MEMBER_SETTINGS: Mapping[str, object] = dict(_zooid.default_member_settings())

#: Loads the extension alone: importing the package would take longer than starting the server.
_LAUNCH = """\
import sys
from importlib.machinery import ExtensionFileLoader, ModuleSpec
loader = ExtensionFileLoader("_zooid", sys.argv[1])
module = loader.create_module(ModuleSpec("_zooid", loader, origin=sys.argv[1]))
loader.exec_module(module)
try:
    module.serve(sys.argv[2], governed=True, log=sys.argv[3])
except (RuntimeError, ValueError) as error:
    sys.exit(str(error))
"""


class _Port:
    """A loopback port, reserved against other servers started by this module."""

    def __init__(self) -> None:
        while True:
            self.number = random.choice(PORTS)
            # Binding the UDP port of the same number reserves it against other test processes.
            self._mark = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            try:
                self._mark.bind(("127.0.0.1", self.number))
                with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as free:
                    free.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    free.bind(("127.0.0.1", self.number))
                return
            except OSError:
                self._mark.close()

    def free(self) -> None:
        self._mark.close()


class Server:
    """A standalone server on a free loopback port. Closing it deletes its data."""

    def __init__(self, settings: Mapping[str, object] | None = None, *, log: str = "warn") -> None:
        """`settings` are `zoo.cfg` keys, such as `{"tickTime": 100}`."""
        self._port = _Port()
        self._files = tempfile.TemporaryDirectory(prefix="zooid-test-")
        self._settings: dict[str, object] = {**SETTINGS, **(settings or {})}
        self._log_level = log
        self._process: subprocess.Popen[bytes] | None = None
        self._clients: list[Client] = []
        #: `host:port` for clients.
        self.address = f"127.0.0.1:{self._port.number}"
        #: The directory with its configuration, data and log.
        self.directory = Path(self._files.name)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Server {self.address}>"

    @property
    def pid(self) -> int | None:
        """The process ID, or None while the server is stopped."""
        return None if self._process is None else self._process.pid

    @property
    def log(self) -> str:
        """The server's log output."""
        path = self.directory / "server.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def client(self, **options: Any) -> Client:
        """Return a new client, which is closed with the server."""
        client = Client(self.address, **options)
        self._clients.append(client)
        return client

    def start(self) -> None:
        """Start the server with its existing data."""
        self._spawn()
        self._wait()

    def stop(self) -> None:
        """Shut the server down gracefully, with SIGTERM."""
        self._end(signal.SIGTERM)

    def kill(self) -> None:
        """Simulate a crash, with SIGKILL."""
        self._end(signal.SIGKILL)

    def restart(self) -> None:
        """Kill the server if it is running, then start it."""
        self.kill()
        self.start()

    def freeze(self) -> None:
        """Pause the process with SIGSTOP. Its connections stay open."""
        self._signal(signal.SIGSTOP)
        process = self._process
        assert process is not None
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def thaw(self) -> None:
        """Resume a frozen server."""
        self._signal(signal.SIGCONT)

    def cut_off(self) -> None:
        """Simulate a network partition by dropping all traffic to and from the server."""
        self._say(b"cut\n")

    def heal(self) -> None:
        """End the partition. Connections that lost data are closed."""
        self._say(b"heal\n")

    def close(self) -> None:
        """Kill the server, close its clients and delete its data."""
        # Kill it first: closing a client would wait for a frozen or partitioned server.
        self.kill()
        for client in self._clients:
            client.close()
        self._clients.clear()
        self._port.free()
        self._files.cleanup()

    def _spawn(self) -> None:
        if self._process is not None:
            return
        config = self.directory / "zoo.cfg"
        lines = {"dataDir": self.directory / "data", "clientPort": self._port.number, **self._settings}
        text = "".join(f"{key}={value}\n" for key, value in lines.items())
        # The server reads ISO 8859-1, and any other character as the escapes of its UTF-16 units.
        config.write_text(
            "".join(c if c.isascii() else "\\u" + c.encode("utf-16-be").hex(" ", 2).replace(" ", "\\u") for c in text)
        )
        log: IO[bytes]
        with open(self.directory / "server.log", "ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-I", "-S", "-c", _LAUNCH, _zooid.__file__, str(config), self._log_level],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                bufsize=0,
            )

    def _wait(self) -> None:
        """Wait until the client port accepts connections."""
        end = time.monotonic() + DEADLINE_S
        while True:
            with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
                if probe.connect_ex(("127.0.0.1", self._port.number)) == 0:
                    return
            if self._process is None or self._process.poll() is not None:
                raise RuntimeError(f"the server did not start: {self.log.strip()}")
            if time.monotonic() > end:
                raise TimeoutError(f"the server did not start in {DEADLINE_S:.0f} s: {self.log.strip()}")
            time.sleep(0.001)

    def _signal(self, number: signal.Signals) -> None:
        if self._process is None:
            raise RuntimeError(f"{self!r} is not running")
        os.kill(self._process.pid, number)

    def _say(self, line: bytes) -> None:
        if self._process is None or self._process.stdin is None or self._process.stdout is None:
            raise RuntimeError(f"{self!r} is not running")
        self._process.stdin.write(line)
        if not self._process.stdout.readline():
            raise RuntimeError(f"{self!r} has exited: {self.log.strip()}")

    def _end(self, number: signal.Signals) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        process.send_signal(number)
        process.wait(DEADLINE_S)
        for pipe in (process.stdin, process.stdout):
            if pipe is not None:
                pipe.close()


class Ensemble:
    """A local ensemble whose members can be killed, frozen, partitioned and restarted."""

    def __init__(self, size: int = 3, settings: Mapping[str, object] | None = None, *, log: str = "warn") -> None:
        self.members = [Server({**MEMBER_SETTINGS, **(settings or {})}, log=log) for _ in range(size)]
        self._ports = [(_Port(), _Port()) for _ in self.members]
        self._clients: list[Client] = []
        #: The connection string with all members.
        self.address = ",".join(member.address for member in self.members)
        servers = {
            f"server.{number}": f"127.0.0.1:{quorum.number}:{election.number}"
            for number, (quorum, election) in enumerate(self._ports, 1)
        }
        for number, member in enumerate(self.members, 1):
            member._settings.update(servers)
            (member.directory / "data").mkdir()
            (member.directory / "data" / "myid").write_text(f"{number}\n")

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Server]:
        return iter(self.members)

    def __getitem__(self, index: int) -> Server:
        return self.members[index]

    def start(self) -> None:
        """Start the stopped members and wait until the ensemble serves clients."""
        for member in self.members:
            member._spawn()
        with Client(self.address, connect_timeout=DEADLINE_S):
            pass

    def client(self, **options: Any) -> Client:
        """Return a new client of all members, which is closed with the ensemble."""
        client = Client(self.address, **options)
        self._clients.append(client)
        return client

    @property
    def leader(self) -> Server:
        """The current leader. Waits until one is elected."""
        end = time.monotonic() + DEADLINE_S
        while time.monotonic() < end:
            for member in self.members:
                if "Mode: leader" in _ask(member, b"srvr"):
                    return member
            time.sleep(0.01)
        raise TimeoutError(f"no leader was elected within {DEADLINE_S:.0f} s")

    @property
    def followers(self) -> list[Server]:
        """All members except the leader."""
        leader = self.leader
        return [member for member in self.members if member is not leader]

    def close(self) -> None:
        """Kill the members, close the clients and delete the data."""
        for member in self.members:
            member.kill()
        for client in self._clients:
            client.close()
        self._clients.clear()
        for member in self.members:
            member.close()
        for ports in self._ports:
            for port in ports:
                port.free()


def _ask(member: Server, word: bytes) -> str:
    """Return the response to a four-letter word, or an empty string if there is none."""
    if member.pid is None:
        return ""
    answer = b""
    try:
        with socket.create_connection(("127.0.0.1", member._port.number), timeout=0.5) as link:
            link.sendall(word)
            while part := link.recv(4096):
                answer += part
    except OSError:
        pass
    return answer.decode(errors="replace")
