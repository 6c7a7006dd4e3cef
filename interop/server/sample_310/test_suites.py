"""Runs a few tests of each suite. `REFERENCE=3.10.0 interop/run SUITE` runs all of them."""

import pytest

from harness.server import RELEASES, REPO

SELECTIONS = {
    "differential": "fuzz and fixed",
    "disk": "java_snapshot or exhausted_counter",
    "ensemble": "zzj and (writes or trees or sync or killed_leader)",
    "secure_ensemble": "authenticate_with_kerberos and tls",
    "migrate": "migration_and_rollback",
}


@pytest.mark.java
@pytest.mark.parametrize("suite", SELECTIONS)
def test_suite(run_checks, suite):
    environment = {"REFERENCE": RELEASES["x"], "SERVER": "zooid", "INTEROP_INSTALLED": suite}
    run_checks([f"{REPO}/interop/run", suite, "--sample", "-n0", "-k", SELECTIONS[suite]], environment, prefix=f"{suite} ")
