"""Ensembles with default settings, and the operator's commands and checks that the suite's tests share."""

import json
import os
import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from harness.ensemble import TICK_MS, Ensemble
from harness.expect import DEADLINE_S, eventually, require, same
from harness.hosts.deployment import reports_outage
from harness.hosts.ensemble import HostedEnsemble, HostedMember
from harness.hosts.profile import PLAIN, REFERENCE
from harness.plugin import full
from harness.server import ZOOID, Server, Settings
from quorum.ensemble import checks

from . import faults

DEFAULTS: Settings = dict.fromkeys(("maxSessionTimeout", "snapCount", "preAllocSize"))
"""Removes the harness's tuning."""
OBSERVATION_S = 1.5 * TICK_MS / 1000
"""How long a test watches for something that must not happen. Empty members found an ensemble after one tick."""

fill: Callable[..., None] = checks.fill
same_trees: Callable[[Ensemble], object] = checks.same_trees

also_plain = pytest.mark.parametrize("deploy", [REFERENCE, full(PLAIN)], indirect=True, ids=str)
"""Also runs a test without TLS, and with a writable configuration."""


def zooid(*arguments: str | Path, on: Server | None = None, binary: str = ZOOID) -> subprocess.CompletedProcess[str]:
    """Runs a command on the workstation, or on a member's host beside its zoo.cfg."""
    command = [*(on.host_prefix if isinstance(on, HostedMember) else ()), binary, *arguments]
    cwd = os.path.dirname(on.config) if on else None
    return subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_S)


def succeed(*arguments: str | Path, on: Server | None = None, binary: str = ZOOID) -> str:
    result = zooid(*arguments, on=on, binary=binary)
    require(result.returncode == 0, f"{result.args} exited with {result.returncode}: {result.stdout}{result.stderr}")
    return result.stdout


def advice(message: Callable[[], str], command: str) -> list[str]:
    """Waits until a message quotes `zooid COMMAND ...`, and returns the arguments of the last such quote."""
    quotes = eventually(lambda: re.findall(rf"`zooid\s+({command}\b[^`]*)`", message()), lambda: f"`zooid {command}` in {message()}")
    return shlex.split(quotes[-1])


def count(server: Server, path: str) -> int:
    """The number of children of a node, which may be missing."""
    client: Any = server.client()
    client.sync()
    stat = client.exists(path)
    client.close()
    return int(stat["numChildren"]) if stat else 0


def serves(member: Server) -> bool:
    return "Mode: " in Server.word(member, "srvr")


def serves_within(seconds: float, *members: Server) -> bool:
    """Whether one of the members serves, counting from when each has opened its client port or exited."""
    eventually(lambda: all(one.ended() or Server.word(one, "srvr") for one in members), f"{members} start")
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if any(serves(one) for one in members if not (isinstance(one, HostedMember) and reports_outage(one.host))):
            return True
        time.sleep(0.1)
    return any(map(serves, members))


def require_not_serving(*members: Server) -> None:
    require(not serves_within(OBSERVATION_S, *members), f"one of {members} serves")
    require(all(member.alive() for member in members), f"one of {members} is stopped")


def follow(member: Server, arguments: list[str]) -> str:
    """Stops a member if it runs, and runs a command beside its zoo.cfg."""
    if member.process:
        member.stop()
    return succeed(*arguments, on=member)


def count_in_copy(copy: Path, path: str) -> int:
    """Inspects preserved data as docs/reference/durability.md describes."""
    server = Server(tempfile.mkdtemp(dir=copy.parent.parent), "z")
    faults.copy(copy, server.data)
    with server:
        return count(server, path)


def separate_logs(server: Server) -> None:
    server.settings["dataLogDir"] = Path(server.folder, "logs")


def preserved(server: Server) -> list[Path]:
    return sorted(Path(server.data).glob("zooid-replaced.*"))


class Cluster(Ensemble):
    """Members on loopback ports without TLS, which may run Apache ZooKeeper or another release."""

    def __init__(self, folder: str, kinds: str = "zzz", settings: Settings | None = None, **options: Any) -> None:
        super().__init__(kinds, folder, {**DEFAULTS, **(settings or {})}, **options)

    def serve(self, *members: Server) -> Server:
        """Starts the members, by default all, and returns the leader once all running members serve."""
        self.start(*members)
        return self.wait_ready()

    def stop(self) -> None:
        """Stops all running members cleanly, the leader last, so that no new epoch begins."""
        for member in sorted(self.running(), key=lambda one: one.mode() == "leader"):
            member.stop()

    def run_status(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return zooid("status", "--admin-port", "0", *arguments)

    def status(self, *members: Server) -> Any:
        """The report of `zooid status`, given the addresses of these members or of all."""
        addresses = ",".join(member.connect_string for member in members or self.members)
        return json.loads(self.run_status("--json", addresses).stdout)

    def findings(self, *members: Server) -> str:
        report = self.status(*members)
        return "\n".join(f"{one['about']}: {one['text']} -> {one['advice']}" for one in report["warnings"] + report["notes"])

    def wait_for_finding(self, pattern: str, *members: Server) -> None:
        eventually(lambda: re.search(pattern, self.findings(*members)), lambda: f"{pattern!r} in {self.findings(*members)}")

    def require_nodes(self, **children: int) -> None:
        """Checks that all running members serve the same tree, with so many children below each top-level node."""
        leader = self.wait_ready()
        same({name: count(leader, f"/{name}") for name in children}, children, "children")
        same_trees(self)

    def require_healthy(self) -> None:
        eventually(lambda: self.status()["state"] == "healthy", self.findings)

    def require_no_alarm(self) -> None:
        """Checks that no member has repaired itself or reported a loss since its start, or has ever preserved data."""
        self.wait_ready()
        reports = self.status()["integrity"]["members"]
        require(reports, "no member reports the state of its data")
        for one in reports:
            same((one["state"], one["repairs"], one.get("lost_after")), ("intact", 0, None), f"server.{one['id']}")
        same([copy for member in self.members for copy in preserved(member)], [], "preserved copies")


class HostedCluster(Cluster, HostedEnsemble):
    """Members with the files of `zooid init`, each on a host of its own."""

    def run_status(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.zooid("status", *arguments, check=False)
