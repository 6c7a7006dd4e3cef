"""Sends the HTTP requests of the console's pages (see console/src) and of monitoring systems."""

from collections.abc import Callable
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from harness.expect import require, same
from harness.server import Server

DIRECTORY = "/queue"
SEARCHED_NODES = 20_000


def get(server: Server, target: str) -> Any:
    reply = server.request("GET", target)
    require(reply.status == 200, f"GET {target}: {reply.status} {reply.text[:300]}")
    return reply.json


def scrape(server: Server) -> None:
    require("znode_count" in server.request("GET", "/metrics").text, "/metrics has no node count")


def mntr(server: Server) -> None:
    require("zk_znode_count" in server.monitor(), "mntr has no node count")


def overview(server: Server) -> None:
    for view in "whoami", "members?traffic=true", "metrics/history", "members", "elections", "links", "sessions?scope=ensemble&limit=100":
        get(server, f"/v1/{view}")


def browse(server: Server) -> None:
    """Opens each node on the way to the largest directory of a table."""
    path = "/clickhouse"
    while True:
        for target in f"nodes{path}", f"acl{path}", f"subtree-acl?path={path}":
            get(server, f"/v1/{target}")
        if not (children := get(server, f"/v1/children{path}?limit=200&stat=true")["children"]):
            break
        path += "/" + max(children, key=lambda child: child["stat"]["numChildren"])["name"]
    require(path.count("/") > 4, f"browsing ended at {path}, above the tables' contents")


def search(server: Server) -> None:
    """Lists the tree breadth first, up to the console's limit."""
    parents, seen = ["/clickhouse"], 0
    for parent in parents:
        children = get(server, f"/v1/children{parent}?limit=1000&stat=true")["children"]
        parents += [f"{parent}/{child['name']}" for child in children if child["stat"]["numChildren"]]
        if (seen := seen + len(children)) >= SEARCHED_NODES:
            break
    require(len(parents) > 1, "the search found no directories")


def page_directory(server: Server) -> None:
    first = get(server, f"/v1/children{DIRECTORY}?limit=200&stat=true")
    require(first["next"] is not None, f"{DIRECTORY} has only one page")
    get(server, f"/v1/children{DIRECTORY}?limit=1000&after={quote(first['next'])}")


def filter_directory(server: Server) -> None:
    """No name matches, so the server has to examine them all."""
    same(get(server, f"/v1/children{DIRECTORY}?limit=50&stat=true&contains=absent")["children"], [], "the matches")


def history(server: Server) -> None:
    require(get(server, "/v1/history/app?limit=20")["changes"], "/app has no history")


def recipes(server: Server) -> None:
    get(server, "/v1/recipes?scope=ensemble&prefix=/")


def backups(server: Server) -> None:
    require(get(server, "/v1/backups")["restorable"], "the backup has no restorable range")


def restore_preview(server: Server) -> None:
    zxid = get(server, "/v1/backups")["restorable"][-1]["to_zxid"]
    reply = server.request("GET", f"/v1/backups?zxid={zxid}")
    # A server refuses to preview a large tree, possibly after reading a part of it.
    require(reply.status in (HTTPStatus.OK, HTTPStatus.INSUFFICIENT_STORAGE), f"the restore preview: {reply.status} {reply.text[:300]}")


PAGES: dict[str, Callable[[Server], None]] = {
    "Prometheus scrapes": scrape,
    "`mntr`": mntr,
    "console: overview, members and sessions": overview,
    "console: tree browser": browse,
    "console: search": search,
    "console: pages of the large directory": page_directory,
    "console: filter in the large directory": filter_directory,
    "console: history": history,
    "console: recipes": recipes,
    "console: backups": backups,
    "console: restore preview": restore_preview,
}
