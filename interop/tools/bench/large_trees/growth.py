"""Measures the time and peak memory per node of startup, snapshot, backup and restore, at several sizes."""

import os
import time
from collections.abc import Iterator
from pathlib import Path

from ..neighbours import memory_mb
from .commands import Backup, Usage, run
from .context import Context
from .dataset import PROBE_PATH, Shape
from .report import Target
from .servers import SESSION_MS, TESTED, start, take_snapshot, wait_for_http

MAX_GROWTH = 1.25
OPERATIONS = ("startup", "snapshot", "backup", "restore")
TIME_PER_NODE, MEMORY_PER_NODE = "time per node (ns)", "peak memory per node (bytes)"


def growth(context: Context) -> None:
    columns = {nodes: f"{nodes / 1e6:g} million" for nodes in context.sizes}
    with context.report.table("Growth of Zooid", list(columns.values())) as table:
        for nodes, column in columns.items():
            with context.report.attempt(f"growth at {column} nodes"), context.scratch() as folder:
                for operation, usage in zip(OPERATIONS, measure(context, nodes, folder), strict=True):
                    table.add(f"{operation}: time (s)", column, usage.seconds)
                    table.add(f"{operation}: {TIME_PER_NODE}", column, usage.seconds * 1e9 / nodes)
                    table.add(f"{operation}: peak memory (MiB)", column, usage.peak_mib)
                    table.add(f"{operation}: {MEMORY_PER_NODE}", column, usage.peak_mib * 2**20 / nodes)
    first, *others = columns.values()
    rows = [f"{operation}: {measure}" for operation in OPERATIONS for measure in (TIME_PER_NODE, MEMORY_PER_NODE)]
    for column in others:
        # A ratio has no unit.
        names = (f"{row.partition(' (')[0]}, {column} / {first}" for row in rows)
        context.report.targets += [Target(name, table.ratio(row, column), MAX_GROWTH) for name, row in zip(names, rows)]


def measure(context: Context, nodes: int, folder: Path) -> Iterator[Usage]:
    """Yields the usage of each of `OPERATIONS`. At most two snapshots are on disk, and one tree is in memory."""
    dataset = context.dataset(Shape(nodes))
    with TESTED.standalone(folder / "server", dataset) as server:
        yield Usage(start(server, dataset), memory_mb(server, "VmHWM"))

        wait_for_http(server)
        server.client(SESSION_MS).set(PROBE_PATH, b"x")
        # This resets VmHWM.
        Path(f"/proc/{server.child.pid}/clear_refs").write_text("5")
        since = time.monotonic()
        take_snapshot(server, dataset)
        yield Usage(time.monotonic() - since, memory_mb(server, "VmHWM"))

        server.kill()
        server.purge()
        context.delete_dataset()
        os.sync()
        backup = Backup(server.binary, folder)
        yield backup.take(dataset, "--data-dir", server.data)

    os.sync()
    restored = folder / "restored"
    usage = run(server.binary, "restore", *backup.arguments, "--data-dir", str(restored))
    dataset.require_whole(restored.glob("version-2/snapshot.*"))
    yield usage
