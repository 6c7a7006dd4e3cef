"""`interop/run availability targets` is an alias of `interop/run failover --network`."""

import runpy
import sys

if __name__ == "__main__":
    sys.argv.insert(1, "--network")
    runpy.run_module("quorum.failover", run_name="__main__")
