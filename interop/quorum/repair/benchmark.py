"""Measures the repair of a large member, and compares throughput, failover and start time with a baseline binary."""

import argparse
import contextlib
import json
import math
import os
import statistics
import tempfile
from collections.abc import Callable, Sequence

from harness.expect import note, require, same
from harness.server import ZOOID, Server
from quorum.failover import loopback, sync

from . import faults
from .cluster import Cluster, succeed

REPAIRS = ("wiped", "last_entry", "no_snapshots")

watched_start: Callable[[Cluster, Server], tuple[float, float]] = sync.watched_start
bench: Callable[..., None] = sync.bench


def writes_per_second(cluster: Cluster) -> float:
    load = ("--connections", "10", "--warm-up", "100ms", "--seconds", "500ms", "--json")
    report = json.loads(succeed("bench", "set", "--server", cluster.leader().connect_string, *load))
    same(report["errors"], 0, "failed requests")
    return float(report["rate"])


def failover_ms(cluster: Cluster) -> float:
    return loopback.one_round(cluster, "kill-leader")


def start_seconds(cluster: Cluster, member: Server) -> float:
    """The time from the start of a stopped member's process until it serves the whole tree."""
    nodes = cluster.leader().srvr()["Node count"]
    seconds, _ = watched_start(cluster, member)
    same(member.srvr()["Node count"], nodes, "nodes")
    return seconds


def compare(title: str, rounds: int, measure: Callable[[int], float]) -> None:
    """Prints a row for the baseline, which is 0, and ZOOID, which is 1. They take turns to go first."""
    samples: Sequence[list[float]] = [], []
    for turn in range(rounds):
        for side in (turn % 2, 1 - turn % 2):
            samples[side].append(measure(side))
    quartiles = [statistics.quantiles(values, method="inclusive") for values in samples]
    cells = [f"{median:,.1f} ({low:,.1f} to {high:,.1f})" for low, median, high in quartiles]
    # The machine's speed drifts, so each sample is compared with its neighbour.
    changes = [math.log(new / old) for old, new in zip(*samples)]
    change, error = math.expm1(statistics.mean(changes)), statistics.stdev(changes) / math.sqrt(rounds)
    print(f"| {title} | {' | '.join(cells)} | {change:+.1%} ± {error:.1%} |", flush=True)


def compare_small_trees(binaries: Sequence[str], rounds: int) -> None:
    with contextlib.ExitStack() as stack:
        clusters = []
        for binary in binaries:
            cluster = Cluster(stack.enter_context(tempfile.TemporaryDirectory(prefix="zooid-repair-")))
            for member in cluster.members:
                member.binary = binary
            clusters.append(stack.enter_context(cluster))
        compare("failover after kill -9, ms", 2 * rounds, lambda side: failover_ms(clusters[side]))
        compare("writes per second", 4 * rounds, lambda side: writes_per_second(clusters[side]))


def compare_starts(cluster: Cluster, binaries: Sequence[str], rounds: int) -> None:
    """Both binaries start on the same files, because the time depends on when the last snapshot was taken."""
    member = cluster.followers()[0]
    member.stop()
    faults.take_image(member)

    def start_ms(side: int) -> float:
        faults.restore_image(member)
        os.sync()
        member.binary = binaries[side]
        seconds = start_seconds(cluster, member)
        member.kill()
        return 1000 * seconds

    compare("start of a follower, ms", rounds, start_ms)
    member.binary = ZOOID
    cluster.serve(member)


def measure_repairs(cluster: Cluster) -> None:
    print("\n| fault | seconds until the member serves |\n|---|---|")
    for fault in (faults.FAULTS[name] for name in REPAIRS):
        member = cluster.followers()[0]
        cluster.wait_in_sync()
        member.stop()
        fault.apply(member)
        print(f"| {fault.title} | {start_seconds(cluster, member):.1f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="interop/run repair benchmark", description=__doc__)
    parser.add_argument("--baseline", help="the binary to compare ZOOID with; without it, only repairs are measured")
    parser.add_argument("--nodes", type=int, default=1_000_000, help="the size of the tree for starts and repairs")
    parser.add_argument("--rounds", type=int, default=24, help="starts per binary; other measurements take a multiple")
    options = parser.parse_args()
    require(options.rounds > 1, "--rounds must be at least 2")
    binaries = options.baseline, ZOOID
    if options.baseline:
        print("| median (quartiles) | baseline | ZOOID | change ± standard error |\n|---|---|---|---|")
        compare_small_trees(binaries, options.rounds)
    with tempfile.TemporaryDirectory(prefix="zooid-repair-") as folder, Cluster(folder) as cluster:
        bench(cluster.leader(), "fill", "--keys", str(options.nodes))
        if options.baseline:
            compare_starts(cluster, binaries, options.rounds)
        measure_repairs(cluster)
    note(f"{options.nodes:,} nodes of 100 bytes, {os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
