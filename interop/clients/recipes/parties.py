"""The processes that contend, and their ways to the servers."""

import os
import signal
import subprocess
import sys
from typing import Any

from harness.expect import free_ports, require
from harness.process import Process
from harness.server import INTEROP_OUT, QUICK

from .judge import Judge

HERE = os.path.dirname(os.path.abspath(__file__))
CLASSES = ":".join(os.path.join(INTEROP_OUT, *path) for path in (
    ("recipes", "classes"), ("curator", "lib", "*"), ("oracle", "lib"), ("oracle", "lib", "*")))

COMMANDS: dict[str, list[str]] = {
    "curator": ["java", "-Xmx256m", QUICK, "-Dzookeeper.log.level=ERROR", "-cp", CLASSES, "zooid.interop.Party"],
    "kazoo": [sys.executable, os.path.join(HERE, "kazoo_party.py")],
    "ours": [os.path.join(INTEROP_OUT, "recipes", "party")],
    "python": [os.path.join(INTEROP_OUT, "wheel", "venv", "bin", "python"), os.path.join(HERE, "python_party.py")],
    "script": [os.path.join(HERE, "script_party")],
}
"""By the kind of a party. Each gets its name, the addresses of the servers, the port of the judge, and things."""


class Party(Process):
    """One process that takes part in everything that its kind knows."""

    def __init__(self, name: str, folder: str, servers: str, judge: Judge, port: int,
                 things: list[str]) -> None:
        super().__init__(os.path.join(folder, name))
        os.makedirs(self.folder)
        self.name, self.judge = name, judge
        self.command = [*COMMANDS[self.kind], name, servers, str(port), *things]

    @property
    def kind(self) -> str:
        return self.name.partition("-")[0]

    def __repr__(self) -> str:
        return self.name

    def start(self) -> None:
        self.launch(self.command, process_group=0)

    def freeze(self) -> None:
        """All of it, but not a command that `zooid lock` has started: that has to end in time all the same."""
        os.killpg(self.process.pid, signal.SIGSTOP)
        self.pause()
        if self.kind != "script":
            self.judge.frozen(self.name)

    def terminate_holder(self, thing: str) -> None:
        """Sends SIGTERM to the `zooid lock` of a script party."""
        search = ["pgrep", "--pgroup", str(self.process.pid), "--full", f" lock --server .* /trial/{thing} "]
        for pid in subprocess.check_output(search).split():
            os.kill(int(pid), signal.SIGTERM)

    def resume(self) -> None:
        os.killpg(self.process.pid, signal.SIGCONT)

    def kill(self) -> None:
        if self.process:
            os.killpg(self.process.pid, signal.SIGKILL)
        super().kill()


class Ways:
    """The program that stands between parties and servers: see ways.py."""

    def __init__(self, parties: list[str], servers: list[int]) -> None:
        ports = iter(free_ports(len(parties) * len(servers)))
        self.ports = {party: [next(ports) for _ in servers] for party in parties}
        words = [f"{party}:{port}={server}" for party in parties for port, server in zip(self.ports[party], servers)]
        self.process: subprocess.Popen[str] = subprocess.Popen(
            [sys.executable, os.path.join(HERE, "ways.py"), *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.said("ready")

    def servers(self, party: str) -> str:
        """What a party connects to."""
        return ",".join(f"127.0.0.1:{port}" for port in self.ports[party])

    def said(self, want: str) -> None:
        assert self.process.stdout
        require(self.process.stdout.readline().strip() == want, "the program between parties and servers has ended")

    def do(self, command: str, party: Any) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{command} {party}\n")
        self.process.stdin.flush()
        self.said("ok")

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
