"""Runs the benchmarks: `interop/run failover --help`."""

from .failover import main

main()
