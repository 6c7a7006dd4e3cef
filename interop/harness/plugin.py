"""The pytest plugin: options, fixtures, and the result lines that `cargo xtask test` reads."""

from __future__ import annotations

import contextlib
import fcntl
import os
import random
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Generator, Hashable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, TypeVar

import pytest

from . import process
from .elections import unplanned_elections
from .ensemble import Ensemble
from .expect import describe, note
from .server import AGAINST_JAVA, INTEROP_OUT, ZOOID, Server, Settings

pytest_plugins = ["harness.program"]

T = TypeVar("T")

LOG_LINES = 25
"""How much of each process's log a failure shows."""
MAX_LOGS = 6
FAILED = pytest.StashKey[bool]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("zooid")
    group.addoption("--seed", type=int, help="the seed of randomised tests (default: 1 in CI, otherwise random)")
    group.addoption("--rounds", type=int, help="the number of rounds, faults or changes of randomised tests")
    group.addoption("--sample", action="store_true", help="omit the tests marked `full`, and use smaller counts")
    group.addoption("--keep", action="store_true", default=bool(os.environ.get("KEEP")), help="keep the temporary directories")
    group.addoption("--no-server", action="store_true", help="do not require the zooid binary")


def pytest_configure(config: pytest.Config) -> None:
    # SIGTERM must tear down the fixtures. A background job starts with SIGINT ignored, and its children would inherit that.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if not hasattr(config, "workerinput") and config.pluginmanager.has_plugin("terminal"):
        config.pluginmanager.register(ResultLines(config))


def pytest_sessionstart(session: pytest.Session) -> None:
    option = session.config.option
    if not (AGAINST_JAVA or option.collectonly or option.no_server or shutil.which(ZOOID)):
        advice = "run `cargo xtask test build`, and set ZOOID=$PWD/target/checked/zooid"
        raise pytest.UsageError(f"there is no zooid binary at {ZOOID}: {advice}")


def pytest_unconfigure() -> None:
    process.kill_all()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Selects the sample, adds implied markers, and makes the tests of a file that share an ensemble adjacent."""
    if config.getoption("sample"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("full")])
        items[:] = [item for item in items if not item.get_closest_marker("full")]
    order: dict[Hashable, int] = {}

    def position(item: pytest.Item) -> tuple[int, int]:
        callspec = getattr(item, "callspec", None)
        spec = callspec.params.get("ensemble") if callspec else None
        group = (item.path, spec) if isinstance(spec, EnsembleSpec) else item
        return order.setdefault(item.path, len(order)), order.setdefault(group, len(order))

    items.sort(key=position)
    for item in items:
        if item.get_closest_marker("namespaces"):
            item.add_marker("root")
        if item.get_closest_marker("root") and os.geteuid() != 0:
            item.add_marker(pytest.mark.skip("needs root: use a container or virtual machine in which you are root"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        item.stash[FAILED] = True
        prefix = ""
        if elections := unplanned_elections():
            prefix = f"[unplanned elections: {len(elections)}] "
            report.sections.append(("unplanned elections", "\n".join(elections)))
        if call.excinfo:
            report.user_properties.append(("cause", prefix + describe(call.excinfo.value)))
        for one in list(process.LAUNCHED)[-MAX_LOGS:]:
            with contextlib.suppress(OSError):
                lines = [line[:300] for line in one.log().splitlines()[-LOG_LINES:]]
                report.sections.append((f"the log of {one!r}", "\n".join(lines)))
    if call.when == "teardown":
        for one in [one for one in list(process.LAUNCHED) if one.process is None]:
            del process.LAUNCHED[one]
    return report


class ResultLines:
    """Prints `ok`, `FAIL` or `skip` for each test, and the totals."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.passed = self.failed = 0
        self.has_subtests: set[str] = set()

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self) -> Generator[None, Any, Any]:
        category, _, _ = yield
        return category, "", ""

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        name = report.nodeid.partition("::")[2].removeprefix("test_")
        duration = f" ({report.duration:.1f} s)"
        if isinstance(report, pytest.SubtestReport):
            self.has_subtests.add(report.nodeid)
            name, duration = report.context.msg or name, ""
        elif report.nodeid in self.has_subtests and (report.passed or str(report.longrepr).startswith("contains ")):
            # It only repeats their outcome, as in "contains 1 failed subtest".
            return
        if report.failed:
            self.fail(name, dict(report.user_properties).get("cause", report.longreprtext))
        elif report.skipped:
            self.skip(name, report)
        elif report.when == "call":
            self.passed += 1
            print(f"ok {name}{duration}", flush=True)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self.fail(report.nodeid, report.longreprtext.splitlines()[-1])
        elif report.skipped:
            self.skip(report.nodeid, report)

    def fail(self, name: str, cause: object) -> None:
        self.failed += 1
        print(f"FAIL {name}: {' | '.join(str(cause).splitlines())}", flush=True)

    def skip(self, name: str, report: pytest.TestReport | pytest.CollectReport) -> None:
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple | list) else report.longreprtext
        print(f"skip {name}: {reason.removeprefix('Skipped: ')}", flush=True)

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            self.fail("selection", "no test matches; slow tests need `-m slow`")

    def pytest_unconfigure(self) -> None:
        if not (self.config.option.collectonly or self.config.option.help):
            print(f"{self.passed} passed, {self.failed} failed", flush=True)


def install(file: Path) -> None:
    """Installs the dependencies of the suite that contains `file`, unless `interop/run` already has."""
    script = file.parent / "install"
    if script.exists() and os.environ.get("INTEROP_INSTALLED") != file.parent.name:
        with open(os.path.join(INTEROP_OUT, "install.lock"), "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            subprocess.run([script], check=True)


SUITE_FOLDERS: set[str] = set()


@contextlib.contextmanager
def suite_folder(request: pytest.FixtureRequest) -> Iterator[str]:
    """A temporary directory for a fixture with package scope. The processes in it run until the block ends."""
    install(request.path)
    folder = tempfile.mkdtemp(prefix=f"zooid-{request.path.parent.name}-")
    SUITE_FOLDERS.add(folder)
    try:
        yield folder
    finally:
        SUITE_FOLDERS.remove(folder)
        clean_up(request.config, folder)


def clean_up(config: pytest.Config, folder: str) -> None:
    """Kills all processes outside the open suite folders, and removes `folder`."""
    for one in list(process.LAUNCHED):
        if not any(map(Path(one.folder).is_relative_to, SUITE_FOLDERS)):
            one.kill()
            del process.LAUNCHED[one]
    if config.getoption("keep"):
        note("kept " + folder)
    else:
        shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture(scope="module", autouse=True)
def module_folder(request: pytest.FixtureRequest) -> Iterator[str]:
    """A temporary directory for the tests of a file. No process outlives it."""
    install(request.path)
    # Not `tmp_path_factory`, whose paths are too long for Unix sockets.
    folder = tempfile.mkdtemp(prefix=f"zooid-{request.path.parent.name}-")
    yield folder
    clean_up(request.config, folder)


@pytest.fixture
def folder(request: pytest.FixtureRequest, module_folder: str) -> Iterator[str]:
    """An empty directory for one test. The processes that run in it are killed afterwards."""
    path = tempfile.mkdtemp(dir=module_folder, prefix="")
    yield path
    for one in list(process.LAUNCHED):
        if Path(one.folder).is_relative_to(path):
            one.kill()
    if not request.config.getoption("keep"):
        shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def seed(request: pytest.FixtureRequest) -> int:
    """The seed of a randomised test. It is fixed in CI, so that the result depends on the change and not on chance."""
    seed: int | None = request.config.getoption("seed")
    if seed is None:
        seed = 1 if os.environ.get("CI") == "true" else random.SystemRandom().randrange(1 << 32)
    note(f"{request.node.name}: --seed {seed}")
    return seed


@pytest.fixture
def rounds(request: pytest.FixtureRequest) -> int | None:
    """The value of `--rounds`. Each test has its own default."""
    rounds: int | None = request.config.getoption("rounds")
    return rounds


@pytest.fixture(scope="session")
def sampled(pytestconfig: pytest.Config) -> bool:
    """The value of `--sample`, with which a test uses smaller counts."""
    return bool(pytestconfig.getoption("sample"))


def full(*values: object) -> Any:
    """A parameter of `parametrize` that `--sample` omits."""
    return pytest.param(*values, marks=pytest.mark.full)


class SharedResource:
    """Holds the one expensive resource that consecutive tests of a file share."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._stack = contextlib.ExitStack()
        self._current: tuple[Hashable, Any] | None = None

    def __call__(self, key: Hashable, create: Callable[[str], AbstractContextManager[T]]) -> T:
        """Returns the resource for `key`. For a new key it closes the old resource and enters `create(folder)`."""
        if self._current is None or self._current[0] != key:
            self.close()
            self._current = key, self._stack.enter_context(create(tempfile.mkdtemp(dir=self._folder, prefix="")))
        resource: T = self._current[1]
        return resource

    def close(self) -> None:
        self._current = None
        self._stack.close()


@pytest.fixture(scope="module")
def _shared_resource(module_folder: str) -> Iterator[SharedResource]:
    with contextlib.closing(SharedResource(module_folder)) as resource:
        yield resource


@pytest.fixture
def shared(request: pytest.FixtureRequest, _shared_resource: SharedResource) -> Iterator[SharedResource]:
    """A test must leave the shared resource healthy. After a failure, the next test gets a new one."""
    yield _shared_resource
    if request.node.stash.get(FAILED, False):
        _shared_resource.close()


@pytest.fixture
def server(folder: str) -> Iterator[Server]:
    """A standalone server of the kind under test, for one test."""
    with Server(os.path.join(folder, "server")) as server:
        yield server


class EnsembleSpec:
    """The arguments of an `Ensemble`. Tests with equal arguments share one."""

    def __init__(
        self, kinds: str, settings: Settings | None = None, factory: Callable[..., Ensemble] = Ensemble, **options: Any
    ) -> None:
        self.kinds, self.settings, self.factory, self.options = kinds, dict(settings or {}), factory, options

    def __eq__(self, other: object) -> bool:
        return isinstance(other, EnsembleSpec) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash(self.kinds)


def zooid_only(test: T) -> T:
    """Does not collect the test if SERVER=java."""
    vars(test)["__test__"] = not AGAINST_JAVA
    return test


def java_mark(kinds: str) -> list[pytest.MarkDecorator]:
    """The marker `java`, if one of `kinds` is Apache ZooKeeper."""
    return [pytest.mark.java] if set(kinds) - set("z+") else []


def on(*kinds: Any, against_java: str | None = "jjj", settings: Settings | None = None, **options: Any) -> Any:
    """Runs a test with the fixture `ensemble` for each of `kinds`, or for each word of `against_java` if SERVER=java.

    `--sample` omits a layout that is written as `full("jjz")`.
    The option `factory` is a function that replaces the constructor of `Ensemble`."""
    chosen = (against_java or "").split() if AGAINST_JAVA else kinds
    specs = []
    for one in chosen:
        layout, marks = (one, ()) if isinstance(one, str) else (one.values[0], one.marks)
        specs.append(pytest.param(EnsembleSpec(layout, settings, **options), id=layout, marks=[*marks, *java_mark(layout)]))
    return pytest.mark.parametrize("ensemble", specs, indirect=True)


@pytest.fixture
def ensemble(request: pytest.FixtureRequest, shared: SharedResource) -> Ensemble:
    """The running ensemble that `on` selects."""
    spec: EnsembleSpec = request.param
    return shared(spec, lambda folder: spec.factory(spec.kinds, folder, spec.settings, **spec.options))
