"""An ensemble from `zooid init` on hosts in network namespaces, and its operator's workstation."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from harness import network, wire
from harness.expect import DEADLINE_S, eventually, require, same
from harness.process import Process
from harness.server import ZOOID, Settings, installed_library, java_command

from .profile import Profile, read_only_prefix
from .writer import SessionWriter

ROOT = "/dev/shm/host"
"""Where each host sees its own files."""
CONF, DATA = f"{ROOT}/conf", f"{ROOT}/data"
CONFIG = f"{CONF}/zoo.cfg"
SESSION_TIMEOUT_S = 30

Result = subprocess.CompletedProcess[str]


@contextlib.contextmanager
def kazoo_client(servers: str, **options: Any) -> Iterator[Any]:
    """A connected client that reconnects promptly."""
    from kazoo.client import KazooClient
    from kazoo.exceptions import AuthFailedError, ConnectionDropped

    def log_in(*args: Any) -> None:
        """kazoo takes a server that stops during the login for a rejection, and would never reconnect."""
        try:
            authenticate(*args)
        except AuthFailedError as error:
            raise error.__cause__ if isinstance(error.__cause__, ConnectionDropped) else error from None

    retry = {"max_tries": -1, "max_delay": 0.2}
    defaults = {"timeout": SESSION_TIMEOUT_S, "connection_retry": retry, "command_retry": retry | {"deadline": DEADLINE_S}}
    client = KazooClient(servers, **defaults | options)
    authenticate, client._connection._authenticate_with_sasl = client._connection._authenticate_with_sasl, log_in
    try:
        client.start(DEADLINE_S)
        yield client
    finally:
        client.stop()
        client.close()


def client_tls(folder: Path) -> ssl.SSLContext:
    """The TLS settings of the client `app`, from a directory of `zooid tls init`."""
    context = ssl.create_default_context(cafile=folder / "ca.pem")
    context.check_hostname = False
    context.load_cert_chain(folder / "app.pem")
    return context


def srvr(address: tuple[str, int], tls: ssl.SSLContext | None, word: bytes = b"srvr") -> dict[str, str]:
    """The fields of a server's reply to `srvr`. There is no `Mode` if it does not serve."""
    try:
        plain = socket.create_connection(address, timeout=10)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with tls.wrap_socket(plain) if tls else plain as stream:
            stream.sendall(word)
            lines = stream.makefile().read().splitlines()
    except OSError:
        return {}
    return {name: value for name, _, value in (line.partition(": ") for line in lines)}


def http_srvr(host: str) -> dict[str, Any]:
    """A server's reply to `/commands/srvr`, or nothing. For polling, it costs a fraction of the word's TLS handshake."""
    try:
        with socket.create_connection((host, 8080), timeout=2) as stream:
            stream.sendall(b"GET /commands/srvr HTTP/1.0\r\n\r\n")
            return dict(json.loads(stream.makefile("rb").read().partition(b"\r\n\r\n")[2]))
    except (OSError, ValueError):
        return {}


def reports_outage(host: str) -> bool:
    return "not currently serving" in str(http_srvr(host).get("error"))


class Host(Process):
    """A machine with its own address and files, and the server on it."""

    def __init__(self, deployment: Deployment, sid: int) -> None:
        self.deployment, self.sid, self.name, self.ip = deployment, sid, f"zk{sid}", network.address(sid)
        super().__init__(str(deployment.folder / self.name))
        self.conf, self.data = Path(self.folder, "conf"), Path(self.folder, "data")
        self.conf.mkdir(parents=True)
        self.data.mkdir()
        self.starts = 0
        self.network = network.Host(self.name)
        self.network.set_address(self.ip)
        # `ip netns exec` gives each command a mount namespace of its own.
        self.prefix = [*self.network.prefix, "sh", "-c", f'mount --rbind "$0" {ROOT} && cd {ROOT} && exec "$@"', self.folder]
        self.env = deployment.env | {"HOME": ROOT}

    @property
    def address(self) -> str:
        return f"{self.name}:{self.deployment.port}"

    def start(self, command: str | Sequence[str] | None = None) -> None:
        """Starts the server. A `command`, which may be a line for the shell, counts as an operator's."""
        if command:
            self.deployment.commands.append(str(command))
        if isinstance(command, str):
            # bash replaces itself with the last command, so signals reach the server.
            command = ["bash", "-c", command]
        self.deployment.restarts += self.starts > 0
        self.starts += 1
        prefix = [*self.prefix, *self.deployment.profile.server_prefix(CONF)]
        self.launch([*prefix, *(command or [ZOOID, "serve", "--config", CONFIG])], env=self.env)

    def join(self, command: str) -> None:
        """Starts the server with the command that `zooid member` has printed, in two steps if it cannot write its own files."""
        if self.deployment.profile.read_only:
            self.zooid(*shlex.split(command)[1:], "--no-start")
            self.start()
        else:
            self.start(command)

    def start_java(self) -> None:
        self.start([*java_command(installed_library("j"), [], "org.apache.zookeeper.server.quorum.QuorumPeerMain"), CONFIG])

    def zooid(self, *args: object, check: bool = True, input: str | None = None) -> Result:
        """Runs a command on this host, which has no context."""
        return self.deployment.zooid(*args, check=check, input=input, on=self)

    def request(self, *args: object, check: bool = True) -> Result:
        """Runs a command on the workstation, with the context's credentials and only this host's address."""
        return self.deployment.zooid(*args, "--context", "ensemble", "--server", self.address, check=check)

    def wipe(self) -> None:
        """Replaces the data disk with an empty one."""
        shutil.rmtree(self.data)
        self.data.mkdir()

    def install(self, name: str, text: str) -> None:
        """Atomically replaces a file in the configuration directory."""
        staged = self.conf / f"{name}.new"
        staged.write_text(text)
        staged.replace(self.conf / name)

    def configure(self, settings: Settings) -> None:
        """Edits zoo.cfg. The value `None` removes a key."""
        lines = [line for line in (self.conf / "zoo.cfg").read_text().splitlines() if line.partition("=")[0] not in settings]
        lines += [f"{key}={value}" for key, value in settings.items() if value is not None]
        self.install("zoo.cfg", "\n".join(lines) + "\n")

    def protect_configuration(self) -> None:
        """Makes the configuration directory read-only for all later commands and starts."""
        self.prefix += read_only_prefix(CONF)

    def resolve_own_name_to_loopback(self, resolves_peers: bool = True) -> None:
        """Gives all later commands and starts the /etc/hosts that Debian's installer writes. A later call also affects a running server."""
        hosts = Path(self.folder, "hosts")
        if not hosts.exists():
            self.prefix += ["sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
        peers = [f"{host.ip} {host.name}\n" for host in self.deployment.hosts.values() if resolves_peers and host is not self]
        hosts.write_text("".join([f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n", *peers]))

    def set_address(self, ip: str) -> None:
        """Moves the host and its name to another address."""
        self.ip = ip
        self.network.set_address(ip)
        self.deployment.publish_names()

    def rename(self, name: str) -> None:
        """Changes the name that resolves to this host. Its files stay as they are."""
        self.name = name
        self.deployment.publish_names()

    def mode(self) -> str | None:
        """The role that `srvr` reports, or `None` if the server does not serve."""
        return srvr((self.ip, self.deployment.port), self.deployment.tls()).get("Mode")

    def wait_ready(self) -> None:
        eventually(lambda: self.alive() and not reports_outage(self.ip) and self.mode(), lambda: f"{self.name} serves: {self.log_tail()}")

    def client(self, **options: Any) -> wire.Session:
        """A raw session on this member."""
        session: type[wire.Session] = type("Session", (wire.Session,), {"tls": self.deployment.tls()})
        return session(self.deployment.port, host=self.ip, **options)


class Deployment:
    """The hosts `zk1`, `zk2` and so on. The test process is the workstation, and runs the clients."""

    writer: SessionWriter

    def __init__(self, folder: Path, hosts: int, profile: Profile) -> None:
        self.folder, self.profile, self.port = folder, profile, profile.ports[0]
        self.dir = folder / "ensemble"
        """The output of `zooid init`."""
        self.commands: list[str] = []
        self.restarts = 0
        self._login: dict[str, object] = {}
        self._cleanup = contextlib.ExitStack()
        (folder / "bin").mkdir()
        (folder / "bin/zooid").symlink_to(ZOOID)
        self.env = {"HOME": str(folder), "PATH": f"{folder}/bin:{os.environ['PATH']}"}
        self.hosts = {sid: Host(self, sid) for sid in range(1, hosts + 1)}
        self.publish_names()

    def init(self, name: str, members: Sequence[Host], *options: str) -> None:
        """Creates an ensemble with this context name, and installs its files on the members."""
        directories = "--config-dir", CONF, "--data-dir", DATA
        self.zooid("init", *(host.name for host in members), "--name", name, *directories, *self.profile.init_options, *options)
        for host in members:
            shutil.copytree(self.folder / name / host.name, host.folder, dirs_exist_ok=True)

    def install(self, count: int, login: tuple[str, str] | None = None, options: Sequence[str] = ()) -> list[Host]:
        """Installs the workstation's ensemble on the first `count` hosts, and returns them. `options` go to `zooid init`."""
        members = list(self.hosts.values())[:count]
        self.init("ensemble", members, *options)
        self.zooid("context", "use", "ensemble")
        if self.profile.tls:
            self.zooid("tls", "init", "--dir", self.dir / "tls", "--client", "app")
        if login:
            self._login = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": login[0], "password": login[1]}}
            for host in members:
                host.zooid("passwd", f"{CONF}/users", login[0], input=login[1])
        return members

    def start(self, members: Iterable[Host]) -> None:
        """Starts the installed members and the writer."""
        for host in members:
            host.start()
        self.wait_ready()
        self.writer = SessionWriter(self.kazoo(None, **self._login))

    def change_leader(self) -> None:
        """Transfers the leadership, with acknowledged writes before and after."""
        self.writer.wait_for_progress()
        self.zooid("transfer-leader")
        self.writer.wait_for_progress()
        self.wait_ready()

    def provision(self, spare: Host) -> None:
        """Gives a spare host its certificate and the members' other files, except for the configuration."""
        shutil.copytree(self.hosts[1].conf, spare.conf, dirs_exist_ok=True, ignore=shutil.ignore_patterns("zoo.cfg*"))
        if self.profile.tls:
            self.zooid("tls", "init", "--dir", self.dir / "tls", "--member", spare.name)
            self.commands.pop()
            shutil.copy(self.dir / f"tls/{spare.name}.pem", spare.conf / "member.pem")

    def publish_names(self) -> None:
        network.set_hosts({"localhost": ["127.0.0.1"]} | {host.name: [host.ip] for host in self.hosts.values()})

    def spawn(self, *args: object, on: Host | None = None) -> subprocess.Popen[str]:
        """Starts an operator's command, by default on the workstation."""
        words = [str(arg) for arg in args]
        self.commands.append(" ".join(words))
        prefix, env, pipe = on.prefix if on else [], (on or self).env, subprocess.PIPE
        child = subprocess.Popen([*prefix, ZOOID, *words], cwd=self.folder, env=env, text=True, stdin=pipe, stdout=pipe, stderr=pipe)
        self._cleanup.enter_context(child)
        self._cleanup.callback(child.kill)
        return child

    def zooid(self, *args: object, check: bool = True, input: str | None = None, on: Host | None = None) -> Result:
        """Runs an operator's command to its end."""
        child = self.spawn(*args, on=on)
        stdout, stderr = child.communicate(input, DEADLINE_S)
        require(not check or child.returncode == 0, f"zooid {args} exited with {child.returncode}: {stdout}{stderr}")
        return subprocess.CompletedProcess(child.args, child.returncode, stdout, stderr)

    @contextlib.contextmanager
    def task(self, commands: int, restarts: int = 0) -> Iterator[None]:
        """An operation that may take at most `commands` commands, and takes exactly `restarts` restarts."""
        self.writer.wait_for_progress()
        self.commands, self.restarts = [], 0
        yield
        require(len(self.commands) <= commands, f"more than {commands} commands: {self.commands}")
        same(self.restarts, restarts, "restarts")
        self.writer.wait_for_progress()

    def running(self) -> list[Host]:
        """Fails if a server has exited by itself."""
        return [host for host in self.hosts.values() if host.alive()]

    def wait_ready(self) -> None:
        for host in self.running():
            host.wait_ready()

    def leader(self) -> Host:
        return eventually(lambda: [host for host in self.running() if host.mode() == "leader"], "a leader")[0]

    def followers(self) -> list[Host]:
        leader = self.leader()
        return [host for host in self.running() if host is not leader]

    def tls(self) -> ssl.SSLContext | None:
        """The TLS settings of the client `app`."""
        return client_tls(self.dir / "tls") if self.profile.tls else None

    def kazoo(self, hosts: Iterable[Host] | None = None, **options: Any) -> Any:
        """A connected client of these hosts, or of all. It is closed after the test."""
        if self.profile.tls:
            keys = str(self.dir / "tls/app.pem")
            options = {"use_ssl": True, "ca": str(self.dir / "tls/ca.pem"), "certfile": keys, "keyfile": keys} | options
        return self._cleanup.enter_context(kazoo_client(",".join(host.address for host in hosts or self.hosts.values()), **options))

    def verify(self) -> None:
        """Checks that no running member has lost an acknowledged write or the writer's session."""
        self.writer.wait_for_progress()
        self.writer.stop()
        require(self.running(), "no member is running")
        for host in self.running():
            self.writer.verify(self.kazoo([host], **self._login), host.name)

    def close(self) -> None:
        try:
            self._cleanup.close()
        finally:
            for host in self.hosts.values():
                host.kill()
                host.network.remove()
