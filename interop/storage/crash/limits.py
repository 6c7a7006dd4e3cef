"""Measures one client while others misbehave: `interop/run crash limits`. MEASURE_S is the duration of each row."""

import os
import platform
import subprocess
import tempfile

from harness.process import kill_all
from harness.server import AGAINST_JAVA, ZOOID

from .abuse import ABUSES, MEASURE_S, measure_each, memory_mib, prepared_server
from .servers import max_open_files


def table(found: dict[str, dict[str, float]]) -> None:
    print("| meanwhile | requests/s | p50 ms | p99 ms | longest ms | memory MiB |")
    print("|---|---|---|---|---|---|")
    for name, one in found.items():
        print("| %s | %d | %.2f | %.2f | %.1f | %d |" % (
            name, one["requests"] / MEASURE_S, one["p50"], one["p99"], one["max"], one["rss"]))


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="zooid-crash-") as folder, max_open_files():
        try:
            server = prepared_server(folder)
            found = measure_each(server, ABUSES, MEASURE_S)
            peak_mib = memory_mib(server.child.pid, "VmHWM")
        finally:
            kill_all()
    version = "Apache ZooKeeper 3.9.5" if AGAINST_JAVA else subprocess.check_output([ZOOID, "--version"], text=True).strip()
    print(f"{version}, {os.cpu_count()} cores, Linux {platform.release()}")
    table(found)
    print(f"Peak memory: {peak_mib:.0f} MiB")


if __name__ == "__main__":
    main()
