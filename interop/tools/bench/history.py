"""Measures the server's CPU time for history questions as its log grows. The tree stays small.

    ZOOID=target/release/zooid interop/run bench history [MILLIONS_OF_TRANSACTIONS...]
"""

import math
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.expect import require
from harness.server import ZOOID, Server

RUNS = 5
SINCE_TRANSACTIONS = 1000


def cpu_s(server: Server) -> float:
    fields = Path(f"/proc/{server.child.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cost_s(server: Server, *words: str) -> float:
    """Infinite if the server refuses the question for its duration."""
    before = cpu_s(server)
    command = [ZOOID, *words, "--http-server", f"127.0.0.1:{server.admin_port}"]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if "time limit" in done.stderr:
        return math.inf
    require(done.returncode == 0 and done.stdout, f"{words}: {done.stderr}")
    return cpu_s(server) - before


def main(*millions: str) -> None:
    with tempfile.TemporaryDirectory() as base:
        server = Server(f"{base}/server", settings={"forceSync": "no"})
        server.admin = True
        with server:
            server.client().create("/early", b"value")
            print("| transactions | `log -n 20` | `log --since`, 1,000 changes | `show` | `log /early`, the whole log |\n|--:|--:|--:|--:|--:|")
            for target in millions or ("1", "10"):
                while server.zxid() < float(target) * 1e6:
                    load = ["bench", "set", "-c", "4", "-o", "200", "--seconds", "2", "--warm-up", "0", "--keep"]
                    subprocess.run([ZOOID, *load, "--server", server.connect_string], check=True, capture_output=True)
                since = hex(server.zxid() - SINCE_TRANSACTIONS)
                questions = [("log", "-n", "20"), ("log", "--oneline", "--since", since), ("show", "/early")]
                costs = [statistics.median(cost_s(server, *words) for _ in range(RUNS)) for words in questions]
                costs.append(cost_s(server, "log", "/early"))
                print(f"| {server.zxid():,} | " + " | ".join(f"{cost:.2f} s" for cost in costs) + " |", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
