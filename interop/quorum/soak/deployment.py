"""The hosts and the operator's workstation, set up as in the guides to deployment, access and backups."""

import json
import os
import shutil
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from harness import network
from harness.expect import DEADLINE_S, Failure, require
from harness.server import ZOOID
from storage.backup import aged_bucket
from storage.capacity.cgroup import MemoryLimit, own_cgroup

from .host import BUCKET_ADDRESS, CGROUPS, CONF, DATA, ENVIRONMENT, FILES, ROOT, Host
from .journal import Journal, within
from .plan import MAX_VOTERS, Profile
from .volume import MIB, Volume

SMALL_VOLUME_MIB, VOLUME_MIB = 64, 2048
MEMORY_LIMIT_MIB = 384
"""It includes the pages of the volume that the server writes, because that is in memory."""
AGED_DAYS, AGED_PAGE_S = 2, 0.5
"""A round that listed that much would miss its deadline."""
COMMAND_TIMEOUT_S = 30
"""How long a command may keep failing after the last heal."""
RETRY_INTERVAL_S = 2
STANDBY = "standby"
WORKSTATION = ENVIRONMENT | {"HOME": str(FILES)}
TOKEN, TLS = FILES / "ensemble/admin.token", FILES / "ensemble/tls"
BACKUP, BACKUP_KEY = FILES / "backup", FILES / "backup.key"

Result = subprocess.CompletedProcess[str]
T = TypeVar("T")


class Deployment:
    def __init__(self, profile: Profile, logs: Path) -> None:
        network.prepare()
        network.create_bridge()
        network.write_etc("nsswitch.conf", "hosts: files\n")
        os.mkdir(ROOT)
        self.profile, self.logs, self.journal = profile, logs, Journal(logs / "journal.log")
        size = SMALL_VOLUME_MIB if profile.small_volumes else VOLUME_MIB
        self.hosts = [Host(logs, f"zk{number}", number, size) for number in range(1, MAX_VOTERS + 2)]
        self.members, self.spares = self.hosts[: profile.voters], self.hosts[profile.voters :]
        self.membership_changes = self.recoveries = 0
        self.stray = Host(logs, "stray", 60, size)
        """Boots copies of the members' files. No name resolves to it."""
        self.standby = Host(logs, STANDBY, 100, VOLUME_MIB)
        self.observers = [Host(logs, "observer", 50, VOLUME_MIB)] if profile.observer else []
        Volume(BACKUP, VOLUME_MIB)
        self.bucket = aged_bucket.AgedBucket(BUCKET_ADDRESS, AGED_DAYS, AGED_PAGE_S, network.BRIDGE_ADDRESS) if profile.bucket else None
        self.backup = aged_bucket.LOCATION if profile.bucket else str(BACKUP)
        self.memory_limits: list[MemoryLimit] = []
        self.publish_names()
        self.login = ("app", "app-password") if profile.logins_required else None
        self.public_key = self.zooid("backup", "keygen", BACKUP_KEY)

    def publish_names(self) -> None:
        local = {name: ["127.0.0.1"] for name in ("localhost", os.uname().nodename)}
        network.set_hosts(local | {host.name: [host.ip] for host in [*self.hosts, *self.observers, self.standby]})

    def start(self) -> None:
        profile = self.profile
        self.zooid("init", *self.members, "--config-dir", CONF, "--data-dir", DATA, *["--tls"] * profile.tls)
        self.zooid("context", "use", "ensemble")
        tls = self._client_tls() if profile.tls else None
        settings = [f"backup.location={self.backup}"]
        settings += [f"backup.keyFile={CONF}/backup.pub"] * profile.encrypted_backup + ["backup.member=1"] * profile.named_writer
        if profile.memory_limits:
            self._limit_memory()
        for host in [*self.hosts, *self.observers, self.stray]:
            host.tls, host.read_only_config = tls, profile.read_only_config
        for host in self.members:
            shutil.copytree(FILES / "ensemble" / host.name, host.root, dirs_exist_ok=True)
            (host.conf / "backup.pub").write_text(self.public_key)
            with (host.conf / "zoo.cfg").open("a") as file:
                print(*settings, sep="\n", file=file)
            host.start()
        (self.standby.conf / "zoo.cfg").write_text(f"dataDir={DATA}\nclientPort={self.standby.port}\n")
        self.standby.start()
        require(within(DEADLINE_S, lambda: all(host.alive() and host.mode() for host in [*self.members, self.standby])), "the servers do not start")
        if self.login:
            self.retry("passwd", self.login[0], input=self.login[1])
            self.retry("reload", "--set", "sessionRequireClientSASLAuth=true")

    def _limit_memory(self) -> None:
        if not (parent := own_cgroup()):
            return print("no memory limits: the children of this cgroup cannot have any")
        os.mkdir(CGROUPS)
        network.command("mount", "--rbind", "/sys/fs/cgroup", CGROUPS)
        for host in [*self.hosts, *self.observers]:
            self.memory_limits.append(MemoryLimit(parent, MEMORY_LIMIT_MIB * MIB))
            host.memory_limit = self.memory_limits[-1].prefix

    def _client_tls(self) -> ssl.SSLContext:
        self.zooid("tls", "init", "--dir", TLS, "--client", "app")
        context = ssl.create_default_context(cafile=TLS / "ca.pem")
        context.check_hostname = False
        context.load_cert_chain(TLS / "app.pem")
        return context

    @property
    def servers(self) -> list[Host]:
        return [*self.members, *self.observers, self.standby]

    def run(self, *args: object, on: Host | None = None, input: str = "", quiet: bool = False) -> Result:
        """Runs a command, by default on the workstation."""
        words = [str(arg) for arg in args]
        prefix, env = (on.prefix, ENVIRONMENT) if on else ([], WORKSTATION)
        start = time.time()
        done = subprocess.run([*prefix, ZOOID, *words], cwd=FILES, env=env, input=input, text=True, capture_output=True, timeout=DEADLINE_S)
        if not quiet:
            outcome = f"exit {done.returncode} after {time.time() - start:.1f} s"
            self.journal.note(f"{on or ''}$ zooid {' '.join(words)}: {outcome}\n{done.stdout}{done.stderr}")
        return done

    def zooid(self, *args: object, on: Host | None = None, input: str = "", quiet: bool = False) -> str:
        """Runs a command that must succeed."""
        done = self.run(*args, on=on, input=input, quiet=quiet)
        require(done.returncode == 0, lambda: f"zooid {' '.join(map(str, args))}: {done.stdout}{done.stderr}")
        return done.stdout

    def report(self, *args: object) -> Any:
        """The JSON of a command whose exit code is a verdict, or its error."""
        done = self.run(*args, "--json", quiet=True)
        return json.loads(done.stdout) if done.stdout else {"error": done.stderr}

    def retry(self, *args: object, on: Host | None = None, input: str = "", is_done: Callable[[], bool] = lambda: False) -> str:
        """Repeats a command that a fault may interrupt. `is_done` tells whether a failed attempt took effect."""

        def attempt() -> str:
            try:
                return self.zooid(*args, on=on, input=input)
            except Failure:
                if is_done():
                    return ""
                raise

        return self.repeat(attempt)

    def repeat(self, attempt: Callable[[], T]) -> T:
        """Repeats an attempt until it succeeds, or has failed for too long after the last heal."""
        start = time.time()
        while True:
            is_last = self.journal.calm_s(start) > COMMAND_TIMEOUT_S
            try:
                return attempt()
            except Failure:
                if is_last:
                    raise
            time.sleep(RETRY_INTERVAL_S)
