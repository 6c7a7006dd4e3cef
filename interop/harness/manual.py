"""Extracts the commands of a documentation page, and compares their output with the page.

In a `console` block, `$ COMMAND` runs on the operator's workstation and `zk1# COMMAND` as root on that host. The lines
up to the next prompt are its output. A `bash` block is one step, whose output is the `text` block after it.
In output, a line of `...` stands for any lines, and `...` within a line for any part of that line.
"""

import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from .expect import eventually, require, same
from .server import REPO

HEADING_OR_BLOCK = re.compile(r"^#+ (?P<heading>[^\n]*)|^(?P<indent> *)```(?P<kind>\w*)\n(?P<text>.*?)^ *```$", re.MULTILINE | re.DOTALL)
PROMPT = re.compile(r"^(?:\$|(\w+)#) ((?:.*\\\n)*.*)\n", re.MULTILINE)
IDENTIFIER = r"\b0x[0-9a-f]+\b|\b[0-9a-f]{32}\b|\b\d{4}-\d\d-\d\dT[\d:.]+Z"
"""Zxids, session IDs, tokens and times, which differ in every run."""


@dataclass
class Step:
    section: str
    host: str | None
    command: str
    output: str = ""


def steps(page: str | Path, kind: str = "console") -> list[Step]:
    """Returns the steps in the blocks of one kind. A relative path starts at the repository."""
    found: list[Step] = []
    section = previous = ""
    for part in HEADING_OR_BLOCK.finditer(Path(REPO, page).read_text()):
        if part["heading"]:
            section = part["heading"]
            continue
        text = re.sub(f"(?m)^{part['indent']}", "", part["text"])
        if part["kind"] == kind == "console":
            before, *fields = PROMPT.split(text)
            same(before, "", f"{page}: the text before a block's first prompt")
            found += [Step(section, *fields[at : at + 3]) for at in range(0, len(fields), 3)]
        elif part["kind"] == kind:
            found.append(Step(section, None, text))
        elif part["kind"] == "text" and previous == kind != "console":
            found[-1].output = text
        previous = part["kind"]
    return found


def match(output: str, shown: str, varies: str | None = None) -> dict[str, str] | None:
    """Returns `None` if the output is not the one shown. Column widths and line wrapping may differ.

    Where the page has a match of the pattern `varies`, the output may have another. The result maps the first to the second."""
    pattern = ""
    examples: list[str] = []
    for line in filter(None, map(str.strip, shown.splitlines())):
        if line == "...":
            pattern += r"(?:.*\n)*?"
            continue
        for token in re.finditer(rf"(?P<example>{varies or '(?!)'})|\.\.\.|.", " ".join(line.split())):
            if token["example"]:
                pattern += f"(?P<value{len(examples)}>{varies})"
                examples.append(token[0])
            else:
                pattern += {"...": ".*", " ": r"\s"}.get(token[0], re.escape(token[0]))
        pattern += r"\s"
    found = re.fullmatch(pattern, "".join(" ".join(line.split()) + "\n" for line in output.splitlines() if line.strip()))
    return {example: found[f"value{index}"] for index, example in enumerate(examples)} if found else None


Shell = Callable[[str, str | None, str], subprocess.CompletedProcess[str]]
"""Runs a command line on a host with the given input, and captures both output streams as `stdout`."""


class Guide:
    """Runs the `console` steps of a page, or of some sections, in order. Its `with` block fails if any step is left."""

    def __init__(self, page: str, shell: Shell, *sections: str) -> None:
        self._steps = [step for step in steps(page) if not sections or step.section in sections]
        require(self._steps and set(sections) <= {step.section for step in self._steps}, f"{page} has no commands in {sections}")
        self._shell = shell
        self._values: dict[str, str] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        require(error or not self._steps, f"these steps did not run: {self._steps}")

    def run(self, part: str = "", code: int = 0, varies: str = "(?!)", poll: bool = False, input: str = "") -> str:
        """Runs the steps up to the first whose command contains `part`, and returns that step's output.

        The options apply to that step. `poll` repeats a read-only command where the reader would wait for its result.
        An identifier that the page copies from output into a command is replaced by the real one."""
        require(any(part in step.command for step in self._steps), f"no remaining command contains {part!r}")
        while part not in self._steps[0].command:
            self.run()
        step = self._steps.pop(0)
        command = re.sub(IDENTIFIER, lambda example: self._values.get(example[0], example[0]), step.command)
        results = []

        def is_as_shown() -> bool:
            results.append(done := self._shell(command, step.host, input))
            values = match(done.stdout, step.output, f"{IDENTIFIER}|{varies}")
            self._values |= values or {}
            return values is not None and done.returncode == code

        def difference() -> str:
            return f"`{command}` exited with {results[-1].returncode}:\n{results[-1].stdout}\nExpected {code}:\n{step.output}"

        require(eventually(is_as_shown, difference) if poll else is_as_shown(), difference)
        return results[-1].stdout
