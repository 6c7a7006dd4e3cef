"""Runs each test on a new subtree, against Zooid and against Apache ZooKeeper."""

import functools
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness.plugin import java_mark
from harness.server import KIND, Server

from .fixtures import Mount, create_server


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "kind" in metafunc.fixturenames and not metafunc.definition.get_closest_marker("parametrize"):
        marks = {"j": [pytest.mark.java, pytest.mark.full], KIND: java_mark(KIND)}
        metafunc.parametrize("kind", [pytest.param(kind, marks=marks[kind]) for kind in dict.fromkeys([KIND, "j"])])


@pytest.fixture(scope="module")
def server_of(module_folder: str) -> Callable[[str], Server]:
    """Starts one server of each kind on demand."""
    return functools.cache(lambda kind: create_server(os.path.join(module_folder, kind), kind).start())


@pytest.fixture
def mount(server_of: Callable[[str], Server], kind: str, module_folder: str) -> Iterator[Mount]:
    mount = Mount(server_of(kind).wait_ready().port, Path(module_folder))
    yield mount
    mount.unmount()
    mount.client.close()
