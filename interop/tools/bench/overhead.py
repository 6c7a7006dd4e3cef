"""Measures the throughput cost of `fastFailover` on a follower of three members.

    ZOOID=target/release/zooid interop/run bench overhead [ROUNDS]
"""

import os
import sys
import tempfile
from contextlib import ExitStack

from harness.ensemble import Ensemble
from harness.server import ZOOID
from quorum.availability.scenario import PRODUCTION

from .pair import compare

LOADS = [("get", 32, 16), ("set", 32, 16)]


def main(rounds: str = "30") -> None:
    with tempfile.TemporaryDirectory() as base, ExitStack() as stack:
        ports = []
        for value in ("false", "true"):
            settings = {**PRODUCTION, "fastFailover": value}
            ensemble = stack.enter_context(Ensemble("zzz", os.path.join(base, value), settings))
            leader = ensemble.wait_ready()
            ports.append(next(member.port for member in ensemble.members if member is not leader))
        compare(ZOOID, ("off", "on"), ports, LOADS, int(rounds))


if __name__ == "__main__":
    if len(sys.argv) > 2:
        sys.exit(__doc__)
    main(*sys.argv[1:])
