"""Starts and observes servers whose operations can take minutes."""

import contextlib
import http.client
import os
import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.expect import eventually, require, same
from harness.server import ZOOID, Server, Settings

from ..launch import PROBE_TIMEOUT_S
from .dataset import CHUNK_BYTES, Dataset

TIMEOUT_S = 600
SESSION_MS = 3_600_000
"""The raw client sends no pings."""
SETTINGS: Settings = {
    "maxSessionTimeout": SESSION_MS,
    "initLimit": TIMEOUT_S // 2,
    # Java's garbage collections must not cause an election. Detecting a killed leader does not depend on this limit.
    "syncLimit": 15,
}
JAVA_HEAP_BYTES_PER_NODE = 800
"""A full garbage collection leaves about 530."""
JAVA_BASE_HEAP_MIB = 256
JAVA_FLAGS = (
    *("-XX:+ExitOnOutOfMemoryError", "-Dzookeeper.log.level=WARN", "-Dzookeeper.admin.rateLimiterIntervalInMS=0"),
    f"-Dzookeeper.admin.idleTimeout={TIMEOUT_S * 1000}",
    # The probes must not trigger a snapshot. Zooid already waits for a log as large as its tree.
    "-Dzookeeper.snapCount=100000000",
)
MAX_SERVER_NODES = 10
"""How many nodes a server may count beyond the snapshot's: the root twice, and those that an ensemble creates."""
IDLE_INTERVAL_S, MAX_IDLE_CPU_SHARE = 0.2, 0.1
AUTHORIZATION = {"Authorization": "digest bench:bench"}
"""The snapshot command needs an identity. The root's ACL admits any."""


@dataclass(frozen=True)
class Build:
    name: str
    binary: str | None
    """`None` is Apache ZooKeeper."""

    def server(self, folder: Path, nodes: int, settings: Settings | None = None, sid: int | None = None) -> Server:
        flags = [f"-Xmx{java_heap_mib(nodes)}m", *JAVA_FLAGS]
        server = Server(str(folder), "z" if self.binary else "j", {**SETTINGS, **(settings or {})}, sid=sid, flags=flags, admin=True)
        server.binary, server.tuned_for_startup, server.word_timeout_s = self.binary or "", False, PROBE_TIMEOUT_S
        return server

    @contextlib.contextmanager
    def standalone(self, folder: Path, dataset: Dataset, settings: Settings | None = None, replay: bool = False) -> Iterator[Server]:
        """Yields a server that has not started, and deletes it afterwards.

        Zooid gets the log only with `replay`, because it then writes a snapshot in the background."""
        server = self.server(folder, dataset.nodes, settings)
        try:
            dataset.install(server.data, with_log=replay or server.is_java)
            yield server
        finally:
            server.kill()
            shutil.rmtree(folder)


TESTED = Build("Zooid", ZOOID)
BASELINE_NAME = "baseline"


def java_heap_mib(nodes: int) -> int:
    return JAVA_BASE_HEAP_MIB + (nodes * JAVA_HEAP_BYTES_PER_NODE >> 20)


def seconds_until(condition: Callable[[], object], what: str, since: float) -> float:
    """Overstates the time by at most 1%, because frequent polls would slow the server."""
    while not condition():
        elapsed = time.monotonic() - since
        require(elapsed < TIMEOUT_S, f"not in {TIMEOUT_S} s: {what}")
        time.sleep(max(0.001, elapsed / 100))
    return time.monotonic() - since


def node_count(server: Server) -> int:
    return int(eventually(lambda: server.srvr().get("Node count", ""), f"{server!r} reports its node count"))


def wait_serving(server: Server, dataset: Dataset, since: float) -> float:
    """Returns the seconds until the server's first reply, and checks its node count."""
    seconds = seconds_until(server.mode, f"{server!r} serves", since)
    count = node_count(server)
    require(0 <= count - dataset.nodes <= MAX_SERVER_NODES, f"{server!r} has {count:,} nodes, but the snapshot has {dataset.nodes:,}")
    return seconds


def start(server: Server, dataset: Dataset) -> float:
    """Returns the seconds from process start to the first reply."""
    since = time.monotonic()
    return wait_serving(server.start(), dataset, since)


def cpu_seconds(server: Server) -> float:
    # The clock ID that clock_getcpuclockid(3) returns. /proc has a resolution of only 10 ms.
    return time.clock_gettime(~server.child.pid << 3 | 2)


def wait_idle(*servers: Server) -> None:
    def is_idle() -> bool:
        before = sum(map(cpu_seconds, servers))
        time.sleep(IDLE_INTERVAL_S)
        return sum(map(cpu_seconds, servers)) - before < IDLE_INTERVAL_S * MAX_IDLE_CPU_SHARE

    eventually(is_idle, f"{servers} become idle", TIMEOUT_S)


def settle(*servers: Server) -> None:
    """Waits until earlier work has left the CPUs and the disk."""
    wait_idle(*servers)
    os.sync()


def wait_for_http(server: Server) -> None:
    """Zooid opens its HTTP port after its client port."""

    def responds() -> bool:
        with contextlib.suppress(ConnectionRefusedError):
            return server.request("GET", "/commands/ruok").status == 200
        return False

    eventually(responds, f"{server!r} opens its HTTP port")


def take_snapshot(server: Server, dataset: Dataset, download: bool = False) -> None:
    """Returns when the server has written a new snapshot of the whole tree, and optionally sent it."""
    files = Path(server.data, "version-2")
    before = set(files.glob("snapshot.*"))
    with contextlib.closing(http.client.HTTPConnection(server.host, server.admin_port, TIMEOUT_S)) as connection:
        connection.request("GET", f"/commands/snapshot?streaming={str(download).lower()}", headers=AUTHORIZATION)
        reply = connection.getresponse()
        same(reply.status, 200, "the status of the snapshot command")
        received = sum(map(len, iter(lambda: reply.read(CHUNK_BYTES), b"")))
    written = dataset.require_whole(set(files.glob("snapshot.*")) - before)
    require(not download or received == written, f"the download has {received:,} of {written:,} bytes")
