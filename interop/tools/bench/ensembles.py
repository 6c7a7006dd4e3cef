"""Compares the throughput of two Zooid binaries on an ensemble each, in alternating runs against the leaders."""

import argparse
import asyncio
import contextlib
import os
import tempfile

from harness.ensemble import Ensemble
from harness.server import Server
from quorum.availability.scenario import PRODUCTION
from quorum.partitions.links import Links

from .pair import compare

LOADS = [("set", 32, 16), ("create", 32, 16), ("mixed", 32, 16), ("set", 1, 1000), ("set", 32, 1), ("set", 1, 1)]


async def distant_line(member: Server, links: Links) -> str:
    """Returns a `server.N` line that reaches the member through a delaying proxy."""
    ports = []
    for port in member.quorum_port, member.election_port:
        proxy = await asyncio.start_server(links.entered(member.peer_host, port), member.peer_host, 0)
        ports.append(proxy.sockets[0].getsockname()[1])
    return f"server.{member.sid}={member.peer_host}:{ports[0]}:{ports[1]}"


async def start(ensemble: Ensemble, binary: str, round_trip_ms: float) -> Server:
    """Returns the leader."""
    links = Links(round_trip_ms / 2000)
    lines = {one: await distant_line(one, links) if round_trip_ms else one.line() for one in ensemble.members}
    for member in ensemble.members:
        member.binary = binary
        member.start(list((lines | {member: member.line()}).values()))
    return await asyncio.to_thread(ensemble.wait_ready)


async def main() -> None:
    parser = argparse.ArgumentParser("interop/run bench ensembles", description=__doc__)
    parser.add_argument("before", type=os.path.abspath)
    parser.add_argument("after", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=15, help="the runs of each load on each binary (default: 15)")
    parser.add_argument("--voters", type=int, default=3, help="the size of each ensemble (default: 3)")
    parser.add_argument("--round-trip-ms", type=float, default=0, help="the latency to add between members")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        ports = []
        for binary in options.before, options.after:
            ensemble = Ensemble("z" * options.voters, stack.enter_context(tempfile.TemporaryDirectory()), PRODUCTION)
            stack.callback(ensemble.end)
            ports.append((await start(ensemble, binary, options.round_trip_ms)).port)
        await asyncio.to_thread(compare, options.after, ("before", "after"), ports, LOADS, options.rounds)
    # The connections of the proxies end with the members.
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)


if __name__ == "__main__":
    asyncio.run(main())
