"""The setting of the guides: a workstation, and hosts with the user, paths and permissions of the Debian package."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from harness import manual, network
from harness.expect import DEADLINE_S, eventually, require
from harness.server import INTEROP_OUT, REPO, ZOOID
from harness.volumes import Volume

from .deployment import kazoo_client

HERE = Path(__file__).parent
ROOT = Path("/dev/shm/site")
PROGRAMS = Path("/dev/shm/programs")
MEMBERS = ("zk1", "zk2", "zk3")
FOUNDERS = ("old1", "old2", "old3")
"""The first hosts of a grown ensemble."""
HOSTS = (*MEMBERS, "zk4", "zk5", *FOUNDERS)
APPLICATION = "10.0.0.7"
"""A second address of the test process, for the client that the guides single out."""
USER_ID = 64_181
DISK_MIB = MEMORY_MIB = 8192


def overlay(directory: str) -> None:
    """Keeps changes below a directory inside this mount namespace."""
    upper, work, merged = layers = [f"/dev/shm/{layer}{directory}" for layer in ("upper", "work", "merged")]
    for layer in layers:
        os.makedirs(layer)
    network.command("mount", "-t", "overlay", "-o", f"lowerdir={directory},upperdir={upper},workdir={work}", "site", merged)
    # An overlay hides the mounts below it, which may hold the suite's own files.
    for needed in (REPO, INTEROP_OUT, os.path.dirname(ZOOID)):
        if (path := Path(needed).resolve()).is_relative_to(directory):
            network.command("mount", "--rbind", "-o", "X-mount.mkdir", str(path), str(merged / path.relative_to(directory)))
    network.command("mount", "--rbind", merged, directory)


def prepare() -> None:
    """Sets up new namespaces, and installs the package's user, directories and binary in them."""
    network.prepare()
    network.create_bridge()
    for directory in ("/etc", "/srv", "/var"):
        overlay(directory)
    for directory in ("/etc/zooid", "/var/lib/zooid", "/srv/backup"):
        os.makedirs(directory, exist_ok=True)
    network.write_etc("passwd", f"root:x:0:0::/root:/bin/sh\nzooid:x:{USER_ID}:{USER_ID}::/:/bin/false\n")
    network.write_etc("group", f"root:x:0:\nzooid:x:{USER_ID}:\n")
    network.write_etc("nsswitch.conf", "hosts: files\n")
    addresses = {host: [network.address(number)] for number, host in enumerate(HOSTS, 1)}
    network.set_hosts({"localhost": ["127.0.0.1"]} | addresses)
    for host, (address,) in addresses.items():
        machine = network.Host(host)
        machine.set_address(address)
        machine.run("ip", "route", "add", APPLICATION, "dev", "eth0")
    network.command("ip", "address", "add", APPLICATION, "dev", "lan")
    PROGRAMS.mkdir()
    python = f'PYTHONPATH="{Path(__file__).parents[2]}" exec "{sys.executable}" -BPS'
    (PROGRAMS / "systemctl").write_text(f'#!/bin/sh\n{python} -m harness.hosts.systemctl "$@"\n')
    (PROGRAMS / "systemctl").chmod(0o755)
    # The service's user may have no access to the build directory.
    (PROGRAMS / "zooid").touch()
    network.command("mount", "--bind", ZOOID, str(PROGRAMS / "zooid"))


class Site:
    """Freshly installed hosts whose service is stopped. The test process runs the clients."""

    def __init__(self) -> None:
        self.home = ROOT / "workstation"
        self.home.mkdir(parents=True)
        network.command("mount", "-t", "tmpfs", "backup", "/srv/backup")
        self.disks: dict[str, Volume] = {}
        self.translates_to_tls = False
        """Maps the plaintext port in the guides to the TLS port, and connects clients with TLS."""
        self._clients = contextlib.ExitStack()
        self._env = {"HOME": str(self.home), "SITE": str(ROOT), "PATH": f"{PROGRAMS}:{HERE}/programs:{os.environ['PATH']}"}
        for host in HOSTS:
            (ROOT / host / "home").mkdir(parents=True)
            self.reinstall(host)

    def reinstall(self, host: str) -> None:
        """Leaves a stopped host with only the package's files."""
        conf = ROOT / host / "conf"
        shutil.rmtree(conf, ignore_errors=True)
        conf.mkdir()
        shutil.copyfile(Path(REPO, "deploy/debian/zoo.cfg"), conf / "zoo.cfg")
        self.equip(host)

    def equip(self, host: str, disk_mib: int = DISK_MIB, memory_mib: int = MEMORY_MIB) -> None:
        """Gives a host its memory size and an empty data directory."""
        (ROOT / host / "meminfo").write_text(f"MemTotal: {memory_mib * 1024} kB\n")
        self.replace_disk(host, disk_mib)
        os.chown(self.disks[host].path, USER_ID, USER_ID)

    def replace_disk(self, host: str, mib: int = DISK_MIB) -> None:
        """Mounts an empty file system, which belongs to root."""
        if host in self.disks:
            self.disks[host].unmount()
        self.disks[host] = self._mount_disk(host, mib)
        self.disks[host].path.chmod(0o755)

    def _mount_disk(self, host: str, mib: int) -> Volume:
        return Volume(str(ROOT / host / "data"), mib)

    def deploy(self, *options: str, disk_mib: int = DISK_MIB, memory_mib: int = MEMORY_MIB) -> None:
        """Starts an ensemble whose leader is zk3. `options` go to `zooid init`."""
        self.run(f"zooid init {' '.join(MEMBERS + options)} --name prod && zooid context use prod")
        for host in reversed(MEMBERS):
            self.equip(host, disk_mib, memory_mib)
            self.install(host)
        self.wait_healthy()
        self.run("zooid transfer-leader 3")
        self.wait_healthy()

    def grow(self) -> None:
        """Grows an ensemble with TLS from one member, and then replaces its three hosts. zk3 leads at the end.

        The new hosts take over the server IDs that the guides show. Each one's zoo.cfg has the members at its invitation."""
        self.run(f"zooid init {FOUNDERS[0]} --name prod --tls && zooid context use prod")
        self.run("zooid tls init --dir prod/tls --client app")
        self.translates_to_tls = True
        self.install(FOUNDERS[0])
        self.wait_for_voters(FOUNDERS[0])
        for count, host in enumerate(FOUNDERS[1:], 2):
            self.join(host, self.run(f"zooid member add {host}"))
            self.wait_for_voters(*FOUNDERS[:count])
        for sid, (old, new) in enumerate(zip(FOUNDERS, MEMBERS), 1):
            self.point_context(*MEMBERS[: sid - 1], *FOUNDERS[sid:])
            self.run(f"zooid member remove {sid}")
            self.run("systemctl stop zooid", old)
            self.wait_for_voters(*MEMBERS[: sid - 1], *FOUNDERS[sid:])
            self.join(new, self.run(f"zooid member add {new} --id {sid}"))
            self.wait_for_voters(*MEMBERS[:sid], *FOUNDERS[sid:])
        self.point_context(*MEMBERS)
        self.run("zooid transfer-leader 3")
        self.wait_healthy()

    def point_context(self, *hosts: str) -> None:
        """Edits the addresses of the context with TLS, which works only while it names a current member."""
        file = self.home / ".config/zooid/contexts.json"
        stored = json.loads(file.read_text())
        stored["contexts"][0] |= {"server": ",".join(f"{host}:2281" for host in hosts), "http_server": f"https://{hosts[0]}:8080"}
        file.write_text(json.dumps(stored))

    def join(self, host: str, invitation: str) -> None:
        """Starts a member with the output of `member add` or `member replace`."""
        self.run(f"{invitation.splitlines()[-1]} --no-start && systemctl start zooid", host)

    def wait_for_voters(self, *hosts: str) -> None:
        """Waits until exactly these hosts are members, and all of them vote."""

        def listing() -> str:
            return self.shell("zooid member list").stdout

        def is_complete() -> bool:
            text = listing()
            return re.findall(r"(?:voter|leader) +up +(\w+):", text) == list(hosts) and text.count(":2888:") == len(hosts)

        eventually(is_complete, listing)

    def install(self, host: str) -> None:
        """Repeats for this host what the deployment guide does for zk1."""
        for step in manual.steps("docs/guides/deploy.md"):
            if step.host or step.command.startswith("scp"):
                self.run(step.command.replace("zk1", host), step.host and host)

    def shell(self, command: str, host: str | None = None, input: str = "") -> subprocess.CompletedProcess[str]:
        words = [str(HERE / "programs/ssh"), host, command] if host else ["bash", "-ec", command]
        return subprocess.run(words, cwd=self.home, env=self._env, input=input, text=True, timeout=DEADLINE_S,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)

    def run(self, command: str, host: str | None = None) -> str:
        done = self.shell(command, host)
        require(done.returncode == 0, lambda: f"`{command}` exited with {done.returncode}: {done.stdout}")
        return done.stdout

    def guide(self, page: str, *sections: str) -> manual.Guide:
        return manual.Guide(f"docs/{page}.md", self._shell_with_tls if self.translates_to_tls else self.shell, *sections)

    def _shell_with_tls(self, command: str, host: str | None, input: str) -> subprocess.CompletedProcess[str]:
        ca, certificate = ("/etc/zooid/ca.pem", "/etc/zooid/member.pem") if host else ("prod/tls/ca.pem", "prod/tls/app.pem")
        done = self.shell(command.replace(":2181", f":2281 --tls-ca {ca} --cert {certificate}"), host, input)
        done.stdout = done.stdout.replace(":2281", ":2181")
        return done

    def status(self) -> str:
        """The output of `zooid status` as one line."""
        return " ".join(self.shell("zooid status").stdout.split())

    def wait_healthy(self) -> None:
        """Waits until all voters are in sync. It ignores warnings, such as that of a small disk."""
        eventually(lambda: re.match(r"\w+: (\d) of \1 voters up. Any one", self.status()), self.status)

    def kill(self, *hosts: str) -> None:
        for host in hosts:
            self.run("systemctl kill --signal=KILL zooid", host)

    def log(self, host: str) -> str:
        return (ROOT / host / "home/journal").read_text()

    def kazoo(self, *hosts: str, **options: Any) -> Any:
        """A connected client of these hosts, or of the first three. It is closed after the test."""
        hosts = hosts or MEMBERS
        if self.translates_to_tls:
            ca, keys = (str(self.home / "prod/tls" / name) for name in ("ca.pem", "app.pem"))
            options = {"use_ssl": True, "ca": ca, "certfile": keys, "keyfile": keys} | options
            hosts = tuple(f"{host}:2281" for host in hosts)
        return self._clients.enter_context(kazoo_client(",".join(hosts), **options))

    def close(self) -> None:
        try:
            self._clients.close()
        finally:
            self.kill(*(host for host in HOSTS if (ROOT / host / "home/zooid.pid").exists()))
            for disk in self.disks.values():
                disk.unmount()
            shutil.rmtree(ROOT)
            network.command("umount", "/srv/backup")
