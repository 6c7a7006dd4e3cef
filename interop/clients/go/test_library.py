"""Runs the checks of main.go. `interop/run go NAME...` selects some."""

from clients.servers import standalone
from harness.control import Control
from harness.server import INTEROP_OUT


def test_library(folder, run_checks, program_args):
    with Control(factory=lambda: standalone(folder)) as control:
        run_checks([f"{INTEROP_OUT}/go/suite", *program_args], control.env)
