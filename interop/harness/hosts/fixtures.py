"""The fixtures `deploy` and `site`. A file uses one of them, and has the marker `namespaces`.

A suite imports them in its conftest.py, with `bridge` for `deploy` and `package` for `site`."""

import contextlib
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import network
from harness.plugin import FAILED
from harness.server import INTEROP_OUT

from . import packaged
from .deployment import ROOT, Deployment

# kazoo looks for its SASL library when it is first imported.
sys.path.append(os.path.join(INTEROP_OUT, "hosts", "site"))


@pytest.fixture(scope="module")
def bridge() -> None:
    network.prepare()
    network.create_bridge()
    network.write_etc("nsswitch.conf", "hosts: files\n")
    os.mkdir(ROOT)


@pytest.fixture
def deploy(request: pytest.FixtureRequest, bridge: None, folder: str) -> Iterator[Callable[..., Deployment]]:
    """Starts the test's one deployment, and verifies it after the test.

    `secure` enables TLS, and SASL between members. `login` is the name and password of the writer's SASL user.
    `read_only` keeps the first members from writing to their configuration directories."""
    started: list[Deployment] = []
    with contextlib.ExitStack() as stack:

        def start(
            members: int = 3, spares: int = 0, secure: bool = False, login: tuple[str, str] | None = None, read_only: bool = False
        ) -> Deployment:
            deployment = stack.enter_context(contextlib.closing(Deployment(Path(folder), members + spares, secure)))
            deployment.start(members, login, read_only)
            started.append(deployment)
            return deployment

        yield start
        if not request.node.stash.get(FAILED, False):
            for deployment in started:
                deployment.verify()


@pytest.fixture(scope="module")
def package() -> None:
    packaged.prepare()


@pytest.fixture
def site(package: None) -> Iterator[packaged.Site]:
    with contextlib.closing(packaged.Site()) as site:
        yield site
