"""Measures a standalone server's startup, a new member's synchronisation, and the recovery from a leader kill."""

import contextlib
import itertools
import os
import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from harness import wire
from harness.expect import eventually, require, same
from harness.server import Server

from ..neighbours import memory_mb
from .context import Context
from .dataset import APP_VALUES, PROBE_PATH, Dataset, Shape
from .report import Table, Target
from .servers import BASELINE_NAME, TIMEOUT_S, Build, java_heap_mib, seconds_until, settle, start, wait_serving

MIN_SPEEDUP = 1.5
STARTUP, SYNC = "startup (s)", "a new member's synchronisation (s)"
MEMBERS = 3
JVM_MEMORY_PER_HEAP = 1.1
HANDSHAKE_TIMEOUT_S = 1
"""A Java member never answers a connection that it accepts while losing its leader."""


def add_speedup_target(context: Context, table: Table, row: str, name: str) -> None:
    context.report.targets.append(Target(f"{name}: speed against the baseline", table.ratio(row, BASELINE_NAME), MIN_SPEEDUP, True))


def startup(context: Context) -> None:
    dataset = context.dataset(Shape(context.nodes))
    with context.report.table(f"Startup: {context.describe(dataset)}", [build.name for build in context.builds]) as table:
        for build in context.turns(context.builds):
            with (
                context.report.attempt(f"startup of {build.name}"),
                context.scratch() as folder,
                build.standalone(folder / "server", dataset, replay=True) as server,
            ):
                seconds, resident_mib = start(server, dataset), memory_mb(server, "VmRSS")
                same(server.read("/app"), APP_VALUES[-1].encode(), "the value from the log")
                table.add(STARTUP, build.name, seconds)
                table.add("resident memory at the first reply (MiB)", build.name, resident_mib)
    add_speedup_target(context, table, STARTUP, "startup")


def sync(context: Context) -> None:
    dataset = context.dataset(Shape(context.nodes))
    with context.report.table(f"Three members: {context.describe(dataset)}", [build.name for build in context.builds]) as table:
        for build in context.builds:
            with context.report.attempt(f"the ensemble of {build.name}"), context.scratch() as folder:
                if not build.binary:
                    require_memory(round(MEMBERS * java_heap_mib(dataset.nodes) * JVM_MEMORY_PER_HEAP))
                members = [build.server(folder / str(sid), dataset.nodes, sid=sid) for sid in range(1, MEMBERS + 1)]
                with contextlib.ExitStack() as stack:
                    for member in members:
                        stack.callback(member.kill)
                    measure_ensemble(build, members, dataset, context.rounds, table)
    add_speedup_target(context, table, SYNC, "synchronisation")


def require_memory(needed_mib: int) -> None:
    available_mib = int(Path("/proc/meminfo").read_text().partition("MemAvailable:")[2].split()[0]) >> 10
    require(needed_mib < available_mib, f"the JVMs need {needed_mib:,} MiB, but {available_mib:,} are available; lower --millions")


def measure_ensemble(build: Build, members: Sequence[Server], dataset: Dataset, rounds: int, table: Table) -> None:
    """The leader that one round kills is the empty member of the next, so the ensemble loads its tree only once."""
    empty, *serving = members
    for member in serving:
        dataset.install(member.data, is_member=True)
        member.start(members)
    for member in serving:
        wait_serving(member, dataset, time.monotonic())
    for _ in range(rounds):
        seconds_until_write(serving, time.monotonic())
        settle(*serving)
        leader = find_leader(serving)
        since = time.monotonic()
        seconds = wait_serving(empty.start(members), dataset, since)
        same(empty.read("/app"), APP_VALUES[-1].encode(), "the value on the new member")
        settle(*members)
        same(find_leader(members), leader, "the leader after the synchronisation")
        table.add(SYNC, build.name, seconds)
        table.add("peak memory of the largest member (MiB)", build.name, max(memory_mb(member, "VmHWM") for member in members))

        serving = [member for member in members if member is not leader]
        since = time.monotonic()
        # Reaping a large process takes long, so it follows the measurement.
        leader.child.kill()
        table.add("leader kill to the next write (s)", build.name, seconds_until_write(serving, since))
        leader.kill()
        empty = leader
        shutil.rmtree(empty.data)
        os.mkdir(empty.data)
        Path(empty.data, "myid").write_text(f"{empty.sid}\n")


def find_leader(members: Sequence[Server]) -> Server:
    return eventually(lambda: [member for member in members if member.mode() == "leader"], "a member leads")[0]


def seconds_until_write(members: Sequence[Server], since: float) -> float:
    """Tries the members in turn, each with a new session."""
    candidates = itertools.cycle(members)

    def writes() -> bool:
        member = next(candidates)
        member.alive()
        with contextlib.suppress(wire.Gone, wire.Refused):
            client = wire.Client(member.port, timeout_s=TIMEOUT_S, handshake_s=HANDSHAKE_TIMEOUT_S if member.is_java else None)
            try:
                client.set(PROBE_PATH, b"x")
                return True
            finally:
                client.drop()
        return False

    return seconds_until(writes, "a write succeeds", since)
