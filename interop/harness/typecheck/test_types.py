"""All Python files in interop/ pass `mypy --strict`, except for tests and the files in unchecked.txt."""

import os
import subprocess
import sys
from pathlib import Path

from harness.expect import require
from harness.server import INTEROP_OUT, REPO

HERE = Path(__file__).parent
INTEROP = Path(REPO, "interop")
OUT = Path(INTEROP_OUT, "typecheck")
UNCHECKED = {line for line in (HERE / "unchecked.txt").read_text().splitlines() if not line.startswith("#")}


def sources(root):
    return {str(file.relative_to(root)) for file in root.rglob("*.py") if not file.name.startswith("test_")}


def mypy(root):
    command = [sys.executable, "-m", "mypy", "--config-file", HERE / "mypy.ini", "--cache-dir", OUT / "cache"]
    command += sorted(sources(root) - UNCHECKED)
    environment = os.environ | {"PYTHONPATH": str(OUT / "site")}
    return subprocess.run(command, cwd=root, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_sources_pass():
    result = mypy(INTEROP)
    require(result.returncode == 0, result.stdout)


def test_a_new_file_is_checked(folder):
    Path(folder, "new.py").write_text("def untyped(value): return value\n")
    result = mypy(Path(folder))
    assert result.returncode == 1 and "[no-untyped-def]" in result.stdout, result.stdout


def test_unchecked_files_exist():
    assert not UNCHECKED - sources(INTEROP), "remove them from unchecked.txt"
