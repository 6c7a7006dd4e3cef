"""Runs the checklist on both kinds of server, then sends both the same random requests.

REQUESTS is their number: half from a fixed seed, and half from a random one. With CI=true both seeds are fixed.
FUZZ_FOR, such as 1h, runs the random seed for that long."""

import math
import os

import pytest

from harness.expect import note
from harness.program import CHECK_TIMEOUT_S
from harness.server import AGAINST_JAVA

from .driver import DRIVER, DriverControl

SERVER = os.environ["SERVER"]
REFERENCE = [] if AGAINST_JAVA else [pytest.param("java", marks=[pytest.mark.java, pytest.mark.full])]
"""The run on Apache ZooKeeper validates the checklist itself."""


@pytest.mark.parametrize("kind", [*REFERENCE, SERVER])
def test_checklist(folder, run_checks, kind):
    with DriverControl(folder) as control:
        run_checks([DRIVER, "checklist", "--server", kind], control.env, prefix=f"{kind} ")


@pytest.mark.java
@pytest.mark.parametrize("stream", ["fixed", "random"])
def test_fuzz(folder, run_checks, sampled, pytestconfig, stream):
    requests = int(os.environ.get("REQUESTS") or (12_000 if sampled else 40_000))
    seed, duration = (1, None) if stream == "fixed" else (pytestconfig.getoption("seed"), os.environ.get("FUZZ_FOR"))
    if seed is None and not duration and os.environ.get("CI") == "true":
        seed = 101
    options = ["fuzz", f"--left={SERVER}", f"--requests={math.ceil(requests / 2)}"]
    options += [] if seed is None else [f"--seed={seed}"]
    options += [f"--for={duration}"] if duration else []
    note(f"interop/run differential driver {' '.join(options)}")
    timeout_s = math.inf if duration else CHECK_TIMEOUT_S + requests / 100
    with DriverControl(folder) as control:
        run_checks([DRIVER, *options], control.env, timeout_s=timeout_s)
