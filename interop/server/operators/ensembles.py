"""Servers of both kinds in each role, with the same settings, after the same requests."""

import functools
import os
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import wire
from harness.ensemble import SETTINGS as ENSEMBLE_SETTINGS
from harness.ensemble import Ensemble
from harness.expect import free_port
from harness.server import KIND, SESSION_MS, HttpReply, Server

HERE = os.path.dirname(os.path.abspath(__file__))

PROMETHEUS = {
    "metricsProvider.className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    "metricsProvider.httpHost": "127.0.0.1",
    "metricsProvider.httpPort": "{free_port}",
}
AUDIT = {"audit.enable": "true", "audit.file": "{folder}/audit.log", "extendedTypesEnabled": "true"}

ROLES = ("standalone", "leader", "follower", "observer")
WORD_TIMEOUT_S = 30


def prepare(server: Server, settings: Mapping[str, str] = {}) -> Server:
    """Enables the admin port and adds settings, in which `{folder}` and `{free_port}` are replaced."""
    server.admin = True
    server.word_timeout_s = WORD_TIMEOUT_S
    server.flags = ["-Dlogback.configurationFile=" + os.path.join(HERE, "logback.xml"), "-Daudit.file=" + audit_file(server)]
    for key, value in settings.items():
        server.settings[key] = free_port() if value == "{free_port}" else value.format(folder=server.folder)
    return server


def standalone(folder: str, kind: str, settings: Mapping[str, str] = {}) -> Server:
    """A server with the settings of an ensemble's members. It is not started."""
    return prepare(Server(folder, kind, ENSEMBLE_SETTINGS), settings)


def role_of(server: Server) -> str:
    """The role that a server of a `Kind` keeps."""
    return {None: "standalone", 1: "follower", 2: "leader", 3: "observer"}[server.sid]


def audit_file(server: Server) -> str:
    return os.path.join(server.folder, "audit.log")


def metrics_port(server: Server) -> int:
    return int(str(server.settings["metricsProvider.httpPort"]))


def http(server: Server, path: str, method: str = "GET", body: bytes | None = None, **options: Any) -> HttpReply:
    return server.request(method, path, body, **options)


def command(server: Server, name: str) -> Any:
    """The reply to a command of the admin server."""
    return http(server, "/commands/" + name).json


def scrape(server: Server) -> str:
    """The page of the Prometheus provider."""
    return http(server, "/metrics", port=metrics_port(server)).text


def masks(server: Server, session: wire.Session | None = None) -> dict[str, str]:
    """Texts that only this server has, and their placeholders."""
    named = {server.folder: "FOLDER", str(server.port): "PORT", str(server.quorum_port): "QUORUM_PORT",
             str(server.election_port): "ELECTION_PORT", str(server.admin_port): "ADMIN_PORT"}
    if session:
        named[f"{session.id:x}"] = named[str(session.id)] = "SESSION"
        named[str(session.socket.getsockname()[1])] = "CLIENT_PORT"
    return named


class Kind:
    """The servers of one implementation, by role."""

    def __init__(self, kind: str, folder: str, settings: Mapping[str, str]) -> None:
        self.kind = kind
        self.lone = standalone(os.path.join(folder, "standalone"), kind, settings)
        self.ensemble = Ensemble(f"{kind * 2}+{kind}", folder, setup=lambda member: prepare(member, settings))
        self.follower, self.leader, self.observer = self.ensemble.members
        self.servers = [self.lone, self.leader, self.follower, self.observer]
        self.sessions: dict[Server, wire.Session] = {}

    def begin(self) -> None:
        # It has the same server ID as the follower, so a start in the same millisecond gives both the same session IDs.
        self.lone.start().wait_ready()
        self.ensemble.begin()
        self.sessions = {server: requests(server) for server in self.servers}
        self.ensemble.wait_in_sync()

    def masks(self) -> dict[str, str]:
        """Those of all servers, each with the role."""
        return {text: f"{mask}_OF_{role_of(server).upper()}"
                for server in self.servers for text, mask in masks(server, self.sessions[server]).items()}


class Kinds:
    """Apache ZooKeeper and the server under test, running."""

    def __init__(self, folder: str, settings: Mapping[str, str]) -> None:
        self.folder, self._settings = folder, settings
        self.java = Kind("j", os.path.join(folder, "java"), settings)
        self.tested = Kind(KIND, os.path.join(folder, "tested"), settings)
        with ThreadPoolExecutor() as pool:
            list(pool.map(Kind.begin, (self.java, self.tested)))

    def pair(self, role: str) -> tuple[Server, Server]:
        """The two servers in a role, that of Apache ZooKeeper first."""
        return self.java.servers[ROLES.index(role)], self.tested.servers[ROLES.index(role)]

    def pairs(self) -> Iterator[tuple[str, Server, Server]]:
        return ((role, *self.pair(role)) for role in ROLES)

    @functools.cached_property
    def scraped(self) -> "Kinds":
        """A second set with the Prometheus provider, which changes the output of `mntr`. It starts on first use."""
        return Kinds(os.path.join(self.folder, "scraped"), {**self._settings, **PROMETHEUS})


def requests(server: Server) -> wire.Session:
    """What each server is asked before the checks begin, by a session that stays. Its nodes are below the role."""
    session = server.client(SESSION_MS * 5)
    top = "/" + role_of(server)
    session.create(top, b"data")
    session.create(top + "/ephemeral", b"", flags=wire.EPHEMERAL)
    for number in range(3):
        session.create(f"{top}/child{number}", b"x" * 100 * number)
    session.set(top, b"more data")
    session.delete(top + "/child0")
    session.read(top, watch=True)
    session.exists(top + "/missing", watch=True)
    session.children(top, watch=True)
    session.sync()
    return session
