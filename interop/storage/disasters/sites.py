"""Runs the processes of a scenario: ensembles, the link and commands."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from harness.expect import DEADLINE_S, require
from harness.hosts.ensemble import HostedEnsemble, HostedMember
from harness.hosts.profile import Profile
from harness.process import Process
from harness.server import INTEROP_OUT, ZOOID, Server

CLOCK_LIBRARY = os.path.join(INTEROP_OUT, "disasters", "clock.so")

Tree = dict[str, bytes]
"""The data of the persistent nodes at and below /app, by path."""


def environment(clock_offset_s: int) -> dict[str, str]:
    shifted = {"LD_PRELOAD": CLOCK_LIBRARY, "CLOCK_OFFSET_S": str(clock_offset_s)} if clock_offset_s else {}
    return {**os.environ, **shifted}


def zooid(*words: str, code: int | None = 0, clock_offset_s: int = 0, on: Server | None = None) -> subprocess.CompletedProcess[str]:
    """Runs a command on the workstation or on a member's host. It must exit with `code` unless that is None."""
    prefix = on.host_prefix if isinstance(on, HostedMember) else []
    done = subprocess.run([*prefix, ZOOID, *words], env=environment(clock_offset_s), stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, check=False, timeout=DEADLINE_S)
    require(code in (None, done.returncode), f"zooid {' '.join(words)} exits with {done.returncode}: {done.stdout}{done.stderr}")
    return done


def backup_age_s(member: Server) -> float:
    """Returns the age of the latest restorable point, according to this member."""
    age = re.search(r"^\w*backup_restorable_age_seconds (\S+)", member.request("GET", "/metrics").text, re.MULTILINE)
    return float(age[1] if age else "inf")


def replace_disk(member: Server) -> None:
    shutil.rmtree(member.data)
    os.mkdir(member.data)
    with open(os.path.join(member.data, "myid"), "w") as file:
        file.write(f"{member.sid}\n")


@contextmanager
def session(member: Server) -> Iterator[Any]:
    """Opens a session that sees every acknowledged write."""
    client = member.client()
    client.sync()
    yield client
    client.close()


def read_tree(client: Any) -> Tree:
    tree, pending = {}, ["/app"] if client.exists("/app") else []
    while pending:
        path = pending.pop()
        data, stat = client.read(path)
        if not stat["ephemeralOwner"]:
            tree[path] = data or b""
            pending += [f"{path}/{name}" for name in client.children(path)]
    return tree


class Site:
    """An ensemble of three whose wall clock can be wrong. It has its own hosts, CA and administrator, and a context of its name."""

    def __init__(self, folder: str, settings: dict[str, str], profile: Profile) -> None:
        self.name = os.path.basename(folder)
        # Processes are killed, not the machine, so the log needs no fsync.
        settings = {"forceSync": "no", "snapCount": "30", **settings}
        self.ensemble = HostedEnsemble("zzz", folder, settings, profile=profile, name=self.name)
        self.members = self.ensemble.members
        self.clock_offset_s = 0

    def boot(self) -> None:
        """Starts the members that are down, and waits until all serve."""
        for member in self.members:
            if not member.process:
                member.environment = environment(self.clock_offset_s)
                self.ensemble.start(member)
        self.ensemble.wait_ready()

    def session(self) -> Any:
        return session(self.ensemble.running()[0])


class Link(Process):
    """A `zooid link run`, given its arguments."""

    def __init__(self, folder: str, words: list[str]) -> None:
        super().__init__(folder)
        os.makedirs(folder, exist_ok=True)
        self.words, self.name = words, words[words.index("--name") + 1]
        self.start()

    def __repr__(self) -> str:
        return f"the link {self.name}"

    def start(self) -> None:
        self.launch([ZOOID, *self.words], process_group=0)
