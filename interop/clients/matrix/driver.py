"""The client libraries, and the process that drives one of them.

A program in drivers/ takes the arguments `HOST:PORT SESSION_TIMEOUT_MS [read-only]`, and prints `ready` when it has a
session. Each input line `OP PATH SIZE` starts one call with SIZE bytes of data, without waiting for earlier calls. When
the call returns, the program prints `PATH ok VALUE` or `PATH error CODE`. It never retries.

    OP          call                                    VALUE
    ephemeral   creates the ephemeral node PATH/e       the created path
    create      creates the sequential node PATH/n      the created path
    set         sets the data of PATH                   the data length in the returned stat
    get         reads PATH                              the data
    multi       an empty `create` and a `set`           the created path
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from harness.expect import require
from harness.process import Process
from harness.server import INTEROP_OUT, ORACLE, QUICK, Server

SOURCES = Path(__file__).parent / "drivers"
BUILT = f"{INTEROP_OUT}/matrix"

NOT_READ_ONLY, QUOTA_EXCEEDED, THROTTLED = -119, -125, -127


@dataclass(frozen=True)
class Library:
    name: str
    command: Sequence[str]
    environment: Mapping[str, str] = field(default_factory=dict)
    error_names: Mapping[int, str] = field(default_factory=dict)
    """The driver's CODE for an error, if the library hides the number."""
    has_multi: bool = True
    has_read_only: bool = True


LIBRARIES = (
    Library("java", ["java", "-Xmx128m", QUICK, "-cp", f"{BUILT}/classes:{ORACLE}/*:{ORACLE}", "Driver"]),
    Library("c", [f"{BUILT}/driver-c"]),
    Library(
        "go",
        [f"{BUILT}/driver-go"],
        error_names={code: f"unknown error: {code}" for code in (QUOTA_EXCEEDED, THROTTLED)},
        has_read_only=False,
    ),
    Library("kazoo", [sys.executable, f"{SOURCES}/driver_kazoo.py"]),
    Library("aiozk", [sys.executable, f"{SOURCES}/driver_aiozk.py"], {"PYTHONPATH": f"{BUILT}/site"}),
    Library("zookeeper", [f"{INTEROP_OUT}/rust/debug/driver-zookeeper"], has_multi=False, has_read_only=False),
    Library(
        "zookeeper-client",
        [f"{INTEROP_OUT}/rust/debug/driver-zookeeper-client"],
        error_names={NOT_READ_ONLY: "NotReadOnly", QUOTA_EXCEEDED: "QuotaExceeded", THROTTLED: "Throttled"},
    ),
    Library(
        "node",
        ["node", f"{SOURCES}/driver.js"],
        {"NODE_PATH": f"{INTEROP_OUT}/app_tests/node_modules"},
        has_read_only=False,
    ),
)


class Driver(Process):
    """One library with one session."""

    def __init__(self, library: Library, folder: str, server: Server, timeout_ms: int, read_only: bool) -> None:
        super().__init__(os.path.join(folder, library.name))
        self.library = library
        self._command = [*library.command, server.connect_string, str(timeout_ms), *(["read-only"] if read_only else [])]
        self._output = Path(self.folder, "output")
        os.makedirs(self.folder, exist_ok=True)

    def start(self) -> None:
        """Starts the program without waiting. It replaces the previous process and its results."""
        self.kill()
        environment = {**os.environ, **self.library.environment}
        with self._output.open("wb") as output:
            # The working directory receives any core dump.
            self.launch(self._command, stdin=subprocess.PIPE, stdout=output, bufsize=0, env=environment, cwd=self.folder)

    def is_ready(self) -> bool:
        return "ready" in self._lines()

    def send(self, lines: str) -> None:
        assert self.child.stdin
        # The caller detects an exit by the missing results.
        with contextlib.suppress(BrokenPipeError):
            self.child.stdin.write(lines.encode())

    def results(self) -> dict[str, str]:
        """The result of each call that has returned, by its path."""
        results: dict[str, str] = {}
        for line in self._lines():
            if line != "ready":
                path, _, result = line.partition(" ")
                require(path not in results, f"{self!r} has a second result: {line}")
                results[path] = result
        return results

    def _lines(self) -> list[str]:
        return self._output.read_text(errors="replace").split("\n")[:-1]
