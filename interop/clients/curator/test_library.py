"""Runs the checks of src/CuratorSuite.java."""

import pytest

from clients.java.suite import SETTINGS, run_suite
from clients.servers import standalone
from harness.server import INTEROP_OUT


@pytest.mark.java
def test_library(folder, run_checks):
    servers = [standalone(folder, SETTINGS) for _ in range(3)]
    run_suite(run_checks, "CuratorSuite", servers, f"{INTEROP_OUT}/curator/classes", f"{INTEROP_OUT}/curator/lib/*")
