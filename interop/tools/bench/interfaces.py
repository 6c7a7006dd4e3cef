"""Times every interface beside its floor, a peer, and an earlier build. Use release builds and an idle machine.

    ZOOID=target/release/zooid interop/run bench interfaces --baseline OLD

It needs root for the mount, `wrk`, and `dnsperf` and `dnsmasq`. `etcd` and `etcdctl` add a peer. A ratio divides this build's figure
by the baseline's."""

import argparse
import os
import subprocess
import tempfile
from collections.abc import Callable

from harness.process import kill_all
from harness.server import REPO

from .interface_rows import scripts, serving, subtrees
from .interface_rows.run import Run


def program(*words: str) -> Callable[[Run], None]:
    """A benchmark of another suite, which has its own peer and measures only this build."""

    def run(_: Run) -> None:
        print(f"\n{' '.join(words)}:", flush=True)
        subprocess.run([f"{REPO}/interop/run", *words], check=True)

    return run


SECTIONS: dict[str, Callable[[Run], None]] = {
    "subtrees": subtrees.measure,
    "processes": scripts.processes,
    "queues": scripts.queues,
    "mount": scripts.mount,
    "http": serving.http,
    "100kb": serving.large_values,
    "clickhouse": serving.clickhouse,
    "snapshots": serving.snapshots,
    "bystander": serving.bystander,
    "links": program("link", "speed"),
    "history": program("bench", "history"),
    "changes": program("changes", "readers"),
    "recipes": program("recipes", "speed"),
    "dns": program("dns", "speed"),
    "python": program("wheel", "speed"),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--baseline", type=os.path.abspath, help="the binary to compare $ZOOID with")
    parser.add_argument("--only", nargs="+", choices=SECTIONS, default=list(SECTIONS))
    parser.add_argument("--shapes", nargs="+", choices=subtrees.SHAPES, default=subtrees.SHAPES, help="of the section subtrees")
    parser.add_argument("--rounds", type=int, default=3, help="the samples of each median")
    parser.add_argument("--scale", type=float, default=1, help="multiplies sizes and durations")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="zooid-interfaces-") as folder:
        try:
            for name in options.only:
                SECTIONS[name](Run(folder, options.baseline, options.rounds, options.scale, options.shapes))
        finally:
            kill_all()


if __name__ == "__main__":
    main()
