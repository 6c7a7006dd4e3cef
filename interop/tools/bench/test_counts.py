"""Runs the checks of `zooid bench` in crates/bench/examples/load_checks.rs."""

from harness.server import INTEROP_OUT


def test_counts(server, run_checks):
    run_checks([f"{INTEROP_OUT}/bench/load_checks", server.connect_string])
