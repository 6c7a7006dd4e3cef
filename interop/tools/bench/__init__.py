"""The load generator, and benchmarks that use it."""
