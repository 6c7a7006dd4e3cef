"""Runs the tests concurrently, most of them against one server of each kind."""

import signal
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
from harness.plugin import suite_folder
from harness.pool import Pool
from harness.server import KIND, Server

from .tool import Tool

THREADS = 6


class Tools:
    """Creates a `Tool` for each test, and the shared servers on first use."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._servers: dict[str, Server] = {}
        self._locks = {kind: threading.Lock() for kind in "zj"}

    def _server(self, kind: str) -> Server:
        return Server(tempfile.mkdtemp(dir=self._folder), kind, {"clientPortAddress": None}, flags=["-Xmx512m"])

    def _shared_server(self, kind: str) -> Server:
        with self._locks[kind]:
            if kind not in self._servers:
                self._servers[kind] = self._server(kind).start().wait_ready()
            return self._servers[kind]

    @contextmanager
    def __call__(self, item: pytest.Function) -> Iterator[Tool]:
        kind = item.callspec.params.get("kind", KIND) if hasattr(item, "callspec") else KIND
        with ExitStack() as stack:
            is_own = getattr(item.function, "needs_own_server", False)
            server = stack.enter_context(self._server(kind)) if is_own else self._shared_server(kind)
            yield stack.enter_context(closing(Tool(server, Path(tempfile.mkdtemp(dir=self._folder)))))


@pytest.fixture(autouse=True)
def kind() -> str:
    """The kind of server. `also_on_java` overrides it."""
    return KIND


@pytest.fixture(scope="package")
def tools(request: pytest.FixtureRequest) -> Iterator[Tools]:
    # Under `nohup`, the commands would inherit an ignored SIGHUP.
    previous = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    with suite_folder(request) as folder:
        yield Tools(folder)
    signal.signal(signal.SIGHUP, previous)


@pytest.fixture(scope="package")
def pool(tools: Tools) -> Iterator[Pool]:
    with closing(Pool(THREADS, tools)) as pool:
        yield pool


@pytest.fixture
def tool(request: pytest.FixtureRequest, tools: Tools) -> Iterator[Tool]:
    """For a test that runs outside the pool."""
    with tools(request.node) as tool:
        yield tool
