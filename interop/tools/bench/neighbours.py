"""Measures what well-behaved clients see beside a heavy one, on a new ensemble of three members for each row.

A victim on each member holds a lock in a 4 s session and writes every 5 ms. The table shows the p99 of the worst victim,
weighted by time, and the largest growth of a member's resident memory. Servers take turns over several rounds: latency and
throughput are medians, and counts are maxima. Run it on an idle Linux machine with a release build.
"""

import argparse
import asyncio
import contextlib
import os
import re
import resource
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable
from dataclasses import dataclass
from pathlib import Path

from harness.ensemble import Ensemble
from harness.expect import Failure, describe, note
from harness.server import ZOOID, Server
from quorum.availability.scenario import PRODUCTION

from .connection import Batch
from .loads import DESCRIPTORS, DISK_MB, GET, LOADS, MEMORY_MB, Clients, create, put
from .victims import Victim, weighted_p99

COLUMNS = (
    *("load", "server", "victim p99 (ms)", "elections", "victim disconnects", "victim errors", "exits"),
    *("heavy client", "peak memory above the start (MB)"),
)
NEED_ROOT = ("disk", "memory")
JAVA_WARM_UP_REQUESTS = 20_000
SETTLE_S = 1
"""Victims run for this long after a finite load, because followers finish after the leader."""
SAMPLE_INTERVAL_S = 0.05
PREPARE_TIMEOUT_S = 180


@dataclass(frozen=True)
class Round:
    p99_ms: float
    incidents: tuple[int, ...]
    """Elections, victim disconnects, victim errors and exits."""
    rate: float
    remarks: dict[str, int]
    growth_mb: int


def summarise(rounds: list[Round], unit: str) -> list[object]:
    def median(values: list[float], form: str) -> str:
        spread = f" ({min(values):{form}} to {max(values):{form}})" if len(values) > 1 else ""
        return f"{statistics.median(values):{form}}{spread}"

    remarks = {what: max(one.remarks[what] for one in rounds) for what in rounds[0].remarks}
    rate = f"{median([one.rate for one in rounds], ',.0f')} {unit}/s" if unit else "-"
    return [
        median([one.p99_ms for one in rounds], ",.1f"),
        *map(max, zip(*(one.incidents for one in rounds))),
        "; ".join([rate, *(f"{count:,} {what}" for what, count in remarks.items() if count)]),
        max(one.growth_mb for one in rounds),
    ]


def configure(member: Server, name: str, binary: str | None) -> None:
    member.binary, member.tuned_for_startup = binary or ZOOID, False
    member.flags = [f"-Xmx{MEMORY_MB if name == 'memory' else 3072}m", "-XX:+ExitOnOutOfMemoryError", "-Dzookeeper.log.level=WARN"]
    # Mounts are private to the member, and end with it.
    shell = ["unshare", "--mount", "sh", "-ec"]
    if name == "disk":
        script = f'mount -t tmpfs -o size={DISK_MB}m none "$0"; echo {member.sid} > "$0/myid"; exec "$@"'
        member.prefix = [*shell, script, member.data]
    elif name == "memory" and binary:
        script = f'mount -t tmpfs none "$0"; echo {MEMORY_MB << 20} > "$0/memory.max"; exec "$@"'
        member.prefix = [*shell, script, "/sys/fs/cgroup"]
    elif name == "descriptors":
        member.prefix = ["prlimit", f"--nofile={DESCRIPTORS}"]


def memory_mb(member: Server, key: str) -> int:
    """Returns 0 for a member that has exited."""
    with contextlib.suppress(OSError):
        if found := re.search(key + r":\s+(\d+)", Path(f"/proc/{member.child.pid}/status").read_text()):
            return int(found[1]) >> 10
    return 0


def epoch(members: list[Server]) -> int:
    """Reads the files, as each member sees them, because an overloaded member answers no command."""
    epochs = [0]
    for member in members:
        with contextlib.suppress(OSError):
            epochs.append(int(Path(f"/proc/{member.child.pid}/root{member.data}/version-2/acceptedEpoch").read_text()))
    return max(epochs)


class MemberMonitor:
    """Samples the members, so that one that exits still counts. It also enforces the mock memory limit."""

    def __init__(self, members: list[Server], has_memory_limit: bool) -> None:
        self._members, self._has_memory_limit = members, has_memory_limit
        for member in members:
            # This resets VmHWM.
            Path(f"/proc/{member.child.pid}/clear_refs").write_text("5")
        self._start_mb = {member: memory_mb(member, "VmRSS") for member in members}
        self._epoch = epoch(members)
        if not self._epoch:
            raise Failure("no member has an epoch file")
        self.growth_mb = self.elections = 0

    def sample(self) -> None:
        self.elections = max(self.elections, epoch(self._members) - self._epoch)
        for member, start_mb in self._start_mb.items():
            self.growth_mb = max(self.growth_mb, memory_mb(member, "VmHWM") - start_mb)
            if self._has_memory_limit and not member.is_java and memory_mb(member, "RssAnon") > MEMORY_MB:
                member.child.kill()

    async def run(self) -> None:
        while True:
            self.sample()
            await asyncio.sleep(SAMPLE_INTERVAL_S)


async def is_disconnected(work: Awaitable[object]) -> bool:
    try:
        await work
    except OSError:
        return True
    return False


async def measure(name: str, clients: Clients, victims: dict[Server, Victim], options: argparse.Namespace) -> Round:
    load = LOADS[name]
    async with asyncio.timeout(PREPARE_TIMEOUT_S):
        first = await clients.prepare([create("/app", bytes(100))])
        if clients.leader.is_java:
            await first.run([Batch([put(100)] * 100 + [GET] * 100)] * clients.scaled(JAVA_WARM_UP_REQUESTS // 200))
        work = await load.prepare(clients)
    members = clients.ensemble.running()
    for member in members:
        await asyncio.to_thread(victims[member].begin)
    monitor = MemberMonitor(members, name == "memory")
    sampling = asyncio.create_task(monitor.run())
    progress, errors, began = clients.progress(load.unit), sum(one.errors for one in clients.connections), time.monotonic()
    tasks = [asyncio.create_task(is_disconnected(one)) for one in work]
    if load.is_finite:
        await asyncio.wait(tasks, timeout=options.timeout)
    else:
        await asyncio.sleep(options.seconds)
    rate = (clients.progress(load.unit) - progress) / (time.monotonic() - began)
    remarks = {
        "refused": sum(one.errors for one in clients.connections) - errors,
        "disconnected": sum(task.result() for task in tasks if task.done()),
        "unfinished": sum(load.is_finite and not task.done() for task in tasks),
    }
    await asyncio.sleep(SETTLE_S if load.is_finite else 0)
    seen = await asyncio.gather(*(asyncio.to_thread(victims[member].end) for member in members))
    sampling.cancel()
    monitor.sample()
    incidents = (
        monitor.elections,
        sum(one.disconnects for one in seen),
        sum(one.errors for one in seen),
        sum(member.child.poll() is not None for member in clients.ensemble.running()),
    )
    return Round(max(weighted_p99(one.latencies_s) for one in seen) * 1000, incidents, rate, remarks, monitor.growth_mb)


async def run(name: str, binary: str | None, options: argparse.Namespace) -> Round:
    """Measures one load on Zooid or, without a binary, on Apache ZooKeeper."""
    with tempfile.TemporaryDirectory(prefix="zooid-neighbours-") as folder, contextlib.ExitStack() as stack:
        ensemble = Ensemble("zzz" if binary else "jjj", folder, PRODUCTION, setup=lambda one: configure(one, name, binary))
        victims = {member: stack.enter_context(contextlib.closing(Victim(member.port))) for member in ensemble.members}
        clients = Clients(stack.enter_context(ensemble), options.scale)
        try:
            return await measure(name, clients, victims, options)
        finally:
            for connection in clients.connections:
                connection.transport.abort()


def print_row(*cells: object) -> None:
    print("| " + " | ".join(map(str, cells)) + " |", flush=True)


def compare(name: str, servers: dict[str, str | None], options: argparse.Namespace) -> bool:
    """Prints the rows of one load, and returns whether all rounds have succeeded."""
    rounds: dict[str, list[Round]] = {server: [] for server in servers}
    for number in range(options.rounds):
        for server in reversed(servers) if number % 2 else servers:
            # The previous round's deleted files must not delay this one's syncs.
            os.sync()
            try:
                rounds[server].append(asyncio.run(run(name, servers[server], options)))
            except (Failure, OSError, EOFError) as error:
                note(f"{name} on {server}: {describe(error)}")
    for server, results in rounds.items():
        cells = summarise(results, LOADS[name].unit) if len(results) == options.rounds else ["not measured"]
        print_row(f"`{name}`: {LOADS[name].title}" if server == "Zooid" else "", server, *cells)
    return all(len(results) == options.rounds for results in rounds.values())


def main() -> int:
    parser = argparse.ArgumentParser(
        "interop/run bench neighbours",
        description=__doc__,
        epilog="loads:\n" + "\n".join(f"  {name:17}{load.title}" for name, load in LOADS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("loads", nargs="*", metavar="LOAD", help="the loads to run (default: all)")
    parser.add_argument("--baseline", metavar="BINARY", type=os.path.abspath, help="also measure this Zooid binary")
    parser.add_argument("--no-java", action="store_true", help="omit Apache ZooKeeper")
    parser.add_argument("--rounds", type=int, default=3, help="how often each server runs each load (default: 3)")
    parser.add_argument("--seconds", type=float, default=4, help="the duration of a continuous load (default: 4)")
    parser.add_argument("--timeout", type=float, default=20, help="the seconds that a finite load may take (default: 20)")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the numbers of nodes, watches and sessions")
    options = parser.parse_args()
    if unknown := [name for name in options.loads if name not in LOADS]:
        parser.error(f"there is no load {unknown[0]!r}; --help lists them")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    servers: dict[str, str | None] = {"Zooid": ZOOID}
    if options.baseline:
        servers["baseline"] = options.baseline
    if not options.no_java:
        servers["Java"] = None
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    print_row(*COLUMNS)
    print_row(*["---"] * len(COLUMNS))
    status = 0
    for name in options.loads or LOADS:
        if name in NEED_ROOT and os.geteuid():
            print_row(f"`{name}`: {LOADS[name].title}", "", "not measured: it needs root")
            status = 1
        elif not compare(name, servers, options):
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
