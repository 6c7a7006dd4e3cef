"""Runs the checks in *.c."""

from clients.servers import standalone
from harness.control import Control
from harness.server import INTEROP_OUT


def test_library(folder, run_checks):
    with standalone(folder) as server, Control(server) as control:
        run_checks([f"{INTEROP_OUT}/c/checks"], control.env | {"SERVER_PORT": str(server.port)})
