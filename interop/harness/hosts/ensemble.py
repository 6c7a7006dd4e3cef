"""An `Ensemble` with the files of `zooid init`, whose members run on named hosts. It needs the fixture `bridge`."""

import functools
import json
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from harness import network, wire
from harness.elections import Member
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, require
from harness.server import SESSION_MS, ZOOID, Server, Settings

from .deployment import CONF, client_tls, http_srvr
from .profile import REFERENCE, Profile

HARNESS_WORDS = "srvr, mntr, hash"
"""The four-letter words with which the harness observes a member."""
ENSEMBLE_KEYS = "reconfigEnabled", "standaloneEnabled", "db.autocreate"
"""The settings of `zooid init` that the zoo.cfg of a standalone server omits."""

_machines: dict[str, network.Host] = {}


def machine(name: str) -> network.Host:
    """Returns the host of this name, and creates it at its first use. The tests of a file share it."""
    if name not in _machines:
        _machines[name] = network.Host(name)
        _machines[name].set_address(network.address(len(_machines)))
        network.set_hosts({"localhost": ["127.0.0.1"]} | {one: [network.address(at)] for at, one in enumerate(_machines, 1)})
    return _machines[name]


def run(contexts: Path, *words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Runs a command on the workstation, with this file of contexts."""
    environment = os.environ | {"ZOOID_CONTEXT_FILE": str(contexts)}
    done = subprocess.run([ZOOID, *words], env=environment, capture_output=True, text=True, timeout=DEADLINE_S)
    require(not check or done.returncode == 0, f"{done.args} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done


@functools.cache
def init(name: str, count: int, profile: Profile) -> Path:
    """Returns the output of `zooid init`, with the context in `contexts.json` beside it. The tests of a file share it."""
    # The fixture `bridge` mounts a private /dev/shm.
    directory = Path(tempfile.mkdtemp(dir="/dev/shm"), name)
    contexts, hosts = directory.with_name("contexts.json"), (f"{name}{sid}" for sid in range(1, count + 1))
    run(contexts, "init", *hosts, "--name", name, "--dir", directory, "--config-dir", CONF, *profile.init_options)
    if profile.tls:
        run(contexts, "tls", "init", "--dir", directory / "tls", "--client", "app")
    return directory


class HostedMember(Member):
    """A member on a host of its own. `settings` override those of `zooid init`."""

    def __init__(self, ensemble: "HostedEnsemble", sid: int, kind: str, settings: Settings, observer: bool) -> None:
        folder, name = os.path.join(ensemble.folder, f"member-{sid}"), f"{ensemble.name}{sid}"
        ports = ensemble.profile.ports
        super().__init__(ensemble.elections, folder, kind, settings, sid=sid, observer=observer, host=name, ports=ports, admin=True)
        self.conf, self.tls = Path(folder, "conf"), ensemble.tls
        self.host_prefix = machine(name).prefix
        """Runs an operator's command on this member's host."""
        self.prefix = [*self.host_prefix, *ensemble.profile.server_prefix(self.conf)]
        ensemble.install(self)
        for file in self.conf.iterdir():
            file.write_text(file.read_text().replace(CONF, str(self.conf)))
        lines = (line.partition("=") for line in Path(self.config).read_text().splitlines())
        self._installed = {key: value for key, is_setting, value in lines if is_setting and not key.startswith(("#", "server."))}
        self._is_standalone = False
        # As for any `Server`, the first start writes this file.
        os.remove(self.config)

    @property
    def config(self) -> str:
        return str(self.conf / "zoo.cfg")

    def default_settings(self) -> dict[str, object]:
        omitted = dict.fromkeys(ENSEMBLE_KEYS if self._is_standalone else ())
        own = {"dataDir": self.data, "4lw.commands.whitelist": HARNESS_WORDS, "peerType": "observer" if self.observer else None}
        return {**self._installed, **omitted, **own}

    def configure(self, members: Sequence[Server | str] = ()) -> None:
        self._is_standalone = not members
        super().configure(members)

    def _stats(self) -> dict[str, Any]:
        """Like a word, this waits for the end of an unplanned election."""
        reply = http_srvr(self.host) if self.alive() else {}
        if "server_stats" not in reply and self._wait_for_election():
            reply = http_srvr(self.host)
        return dict(reply.get("server_stats", {}))

    def mode(self) -> str | None:
        return self._stats().get("server_state")

    def zxid(self) -> int:
        return int(self._stats().get("last_processed_zxid", 0))

    def connect(self) -> socket.socket:
        connection = super().connect()
        # Otherwise the word waits for the delayed ACK of the TLS handshake.
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def open_session(self, timeout_ms: int, **options: Any) -> wire.Session:
        """Makes one attempt to connect."""
        session: type[wire.Session] = type("Session", (wire.Session,), {"tls": self.tls})
        return session(self.port, timeout_ms, host=self.host, **options)

    def client(self, timeout_ms: int = SESSION_MS, timeout_s: float = DEADLINE_S, **options: Any) -> wire.Session:
        try:
            return self.open_session(timeout_ms, timeout_s=timeout_s, **options)
        except wire.Gone:
            if not self._wait_for_election():
                raise
        return self.open_session(timeout_ms, timeout_s=timeout_s, **options)


class HostedEnsemble(Ensemble):
    """Members on the hosts `NAME1`, `NAME2` and so on. The test process is the workstation, and has the context `NAME`.

    The context is in the file that `ZOOID_CONTEXT_FILE` names, or else in `folder`."""

    def __init__(
        self,
        kinds: str,
        folder: str,
        settings: Settings | None = None,
        *,
        profile: Profile = REFERENCE,
        name: str = "zk",
        setup: Callable[[Server], object] | None = None,
        dynamic: bool = False,
    ) -> None:
        self.profile, self.name = profile, name
        self.dir = init(name, len(kinds.replace("+", "")), profile)
        """The output of `zooid init`."""
        self._contexts = Path(os.environ.get("ZOOID_CONTEXT_FILE") or Path(folder, "contexts.json"))
        self._has_past = False
        os.makedirs(folder, exist_ok=True)
        self._add_context()
        self.tls = client_tls(self.dir / "tls") if profile.tls else None
        super().__init__(kinds, folder, settings, setup=setup, dynamic=dynamic)

    def _add_context(self) -> None:
        stored = json.loads(self.dir.with_name("contexts.json").read_text())
        if self._contexts.exists():
            stored["contexts"] += json.loads(self._contexts.read_text())["contexts"]
        self._contexts.write_text(json.dumps(stored))

    def zooid(self, *words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a command on the workstation, with this ensemble's context."""
        return run(self._contexts, *words, "--context", self.name, check=check)

    @property
    def authorization(self) -> str:
        """The administrator's value for this HTTP header."""
        return "Bearer " + (self.dir / "admin.token").read_text().strip()

    def add(self, kind: str, observer: bool = False) -> Server:
        member = HostedMember(self, len(self.members) + 1, kind, self._settings, observer)
        if self._setup:
            self._setup(member)
        self.members.append(member)
        return member

    def install(self, member: HostedMember) -> None:
        """Copies a member's files to its host. A later member gets those of the first, with a certificate of its own."""
        if (self.dir / member.host).exists():
            shutil.copytree(self.dir / member.host, member.folder, dirs_exist_ok=True)
            return
        shutil.copytree(self.dir / f"{self.name}1/conf", member.conf)
        if self.profile.tls:
            certificate = self.dir / f"tls/{member.host}.pem"
            if not certificate.exists():
                run(self._contexts, "tls", "init", "--dir", self.dir / "tls", "--member", member.host)
            shutil.copy(certificate, member.conf / "member.pem")

    def found(self, *members: Server) -> Server:
        """Lets empty members found an ensemble without the other voters, and returns the leader."""
        self.initialize(*members)
        self.start(*members)
        return self.wait_ready()

    def begin(self) -> Server:
        """The first call also gives the ensemble a past: a write, and a later epoch in which the last voter leads."""
        if self._has_past:
            return super().begin()
        self._has_past = True
        # The last voter starts late, so that another one is elected, if the others are a quorum.
        *others, last = self.voters
        if len(others) > 1:
            self.found(*others)
        self.start(*(member for member in self.members if not member.process))
        leader = self.wait_ready()
        client: Any = leader.client()
        client.create("/past")
        client.close()
        # A transfer to a named successor needs fast failover, and a quorum without the leader.
        if leader is not last and len(others) > 1 and last.settings.get("fastFailover") != "false":
            self.zooid("transfer-leader", str(last.sid))
            if self.wait_ready() is last:
                return last
        return self.restart_all()
