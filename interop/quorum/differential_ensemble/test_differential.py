"""Sends the same random requests to every member of a mixed ensemble and of an Apache ZooKeeper ensemble.

Replies, events, trees and zxids must be equal, as must the digests within each ensemble.
REQUESTS is the number of requests to each pair of ensembles, and SEED their seed."""

import os

import pytest

from harness.expect import note
from harness.program import CHECK_TIMEOUT_S
from harness.server import AGAINST_JAVA
from server.differential.driver import DRIVER, DriverControl

SAMPLED_VARIANTS = {"zjz": "plain", "zjj": "quota", "jjj": "plain"}
"""A sample has each kind of leader and each configuration once."""


@pytest.mark.java
@pytest.mark.parametrize("kinds", ["jjj"] if AGAINST_JAVA else ["zjz", "zjj"])
def test_fuzz(folder, run_checks, sampled, kinds):
    requests = int(os.environ.get("REQUESTS") or 1000)
    options = ["fuzz", f"--ensemble={kinds}", f"--seed={os.environ.get('SEED') or 1}", f"--requests={requests}"]
    options += [f"--variant={SAMPLED_VARIANTS[kinds]}"] if sampled else []
    note(f"interop/run differential driver {' '.join(options)}")
    with DriverControl(folder) as control:
        run_checks([DRIVER, *options], control.env, prefix=f"{kinds} ", timeout_s=CHECK_TIMEOUT_S + requests / 10)
