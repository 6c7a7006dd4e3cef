"""The Python programs of the manual do what they say."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from zooid.testing import Server

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGES = ("reference/python.md", "guides/recipes.md", "guides/testing.md")
MANUALS = "".join((DOCS / name).read_text(encoding="utf-8") for name in PAGES)
BLOCKS = re.findall(r"^```python\n(.*?)^```$", MANUALS, re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("number", range(len(BLOCKS)))
def test_a_program_of_the_manual(number: int, zooid: Server, tmp_path: Path) -> None:
    program = BLOCKS[number].replace("localhost:2181", zooid.address)
    file = tmp_path / "test_manual.py"
    file.write_text(program, encoding="utf-8")
    is_test = "def test_" in program
    command = [sys.executable, *(["-m", "pytest", "-q", "-p", "no:cacheprovider"] if is_test else []), str(file)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False, cwd=tmp_path)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert ended.stdout
