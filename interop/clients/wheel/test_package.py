"""Checks the types of the Python package, and installs it into empty environments."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from harness import server
from harness.expect import Failure, note

REPO = Path(server.REPO)
OUT = Path(server.INTEROP_OUT).resolve() / "wheel"
PACKAGE = REPO / "python"
DEADLINE_S = 3600
"""For a command; some compile."""


def run(*command: object, cwd: Path = PACKAGE, **environment: str) -> str:
    """What a command prints. Python finds nothing of the suites."""
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"} | environment
    words = [str(word) for word in command]
    ended = subprocess.run(
        words, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=DEADLINE_S
    )
    if ended.returncode != 0:
        raise Failure(f"{' '.join(words)}: {ended.stdout}")
    return ended.stdout


def shared_build() -> dict[str, str]:
    """The environment in which pip reuses what `install` has built."""
    flags = run(Path(__file__).with_name("maturin-flags")).strip()
    return {"CARGO_TARGET_DIR": str(REPO / "target"), "MATURIN_PEP517_ARGS": flags}


def test_types() -> None:
    """Its source, its tests, and the stub of its compiled part."""
    run(OUT / "venv/bin/python", "-m", "mypy", "--strict", "--cache-dir", OUT / "mypy", "zooid", "tests")


def first_page(folder: Path, *source: object, **environment: str) -> None:
    """Installs the package into an empty environment, and runs the first program of the manual."""
    run(sys.executable, "-m", "venv", "--without-pip", folder / "venv")
    python = folder / "venv/bin/python"
    pip = [sys.executable, "-m", "pip", "--python", python]
    run(*pip, "install", "--quiet", "--disable-pip-version-check", *source, cwd=folder, **environment)
    page = re.search(r"^```python\n(.*?)^```$", (REPO / "docs/reference/python.md").read_text(encoding="utf-8"), re.M | re.S)
    assert page is not None
    program = page[1].replace('"localhost:2181"', "server.address")
    indented = "".join(f"    {line}\n" for line in program.splitlines())
    whole = f"import zooid.testing\nwith zooid.testing.Server() as server:\n{indented}"
    told = run(python, "-c", whole, cwd=folder)
    if "config 0 blue" not in told:
        raise Failure(f"the first page printed: {told}")
    note(run(python, "--version", cwd=folder).strip())


def test_wheel_in_an_empty_project(tmp_path: Path) -> None:
    (wheel,) = (OUT / "dist").glob("*.whl")
    first_page(tmp_path, wheel)


@pytest.mark.slow
def test_pip_install_from_a_directory(tmp_path: Path) -> None:
    first_page(tmp_path, PACKAGE, **shared_build())


@pytest.mark.slow
def test_pip_install_from_git(tmp_path: Path) -> None:
    """As `pip install git+URL` does, from a clone of the present commit."""
    # The clone gets old files: cargo takes new ones for changed, and would build all again.
    hook = tmp_path / "template/hooks/post-checkout"
    hook.parent.mkdir(parents=True)
    hook.write_text("#!/bin/sh\nfind . -path ./.git -prune -o -type f -exec touch -d 2000-01-01 {} +\n")
    hook.chmod(0o755)
    url = f"git+file://{REPO}#subdirectory=python"
    first_page(tmp_path, url, GIT_TEMPLATE_DIR=str(tmp_path / "template"), **shared_build())
