"""The suite's fixtures."""

import os

import pytest

from harness.hosts.fixtures import bridge

__all__ = ["bridge"]


@pytest.fixture(autouse=True)
def workstation(bridge: None, folder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets the sites and the commands of a test share their contexts."""
    monkeypatch.setenv("ZOOID_CONTEXT_FILE", os.path.join(folder, "contexts.json"))
