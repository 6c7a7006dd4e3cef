"""Compares three-member ensembles of Zooid and Apache ZooKeeper. Run it on an idle machine with a release build.

Without --network, the members run on loopback with tickTime=500, initLimit=20 and syncLimit=4.
"""

import argparse
import os
import re
import tempfile
from pathlib import Path

from harness import namespaces

from . import loopback, network, sync, throughput

PARTS = {
    "failover": loopback.failover,
    "planned": loopback.planned,
    "throughput": throughput.uniform,
    "mixed": throughput.mixed,
    "sync": sync.report,
}
NETWORK_FAULTS = [network.LOCK, *network.FAULTS]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="interop/run failover", description=__doc__)
    add = parser.add_argument
    for part in PARTS:
        add("--" + part, action="append_const", dest="parts", const=part, help="run only this part and any others that are named")
    add("--network", action="store_true", help="instead measure partitions and other faults in network namespaces; needs root")
    add("--kinds", default="zj", choices=["z", "j", "zj", "jz"], help="z is Zooid, j is Apache ZooKeeper")
    add("--faults", nargs="+", metavar="FAULT", help=f"{', '.join(loopback.FAULTS)}; with --network: {', '.join(NETWORK_FAULTS)}")
    add("--rounds", type=int, default=30, help="how many times to inject each fault (default: 30; with --network: 1)")
    add("--seconds", type=int, default=5, help="the duration of each workload, and of the faults load and wan")
    add("--tls", action="store_true", help="use quorum and client TLS for --failover")
    add("--set", action="append", default=[], type=lambda text: text.split("=", 1), metavar="KEY=VALUE", help="a setting for --failover")
    add("--samples", metavar="FILE", help="also write each time of --failover to this file, as JSON")
    add("--move-rounds", type=int, default=5)
    add("--seed", type=int, default=1, help="seed for the order of planned steps")
    add("--transactions", type=int, default=1_000_000, help="how far the follower is behind")
    add("--sync-rounds", type=int, default=3)
    add("--out", type=Path, help="also write the report to this file, keeping sections that are not measured")
    if parser.parse_args().network:
        parser.set_defaults(rounds=1, seconds=10)
    options = parser.parse_args()
    known = NETWORK_FAULTS if options.network else list(loopback.FAULTS)
    options.faults = ",".join(options.faults or known).split(",")
    if unknown := set(options.faults) - set(known):
        parser.error(f"unknown fault {min(unknown)}; the faults are: {', '.join(known)}")
    if options.rounds < 1 or options.seconds < 1:
        parser.error("--rounds and --seconds must be at least 1")
    if options.network and (options.parts or options.tls or options.set or options.samples):
        parser.error("--network cannot be combined with another part, --tls, --set or --samples")
    if options.network and os.geteuid() != 0:
        parser.error("network namespaces need root")
    return options


def save(section: str, file: Path) -> None:
    """Replaces the file's section with the same title, or appends one."""
    old = re.split(r"\n(?=## )", file.read_text()) if file.exists() else []
    file.write_text("\n".join({text.partition("\n")[0]: text for text in [*old, section]}.values()))


def main() -> None:
    options = parse_options()
    if options.network:
        namespaces.enter()
    for part in [network.report] if options.network else [PARTS[name] for name in options.parts or PARTS]:
        with tempfile.TemporaryDirectory(prefix="zooid-failover-") as base:
            section = part(options, base)
        print(section, flush=True)
        if options.out:
            save(section, options.out)


if __name__ == "__main__":
    main()
