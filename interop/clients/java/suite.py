"""Runs a program that is built on src/Suite.java. ONLY=REGEX selects the checks whose whole names match."""

from harness.control import Control
from harness.program import RunChecks
from harness.server import INTEROP_OUT, ORACLE, QUICK, Server, Settings

SETTINGS: Settings = {"tickTime": 500}
"""Sessions can be as short as 1 s, and expire within half a second."""


def run_suite(run_checks: RunChecks, main: str, servers: list[Server], *class_path: str) -> None:
    for server in servers:
        server.start()
    ports = [str(server.wait_ready().port) for server in servers]
    path = ":".join([*class_path, f"{INTEROP_OUT}/java/classes", ORACLE, f"{ORACLE}/*"])
    with Control(*servers) as control:
        run_checks(["java", QUICK, "-Dzookeeper.log.level=OFF", "-cp", path, f"zooid.interop.{main}", *ports], control.env)
