"""Measures the longest small read and write beside a server's background work."""

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

from harness.expect import note, require
from harness.server import Server

from . import console
from .commands import Backup
from .context import Context
from .dataset import Dataset, Shape
from .prober import REQUESTS, Prober
from .report import Report, Table, Target
from .servers import SESSION_MS, TESTED, TIMEOUT_S, node_count, seconds_until, settle, start, take_snapshot

MAX_EXCESS_MS = 20
IDLE, SNAPSHOT = "idle", "a snapshot"
WARM_UP_S, IDLE_S = 2, 10
SWEEP_INTERVAL_S = 15
"""The warm-up and the idle window end before the first sweep."""
SWEEP_SETTLE_S = 2
NODES_PER_SWEEP = 10_000
NO_SWEEPS = "-Dznode.container.checkIntervalMs=86400000"
PAGE_WINDOW_S, PAGE_INTERVAL_S = 1, 0.1


def row(activity: str, kind: str) -> str:
    return f"{activity}: longest {kind} (ms)"


class Windows:
    """Probes one server during named activities."""

    def __init__(self, server: Server, name: str, report: Report, table: Table) -> None:
        self._name, self._report, self._table = name, report, table
        self.activities: list[str] = []
        self._probers = [Prober(server.port, kind) for kind in REQUESTS]

    @contextlib.contextmanager
    def probing(self) -> Iterator[dict[str, float]]:
        """Yields the longest latencies by kind of request, which are filled in at the end of the block."""
        longest_s: dict[str, float] = {}
        for prober in self._probers:
            prober.begin()
        try:
            yield longest_s
        finally:
            longest_s.update((prober.kind, prober.end()) for prober in self._probers)

    @contextlib.contextmanager
    def during(self, activity: str) -> Iterator[None]:
        """Records nothing for a block that fails."""
        self.activities.append(activity)
        with self._report.attempt(f"pauses of {self._name} during {activity}"):
            since = time.monotonic()
            with self.probing() as longest_s:
                yield
            note(f"{self._name}: {activity} lasted {time.monotonic() - since:.1f} s")
            for kind, seconds in longest_s.items():
                self._table.add(row(activity, kind), self._name, seconds * 1000)

    def close(self) -> None:
        for prober in self._probers:
            prober.close()


def pauses(context: Context) -> None:
    backlog, report = context.backlog_nodes, context.report
    dataset = context.dataset(Shape(context.nodes, (console.DIRECTORY,), backlog, backlog))
    title = f"Pauses: {context.describe(dataset)}; {backlog:,} are in one directory, and {backlog:,} are empty containers"
    activities: list[str] = []
    with report.table(title, [build.name for build in context.builds]) as table:
        for build in context.builds:
            for measure in idle_and_sweep, zooid_operations if build.binary else java_operations:
                with (
                    report.attempt(f"pauses of {build.name}"),
                    context.scratch() as folder,
                    build.standalone(folder / "server", dataset) as server,
                    contextlib.closing(Windows(server, build.name, report, table)) as windows,
                ):
                    measure(server, dataset, windows, folder)
                    activities += windows.activities if build is TESTED else []
    report.targets += [excess(table, activity) for activity in activities if activity != IDLE]


def excess(table: Table, activity: str) -> Target:
    """The larger excess of a read and a write, each over its own idle figure."""
    pairs = [(table.median(row(activity, kind), TESTED.name), table.median(row(IDLE, kind), TESTED.name)) for kind in REQUESTS]
    excesses = [busy - idle for busy, idle in pairs if busy is not None and idle is not None]
    return Target(f"{activity}: longest request above idle (ms)", max(excesses, default=None), MAX_EXCESS_MS)


def idle_and_sweep(server: Server, dataset: Dataset, windows: Windows, _: Path) -> None:
    server.properties = [f"-Dznode.container.checkIntervalMs={SWEEP_INTERVAL_S * 1000}"]
    if not server.is_java:
        # Zooid divides the rate among its sweeps, and each must delete as much as by default. Java paces its deletions instead.
        server.properties.append(f"-Dznode.container.maxPerMinute={NODES_PER_SWEEP * 60 // SWEEP_INTERVAL_S}")
    start(server, dataset)
    nodes = node_count(server)
    with windows.probing():
        time.sleep(WARM_UP_S)
    with windows.during(IDLE):
        time.sleep(IDLE_S)
        require(node_count(server) >= nodes, "a sweep began in the idle window")
    with windows.during("a sweep"):
        require(node_count(server) >= nodes, "the sweep began before its window")
        seconds_until(lambda: node_count(server) < nodes, "a sweep deletes containers", time.monotonic())
        time.sleep(SWEEP_SETTLE_S)
        note(f"the sweep has deleted {nodes - node_count(server):,} containers")


def zooid_operations(server: Server, dataset: Dataset, windows: Windows, folder: Path) -> None:
    continuous, manual = Backup(server.binary, folder / "continuous"), Backup(server.binary, folder / "manual")
    server.settings |= {"backup.location": continuous.location, "backup.keyFile": continuous.key_file}
    server.properties = [NO_SWEEPS]
    start(server, dataset)
    with windows.during("the first snapshot of a continuous backup"):
        require(not continuous.snapshot_bytes(), "the backup ended before its window; raise --millions")
        seconds_until(lambda: server.alive() and continuous.snapshot_bytes(), "the backup has a snapshot", time.monotonic())
        continuous.require_tree(dataset)
    settle(server)
    with windows.during("`zooid backup`"):
        manual.take(dataset, "--config", server.config)
    settle(server)
    # A change after the backup's snapshot gives the history and the restore preview something to show.
    server.client(SESSION_MS).set("/app", b"changed")
    server.word_timeout_s = TIMEOUT_S
    for name, load in console.PAGES.items():
        with windows.during(name):
            end = time.monotonic() + PAGE_WINDOW_S
            while time.monotonic() < end:
                load(server)
                time.sleep(PAGE_INTERVAL_S)
    with windows.during(SNAPSHOT):
        take_snapshot(server, dataset)


def java_operations(server: Server, dataset: Dataset, windows: Windows, _: Path) -> None:
    server.properties = [NO_SWEEPS]
    start(server, dataset)
    with windows.probing():
        time.sleep(WARM_UP_S)
    for name, download in (SNAPSHOT, False), ("a snapshot download", True):
        settle(server)
        with windows.during(name):
            take_snapshot(server, dataset, download)
