"""Measures what the clients of healthy members see during faults and recovery, with each member in a network namespace."""

import argparse
import bisect
import contextlib
import gc
import itertools
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from harness.expect import note
from harness.plugin import SharedResource
from harness.server import Server
from quorum.availability.scenario import (
    PRODUCTION,
    Scenario,
    follower_flaps,
    full_load,
    leadership_transferred,
    lock_overlap_s,
    prepare_network,
    running_cluster,
    wide_area_links,
)
from quorum.partitions import faults
from quorum.partitions.clients import Op

from .ensembles import FLAGS
from .report import NAMES, longest_gap, section

FAULT_S = 4
"""The duration of a follower's fault."""
WARM_UP_WRITES = 200
LOCK_SESSION_MS = 4000
LOCK = "lock"
COLUMNS = ("longest write gap (ms)", "disconnects", "lost sessions", "elections", "stale sync + read")
"""The titles of the fields of `Measurement`."""


@dataclass(frozen=True)
class Fault:
    title: str
    run: Callable[[Scenario, float], None]
    """Takes the duration of a continuous condition."""
    hits_follower: bool = False
    is_zooid_only: bool = False


def follower_isolated(scenario: Scenario, _: float) -> None:
    scenario.network.split([scenario.victim.sid])
    scenario.last(FAULT_S)


def follower_paused(scenario: Scenario, _: float) -> None:
    scenario.victim.pause()
    scenario.last(FAULT_S)
    scenario.victim.resume()


def once(fault: Callable[[Scenario], None]) -> Callable[[Scenario, float], None]:
    return lambda scenario, _: fault(scenario)


FAULTS = {
    "none": Fault("no fault", lambda scenario, _: scenario.last(FAULT_S)),
    "kill": Fault("leader killed", once(faults.leader_killed)),
    "stop": Fault("leader stopped", once(faults.leader_stopped)),
    "transfer": Fault("leadership transferred", once(leadership_transferred), is_zooid_only=True),
    "freeze": Fault("leader frozen", once(faults.leader_paused)),
    "cut": Fault("leader cut off", once(faults.leader_isolated)),
    "cut-in": Fault("leader cannot receive", once(faults.leader_cannot_receive)),
    "cut-out": Fault("leader cannot send", once(faults.leader_cannot_send)),
    "follower-cut": Fault("follower cut off", follower_isolated, hits_follower=True),
    "follower-flap": Fault("follower flapping", once(follower_flaps), hits_follower=True),
    "follower-freeze": Fault("follower frozen", follower_paused, hits_follower=True),
    "load": Fault("full load", full_load),
    "wan": Fault("150 ms round trips, 1% loss", wide_area_links),
}


@dataclass
class Measurement:
    gap_ms: float
    disconnects: int
    lost_sessions: int
    elections: int
    stale_reads: int


def longest_gap_ms(operations: Sequence[Op], start_ns: int, end_ns: int) -> float:
    """The longest time in the interval without the reply to a write."""
    replies = (op.returned for op in operations if op.kind != "get" and op.outcome != "unknown")
    times = [start_ns, *sorted(at for at in replies if start_ns < at < end_ns), end_ns]
    return longest_gap(times)[0] / 1e6


def count_stale_reads(operations: Sequence[Op]) -> int:
    """Counts the reads after `sync` that miss a write which was acknowledged before they began."""
    newest: dict[str, list[tuple[int, int]]] = defaultdict(lambda: [(0, -1)])
    for op in sorted(operations, key=lambda op: op.returned):
        if op.kind != "get" and op.outcome == "ok":
            newest[op.key].append((op.returned, max(op.version, newest[op.key][-1][1])))
    reads = (op for op in operations if op.kind == "get" and op.synced)
    return sum(op.version < newest[op.key][bisect.bisect(newest[op.key], (op.invoked,)) - 1][1] for op in reads)


def setup(member: Server) -> None:
    member.tuned_for_startup, member.flags = False, list(FLAGS)


@contextlib.contextmanager
def start_scenario(kind: str, slow_links: bool, folder: str) -> Iterator[Scenario]:
    with running_cluster(kind * 3, folder, PRODUCTION, setup, tmpfs=False, slow_links=slow_links) as cluster:
        with Scenario(cluster, seed=1) as scenario:
            scenario.go_on(*scenario.members, count=WARM_UP_WRITES)
            yield scenario


def measure(scenario: Scenario, fault: Fault, seconds: float) -> Measurement:
    scenario.victim = scenario.followers()[0] if fault.hits_follower else scenario.leader()
    scenario.crowd.next_round()
    scenario.go_on(*scenario.members, count=10)
    clients = scenario.healthy_clients()

    def counters() -> list[int]:
        epoch = max(member.zxid() for member in scenario.healthy) >> 32
        return [sum(client.disconnects for client in clients), sum(client.sessions_lost for client in clients), epoch]

    before, start_ns = counters(), time.monotonic_ns()
    fault.run(scenario, seconds)
    scenario.network.heal()
    # The victim's return is part of the fault.
    scenario.leader()
    scenario.go_on(*scenario.members, count=10)
    end_ns = time.monotonic_ns()
    operations = [op for op in scenario.crowd.history() if op.returned > start_ns]
    by_member = ([op for op in operations if op.member == member.sid] for member in scenario.healthy)
    gap_ms = max(longest_gap_ms(own, start_ns, end_ns) for own in by_member)
    disconnects, lost_sessions, elections = (now - earlier for now, earlier in zip(counters(), before))
    return Measurement(gap_ms, disconnects, lost_sessions, elections, count_stale_reads(operations))


def measure_all(kind: str, options: argparse.Namespace, base: str) -> tuple[dict[str, list[Measurement]], float]:
    """Returns the measurements by fault, and the longest overlap of a lock."""
    results: dict[str, list[Measurement]] = defaultdict(list)
    overlap_s = 0.0
    with tempfile.TemporaryDirectory(dir=base) as folder, contextlib.closing(SharedResource(folder)) as shared:
        for name, turn in itertools.product(options.faults, range(options.rounds)):
            if name != LOCK and FAULTS[name].is_zooid_only and kind != "z":
                continue
            # Zooid detects failures more slowly after a deposed leader has returned, so each fault gets a new ensemble.
            # Java keeps its ensemble, and with it the compiled code.
            key = (name, turn) if kind == "z" else name == "wan"
            scenario = shared(key, partial(start_scenario, kind, name == "wan"))
            if name == LOCK:
                overlap_s = max(overlap_s, lock_overlap_s(scenario.cluster, scenario.followers()[0], LOCK_SESSION_MS))
            else:
                results[name].append(measure(scenario, FAULTS[name], options.seconds))
                note(f"{NAMES[kind]}, {name}: {results[name][-1]}")
            gc.collect()
    return results, overlap_s


def cells(rounds: Sequence[Measurement]) -> list[str]:
    """The worst value of each column."""
    columns = zip(*(vars(measurement).values() for measurement in rounds))
    return [f"{max(column):,.0f}" for column in columns] or ["n/a"] * len(COLUMNS)


def report(options: argparse.Namespace, base: str) -> str:
    prepare_network()
    # A collection would pause all clients, and a long time slice would delay their replies.
    gc.disable()
    sys.setswitchinterval(0.001)
    results, overlaps = zip(*(measure_all(kind, options, base) for kind in options.kinds))
    text = f"""{" / ".join(NAMES[kind] for kind in options.kinds)}, worst of {options.rounds}, with tickTime=2000 and syncLimit=5.
        The two healthy members have two clients each, which reconnect to the same member every 100 ms.
        Stale reads are counted on all members."""
    if LOCK in options.faults:
        seconds = " / ".join(f"{overlap:.1f}" for overlap in overlaps)
        text += f" A lock holder on a cut-off follower stays connected for {seconds} s after others see its lock free."
    rows = [
        [FAULTS[name].title, *map(" / ".join, zip(*(cells(by_fault[name]) for by_fault in results)))]
        for name in options.faults
        if name != LOCK
    ]
    return section("Faults on separate hosts", text, ["fault", *COLUMNS], rows)
