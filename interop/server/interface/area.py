"""Defines an area of the interface, and how its record is checked and extended."""

import os
import re
import subprocess
from abc import ABC, abstractmethod
from functools import cached_property
from pathlib import Path

from harness.expect import DEADLINE_S, require

RELEASED = Path(__file__).resolve().parent / "released"
REPO = RELEASED.parents[3]
ZOOID = Path(os.environ["ZOOID"]).resolve()


class Area(ABC):
    """A set of facts about the interface, recorded one per line in `released/NAME.txt`."""

    name: str
    excluded = r"^$"
    """Matches facts that are not recorded, such as those that depend on timing or on the machine."""
    controls: tuple[str, ...] = ()
    """False facts. Each run requires them to be reported, so a check that accepts everything fails."""

    @abstractmethod
    def discover(self) -> set[str]:
        """The facts that this build advertises."""

    @cached_property
    def found(self) -> set[str]:
        return self.discover()

    def broken(self, facts: set[str]) -> set[str]:
        """The facts that do not hold. An area overrides this if a fact can hold without being advertised."""
        return facts - self.found

    @property
    def file(self) -> Path:
        return RELEASED / f"{self.name}.txt"

    def read(self) -> set[str]:
        return set(self.file.read_text().splitlines())

    def write(self, facts: set[str]) -> None:
        self.file.write_text("".join(f"{fact}\n" for fact in sorted(facts)))

    def check(self) -> str:
        facts = self.read()
        require(facts, f"{self.file} is empty")
        self._require(facts)
        return f"{len(facts)} facts"

    def record(self) -> str:
        """Adds lines and never removes one."""
        old = self.read() if self.file.exists() else set()
        facts = old | {fact for fact in self.found if not re.search(self.excluded, fact)}
        require(facts, "nothing was discovered")
        self._require(facts)
        self.write(facts)
        return f"{len(facts - old)} new facts"

    def _require(self, facts: set[str]) -> None:
        reported = self.broken(facts.union(self.controls))
        require(reported.issuperset(self.controls), f"the check accepts {set(self.controls) - reported}")
        broken = sorted(reported & facts)
        require(not broken, "\n".join([f"{len(broken)} of {len(facts)} facts do not hold:", *broken]))


def execute(
    *command: str | Path, stdin: str = "", env: dict[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end. The caller checks the exit code."""
    env = {**os.environ, **(env or {})}
    return subprocess.run(command, input=stdin, env=env, capture_output=True, text=True, timeout=DEADLINE_S, check=False)


def output(*command: str | Path, stdin: str = "", env: dict[str, str] | None = None) -> str:
    """The standard output of a command that must succeed."""
    done = execute(*command, stdin=stdin, env=env)
    require(done.returncode == 0, lambda: f"{command[:6]} exited with {done.returncode}: {done.stderr[-2000:]}")
    return done.stdout
