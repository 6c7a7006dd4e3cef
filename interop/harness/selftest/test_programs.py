"""Test programs report every outcome, control their servers, and share no ports."""

import os
import socket
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import expect
from harness.control import Control, request
from harness.expect import Failure, eventually, free_ports
from harness.server import Server

from .test_plugin import INTEROP, run


def run_script(folder, script, *options, timeout_s=120):
    text = f"def test_program(run_checks): run_checks(['sh', '-c', {script!r}], timeout_s={timeout_s})"
    return run(folder, *options, test_a=text)


def test_a_passing_program_counts_only_its_checks(folder):
    code, lines = run_script(folder, "echo ok a: 1; echo remark; echo ok b; echo 2 passed, 0 failed")
    assert (code, list(filter(None, lines))) == (0, ["ok a: 1", "remark", "ok b", "2 passed, 0 failed"])


@pytest.mark.parametrize(("status", "options"), [(0, ()), (1, ("-n", "1"))], ids=["serial", "xdist"])
def test_a_failed_check_fails_the_suite(folder, status, options):
    code, lines = run_script(folder, f"echo FAIL a: why; echo ok b; echo 1 passed, 1 failed; exit {status}", *options)
    assert (code, lines[-1]) == (1, "1 passed, 1 failed")
    assert "ok b" in lines and any(line.startswith("FAIL a: why") for line in lines)


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        pytest.param("echo ok a; echo 1 passed, 0 failed; kill -9 $$", "exited with -9", id="crash"),
        pytest.param("echo ok a; echo why >&2; exit 1", "exited with 1: why", id="error"),
        pytest.param("echo 0 passed, 0 failed", "ran no check", id="empty"),
        pytest.param("echo ok a", "did not finish", id="early exit"),
        pytest.param("echo ok a; echo 1 passed, 1 failed", "did not finish", id="lost result"),
        pytest.param("while sleep 0.1; do echo remark; done", "timed out", id="hang"),
    ],
)
def test_a_broken_program_fails(folder, script, cause):
    code, lines = run_script(folder, script, timeout_s=0.5 if cause == "timed out" else 120)
    assert code == 1 and any(line.startswith(f"FAIL program: sh {cause}") for line in lines), lines


def test_children_end_with_the_program(folder):
    run_script(folder, "sleep 1000 & echo $! >pid")
    # A zombie has no executable either.
    executable = Path("/proc", Path(folder, "pid").read_text().strip(), "exe")
    eventually(lambda: not executable.exists(), "the child ends")


@pytest.mark.parametrize(
    ("words", "tests"),
    [
        ("client outside", "outside_from_git outside_from_packages"),
        ("client outside 3.5.10", "library[java-3.5.10] outside_from_git outside_from_packages"),
        ("client -k java", "library[java]"),
        # `--dist` is also an option of xdist, and `link` a suite.
        ("console --dist link", "console"),
    ],
)
def test_a_suite_takes_the_arguments_of_its_program(words, tests):
    command = [INTEROP / "run", *words.split(), "--collect-only", "-v"]
    output = subprocess.check_output(command, env=os.environ | {"INTEROP_INSTALLED": words.split()[0]}, text=True, timeout=300)
    assert [line.partition("::test_")[2] for line in output.splitlines() if "::" in line] == tests.split()


@pytest.mark.parametrize("verb", ["kill", "stop"])
def test_a_program_restarts_a_server_on_its_data(folder, verb):
    with Control(factory=lambda: Server(tempfile.mkdtemp(dir=folder))) as control:
        port = request(control.port, "new")
        server = control.servers[port]
        server.client().create("/a", b"1")
        child = server.child
        request(control.port, f"{verb} {port}")
        assert (child.returncode == -9) == (verb == "kill")
        assert request(control.port, f"mode {port}") == ""
        request(control.port, f"start {port}")
        assert server.read("/a") == b"1"
    assert not server.alive()


def test_a_failed_request_returns_its_cause(server):
    with Control(server) as control:
        causes = {"": "ValueError", "jump": "do_jump", "kill 1": "KeyError", "new": "no factory"}
        for line, cause in (causes | {f"start {server.port}": "already running"}).items():
            with pytest.raises(Failure, match=cause):
                request(control.port, line)


def test_concurrent_callers_get_distinct_ports():
    with ThreadPoolExecutor(8) as pool:
        assert len({port for ports in pool.map(free_ports, [4] * 32) for port in ports}) == 128


def test_a_port_in_use_is_not_allocated(folder, monkeypatch):
    [port] = free_ports(1)
    monkeypatch.setattr(expect, "PORTS", range(port, port + 1))
    monkeypatch.setattr(expect, "LAST_PORT_FILE", folder + "/last")
    with socket.create_server(("127.0.0.1", port)), pytest.raises(Failure, match="free ports"):
        free_ports(1)
    assert free_ports(1) == [port]
