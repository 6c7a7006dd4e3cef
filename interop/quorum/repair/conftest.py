"""The suite's fixtures."""

import pytest

from .cluster import Cluster


@pytest.fixture
def cluster(folder: str) -> Cluster:
    """Three Zooid members that have never run."""
    return Cluster(folder)
