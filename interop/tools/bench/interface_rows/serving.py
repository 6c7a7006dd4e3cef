"""What a server does for ClickHouse, large values and HTTP, and for other clients meanwhile."""

import os
import re
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from harness.ensemble import Ensemble
from harness.expect import require
from harness.server import Server, Settings

from .run import Figures, Run, seconds

SESSIONS, CLICKHOUSE_NODES, SNAPSHOT_NODES = 226, 96_000, 4_000_000
NO_SNAPSHOTS: Settings = {"snapCount": 2_000_000_000, "snapSizeLimitInKb": -1, "admin.rateLimiterIntervalInMS": 0}
BYSTANDER = "get", "-c", "1", "--rate", "1000", "--keys", "10"


@contextmanager
def three_members(run: Run, binary: str, settings: Settings | None = None) -> Iterator[Ensemble]:
    timeouts: Settings = {"tickTime": 2000, "initLimit": 30, "syncLimit": 10}
    with run.directory() as folder, Ensemble(
        "zzz", folder, {**timeouts, **(settings or {})}, setup=lambda member: setattr(member, "binary", binary), admin=True
    ) as ensemble:
        yield ensemble


def spread(run: Run, ensemble: Ensemble, nodes: int, duration: float, rate: float | None = None) -> list[dict[str, Any]]:
    """Runs a third of the ClickHouse workload at each member."""
    words = ["clickhouse", "-c", str(SESSIONS // 3), "--keys", str(nodes), "--root", "/ch", "--existing"]
    words += ["--rate", str(rate / 3)] if rate else []
    with ThreadPoolExecutor(3) as pool:
        return list(pool.map(lambda member: run.load(member.connect_string, *words, seconds=duration), ensemble.members))


def fill(run: Run, server: Server, nodes: int) -> None:
    run.load(server.connect_string, "clickhouse", "-c", "1", "--keys", str(nodes), "--root", "/ch", "--keep", seconds=0.01)


def peak_mb(server: Server) -> float:
    return int(Path(f"/proc/{server.child.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def clickhouse(run: Run) -> None:
    def turn(binary: str) -> Figures:
        nodes = run.scaled(CLICKHOUSE_NODES)
        with three_members(run, binary) as ensemble:
            fill(run, ensemble.leader(), nodes)
            ensemble.wait_in_sync()
            results = spread(run, ensemble, nodes, 6)
            return {
                "requests per second": sum(it["rate"] for it in results),
                "p99 (ms)": max(it["latency_us"]["p99"] for it in results) / 1000,
                "peak memory of all members (MiB)": sum(map(peak_mb, ensemble.members)),
            }

    run.compare("ClickHouse, three members", turn)


def snapshot(server: Server) -> None:
    reply = server.request("GET", "/commands/snapshot?streaming=false", Authorization="digest bench:bench")
    require(reply.status == 200, reply.text)


def snapshots(run: Run) -> None:
    def turn(binary: str) -> Figures:
        nodes = run.scaled(SNAPSHOT_NODES)
        with three_members(run, binary, NO_SNAPSHOTS) as ensemble:
            fill(run, ensemble.leader(), nodes)
            ensemble.wait_in_sync()
            os.sync()
            rate = sum(it["rate"] for it in spread(run, ensemble, nodes, 4))
            memory = sum(map(peak_mb, ensemble.members))

            def tail_ms() -> float:
                return float(max(it["latency_us"]["p99.9"] for it in spread(run, ensemble, nodes, 8, rate / 2))) / 1000

            figures = {"requests per second": rate, "peak memory of all members (MiB)": memory, "p99.9 at half that rate (ms)": tail_ms()}
            # Members draw their thresholds at random, so one snapshot at a time is typical.
            with repeating(partial(snapshot, ensemble.leader())):
                return figures | {"the same during the leader's snapshot (ms)": tail_ms()}

    run.compare(f"ClickHouse, {run.scaled(SNAPSHOT_NODES):,} nodes", turn)


@contextmanager
def repeating(work: Callable[[], object]) -> Iterator[None]:
    is_over = threading.Event()

    def repeat() -> None:
        while not is_over.is_set():
            work()

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
        done.result()


def large_values(run: Run) -> None:
    def rates(server: Server) -> Figures:
        words = "--size", "100000", "--keys", "100", "-c", "8", "-o", "2"
        return {name: run.load(server.connect_string, name, *words)["rate"] for name in ("get", "set")}

    def turn(binary: str) -> Figures:
        with run.server(binary) as server:
            return rates(server)

    def java() -> Figures:
        with run.directory() as folder:
            server = Server(folder, "j")
            server.tuned_for_startup = False
            with server:
                # The first pass lets the JIT compiler run.
                rates(server)
                return rates(server)

    run.compare("100 KB values, 8 x 2 (per second)", turn, {"ZooKeeper": java})


def http(run: Run) -> None:
    def turn(binary: str) -> Figures:
        with run.server(binary) as server:
            server.client().create("/a", b"x" * 100)
            url = f"http://127.0.0.1:{server.admin_port}/v1/nodes/a"
            text = subprocess.check_output(["wrk", "-t1", "-c32", f"-d{max(round(3 * run.scale), 1)}", url], text=True)
            require("Non-2xx" not in text and "errors" not in text, text)
            native = run.load(server.connect_string, "get", "-c", "32", "-o", "1")
        return {"`GET /v1/nodes`": float(re.findall(r"Requests/sec:\s*(\S+)", text)[0]), "floor: the native protocol": native["rate"]}

    run.compare("reads on 32 connections (per second)", turn)


def bystander(run: Run) -> None:
    def turn(binary: str) -> Figures:
        with run.server(binary) as server:
            at, nodes = server.connect_string, run.scaled(CLICKHOUSE_NODES)
            fill(run, server, nodes)

            def copy() -> None:
                seconds(binary, "cli", "--server", at, "cp", "-r", "/ch", "/copy")
                seconds(binary, "cli", "--server", at, "rm", "-r", "/copy")

            neighbours: dict[str, Callable[[], object]] = {
                "`export`": lambda: seconds(binary, "cli", "--server", at, "export", "/ch"),
                "`cp -r` and `rm -r`": copy,
                "ClickHouse": lambda: run.load(at, "clickhouse", "--keys", str(nodes), "--root", "/ch", "--existing"),
            }
            figures = {}
            for name, work in neighbours.items():
                with repeating(work):
                    figures[f"beside {name}"] = run.load(at, *BYSTANDER)["latency_us"]["p99"] / 1000
            return figures

    run.compare("p99 of 1,000 gets per second (ms)", turn)
