"""The suite's fixtures."""

from collections.abc import Callable
from functools import partial

import pytest

from harness.hosts.fixtures import bridge
from harness.hosts.profile import REFERENCE

from .cluster import HostedCluster

__all__ = ["bridge"]


@pytest.fixture
def deploy(request: pytest.FixtureRequest, bridge: None, folder: str) -> Callable[..., HostedCluster]:
    """Creates the test's cluster, which has never run. It has the reference profile, unless `also_plain` selects another."""
    return partial(HostedCluster, folder, profile=getattr(request, "param", REFERENCE))


@pytest.fixture
def cluster(deploy: Callable[..., HostedCluster]) -> HostedCluster:
    """Three Zooid members that have never run."""
    return deploy()
