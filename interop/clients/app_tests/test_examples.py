"""Runs the guide's own code. The suites `wheel` and `packages` and the crate `zooid-test` run its other examples."""

import contextlib
import os
import shutil
import signal
from pathlib import Path

import pytest

from harness import manual
from harness.expect import eventually, require, same
from harness.process import Process
from harness.server import INTEROP_OUT, ORACLE, REPO, ZOOID

TIMEOUT_S = 300
"""Includes compiling Go's test library on a busy machine."""


def run_example(folder, language, file, *command):
    [example] = manual.steps("docs/guides/testing.md", language)
    Path(folder, file).write_text(example.command)
    programs, temporary = Path(folder, "bin"), Path(folder, "tmp")
    programs.mkdir()
    temporary.mkdir()
    (programs / "zooid").symlink_to(ZOOID)
    env = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}", "TMPDIR": str(temporary)}
    process = Process(folder)
    process.launch(command, cwd=folder, env=env, start_new_session=True)
    try:
        eventually(process.ended, process.log, TIMEOUT_S)
        require(process.child.returncode == 0, process.log)
        same(list(temporary.glob("zooid*")), [], "the data left by the example")
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.child.pid, signal.SIGKILL)
        process.kill()
    return process.log()


@pytest.mark.java
def test_java(folder):
    command = ["java", "-cp", f"{ORACLE}:{ORACLE}/*", "ZooidDev.java"]
    assert "Created /app" in run_example(folder, "java", "ZooidDev.java", *command)


def test_go(folder):
    for name in ("go.mod", "go.sum"):
        shutil.copy(Path(REPO, "interop/clients/go", name), folder)
    assert "--- PASS: TestCreate" in run_example(folder, "go", "app_test.go", "go", "test", "-v", "-vet=off")


def test_node(folder):
    Path(folder, "node_modules").symlink_to(Path(INTEROP_OUT, "app_tests/node_modules"))
    assert "# pass 1\n" in run_example(folder, "js", "app.test.mjs", "node", "--test", "--test-reporter=tap")
