"""The suite's fixtures, which default to the profile of the reference deployment."""

from collections.abc import Callable

import pytest

from harness.hosts.deployment import Deployment
from harness.hosts.fixtures import bridge, create_deployment, package, site
from harness.hosts.profile import REFERENCE, Profile

__all__ = ["bridge", "package", "site"]


@pytest.fixture
def machines(request: pytest.FixtureRequest, bridge: None, folder: str) -> Callable[..., Deployment]:
    """Creates the test's hosts, without an ensemble."""
    return lambda count, profile=REFERENCE: create_deployment(request, folder, count, profile)


@pytest.fixture
def deploy(machines: Callable[..., Deployment]) -> Callable[..., Deployment]:
    """Starts an ensemble and its writer, and changes the leader once. `login` is the name and password of the writer's SASL user."""

    def start(members: int = 3, spares: int = 0, profile: Profile = REFERENCE, login: tuple[str, str] | None = None) -> Deployment:
        deployment = machines(members + spares, profile)
        deployment.start(deployment.install(members, login))
        if members > 1:
            deployment.change_leader()
        return deployment

    return start
