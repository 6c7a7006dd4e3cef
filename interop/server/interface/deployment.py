"""Runs the seeded servers whose responses are compared with the record."""

import http.client
import json
from collections.abc import Callable
from pathlib import Path

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, free_ports
from harness.process import Process
from harness.server import Server

from .area import ZOOID, Area, output

ADMIN = "admin:secret"
# The limits are long so that a busy machine causes no election.
SETTINGS = {
    "tickTime": 2000,
    "initLimit": 60,
    "syncLimit": 60,
    "minSessionTimeout": None,
    "maxSessionTimeout": 600_000,
    "maxClientCnxns": None,
    "snapCount": None,
    "preAllocSize": 64,
    "enforceQuota": "true",
    "extendedTypesEnabled": "true",
    "leaderPriority": 1,
}


def request(port: int, method: str, path: str, body: str | None = None, user: str = "") -> tuple[int, str]:
    """The status and the body. Of an event stream, which does not end, the data of the first event."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)
    try:
        connection.request(method, path, body, {"Authorization": f"digest {user}"} if user else {})
        response = connection.getresponse()
        if response.headers.get_content_type() == "text/event-stream":
            return response.status, next(line[5:].decode() for line in response if line.startswith(b"data:"))
        return response.status, response.read().decode(errors="replace")
    finally:
        connection.close()


def wait_for(process: Process, port: int, path: str, text: str = "") -> None:
    def has_text() -> bool:
        try:
            status, body = request(port, "GET", path)
        except OSError:
            return not process.alive()
        return status == 200 and text in body

    eventually(has_text, lambda: f"{process!r} answers {path} with {text!r}: {process.log_tail()}")


def launch(folder: Path, *arguments: str) -> Process:
    folder.mkdir()
    process = Process(str(folder))
    process.launch([str(ZOOID), *arguments])
    return process


class Deployment:
    """An ensemble of three, a standalone server with a backup, a link between them, and a DNS server."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        ensemble = Ensemble("zzz", str(folder), SETTINGS, admin=True)
        for member in ensemble.members:
            member.client_port_in_line = True
        backup = {"backup.place": folder / "backup", "backup.intervalInSeconds": 1}
        self.standalone = Server(str(folder / "standalone"), "z", SETTINGS | backup, sid=1, admin=True).start()
        self.leader = ensemble.begin()
        self.servers = [self.standalone, *ensemble.members]
        for server in self.servers:
            wait_for(server, server.admin_port, "/readyz")
        # Open until the suite ends, so that every server has a session, a watch and an ephemeral node.
        self.sessions = {server: wire.Client(server.port, timeout_s=DEADLINE_S) for server in self.servers}
        for server in (self.standalone, self.leader):
            self._seed(server)
        # A trial denies nothing, and counts the read below. An enforced rule would also close the administrative routes.
        output(ZOOID, "subtree-acl", "set", "/app/text", "ip:10.0.0.7:cdrwa", "--trial", "--data-dir", self.standalone.data)
        for session in self.sessions.values():
            session.call(wire.SYNC, wire.buffer("/"))
            session.call(wire.GET, wire.buffer("/app/text") + b"\1")

        self.link_port, self.dns_port, query_port = free_ports(3)
        target = self.standalone.connect_string
        link = launch(folder / "link", "link", "run", "--name", "standby", "--from", f"127.0.0.1:{self.leader.admin_port}",
                      "--to", target, "--map", "/app=/mirror", "--listen", f"127.0.0.1:{self.link_port}")
        dns = launch(folder / "dns", "dns", "--zone", "test", "--server", target,
                     "--listen", f"127.0.0.1:{query_port}", "--metrics", f"127.0.0.1:{self.dns_port}")
        for path, text in (("/v1/nodes/mirror/text", ""), ("/v1/backups", "to_zxid"),
                           ("/metrics", "\nbackup_restorable_age_seconds")):
            wait_for(self.standalone, self.standalone.admin_port, path, text)
        wait_for(link, self.link_port, "/metrics", "\nlink_place")
        wait_for(dns, self.dns_port, "/health")

    def _seed(self, server: Server) -> None:
        session = self.sessions[server]
        for path in ("/app", "/app/text", "/app/deleted", "/lock", "/group", "/services", "/services/web"):
            session.create(path, b"one")
        session.set("/app/text", b"two")
        session.create("/app/binary", b"\xff")
        session.call(wire.DELETE, wire.versioned("/app/deleted"))
        for _ in ("succeeds", "fails"):
            request(server.admin_port, "POST", "/v1/multi", '[{"op":"create","path":"/multi"}]')
        session.create("/group/member", b"one", flags=wire.EPHEMERAL)
        for _ in ("holder", "waiter"):
            prefix = "/lock/_c_00000000-0000-0000-0000-000000000000-lock-"
            session.create(prefix, b"host", flags=wire.EPHEMERAL_SEQUENTIAL)
        instance = {"name": "web", "id": "one", "address": "127.0.0.1", "port": 80, "serviceType": "DYNAMIC"}
        session.create("/services/web/one", json.dumps(instance).encode(), flags=wire.EPHEMERAL)
        output(ZOOID, "cli", "-server", server.connect_string, "setquota", "-n", "100", "/app")
        for command in ("admin create alice --output -", "limit set digest:batch --rate 100"):
            output(ZOOID, *command.split(), "--for", "1h", "--data-dir", server.data)
        session.auth("digest", ADMIN)
        session.call(wire.SET_ACL, wire.set_acl("/", [*wire.OPEN, (31, "auth", "")]))


class Live(Area):
    """An area that is checked against the deployment."""

    def __init__(self, deployment: Callable[[], Deployment]) -> None:
        self.deployment = deployment
