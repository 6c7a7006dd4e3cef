"""Runs the checks of src/main.rs. `interop/run rust NAME...` selects some."""

from clients.servers import standalone
from harness.control import Control
from harness.server import INTEROP_OUT


def test_library(folder, run_checks, program_args):
    with Control(factory=lambda: standalone(folder)) as control:
        run_checks([f"{INTEROP_OUT}/rust/debug/zooid-interop-zookeeper-client", *program_args], control.env)
