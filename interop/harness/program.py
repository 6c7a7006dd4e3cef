"""Runs a test program in any language, and reports each of its checks as a pytest subtest.

The program prints `ok NAME` or `FAIL NAME: reason` for each check, and then `N passed, M failed`.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

import pytest

from .expect import require
from .process import Process

CHECK_TIMEOUT_S = 600
"""The longest time between two results. Programs have shorter timeouts of their own, which name the cause."""


class Program(Process):
    """A process whose children end with it. Its log is its standard error."""

    deadline = 0.0

    def run(self, command: Sequence[str], env: Mapping[str, str]) -> Iterator[str]:
        """Yields the lines of the standard output until the program exits, and fails at `deadline`."""
        # Not a pipe, which a child could keep open after the program has crashed.
        path = os.path.join(self.folder, "output")
        with open(path, "w") as writer, open(path, "rb") as reader:
            self.launch(command, stdout=writer, env={**os.environ, **env}, process_group=0)
            ended, partial = False, b""
            while not ended:
                require(time.monotonic() < self.deadline, f"{command[0]} timed out")
                time.sleep(0.05)
                ended = self.ended()
                *lines, partial = (partial + reader.read()).split(b"\n")
                yield from (line.decode(errors="replace") for line in lines)

    def kill(self) -> None:
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        super().kill()


@dataclass
class RunChecks:
    folder: str
    subtests: pytest.Subtests

    def __call__(
        self, command: Sequence[str], env: Mapping[str, str] | None = None, prefix: str = "", timeout_s: float = CHECK_TIMEOUT_S
    ) -> None:
        """Fails if the program crashes, hangs or runs no check. `prefix` precedes the name of each check."""
        program = Program(tempfile.mkdtemp(dir=self.folder, prefix="program-"))
        program.deadline = time.monotonic() + timeout_s
        counts: Counter[str] = Counter()
        totals = None
        try:
            for line in program.run(command, env or {}):
                outcome, _, text = line.partition(" ")
                if outcome in ("ok", "FAIL"):
                    counts[outcome] += 1
                    program.deadline = time.monotonic() + timeout_s
                    name, _, reason = text.partition(": ") if outcome == "FAIL" else (text, "", "")
                    with self.subtests.test(prefix + name):
                        require(outcome == "ok", reason)
                elif re.fullmatch(r"\d+ passed, \d+ failed", line):
                    totals = line
                else:
                    print(line, flush=True)
            code = program.child.returncode
        finally:
            program.kill()
        require(code == 0 or (code == 1 and counts["FAIL"]), f"{command[0]} exited with {code}: {program.log_tail()}")
        require(counts, f"{command[0]} ran no check")
        expected = f"{counts['ok']} passed, {counts['FAIL']} failed"
        require(totals == expected, f"{command[0]} did not finish: its totals are {totals!r}, expected {expected!r}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("zooid").addoption("--program-arg", action="append", default=[], help="an argument of the suite's program")


@pytest.fixture
def program_args(pytestconfig: pytest.Config) -> list[str]:
    """The arguments of `interop/run SUITE` that match the regular expression in the suite's `program.args`."""
    return list(pytestconfig.getoption("program_arg"))


@pytest.fixture
def run_checks(folder: str, subtests: pytest.Subtests) -> RunChecks:
    return RunChecks(folder, subtests)
