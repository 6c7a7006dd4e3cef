"""Deploys and operates an ensemble of Zooid or Apache ZooKeeper for habits.py, as the manual of each describes."""

import abc
import os
import re
import shutil
import ssl
import struct
import subprocess
from collections.abc import Sequence
from pathlib import Path

from harness import network, wire
from harness.expect import DEADLINE_S, require
from harness.server import ZOOID, installed_library, java_command

from .deployment import VOLUME_MIB, WORKSTATION
from .host import CONF, CONFIG, DATA, ENVIRONMENT, FILES, ROOT, Host
from .journal import Journal, within
from .membership import join_command

TLS, SASL, BEHIND_NAT = "--tls", "--quorum-sasl", "--behind-nat"
DEBIAN_ADDRESS = "127.0.1.1"
"""What Debian's installer puts in /etc/hosts for the host's own name."""
START_TIMEOUT_S = 60
RECONFIG = 16
JAVA_MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"


class Machine(Host):
    """A host with its own host name and /etc/hosts."""

    def __init__(self, logs: Path, name: str, number: int) -> None:
        super().__init__(logs, name, number, VOLUME_MIB)
        self.hostname = name
        self.local_names: dict[str, str] = {}
        """The lines of its /etc/hosts, which override the site's names."""

    @property
    def prefix(self) -> list[str]:
        script = f'hostname {self.hostname} && mount --bind "$0" /etc/hosts && exec "$@"'
        return [*super().prefix, "unshare", "--uts", "sh", "-c", script, str(self.root / "hosts")]

    def serves(self) -> bool:
        return self.process is not None and not self.ended() and self.mode() is not None

    def create(self, path: str) -> bool:
        """Whether this server acknowledges the creation of a node."""
        try:
            with self.session(None) as session:
                session.create(path)
        except (wire.Gone, wire.Refused):
            return False
        return True

    def has(self, path: str) -> bool:
        with self.session(None) as session:
            return path.removeprefix("/") in session.call(wire.CHILDREN, wire.reading("/")).names()

    def voters(self) -> set[str]:
        """The voters' host names according to this server, or none if it does not answer."""
        try:
            with self.session(None) as session:
                return set(re.findall(r"=(\w+):\d+:\d+:participant", session.call(wire.GET, wire.reading("/zookeeper/config")).text()))
        except (wire.Gone, wire.Refused):
            return set()


class Site(abc.ABC):
    """The machines, their name service, and the operator's procedures."""

    def __init__(self, logs: Path, zooid: str) -> None:
        network.prepare()
        network.create_bridge()
        network.write_etc("nsswitch.conf", "hosts: files\n")
        os.mkdir(ROOT)
        FILES.mkdir()
        self.logs, self.binary, self.journal = logs, zooid, Journal(logs / "journal.log")
        self.machines: list[Machine] = []
        self.names: dict[str, str] = {}
        self.options: Sequence[str] = ()
        self.client_tls: ssl.SSLContext | None = None
        self.is_debian = False
        """Whether each new machine resolves its own name to a loopback address."""

    def provide(self, *names: str) -> list[Machine]:
        """Adds empty machines, and publishes their names."""
        for name in names:
            machine = Machine(self.logs, name, len(self.machines) + 1)
            machine.tls, machine.local_names = self.client_tls, {name: DEBIAN_ADDRESS} if self.is_debian else {}
            self.machines.append(machine)
            self.names[name] = machine.ip
        self.publish()
        return self.machines[-len(names) :]

    def publish(self) -> None:
        names = {"localhost": "127.0.0.1"} | self.names
        network.set_hosts({name: [ip] for name, ip in names.items()})
        for machine in self.machines:
            (machine.root / "hosts").write_text("".join(f"{ip} {name}\n" for name, ip in (names | machine.local_names).items()))

    def zooid(self, *args: object, on: Machine | None = None) -> str:
        """Runs a command that must succeed, by default on the workstation."""
        words, (prefix, env) = [str(arg) for arg in args], (on.prefix, ENVIRONMENT) if on else ([], WORKSTATION)
        done = subprocess.run([*prefix, self.binary, *words], cwd=FILES, env=env, input="", text=True, capture_output=True, timeout=DEADLINE_S)
        self.journal.note(report := f"{on or ''}$ zooid {' '.join(words)}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        require(done.returncode == 0, report)
        return done.stdout

    def init(self, ensemble: str, machines: Sequence[Machine], options: Sequence[str]) -> None:
        self.zooid("init", *machines, "--name", ensemble, "--config-dir", CONF, "--data-dir", DATA, *options)
        for sid, machine in enumerate(machines, 1):
            shutil.copytree(FILES / ensemble / machine.name, machine.root, dirs_exist_ok=True)
            machine.sid = sid

    def start(self, *machines: Machine) -> None:
        for machine in machines:
            self.journal.note(f"{machine} starts")
            machine.start(self.program(machine))

    def start_java(self, *machines: Machine) -> None:
        """Starts Apache ZooKeeper, whatever the site's server is."""
        for machine in machines:
            self.journal.note(f"{machine} starts Java")
            machine.start(java_command(installed_library("j"), [], JAVA_MAIN))

    def deploy_plain(self, machines: Sequence[Machine], *lines: str) -> None:
        """Installs the zoo.cfg of Apache ZooKeeper's own guide, with further `lines`. Every server reads it."""
        common = [f"dataDir={DATA}", "clientPort=2181", "tickTime=2000", "initLimit=10", "syncLimit=5", *lines]
        servers = [f"server.{one.sid}={one}:2888:3888" for one in machines]
        for machine in machines:
            (machine.conf / "zoo.cfg").write_text("\n".join([*common, *servers, ""]))
            (machine.data / "myid").write_text(f"{machine.sid}\n")

    def all_serve(self, *machines: Machine) -> bool:
        """Waits until all of them serve, or one has exited."""
        within(START_TIMEOUT_S, lambda: any(one.ended() for one in machines) or all(one.serves() for one in machines))
        return all(one.serves() for one in machines)

    def bring_up(self, *machines: Machine) -> None:
        self.start(*machines)
        require(self.all_serve(*machines), lambda: f"{machines} do not serve: {[one.log_tail() for one in machines if not one.serves()]}")

    def wait_for_voter(self, member: Machine, new: Machine) -> None:
        require(within(START_TIMEOUT_S, lambda: new.name in member.voters() and new.serves()), lambda: f"{new} does not join: {new.log_tail()}")

    @abc.abstractmethod
    def program(self, machine: Machine) -> Sequence[str]: ...

    @abc.abstractmethod
    def deploy(self, machines: Sequence[Machine], *options: str) -> None:
        """Installs production's files. `options` are those of `zooid init`."""

    @abc.abstractmethod
    def deploy_staging(self, machines: Sequence[Machine]) -> None: ...

    @abc.abstractmethod
    def add(self, member: Machine, new: Machine, replaced: Machine | None = None) -> None:
        """Makes `new` a voter of the ensemble of `member`."""

    @abc.abstractmethod
    def move(self, member: Machine, old: Machine, new: Machine) -> None:
        """Moves a stopped voter with its server ID and data to another host name."""

    @abc.abstractmethod
    def recover(self, survivor: Machine, lost: Sequence[Machine]) -> None:
        """Makes a stopped member the only voter."""


class ZooidSite(Site):
    def program(self, machine: Machine) -> Sequence[str]:
        return [self.binary, "serve", "--config"]

    def deploy(self, machines: Sequence[Machine], *options: str) -> None:
        # A release without this option always listens on all addresses.
        known = [option for option in options if option != BEHIND_NAT or option in self.zooid("init", "--help")]
        self.init("prod", machines, known)
        self.zooid("context", "use", "prod")
        if TLS in options:
            self.client_tls = ssl.create_default_context(cafile=FILES / "prod/tls/ca.pem")
            self.client_tls.check_hostname = False
            self.client_tls.load_cert_chain(FILES / "prod/tls/admin.pem")
        for machine in machines:
            machine.tls = self.client_tls

    def deploy_staging(self, machines: Sequence[Machine]) -> None:
        self.init("stage", machines, [])
        self.zooid("context", "use", "prod")

    def add(self, member: Machine, new: Machine, replaced: Machine | None = None) -> None:
        self.zooid(*join_command(self.zooid("member", *(["replace", replaced.sid] if replaced else ["add"]), new)), on=new)
        self.start(new)
        self.wait_for_voter(member, new)

    def move(self, member: Machine, old: Machine, new: Machine) -> None:
        command = join_command(self.zooid("member", "replace", old.sid, new, "--keep-data"))
        new.copy_from(old)
        self.zooid(*command, on=new)
        self.start(new)
        self.wait_for_voter(member, new)

    def recover(self, survivor: Machine, lost: Sequence[Machine]) -> None:
        self.zooid("recover", "--config", CONFIG, "--lost", ",".join(str(one.sid) for one in lost), "--alone", "--yes", on=survivor)


class JavaSite(Site):
    """Zooid provides only the certificates and the JAAS file. Clients connect without TLS."""

    def __init__(self, logs: Path) -> None:
        super().__init__(logs, ZOOID)

    def program(self, machine: Machine) -> Sequence[str]:
        # FIPS mode, the default, disables DIGEST-MD5.
        flags = [f"-Djava.security.auth.login.config={CONF}/jaas.conf", "-Dzookeeper.fips-mode=false"] * (SASL in self.options)
        return java_command(installed_library("j"), flags, JAVA_MAIN)

    def _configure(self, machine: Machine, servers: Sequence[str], reconfig: bool = True) -> None:
        lines = [f"dataDir={DATA}", "tickTime=2000", "initLimit=10", "syncLimit=5", "admin.enableServer=false"]
        lines += ["reconfigEnabled=true", "standaloneEnabled=false", "skipACL=yes"] * reconfig
        lines += ["quorumListenOnAllIPs=true"] * (self.is_debian or BEHIND_NAT in self.options)
        if TLS in self.options:
            if not (FILES / f"tls/{machine}.pem").exists():
                self.zooid("tls", "init", "--dir", FILES / "tls", "--member", machine)
            shutil.copy(FILES / f"tls/{machine}.pem", machine.conf / "member.pem")
            shutil.copy(FILES / "tls/ca.pem", machine.conf)
            lines += ["sslQuorum=true", f"ssl.quorum.keyStore.location={CONF}/member.pem", f"ssl.quorum.trustStore.location={CONF}/ca.pem"]
        if SASL in self.options:
            shutil.copy(FILES / "sasl/zk1/conf/jaas.conf", machine.conf)
            lines += [f"quorum.auth.{key}=true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")]
        (machine.conf / "zoo.cfg").write_text("\n".join([*lines, *servers, ""]))
        (machine.data / "myid").write_text(f"{machine.sid}\n")

    @staticmethod
    def _line(machine: Machine) -> str:
        return f"server.{machine.sid}={machine}:2888:3888:participant;{machine.port}"

    def _lines_of(self, member: Machine) -> list[str]:
        voters = member.voters()
        return [self._line(machine) for machine in self.machines if machine.name in voters]

    def _reconfigure(self, member: Machine, joining: Machine, leaving: Machine | None = None) -> None:
        def attempt() -> bool:
            try:
                with member.session(None) as session:
                    lists = self._line(joining), str(leaving.sid) if leaving else None, None
                    session.call(RECONFIG, b"".join(map(wire.buffer, lists)) + struct.pack(">q", -1))
            except (wire.Gone, wire.Refused) as error:
                self.journal.note(f"reconfig failed: {error!r}")
            return joining.name in member.voters()

        require(within(START_TIMEOUT_S, attempt), f"reconfig does not add {joining}")

    def deploy(self, machines: Sequence[Machine], *options: str) -> None:
        self.options = options
        if SASL in options:
            self.zooid("init", "zk1", "--name", "sasl", SASL)
        for machine in machines:
            self._configure(machine, [self._line(one) for one in machines])

    def deploy_staging(self, machines: Sequence[Machine]) -> None:
        for sid, machine in enumerate(machines, 1):
            machine.sid = sid
        # Reconfiguration needs a writable zoo.cfg.
        for machine in machines:
            self._configure(machine, [self._line(one) for one in machines], reconfig=False)

    def add(self, member: Machine, new: Machine, replaced: Machine | None = None) -> None:
        self._configure(new, [*self._lines_of(member), self._line(new)])
        self.bring_up(new)
        self._reconfigure(member, new, replaced)
        self.wait_for_voter(member, new)

    def move(self, member: Machine, old: Machine, new: Machine) -> None:
        new.copy_from(old)
        self._reconfigure(member, new)
        self._configure(new, self._lines_of(member))
        self.start(new)
        self.wait_for_voter(member, new)

    def recover(self, survivor: Machine, lost: Sequence[Machine]) -> None:
        self._configure(survivor, [self._line(survivor)])
