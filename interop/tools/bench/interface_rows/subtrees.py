"""The commands that read or write a whole subtree, on trees of several shapes and sizes."""

import json
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from harness.expect import require
from harness.process import Process
from harness.server import Server

from .run import Figures, Run, seconds

SIZES = 20_000, 200_000
SHAPES = "directories", "wide", "deep", "large values"
LARGE_BYTES, LARGE_DIVISOR = 100_000, 200
POLL_INTERVAL_S = 0.01


def paths(shape: str, count: int) -> Iterator[str]:
    """The descendants of /app in the order of an export: 100 per directory, all in one, or a binary tree."""

    def binary(parent: str, below: int) -> Iterator[str]:
        for name, size in ("left", (below + 1) // 2), ("right", below // 2):
            if size:
                yield f"{parent}/{name}"
                yield from binary(f"{parent}/{name}", size - 1)

    if shape == "deep":
        yield from binary("/app", count)
    elif shape == "directories":
        yield from (f"/app/d{n // 101:06}" + (f"/node-{n:08}" if n % 101 else "") for n in range(count))
    else:
        yield from (f"/app/node-{n:08}" for n in range(count))


def write_export(file: Path, shape: str, count: int) -> None:
    size = LARGE_BYTES if shape == "large values" else 100
    with file.open("w") as out:
        for path in ("/app", *paths(shape, count)):
            print(json.dumps({"acl": ["world:anyone:cdrwa"], "path": path, "text": path.ljust(size, "x")}), file=out)


def link_seconds(binary: str, source: Server, target: Server) -> Figures:
    ends = ["--name", "one", "--from", f"127.0.0.1:{source.admin_port}", "--to", target.connect_string]
    link, client, start = Process(target.folder + "/link"), target.client(), time.perf_counter()
    Path(link.folder).mkdir()
    link.launch([binary, "link", "run", *ends, "--map", "/app"])
    try:
        while not client.exists("/zooid/links/one") or b'"copies":1' not in (client.read("/zooid/links/one")[0] or b""):
            require(link.alive(), link.log_tail)
            time.sleep(POLL_INTERVAL_S)
        return {"a link's first copy": time.perf_counter() - start, "`link verify`": seconds(binary, "link", "verify", *ends)}
    finally:
        link.kill()


def turn(run: Run, file: Path, nodes: int, size: int, binary: str) -> Figures:
    with run.server(binary) as server, run.server(binary) as target:
        def shell(*words: str, code: int = 0) -> float:
            return seconds(binary, "cli", "--server", server.connect_string, *words, code=code)

        http = f"127.0.0.1:{server.admin_port}"
        times = {
            "`import`": shell("import", str(file)),
            "`export`": shell("export", "/app"),
            "`diff -file`": shell("diff", "-file", str(file)),
            "`grep`": shell("grep", "absent", "/app", code=1),
            "`find`": shell("find", "/app"),
            "`tree`": shell("tree", "/app"),
            "`changes --from state`": seconds(binary, "changes", "--server", http, "--from", "state", "--no-follow", "--json"),
            **link_seconds(binary, server, target),
            "`cp -r`": shell("cp", "-r", "/app", "/copy"),
            "`mv -r`": shell("mv", "-r", "/copy", "/moved"),
            "`rm -r`": shell("rm", "-r", "/moved"),
        }
        pipelined = ["-c", "1", "-o", "256", "--size", str(size), "--keys", "100", "--keep"]
        floors = {f"floor: pipelined {name}": run.load(server.connect_string, name, *pipelined, "--root", f"/{name}", seconds=0.3)["rate"]
                  for name in ("get", "create")}
    return {row: nodes / elapsed for row, elapsed in times.items()} | floors


def measure(run: Run) -> None:
    file = Path(run.folder, "tree.json")
    for shape in run.shapes:
        for full in SIZES:
            is_large = shape == "large values"
            nodes = run.scaled(full // LARGE_DIVISOR if is_large else full)
            write_export(file, shape, nodes)
            run.compare(f"{shape}, {nodes:,} nodes (per second)", partial(turn, run, file, nodes, LARGE_BYTES if is_large else 100))
