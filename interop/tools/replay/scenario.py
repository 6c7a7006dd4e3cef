"""Reads and writes the scenario files that README.md describes."""

import hashlib
import re
from dataclasses import dataclass, field
from pathlib import Path

from harness.expect import require

HERE = Path(__file__).parent
RELEASED = HERE / "released"
CHECKSUMS = "SHA256SUMS"
ATTRIBUTES = ("exit", "prints", "input", "replace", "until", "mode", "skip", "failures", "json")
PROMPT = re.compile(r"(?:\$|(\w+)#) (.*)")
ATTRIBUTE = re.compile(rf"  ({'|'.join(ATTRIBUTES)}): (.*)")


@dataclass
class Step:
    host: str | None
    command: str
    attributes: dict[str, list[str]] = field(default_factory=dict)

    def values(self, name: str) -> list[str]:
        return self.attributes.get(name, [])

    def value(self, name: str) -> str:
        return "".join(self.values(name))

    def __str__(self) -> str:
        first, *rest = self.command.split("\n")
        lines = [f"{self.host}# {first}" if self.host else f"$ {first}", *(f"> {line}" if line else ">" for line in rest)]
        lines += [f"  {name}: {value}" for name in ATTRIBUTES for value in self.values(name)]
        return "".join(f"{line}\n" for line in lines)


def parse(text: str) -> list[Step]:
    steps: list[Step] = []
    for line in filter(None, text.splitlines()):
        if prompt := PROMPT.fullmatch(line):
            steps.append(Step(prompt[1], prompt[2]))
        elif steps and (attribute := ATTRIBUTE.fullmatch(line)):
            steps[-1].attributes.setdefault(attribute[1], []).append(attribute[2])
        else:
            require(steps and line.startswith(">"), f"neither a step nor an attribute: {line!r}")
            steps[-1].command += f"\n{line[2:]}"
    require(steps, "the scenario has no steps")
    return steps


def name_of(file: Path) -> str:
    return f"{file.parent.name}/{file.stem}"


def checksum(file: Path) -> str:
    return f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}"


def recorded_checksums(release: Path) -> set[str]:
    file = release / CHECKSUMS
    return set(file.read_text().splitlines()) if file.exists() else set()


def current_checksums(release: Path) -> set[str]:
    return {checksum(file) for file in release.iterdir() if file.name != CHECKSUMS}


def apply_exceptions(scenarios: dict[str, list[Step]], text: str) -> None:
    """Replaces the expectations that the lines of exceptions.txt name."""
    for line in text.splitlines():
        if not line or line.startswith("#"):
            continue
        fields = [part.strip() for part in line.split(" :: ")]
        require(len(fields) == 5 and all(fields), f"an exception needs five fields, the last with the wrong result: {line}")
        scenario, command, recorded, corrected, _ = fields
        name, _, value = recorded.partition(": ")
        steps = [step for step in scenarios.get(scenario, []) if step.command.split("\n")[0] == command and value in step.values(name)]
        require(steps, f"this exception matches no step: {line}")
        for step in steps:
            step.attributes[name].remove(value)
            step.attributes[name] += [] if corrected == "-" else [corrected]


def load_all() -> dict[str, list[Step]]:
    """Returns the scenarios of all releases, with today's expectations."""
    scenarios = {name_of(file): parse(file.read_text()) for file in sorted(RELEASED.glob("*/*.txt"))}
    apply_exceptions(scenarios, (HERE / "exceptions.txt").read_text())
    return scenarios
