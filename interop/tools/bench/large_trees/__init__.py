"""The parts of `interop/run bench large`."""
