"""Runs the checks in crates/client/examples/client_checks."""

import subprocess
from pathlib import Path

import pytest

from harness.control import KINDS, Control
from harness.server import AGAINST_JAVA, INTEROP_OUT, Server


def pytest_generate_tests(metafunc):
    releases = [f"java-{word}" for word in metafunc.config.getoption("program_arg") if word != "outside"]
    java = [pytest.param(name, marks=pytest.mark.java) for name in releases or ["java"]]
    metafunc.parametrize("name", java if releases or AGAINST_JAVA else ["zooid", *java])


def test_library(folder, run_checks, name):
    kind, *release = name.split("-", 1)
    server = Server(folder, KINDS[kind], properties=["-Dzookeeper.extendedTypesEnabled=true"])
    if release:
        subprocess.run([Path(__file__).with_name("release"), *release], check=True)
        server.library = f"{INTEROP_OUT}/client/{release[0]}/lib"
    with server, Control(server) as control:
        run_checks([f"{INTEROP_OUT}/client/client_checks", kind, str(server.port), *release], control.env, prefix=f"{name} ")
