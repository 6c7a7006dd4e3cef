"""Runs the tests of a file with the marker `namespaces` in a child pytest under `unshare`, and relays their reports.

The child is the first process of a PID namespace, so its networks, mounts and processes end with it.
`namespaces(on_host=function)` calls `function(config)` first, for preparations that need the host's network.
`namespaces(freezes=True)` lets the tests use `harness.freezer`.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

import pytest

from . import freezer
from .expect import describe, require
from .plugin import install
from .process import kill_pid_namespace

DEFAULT_OPTIONS = ("--mount", "--net")
EXIT_TIMEOUT_S = 5
REPORT_FD = "INTEROP_REPORT_FD"
HOST_NAMESPACES = "INTEROP_HOST_NAMESPACES"
PARENT_FOLDER = "INTEROP_PARENT_FOLDER"
CHILD = pytest.StashKey[tuple[Path, Iterator[pytest.TestReport]]]()
FOLDER = pytest.StashKey[str]()


def namespace(kind: str) -> str:
    return os.readlink(f"/proc/self/ns/{kind}")


def require_isolation() -> None:
    """Fails unless this module has given the process network and mount namespaces of its own."""
    host = os.environ.get(HOST_NAMESPACES, "").split()
    require(
        host and namespace("net") not in host and namespace("mnt") not in host,
        "refusing to change the host's network or mounts: use the marker `namespaces`, or `namespaces.enter()` in a program",
    )


def unshare(options: tuple[str, ...]) -> tuple[list[str], dict[str, str]]:
    """Returns the command prefix and the environment of a process in new namespaces."""
    command = ["unshare", *options, "--pid", "--fork", "--kill-child", "--mount-proc"]
    return command, os.environ | {HOST_NAMESPACES: f"{namespace('net')} {namespace('mnt')}"}


def enter() -> None:
    """Restarts a program, such as a benchmark, in new namespaces. Returns in the restarted program."""
    if HOST_NAMESPACES not in os.environ:
        command, environment = unshare(DEFAULT_OPTIONS)
        os.execvpe(command[0], [*command, sys.executable, *sys.orig_argv[1:]], environment)


def session_folder(config: pytest.Config) -> str:
    """A temporary directory that a pytest process shares with its children in namespaces."""
    if FOLDER not in config.stash:
        folder = config.stash[FOLDER] = tempfile.mkdtemp(prefix="zooid-session-")
        config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))
    return config.stash[FOLDER]


class ReportWriter:
    """In the child, sends each report to the parent as a line of JSON."""

    def __init__(self, config: pytest.Config, pipe: TextIO) -> None:
        self.config, self.pipe = config, pipe

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        data = self.config.hook.pytest_report_to_serializable(config=self.config, report=report)
        print(json.dumps(data), file=self.pipe, flush=True)


def pytest_configure(config: pytest.Config) -> None:
    if fd := os.environ.pop(REPORT_FD, None):
        os.set_inheritable(int(fd), False)
        config.stash[FOLDER] = os.environ.pop(PARENT_FOLDER)
        config.pluginmanager.register(ReportWriter(config, os.fdopen(int(fd), "w")), "report-writer")


def pytest_unconfigure(config: pytest.Config) -> None:
    if CHILD in config.stash:
        del config.stash[CHILD]


def run_child(items: list[pytest.Item], mark: pytest.Mark) -> Iterator[pytest.TestReport]:
    config = items[0].config
    command, environment = unshare(mark.args or DEFAULT_OPTIONS)
    command += [sys.executable, "-m", "pytest"]
    # The parent has already selected the tests. Without the terminal plugin, the child prints no results.
    command += ["-p", "no:terminal", "-o", "addopts=-p harness.plugin -p harness.namespaces -p no:cacheprovider -s"]
    for option in ("seed", "rounds"):
        command += [] if (value := config.getoption(option)) is None else [f"--{option}={value}"]
    command += [f"--{flag}" for flag in ("keep", "sample") if config.getoption(flag)]
    command += [item.nodeid for item in items]
    # Downloads need the host's network.
    install(items[0].path)
    if on_host := mark.kwargs.get("on_host"):
        on_host(config)
    reader, writer = os.pipe()
    environment |= {REPORT_FD: str(writer), PARENT_FOLDER: session_folder(config)}
    # A suite's default options, such as `-n`, are for the parent.
    environment.pop("PYTEST_ADDOPTS", None)
    environment["INTEROP_INSTALLED"] = items[0].path.parent.name
    inherited = [writer]
    if mark.kwargs.get("freezes"):
        inherited.append(freezer.spawn_guard().detach())
        environment[freezer.GUARD_FD] = str(inherited[-1])
    with subprocess.Popen(command, cwd=config.rootpath, env=environment, pass_fds=inherited) as child, open(reader) as pipe:
        for descriptor in inherited:
            os.close(descriptor)
        try:
            for line in pipe:
                report = config.hook.pytest_report_from_serializable(config=config, data=json.loads(line))
                if (report.nodeid, report.when) == (items[-1].nodeid, "teardown"):
                    # The suite's CPU time includes only children that exit by themselves.
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        child.wait(EXIT_TIMEOUT_S)
                yield report
        finally:
            if child.poll() is None:
                kill_pid_namespace(child.pid)
            child.kill()


def reports_of(item: pytest.Item, child: Iterator[pytest.TestReport]) -> Iterator[pytest.TestReport]:
    """Yields the child's reports of its next test, or a failure if it has none."""
    cause = "the pytest process in the namespaces ended before this test finished"
    try:
        for report in child:
            require(report.nodeid == item.nodeid, f"the pytest process in the namespaces ran {report.nodeid} instead")
            yield report
            if report.when == "teardown":
                return
    except Exception as error:
        cause = describe(error)
    yield pytest.TestReport(item.nodeid, item.location, {}, "failed", cause, "call")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    mark, config = item.get_closest_marker("namespaces"), item.config
    if not mark or item.get_closest_marker("skip") or config.pluginmanager.has_plugin("report-writer"):
        return None
    if CHILD not in config.stash or config.stash[CHILD][0] != item.path:
        same_file = [one for one in item.session.items if one.path == item.path and not one.get_closest_marker("skip")]
        config.stash[CHILD] = item.path, run_child(same_file, mark)
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    for report in reports_of(item, config.stash[CHILD][1]):
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    # The previous test kept the collectors that it shares with this one.
    item.session._setupstate.teardown_exact(nextitem)
    return True
