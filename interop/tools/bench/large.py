"""Measures servers and commands on a large tree that is shaped like ClickHouse's.

Results go to standard output as Markdown, with medians and ranges, and each sample to standard error. The exit code is 1
if a measurement has failed, but not for a missed target. Run it on an idle Linux machine with a release build and GNU
time. As root, it runs in its own network namespace. A million nodes need up to 2 GB of disk, but only 0.55 GB for `growth`.
"""

import argparse
import os
import random
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from harness import namespaces, network
from harness.expect import note
from harness.process import kill_all
from harness.server import REFERENCE, installed_library

from .large_trees.context import Context
from .large_trees.growth import growth
from .large_trees.paging import paging
from .large_trees.pauses import pauses
from .large_trees.servers import BASELINE_NAME, TESTED, Build
from .large_trees.startup import startup, sync
from .large_trees.subtree import subtree

PARTS: dict[str, tuple[Callable[[Context], None], str]] = {
    "startup": (startup, "process start to the first reply, and resident memory"),
    "sync": (sync, "a new member's synchronisation, and a leader kill"),
    "subtree": (subtree, "the memory of log, show, diff, du --file and restore --path for a small subtree"),
    "pauses": (pauses, "the longest read and write beside snapshots, backups, sweeps, scrapes and the console"),
    "paging": (paging, "the CPU time for pages of a large directory"),
    "growth": (growth, "time and memory per node for startup, snapshot, backup and restore"),
}
MIN_MILLIONS = 0.1


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "interop/run bench large",
        description=__doc__,
        epilog="parts:\n" + "\n".join(f"  {name:10}{summary}" for name, (_, summary) in PARTS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    sizes = "the number of nodes (default: 1); growth compares further sizes with the first"
    add("--millions", type=float, nargs="+", action="extend", metavar="N", help=sizes)
    add("--baseline", metavar="BINARY", type=os.path.abspath, help="also measure this Zooid binary, except in growth")
    add("--java", action="store_true", help="also measure Apache ZooKeeper, in startup, sync and pauses")
    add("--rounds", type=int, default=2, help="how often each server runs startup, sync and paging (default: 2)")
    add("--only", nargs="+", action="extend", choices=PARTS, metavar="PART", help="the parts to run (default: all)")
    add("--folder", metavar="DIR", help="where to create the temporary directory (default: $TMPDIR)")
    add("--seed", type=int, default=random.randrange(1 << 32), help="repeat the tree of an earlier run")
    options = parser.parse_args()
    options.millions = options.millions or [1]
    if min(options.millions) < MIN_MILLIONS:
        parser.error(f"--millions must be at least {MIN_MILLIONS}")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.folder and not os.path.isdir(options.folder):
        parser.error(f"--folder {options.folder} is not a directory")
    for binary in TESTED.binary, options.baseline:
        if binary and not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not an executable file; check $ZOOID and --baseline")
    return options


def isolate() -> None:
    namespaces.enter()
    network.prepare()
    # Java resolves its own host name.
    network.set_hosts({"localhost": ["127.0.0.1"], socket.gethostname(): ["127.0.0.1"]})


def main() -> int:
    options = parse_options()
    builds = [TESTED]
    if options.baseline:
        builds.append(Build(BASELINE_NAME, options.baseline))
    if options.java:
        # A download needs the host's network.
        installed_library("j")
        builds.append(Build("Java", None))
    if os.geteuid() == 0:
        isolate()
    # An interrupted run must delete its files, which may fill the disk.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"# Large trees\n\nSeed {options.seed}, {os.cpu_count()} CPUs.", end=" ")
    print(*(f"{build.name}: {build.binary or REFERENCE}." for build in builds), flush=True)
    with tempfile.TemporaryDirectory(prefix="zooid-large-", dir=options.folder) as folder:
        sizes = [round(millions * 1e6) for millions in options.millions]
        context = Context(Path(folder).absolute(), builds, sizes, options.rounds, options.seed)
        try:
            for name, (part, _) in PARTS.items():
                if name in (options.only or PARTS):
                    since = time.monotonic()
                    with context.report.attempt(name):
                        part(context)
                    note(f"{name} took {time.monotonic() - since:.0f} s")
        finally:
            kill_all()
            context.report.print_summary()
    return 1 if context.report.failures else 0


if __name__ == "__main__":
    sys.exit(main())
