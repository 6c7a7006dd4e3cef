"""Measures how long one client's writes stop when a member fails or restarts. The published failover figures come from here."""

import argparse
import contextlib
import itertools
import json
import random
import signal
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import note, require
from harness.server import SESSION_MS, Server
from harness.writer import Writer

from .ensembles import production_ensemble, secure
from .report import NAMES, longest_gap, median_and_worst, section

FAULTS = {"kill-leader": signal.SIGKILL, "kill-follower": signal.SIGKILL, "pause-leader": signal.SIGSTOP, "stop-leader": signal.SIGTERM}
MOVES = ("jj", "jz", "zz", "zj")
"""A member's kind before and after a restart. Each move starts from the result of the previous one."""
WRITES_BEFORE, WRITES_AFTER = 30, 100
RECONNECT_INTERVAL_S = 0.002
"""The client shares the cores with the servers."""


class FailoverWriter(Writer[None]):
    """Writes continuously with one request in flight. After a disconnect, it resumes its session on the next member."""

    def __init__(self, members: Sequence[Server]) -> None:
        super().__init__("/failover")
        self.ports = itertools.cycle(member.port for member in members)
        self.session = wire.Session(next(self.ports), SESSION_MS)
        self.session.send(wire.CREATE, wire.create("/failover"))
        require(self.session.receive().code in (0, -110), "no node to write to")

    def write(self) -> None:
        try:
            self.session.set("/failover", b"x")
            self.acknowledge(None)
        except wire.Gone:
            self.reconnect(self.session)

    def reconnect(self, old: wire.Session) -> None:
        old.drop()
        while self.session is old and not self.stopping.is_set():
            try:
                self.session = wire.Session(next(self.ports), SESSION_MS, session=(old.id, old.password), timeout_s=20)
            except wire.Gone:
                time.sleep(RECONNECT_INTERVAL_S)
        require(self.session.id == old.id, "the session is lost")


def one_round(ensemble: Ensemble, fault: str) -> float:
    """Injects a fault, restarts its victim, and returns the downtime in ms."""
    leader, (first, second) = ensemble.wait_ready(), ensemble.followers()
    victim, survivor = (first, leader) if fault == "kill-follower" else (leader, first)
    is_unplanned_election = fault in ("kill-leader", "pause-leader")
    with FailoverWriter([second, survivor]) as writer:
        writer.wait_for(WRITES_BEFORE)
        start = time.monotonic()
        victim.child.send_signal(FAULTS[fault])
        if is_unplanned_election:
            # `wait_ready` ignores a member without a process.
            process, victim.process = victim.process, None
            try:
                ensemble.wait_ready()
            finally:
                victim.process = process
        elif fault == "stop-leader":
            victim.stop()
            ensemble.wait_ready()
        writer.wait_for(WRITES_AFTER)
    victim.kill()
    ensemble.start(victim)
    ensemble.wait_ready()
    gap, end = longest_gap([start, *(at for at in writer.times if at > start)])
    return 1000 * (end - start if is_unplanned_election else gap)


def failover(options: argparse.Namespace, base: str) -> str:
    found: dict[str, dict[str, list[float]]] = defaultdict(dict)
    with contextlib.ExitStack() as stack:
        settings = stack.enter_context(secure(base)) if options.tls else {}
        for kind in options.kinds:
            with production_ensemble(kind * 3, f"{base}/{kind}", {**settings, **dict(options.set)}) as ensemble:
                for fault in options.faults:
                    found[kind][fault] = [one_round(ensemble, fault) for _ in range(options.rounds)]
                    note(f"{NAMES[kind]}, {fault}: median (worst) {median_and_worst(found[kind][fault])} ms")
    if options.samples:
        Path(options.samples).write_text(json.dumps(found))
    text = f"""One client of a surviving member writes continuously and reconnects immediately. Times are the median (worst) of
        {options.rounds} rounds, in ms. For a killed or paused leader, they run from the fault to the end of the longest gap between
        writes. For the other faults, they are that gap."""
    rows = ([fault, *(median_and_worst(times[fault]) for times in found.values())] for fault in options.faults)
    return section("Fail-over" + " over TLS" * options.tls, text, ["fault", *(NAMES[kind] for kind in found)], rows)


def planned(options: argparse.Namespace, base: str) -> str:
    generator, gaps = random.Random(options.seed), defaultdict(list)
    with production_ensemble("jjj", base) as ensemble, FailoverWriter(ensemble.members) as writer:
        for move in MOVES * options.move_rounds:
            note(f"planned steps: {move}")
            for member in generator.sample(ensemble.members, 3):
                is_leader = ensemble.wait_ready() is member
                writer.wait_for(WRITES_BEFORE)
                since = len(writer.times) - 1
                member.stop()
                member.kind = move[1]
                ensemble.start(member)
                ensemble.wait_ready()
                writer.wait_for(WRITES_AFTER)
                gaps[move, is_leader].append(1000 * longest_gap(writer.times[since:])[0])
    text = f"""The longest gap between writes, as median (worst) in ms, while one member is stopped with SIGTERM and restarted on its
        data. Each of {options.move_rounds} rounds restarts all members in random order."""
    rows = (
        [" becomes ".join(NAMES[kind] for kind in move), median_and_worst(gaps[move, True]), median_and_worst(gaps[move, False])]
        for move in MOVES
    )
    return section("Planned steps", text, ["step", "leader", "follower"], rows)
