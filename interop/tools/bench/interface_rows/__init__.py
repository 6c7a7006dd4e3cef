"""The sections of `interop/run bench interfaces`."""
