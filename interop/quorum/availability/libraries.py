"""Runs a writer for each client library, and checks what it reports.

A writer is started as `PROGRAM SERVER TIMEOUT_MS COUNTER SIGNAL`. It sets the node COUNTER in pipelined batches, and
never retries. Every second write is conditional, so a reordered write fails and a repeated one skips a version. It also
watches both nodes. It prints these lines:

    write VERSION         the reply to a write
    watch PATH VERSION    a read that sets a watch, at first and after each event
    state STATE           any change of state after the first connection
    error TEXT            a failed request
"""

import os
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import closing
from typing import IO

from harness.expect import eventually, require, same
from harness.process import Process
from harness.server import INTEROP_OUT, QUICK, SESSION_MS, Server

SOURCES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "clients")
BUILT = os.path.join(INTEROP_OUT, "availability")
CLASS_PATH = ":".join([f"{BUILT}/classes", *(f"{INTEROP_OUT}/{part}" for part in ("curator/lib/*", "oracle/lib", "oracle/lib/*"))])
JAVA = ["java", "-Xmx128m", QUICK, "-Dzookeeper.log.level=OFF", "-cp", CLASS_PATH]
COMMANDS = {
    "java": [*JAVA, "Writer"],
    "c": [f"{BUILT}/writer-c"],
    "go": [f"{BUILT}/writer-go"],
    "kazoo": [sys.executable, f"{SOURCES}/writer_kazoo.py"],
    "zooid": [f"{INTEROP_OUT}/wheel/venv/bin/python", f"{SOURCES}/writer_zooid.py"],
}
SIGNAL = "/signal"
"""Changes only after a fault, so its watches are always set before the election and fire after it."""
NEW_WRITES = 16
"""Two batches: at least one of them was sent after the check began."""


class Program(Process):
    """A process whose output lines are collected."""

    def __init__(self, folder: str, command: Sequence[str]) -> None:
        super().__init__(folder)
        os.makedirs(folder)
        self.lines: list[str] = []
        self.launch(command, stdout=subprocess.PIPE, text=True, process_group=0)
        threading.Thread(target=self._collect, args=(self.child.stdout,), daemon=True).start()

    def _collect(self, output: IO[str]) -> None:
        for line in output:
            self.lines.append(line.strip())


class LibraryClient(Program):
    """A library's client that knows only one member."""

    def __init__(self, library: str, member: Server, folder: str) -> None:
        self.counter = f"/{library}-{member.sid}"
        self.version = 0
        self.watched = {self.counter: -1, SIGNAL: -1}
        self._checked = 0
        with closing(member.client()) as client:
            client.create(self.counter)
        super().__init__(folder + self.counter, [*COMMANDS[library], member.connect_string, str(SESSION_MS), self.counter, SIGNAL])

    def check(self) -> None:
        """Checks the lines that were printed since the last call."""
        for line in self.lines[self._checked :]:
            self._checked += 1
            kind, *values = line.split()
            require(kind in ("write", "watch"), f"{self!r} reports: {line}")
            version = int(values[-1])
            if kind == "write":
                same(version, self.version + 1, f"the version after a write of {self!r}")
                self.version = version
            else:
                require(version > self.watched[values[0]], f"{self!r} got an event without a change: {line}")
                self.watched[values[0]] = version
        require(self.alive(), f"{self!r} is not running")

    def wait_for(self, version: int, signal_version: int) -> None:
        """Waits until its writes have reached `version`, and its watches have reported both versions."""

        def has_arrived() -> bool:
            self.check()
            return min(self.version, self.watched[self.counter]) >= version and self.watched[SIGNAL] >= signal_version

        eventually(has_arrived, lambda: f"{self!r} reaches {version}, {signal_version}: {self.version}, {self.watched}")


class Libraries:
    """A writer of each library on each of `members`."""

    def __init__(self, members: Sequence[Server], folder: str) -> None:
        self._member = members[0]
        with closing(self._member.client()) as client:
            client.create(SIGNAL)
        self._signal_version = 0
        self.writers = [LibraryClient(library, member, folder) for library in COMMANDS for member in members]

    def verify(self) -> None:
        """Requires that all writers still write and get events, and that none has seen an error or a change of state."""
        with closing(self._member.client()) as client:
            client.set(SIGNAL, b"")
        self._signal_version += 1
        for writer in self.writers:
            writer.check()
        for writer, version in [(writer, writer.version + NEW_WRITES) for writer in self.writers]:
            writer.wait_for(version, self._signal_version)

    def close(self) -> None:
        for writer in self.writers:
            writer.kill()
