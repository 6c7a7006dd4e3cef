"""Requests a second of two binaries of Zooid, with the loads of `cargo xtask bench-compare --quick`.

    interop/run bench pair BEFORE AFTER [ROUNDS [LOAD]]

Both servers run all the time and get the same load generator, that of AFTER, in turn for half a second each. So what else the
machine does meets both alike, which it does not in two runs of minutes."""

import json
import os
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack

from harness.server import Server

LOADS = [(operation, 32, 16) for operation in ("get", "set", "create", "mixed")]
LOADS += [(operation, connections, 1) for operation in ("get", "set") for connections in (1, 10, 100)]


def rate(generator: str, port: int, load: tuple[str, int, int]) -> float:
    operation, connections, outstanding = load
    words = [operation, "--connections", str(connections), "--outstanding", str(outstanding)]
    words += ["--server", f"127.0.0.1:{port}", "--warm-up", "0.1", "--seconds", "0.5", "--json"]
    os.sync()
    return float(json.loads(subprocess.check_output([generator, "bench", *words]))["rate"])


def compare(generator: str, names: tuple[str, str], ports: list[int], loads: list[tuple[str, int, int]], rounds: int) -> None:
    """Loads two ports alternately, and prints the ratios of their rates."""
    print(f"| load | {names[0]} | {names[1]} | {names[1]} / {names[0]}: median (quartiles) |\n|---|---|---|---|")
    for load in loads:
        found: dict[int, list[float]] = {port: [] for port in ports}
        for at in range(rounds):
            for port in ports[::-1] if at % 2 else ports:
                found[port].append(rate(generator, port, load))
        old, new = found.values()
        low, middle, high = statistics.quantiles(one / other for one, other in zip(new, old))
        print("| %s %d x %d | %.0f | %.0f | %.2f (%.2f to %.2f) |" % (
            *load, statistics.median(old), statistics.median(new), middle, low, high), flush=True)


def main(before: str, after: str, rounds: str = "15", only: str = "") -> None:
    """`only` selects the loads whose name contains it, such as `set 32`."""
    loads = [load for load in LOADS if only in "%s %d x %d" % load]
    with tempfile.TemporaryDirectory() as base, ExitStack() as stack:
        ports = []
        for name, binary in (("before", before), ("after", after)):
            server = Server(os.path.join(base, name), "z", {"clientPortAddress": None})
            server.binary = os.path.abspath(binary)
            ports.append(stack.enter_context(server).port)
        compare(after, ("before", "after"), ports, loads, int(rounds))


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4, 5):
        sys.exit(__doc__)
    main(*sys.argv[1:])
