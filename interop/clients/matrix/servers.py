"""The server layouts of the matrix, and the faults that several of its files inject."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import INTEROP_OUT, KIND, Server, Settings

SETTINGS: Settings = {
    "snapCount": None,
    "preAllocSize": None,
    # Longer than any stall, so that a stall causes no election.
    "syncLimit": 10,
}


@contextlib.contextmanager
def running(
    layout: str,
    folder: str,
    settings: Settings | None = None,
    kind: str = KIND,
    setup: Callable[[Server], object] = lambda server: None,
) -> Iterator[list[Server]]:
    """Yields a `standalone` server, or three members for `follower`. Clients use the first, and the last one leads."""

    def prepare(server: Server) -> Server:
        server.environment = {"LD_PRELOAD": f"{INTEROP_OUT}/crash/failing.so", "FAILING": str(stall_file(server))}
        setup(server)
        return server

    settings = {**SETTINGS, **(settings or {})}
    if layout == "standalone":
        with prepare(Server(f"{folder}/server", kind, settings)) as server:
            yield [server]
    else:
        # The roles must not change on a busy machine. A killed leader is still replaced at once.
        patient = {"failureTimeoutMs": 10_000} if kind == "z" else {}
        with Ensemble(kind * 3, folder, {**settings, **patient}, setup=prepare) as ensemble:
            yield ensemble.members


def stall_file(server: Server) -> Path:
    return Path(server.folder, "stall")


@contextlib.contextmanager
def stalled_disks(servers: Sequence[Server]) -> Iterator[None]:
    """Blocks each sync of a transaction log."""
    for server in servers:
        stall_file(server).write_text("stall version-2/log.")
    try:
        yield
    finally:
        for server in servers:
            stall_file(server).unlink()


@contextlib.contextmanager
def session(server: Server, read_only: bool = False) -> Iterator[Any]:
    """Yields a raw client, most of whose methods have no types."""
    client: Any = server.client(read_only=read_only)
    yield client
    client.close()


def wait_for_code(server: Server, code: int) -> None:
    """Waits until the server answers a create with `code`."""
    request = wire.create("/probe-", bytes(1000), flags=wire.SEQUENTIAL)
    with session(server) as client:
        eventually(lambda: client.pipeline([(wire.CREATE, request)])[0].code == code, f"a create returns {code}")
