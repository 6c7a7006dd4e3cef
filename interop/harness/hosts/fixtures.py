"""The fixtures `deploy`, `site` and `reference`. A file has the marker `namespaces`, and uses either `deploy` or the others.

A suite imports them in its conftest.py, with `bridge` for `deploy` and `package` for the others."""

import contextlib
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness import network
from harness.expect import note
from harness.plugin import FAILED, LOG_LINES
from harness.server import INTEROP_OUT, Settings

from . import packaged
from .deployment import ROOT, Deployment
from .profile import Profile
from .reference import ReferenceDeployment

# kazoo looks for its SASL library when it is first imported.
sys.path.append(os.path.join(INTEROP_OUT, "hosts", "site"))


@pytest.fixture(scope="module")
def bridge() -> None:
    network.prepare()
    network.create_bridge()
    network.write_etc("nsswitch.conf", "hosts: files\n")
    os.mkdir(ROOT)


def create_deployment(request: pytest.FixtureRequest, folder: str, hosts: int, profile: Profile) -> Deployment:
    """Creates the test's one deployment, without an ensemble. If the test starts the writer, its writes are verified afterwards."""
    deployment = Deployment(Path(folder), hosts, profile)

    def finish() -> None:
        with contextlib.closing(deployment):
            if hasattr(deployment, "writer") and not request.node.stash.get(FAILED, False):
                deployment.verify()

    request.addfinalizer(finish)
    return deployment


@pytest.fixture
def deploy(request: pytest.FixtureRequest, bridge: None, folder: str) -> Callable[..., Deployment]:
    """Starts the test's one deployment, and verifies it after the test.

    `secure` enables TLS, and SASL between members. `login` is the name and password of the writer's SASL user.
    `read_only` keeps the first members, and the commands on their hosts, from writing to their configuration directories."""

    def start(
        members: int = 3,
        spares: int = 0,
        secure: bool = False,
        login: tuple[str, str] | None = None,
        read_only: bool = False,
        settings: Settings | None = None,
    ) -> Deployment:
        profile = Profile("custom", tls=secure, quorum_sasl=secure, read_only=False)
        deployment = create_deployment(request, folder, members + spares, profile)
        hosts = deployment.install(members, login)
        for host in hosts if settings else ():
            host.configure(settings or {})
        for host in hosts if read_only else ():
            host.protect_configuration()
        deployment.start(hosts)
        return deployment

    return start


@pytest.fixture(scope="module")
def package() -> None:
    packaged.prepare()


@pytest.fixture
def site(package: None) -> Iterator[packaged.Site]:
    with contextlib.closing(packaged.Site()) as site:
        yield site


@pytest.fixture
def reference(request: pytest.FixtureRequest, package: None) -> Iterator[Callable[..., ReferenceDeployment]]:
    """Starts the test's one reference deployment, and checks after the test that no running member lacks an acknowledged write.

    `settings` are added to each zoo.cfg. `proxied` routes all connections through sidecar proxies."""
    with contextlib.closing(ReferenceDeployment()) as deployment:

        def start(members: int = 3, settings: Settings | None = None, proxied: bool = False) -> ReferenceDeployment:
            deployment.start(members, settings or {}, proxied)
            return deployment

        yield start
        if request.node.stash.get(FAILED, False):
            for host in deployment.members:
                note("\n".join([f"the log of {host}:", *(line[:300] for line in deployment.log(host).splitlines()[-LOG_LINES:])]))
        else:
            deployment.verify()
