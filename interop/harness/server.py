"""One Zooid or Apache ZooKeeper server, standalone or as a member of an ensemble."""

from __future__ import annotations

import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

from . import wire
from .expect import DEADLINE_S, HERE, eventually, free_ports
from .process import Process

REPO = os.path.dirname(os.path.dirname(HERE))
INTEROP_OUT = os.environ["INTEROP_OUT"]
ZOOID = os.environ["ZOOID"]

AGAINST_JAVA = os.environ["SERVER"] == "java"
"""Set when a suite is validated against Apache ZooKeeper."""
KIND = "j" if AGAINST_JAVA else "z"
"""The kind of the server under test: `z` is Zooid, and the keys of `RELEASES` are Apache ZooKeeper."""

REFERENCE = os.environ["REFERENCE"]
"""The release of Apache ZooKeeper that suites compare Zooid with."""
RELEASES = {"j": REFERENCE, "8": "3.8.6", "x": "3.10.0"}
ORACLE = os.path.join(INTEROP_OUT, "oracle", "lib")
"""The libraries of the default release. The suites' Java clients use them with any `REFERENCE`."""
QUICK = "@" + os.path.join(HERE, "quick.jvm")
LOGBACK = os.path.join(HERE, "logback.xml")

SESSION_MS = 120_000
"""The timeout of sessions that must not expire during a test."""
JAVA_HANDSHAKE_S = 20
"""A Java member never answers a connection that it accepts while losing its leader, so real clients also abandon a
handshake. Zooid gets no such allowance."""

Settings = Mapping[str, object]
"""Keys of zoo.cfg. The value `None` omits a key."""


def installed_library(kind: str) -> str:
    """Returns the directory of a release of Apache ZooKeeper, and installs it at its first use."""
    release, folder = RELEASES[kind], os.path.dirname(ORACLE)
    if release != os.environ["DEFAULT_REFERENCE"]:
        folder = os.path.join(folder, release)
    if not os.path.exists(os.path.join(folder, "installed")):
        subprocess.run([os.path.join(HERE, "oracle", "install"), release], check=True)
    return os.path.join(folder, "lib")


def java_command(lib: str, flags: Sequence[str], *arguments: str) -> list[str]:
    """Runs a class of Apache ZooKeeper in a JVM that is tuned for startup time. A later flag overrides an earlier one."""
    return [
        *("java", "-Xmx256m", QUICK, f"-XX:SharedArchiveFile={lib}.jsa"),
        # Zooid also logs in UTC.
        *("-Duser.timezone=UTC", "-Dlogback.configurationFile=" + LOGBACK),
        *(*flags, "-cp", f"{lib}/*:{lib}", *arguments),
    ]


@dataclass
class HttpReply:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Server(Process):
    """A server with its own directory and ports. Changes to its attributes take effect at the next start."""

    def __init__(
        self,
        folder: str,
        kind: str = KIND,
        settings: Settings | None = None,
        *,
        sid: int | None = None,
        observer: bool = False,
        host: str = "127.0.0.1",
        ports: Sequence[int] | None = None,
        data: str | None = None,
        properties: Sequence[str] = (),
        flags: Sequence[str] = (),
        admin: bool = False,
    ) -> None:
        super().__init__(folder)
        self.kind, self.sid, self.observer, self.host = kind, sid, observer, host
        self.port, self.quorum_port, self.election_port, self.admin_port = ports or free_ports(4)
        self.data = data or os.path.join(folder, "data")
        self.settings: dict[str, object] = dict(settings or {})
        """Overrides `default_settings`."""
        self.admin = admin
        """Enables the HTTP port."""
        self.properties = list(properties)
        """`-D` options for either implementation."""
        self.flags = list(flags)
        """JVM options, which Zooid does not get."""
        self.tuned_for_startup = True
        """Benchmarks clear this, so that the JVM gets only `properties` and `flags`."""
        self.environment: dict[str, str] = {}
        self.prefix: list[str] = []
        """A command that runs the server, such as `ip netns exec NAME`."""
        self.binary = ZOOID
        self.library: str | None = None
        """The directory of another release of Apache ZooKeeper."""
        self.peer_host = host
        """The host in this member's `server.N` line."""
        self.tls: ssl.SSLContext | None = None
        """The client context for four-letter words, if `port` requires TLS."""
        self.word_timeout_s: float = 2
        """Short, so that polling passes over a paused server. Raise it where a test needs the reply to every word."""
        self.client_port_in_line = False
        """Appends the client address to the `server.N` line, as dynamic configurations do."""
        os.makedirs(folder, exist_ok=True)
        if sid is not None:
            os.makedirs(self.data, exist_ok=True)
            with open(os.path.join(self.data, "myid"), "w") as file:
                file.write(f"{sid}\n")

    def __repr__(self) -> str:
        return f"{self.kind}:{self.port}" if self.sid is None else f"{self.kind}{self.sid}"

    def __enter__(self) -> Self:
        """Starts a standalone server and waits until it serves."""
        try:
            return self.start().wait_ready()
        except BaseException:
            self.kill()
            raise

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def is_java(self) -> bool:
        return self.kind != "z"

    @property
    def config(self) -> str:
        return os.path.join(self.folder, "zoo.cfg")

    @property
    def address(self) -> tuple[str, int]:
        return self.host, self.port

    @property
    def connect_string(self) -> str:
        return f"{self.host}:{self.port}"

    def may_keep_uncommitted(self) -> bool:
        """Java can write an unacknowledged transaction to a snapshot during an election, and restore it from there after
        its log was truncated (ZOOKEEPER-1549). Tests therefore keep the quorum under load while such a member runs."""
        return self.is_java

    def default_settings(self) -> dict[str, object]:
        return {
            "tickTime": 2000,
            "dataDir": self.data,
            "clientPort": self.port,
            "clientPortAddress": self.host,
            "maxClientCnxns": 0,
            "4lw.commands.whitelist": "*",
            "admin.enableServer": str(self.admin).lower(),
            "admin.serverAddress": self.host if self.admin else None,
            "admin.serverPort": self.admin_port if self.admin else None,
            "peerType": "observer" if self.observer else None,
        }

    def line(self, role: str | None = None) -> str:
        """This member's `server.N` line."""
        role = role or ("observer" if self.observer else "participant")
        client = f";{self.connect_string}" if self.client_port_in_line else ""
        return f"server.{self.sid}={self.peer_host}:{self.quorum_port}:{self.election_port}:{role}{client}"

    def configure(self, members: Sequence[Server | str] = ()) -> None:
        """Writes zoo.cfg. `members` are servers or literal lines."""
        settings = self.default_settings() | self.settings
        lines = [f"{key}={value}" for key, value in settings.items() if value is not None]
        lines += [member if isinstance(member, str) else member.line() for member in members]
        with open(self.config, "w") as file:
            file.writelines(line + "\n" for line in lines)

    def start(self, members: Sequence[Server | str] = (), flags: Sequence[str] = ()) -> Self:
        """Writes zoo.cfg and starts the server without waiting. `flags` are JVM options for this start only."""
        self.configure(members)
        return self.start_as_configured(flags)

    def start_as_configured(self, flags: Sequence[str] = ()) -> Self:
        """Starts the server on its existing zoo.cfg, which a reconfiguration may have rewritten."""
        environment = dict(os.environ)
        if self.is_java:
            options = [*self.properties, *self.flags, *flags]
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            lib = self.library or installed_library(self.kind)
            if self.tuned_for_startup:
                command = java_command(lib, options, main, self.config)
            else:
                command = ["java", *options, "-cp", f"{lib}/*:{lib}", main, self.config]
        else:
            command = [self.binary, "serve", "--config", self.config]
            if self.properties:
                environment["JVMFLAGS"] = " ".join(self.properties)
        # Its own process group protects it from Ctrl-C. It gets no session of its own, because Linux schedules sessions
        # as groups and can stall one for seconds on a busy machine.
        self.launch([*self.prefix, *command], env=environment | self.environment, process_group=0)
        return self

    def wait_ready(self) -> Self:
        eventually(self.mode, lambda: f"{self!r} serves: {self.log_tail()}")
        return self

    def wipe(self) -> None:
        """Simulates a replaced disk: only the server ID remains."""
        shutil.rmtree(os.path.join(self.data, "version-2"), ignore_errors=True)

    def purge(self) -> None:
        """Keeps only the newest snapshot and the logs that follow it, like `PurgeTxnLog`."""
        folder = os.path.join(self.data, "version-2")

        def files(prefix: str) -> list[tuple[int, str]]:
            names = (name for name in os.listdir(folder) if name.startswith(prefix))
            return sorted((int(name.removeprefix(prefix), 16), name) for name in names)

        snapshots, logs = files("snapshot."), files("log.")
        needed = max((zxid for zxid, _ in logs if zxid <= snapshots[-1][0]), default=0)
        for _, name in [log for log in logs if log[0] < needed] + snapshots[:-1]:
            os.remove(os.path.join(folder, name))

    def connect(self) -> socket.socket:
        connection = socket.create_connection(self.address, timeout=self.word_timeout_s)
        return self.tls.wrap_socket(connection, server_hostname=self.host) if self.tls else connection

    def word(self, text: str) -> str:
        """Returns the reply to a four-letter word, or "" if there is no complete reply."""
        reply = b""
        try:
            with self.connect() as connection:
                connection.sendall(text.encode())
                while chunk := connection.recv(65536):
                    reply += chunk
        except OSError:
            return ""
        return reply.decode(errors="replace")

    def srvr(self) -> dict[str, str]:
        if not self.alive():
            return {}
        lines = (line.partition(": ") for line in self.word("srvr").splitlines())
        return {name: value for name, _, value in lines}

    def mode(self) -> str | None:
        """Returns `None` if the server is not serving."""
        return self.srvr().get("Mode")

    def zxid(self) -> int:
        return int(self.srvr().get("Zxid", "0"), 16)

    def monitor(self) -> dict[str, str]:
        lines = (line.partition("\t") for line in self.word("mntr").splitlines())
        return {name: value for name, _, value in lines}

    def request(
        self,
        method: str,
        target: str,
        body: bytes | str | None = None,
        *,
        port: int | None = None,
        source: str | None = None,
        **headers: str,
    ) -> HttpReply:
        """Sends one HTTP request, by default to the admin port. `If_Match="3"` is the header `If-Match`."""
        source_address = (source, 0) if source else None
        connection = http.client.HTTPConnection(self.host, port or self.admin_port, DEADLINE_S, source_address)
        try:
            connection.request(method, target, body, {name.replace("_", "-"): text for name, text in headers.items()})
            reply = connection.getresponse()
            return HttpReply(reply.status, reply.headers, reply.read())
        finally:
            connection.close()

    def client(self, timeout_ms: int = SESSION_MS, timeout_s: float = DEADLINE_S, **options: Any) -> wire.Session:
        handshake_s = JAVA_HANDSHAKE_S if self.is_java else None
        return wire.Session(self.port, timeout_ms, timeout_s=timeout_s, handshake_s=handshake_s, host=self.host, **options)

    def read(self, path: str) -> bytes | None:
        """Returns a node's data on this server, after a sync."""
        client = self.client()
        client.sync()
        data: bytes | None = client.get(path)
        client.close()
        return data
