"""Measures the server's CPU time for listing a large directory, at once and in pages."""

import struct
import time
from collections.abc import Callable
from functools import partial
from urllib.parse import quote

from harness import wire
from harness.expect import require, same
from harness.server import Server

from . import console
from .context import Context
from .dataset import Shape
from .report import Table, Target
from .servers import SESSION_MS, TESTED, TIMEOUT_S, cpu_seconds, start, wait_for_http, wait_idle

MAX_LISTINGS = 10
SMALL_TREE_NODES = 1000
LIST_PAGE = 9000
ANY_CZXID = 2**63 - 1
SHELL_DIRECTORY, HTTP_DIRECTORY = "/shell", "/http"
"""Each first page gets its own directory, because it may leave an index behind."""
ACCOUNTING_DELAY_S = 0.01
"""The kernel adds a running thread's time to its process only when the thread sleeps, or at a timer tick."""
LISTING = "plain getChildren (ms)"
FIRST_PAGES = {"the paging extension": "first page of the paging extension (ms)", "/v1/children": "first page of /v1/children (ms)"}


def paging(context: Context) -> None:
    children, builds = context.backlog_nodes, context.zooid_builds
    dataset = context.dataset(Shape(SMALL_TREE_NODES, (SHELL_DIRECTORY, HTTP_DIRECTORY), children))
    with context.report.table(f"Paging: the server's CPU time, {children:,} children", [build.name for build in builds]) as table:
        for build in context.turns(builds):
            with (
                context.report.attempt(f"paging of {build.name}"),
                context.scratch() as folder,
                build.standalone(folder / "server", dataset) as server,
            ):
                start(server, dataset)
                wait_for_http(server)
                measure(server, children, table, build.name)
    listing = table.median(LISTING, TESTED.name)
    for name, row in FIRST_PAGES.items():
        page = table.median(row, TESTED.name)
        context.report.targets.append(Target(f"first page of {name}, in plain listings", listing and page and page / listing, MAX_LISTINGS))


def measure(server: Server, children: int, table: Table, column: str) -> None:
    client = server.client(SESSION_MS, TIMEOUT_S)
    # Reading this node enables the extension on the connection.
    client.call(wire.GET, wire.reading("/zooid/features"))
    # The first request to the API opens a session.
    console.get(server, "/v1/children/app")
    wait_idle(server)

    def record(row: str, request: Callable[[], str]) -> str:
        before = cpu_seconds(server)
        cursor = request()
        time.sleep(ACCOUNTING_DELAY_S)
        table.add(row, column, (cpu_seconds(server) - before) * 1000)
        return cursor

    # A repeated listing could come from a cache.
    record(LISTING, partial(list_all, client, children))
    for (name, first_row), page in zip(FIRST_PAGES.items(), (partial(extension_page, client), partial(http_page, server))):
        cursor = record(first_row, partial(page, ""))
        record(f"later page of {name} (ms)", partial(page, cursor))


def list_all(client: wire.Client, children: int) -> str:
    same(client.call(wire.CHILDREN, wire.reading(SHELL_DIRECTORY)).int(), children, "the number of children")
    return ""


def extension_page(client: wire.Client, after: str) -> str:
    """Requests pages until one has names, and returns its cursor."""
    while True:
        reply = client.call(LIST_PAGE, wire.buffer(SHELL_DIRECTORY) + wire.buffer(after) + struct.pack(">q", ANY_CZXID))
        names = reply.names()
        reply.stat()
        cursor = reply.buffer()
        require(cursor is not None, "the listing ended within two pages; raise --millions")
        after = (cursor or b"").decode()
        if names:
            return after


def http_page(server: Server, after: str) -> str:
    """Requests pages until one has names, and returns its cursor."""
    while True:
        page = console.get(server, f"/v1/children{HTTP_DIRECTORY}?limit=1000&after={quote(after)}")
        require(page["next"] is not None, "the listing ended within two pages; raise --millions")
        after = str(page["next"])
        if page["children"]:
            return after
