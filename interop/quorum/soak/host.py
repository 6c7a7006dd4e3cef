"""A machine with its own address, configuration directory and data volume, and the server on it."""

import contextlib
import http.client
import os
import re
import socket
import ssl
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from harness import network, wire
from harness.access_rules import Login, log_in
from harness.process import Process
from harness.server import ZOOID
from storage.backup import aged_bucket

from . import volume
from .journal import within
from .volume import Volume

FILES = Path("/dev/shm/soak")
"""Has all files except logs. Only this run's mount namespace sees it."""
ROOT = "/dev/shm/host"
"""Where each host sees its own files."""
CONF, DATA = f"{ROOT}/conf", f"{ROOT}/data"
CONFIG = f"{CONF}/zoo.cfg"
BUCKET_ADDRESS = network.BRIDGE_ADDRESS, 9000
ENVIRONMENT = {"HOME": ROOT, "PATH": os.environ["PATH"]} | aged_bucket.environment(*BUCKET_ADDRESS)
CGROUPS = "/dev/shm/cgroup"
"""A second mount of the cgroups, which `ip netns exec` would hide."""
JOIN_TIMEOUT_S = 5
HTTP_PORT = 8080
SESSION_TIMEOUT_MS = 20_000
REQUEST_TIMEOUT_S = 5
NEW_SESSION = 0, bytes(16)


class Host(Process):
    def __init__(self, logs: Path, name: str, number: int, volume_mib: int) -> None:
        super().__init__(str(logs / name))
        os.mkdir(self.folder)
        Path(self.log_file).touch()
        self.name, self.ip, self.sid = name, network.address(number), number
        self.root = FILES / name
        self.conf, self.data, self.image = self.root / "conf", self.root / "data", self.root / "image"
        self.volume = Volume(self.data, volume_mib)
        self.conf.mkdir()
        self.read_only_config = False
        self.memory_limit: list[str] = []
        """The words before a command that put it in this host's cgroup."""
        self.template: str | None = None
        """Its `zoo.cfg` as it was installed."""
        self.tls: ssl.SSLContext | None = None
        self.network = network.Host(name)
        self.network.set_address(self.ip)
        self._rules: list[str] = []
        self._firewall = threading.Lock()

    @property
    def prefix(self) -> list[str]:
        """The words that run a command on this host. `ip netns exec` gives each command a mount namespace of its own."""
        return [*self.network.prefix, "sh", "-c", f'mount --rbind "$0" {ROOT} && cd {ROOT} && exec "$@"', str(self.root)]

    @property
    def port(self) -> int:
        return 2281 if self.tls else 2181

    @property
    def address(self) -> str:
        return f"{self.name}:{self.port}"

    @property
    def http_address(self) -> str:
        return f"{'https://' if self.tls else ''}{self.name}:{HTTP_PORT}"

    def start(self, program: Sequence[str] = (ZOOID, "serve", "--config")) -> None:
        protect = ["sh", "-c", f'mount --bind -o ro {CONF} {CONF} && exec "$@"', "sh"] if self.read_only_config else []
        show_limit = ["sh", "-c", f'mount --rbind {CGROUPS} /sys/fs/cgroup && exec "$@"', "sh"] if self.memory_limit else []
        self.template = self.template or (self.conf / "zoo.cfg").read_text()
        self.launch([*self.memory_limit, *self.prefix, *show_limit, *protect, *program, CONFIG], env=ENVIRONMENT)

    def join(self, is_interrupted: bool) -> None:
        """Starts the server. An interrupted one is killed as it connects to its leader, and started again."""
        offset = self.log_size()
        self.start()
        if is_interrupted:
            within(JOIN_TIMEOUT_S, lambda: re.search("FOLLOWING|OBSERVING|LEADING", self.log(offset)), interval_s=0.01)
            self.kill()
            self.start()

    def copy_from(self, source: "Host") -> None:
        """Replaces the configuration and the data with those of a host whose server does not write."""
        for original, copy in (source.conf, self.conf), (source.data, self.data):
            volume.clear(copy)
            volume.copy(original, copy)
        self.sid = source.sid

    def swap_addresses(self, other: "Host") -> None:
        """Exchanges the network namespaces of two stopped hosts, which keeps all ARP caches valid."""
        self.network, other.network = other.network, self.network
        self.ip, other.ip = other.ip, self.ip

    def render(self) -> None:
        """Replaces `zoo.cfg` with its template, as configuration management does."""
        rendered = self.conf / "rendered"
        rendered.write_text(self.template or "")
        rendered.chmod((self.conf / "zoo.cfg").stat().st_mode)
        rendered.replace(self.conf / "zoo.cfg")

    @contextlib.contextmanager
    def dropping(self, senders: Sequence["Host"]) -> Iterator[None]:
        """Drops the packets from these hosts. Overlapping calls heal independently."""
        rule = f"ip saddr {{ {', '.join(sender.ip for sender in senders)} }} drop"
        with self._firewall:
            self._rules.append(rule)
            network.firewall(*self._rules, prefix=self.network.prefix)
        yield
        with self._firewall:
            self._rules.remove(rule)
            network.firewall(*self._rules, prefix=self.network.prefix)

    def srvr(self) -> dict[str, str]:
        """The fields of the reply to `srvr`, or none if the server does not answer."""
        try:
            plain = socket.create_connection((self.ip, self.port), REQUEST_TIMEOUT_S)
            with self.tls.wrap_socket(plain) if self.tls else plain as stream:
                stream.sendall(b"srvr")
                return dict(re.findall(r"^(\w+): (\S+)", stream.makefile().read(), re.MULTILINE))
        except OSError:
            return {}

    def mode(self) -> str | None:
        """The server's role, or `None` if it does not serve."""
        return self.srvr().get("Mode")

    def metrics(self) -> dict[str, float]:
        with contextlib.closing(http.client.HTTPConnection(self.ip, HTTP_PORT, timeout=REQUEST_TIMEOUT_S)) as connection:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines if line[:1].isalpha())}

    def connect(self, login: Login, resume: tuple[int, bytes] = NEW_SESSION, timeout_ms: int = SESSION_TIMEOUT_MS) -> wire.Session:
        """Resumes a session, or opens a new one if that has expired."""
        kind: type[wire.Session] = type("Session", (wire.Session,), {"tls": self.tls})
        session = kind(self.port, timeout_ms, resume, REQUEST_TIMEOUT_S, host=self.ip)
        if session.timeout_ms <= 0 and resume != NEW_SESSION:
            session.drop()
            return self.connect(login)
        try:
            if login:
                log_in(session, *login)
            # The raw client does not send its last zxid, so only this keeps its reads from going back in time.
            session.call(wire.SYNC, wire.buffer("/"))
        except BaseException:
            session.drop()
            raise
        return session

    @contextlib.contextmanager
    def session(self, login: Login, timeout_ms: int = SESSION_TIMEOUT_MS) -> Iterator[wire.Session]:
        session = self.connect(login, timeout_ms=timeout_ms)
        try:
            yield session
            session.call(wire.CLOSE)
        finally:
            session.drop()
