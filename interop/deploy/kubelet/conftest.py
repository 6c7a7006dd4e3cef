"""One node for each file, and an empty namespace for each test."""

import subprocess
from collections.abc import Iterator

import pytest

from harness.plugin import FAILED

from .node import Node, running
from .release import Release, names


@pytest.fixture(scope="module")
def node(module_folder: str) -> Iterator[Node]:
    with running(module_folder) as node:
        yield node


@pytest.fixture
def release(request: pytest.FixtureRequest, node: Node, folder: str) -> Iterator[Release]:
    """A release that is not installed yet."""
    release = Release(node, folder)
    yield release
    if request.node.stash.get(FAILED, False):
        subprocess.run(["kubectl", "get", "pods,pvc"])
        for pod in names("pods"):
            subprocess.run(["kubectl", "logs", "--prefix", "--tail=25", pod])
    release.remove()


@pytest.fixture
def zk(release: Release) -> Release:
    """Three members with the default values."""
    release.install()
    release.await_members(3)
    return release
