"""A server recovers from a crash at each of POINTS points, in the runs that start at SEED."""

from os import getenv

from quorum.simulation.simulator import simulate

DEFAULT_SEED = 84
"""Its runs have every kind of fault, including the rare snapshot that fails."""


def test_recovery(pytestconfig, rounds, sampled):
    points = rounds or getenv("POINTS") or (5_000 if sampled else 30_000)
    seed = pytestconfig.getoption("seed")
    simulate("crash-points", "--points", points, "--seed", (getenv("SEED") or DEFAULT_SEED) if seed is None else seed)
