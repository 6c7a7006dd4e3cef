"""Runs the checks of src/JavaSuite.java."""

import pytest

from clients.servers import standalone

from .suite import SETTINGS, run_suite

SUPER = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


@pytest.mark.java
def test_library(folder, run_checks):
    settings = SETTINGS | {"enforceQuota": "true", "DigestAuthenticationProvider.superDigest": SUPER}
    servers = [standalone(folder, settings) for _ in range(5)]
    servers[1].settings["reconfigEnabled"] = "true"
    run_suite(run_checks, "JavaSuite", servers)
