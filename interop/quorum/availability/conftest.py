"""Prepares the network of each file that runs in its own namespaces."""

import pytest

from .scenario import prepare_network


@pytest.fixture(scope="module", autouse=True)
def bridge(request: pytest.FixtureRequest) -> None:
    if request.node.get_closest_marker("namespaces"):
        prepare_network()
