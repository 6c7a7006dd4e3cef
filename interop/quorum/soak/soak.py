"""Runs the rounds of one ensemble, and all checks after each."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from harness import wire
from harness.expect import DEADLINE_S, describe, require
from harness.process import Process

from . import actions, backup, health, invariants, membership, resources, stops
from .deployment import Deployment
from .history import Historian
from .invariants import SERVICE_TIMEOUT_S
from .journal import within
from .ledger import ROOT, Ledger, differences, read_tree
from .monitor import Monitor
from .plan import Step
from .policy import Policy
from .replicas import Link, Stream
from .workloads import Workloads

HEALTHY_TIMEOUT_S = 30
IMAGE_INTERVAL_ROUNDS = 3
MAX_VIOLATIONS = 3
"""How many violations of one check are reported."""


class Soak:
    def __init__(self, site: Deployment, plant: Callable[["Soak", str], None]) -> None:
        site.start()
        self.site, self.journal, self.plant = site, site.journal, plant
        for host in site.observers:
            membership.add_observer(site, host)
        self.ledger, self.policy = Ledger(), Policy(site)
        self.workloads = Workloads(site, self.ledger)
        # Only points after the first snapshot can be restored.
        require(within(DEADLINE_S, lambda: backup.latest_point(site).zxid), "the backup does not start")
        before = backup.latest_point(site).zxid
        self.workloads.start()
        self.stream, self.link = Stream(site, before), Link(site)
        require(within(DEADLINE_S, lambda: self.stream.alive() and self.stream.read()), "the stream does not start")
        require(within(DEADLINE_S, lambda: self.link.alive() and self.link.has_copied(ROOT)), "the link does not start")
        self.monitor, self.baseline = Monitor(site), resources.Baseline(self.processes)
        self.historian = Historian(site, self.ledger)
        self.rounds = self._resolved_round = 0
        self._was_hurried = False
        self.violations: list[tuple[str, str]] = []
        """The name of each check that the last round failed, and what it found."""

    @property
    def processes(self) -> list[Process]:
        return [*self.site.servers, self.stream, self.link]

    def run_round(self, steps: list[Step]) -> None:
        site, ledger, journal = self.site, self.ledger, self.journal
        log_offsets = {host: host.log_size() for host in [*site.hosts, *site.observers, site.standby]}
        journal.begin_round()
        self.violations = []
        for host in site.members:
            if self.rounds % IMAGE_INTERVAL_ROUNDS == 0 or not host.image.exists():
                actions.take_image(host)
        self.rounds += 1
        journal.note(f"round {self.rounds}: { {host: host.sid for host in site.members} }")
        if ledger.history:
            with contextlib.suppress(wire.Gone), site.members[0].session(site.login) as session:
                ledger.prune(session)
        self._act(steps)
        healed = time.time()
        self._check("service", self._service)
        self._check("may-stop", lambda: stops.unsafe_stops(journal))
        self._check("strays", lambda: journal.strays)
        self._check("old-quorum", lambda: journal.old_quorum)
        self._check("healthy", self._healthy)
        with self.workloads.paused():
            self._check_data()
        self._check("membership", self._membership)
        self._check("access", lambda: (found for host in [*site.members, *site.observers] for found in self.policy.violations(host)))
        is_hurried = any(step.action == "hurry" for step in steps)
        if not is_hurried:
            self._check("backup", lambda: backup.completeness(site, ledger))
            self._check("restore", lambda: backup.restores(site, ledger, random.Random(repr(steps))))
        self._check("progress", lambda: invariants.stuck_workloads(self.workloads, healed))
        samples = self.monitor.take()
        self._check("status", lambda: health.false_health(samples, journal))
        self._check("backup-age", lambda: health.false_backup_ages(samples, ledger))
        # The backup may still lag from a round that did not wait for it.
        if not self._was_hurried:
            self._check("handover", lambda: health.slow_handovers(samples, steps, site.profile))
        self._was_hurried = is_hurried
        self._check("data-states", lambda: health.false_data_states(samples, journal, site.profile))
        self._check("alarms", lambda: health.false_alarms(site, log_offsets))
        self._check("errors", lambda: invariants.client_errors(self.workloads, journal))
        self._check("exits", lambda: (f"{one} is not running" for one in self.processes if not one.alive()))
        running = [one for one in self.processes if one.process and not one.ended()]
        self._check("memory", lambda: self.baseline.memory_creep(running, sum(len(write.changes) for write in ledger.history)))
        self._check("descriptors", lambda: self.baseline.descriptor_creep(running))
        self._check("files", lambda: resources.file_creep(site))
        journal.note(f"KiB and descriptors: { {one: (resources.memory(one) >> 10, resources.descriptors(one)) for one in running} }")

    def _act(self, steps: list[Step]) -> None:
        def run(action: actions.Action) -> None:
            step = action.step
            time.sleep(step.start_s)
            self.journal.note(f"step {step.name}" + f" on {action.host}" * step.needs_member)
            try:
                if step.action == "plant":
                    self.plant(self, step.variant)
                else:
                    action.run()
            except Exception as error:
                self._report("actions", f"{step.name}: {describe(error)}")

        threads = [threading.Thread(target=run, args=(one,), daemon=True) for one in actions.assign(self.site, self.policy, self.workloads, steps)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def _report(self, check: str, text: str) -> None:
        self.journal.note(f"VIOLATION {check}: {text}")
        self.violations.append((check, text))

    def _check(self, name: str, violations: Callable[[], Iterable[str]]) -> None:
        """A check that cannot finish has failed. It may reconnect, because a busy machine can cause an election."""
        deadline = time.monotonic() + SERVICE_TIMEOUT_S
        while True:
            try:
                for text in itertools.islice(violations(), MAX_VIOLATIONS):
                    self._report(name, text)
                return
            except Exception as error:
                if not isinstance(error, wire.Gone) or time.monotonic() > deadline:
                    return self._report(name, describe(error))
                self.journal.note(f"the check {name} lost its connection: {error}")
                time.sleep(1)

    def _check_data(self) -> None:
        ledger = self.ledger
        self._check("data", self._trees)
        # Without a tree from this round, all of its writes would seem lost.
        if self._resolved_round == self.rounds:
            self._check("lost", lambda: invariants.lost_writes(ledger))
            self._check("refused", lambda: invariants.applied_refusals(ledger))
            self._check("counter", lambda: invariants.counter(ledger))
            self._check("transfers", lambda: invariants.transfers(ledger))
            self._check("fencing", lambda: invariants.fencing(ledger))
            self._check("watches", lambda: invariants.watches(ledger, self.workloads.watches))
            del self.workloads.watches[:-1]
            self._check("history", self.historian.violations)
            self._check("stream", lambda: self.stream.violations(ledger))
            self._check("standby", lambda: self.link.violations(ledger))

    def _service(self) -> Iterator[str]:
        def absent() -> list[str]:
            return [host.name for host in [*self.site.members, *self.site.observers] if not host.mode()]

        earlier = len(self.ledger.writes)
        if not within(SERVICE_TIMEOUT_S, lambda: self.ledger.has_succeeded(earlier) and not absent()):
            yield f"{SERVICE_TIMEOUT_S} s after the last action, service is not back; members that do not serve: {absent()}"
        yield from invariants.outages(self.ledger, self.journal, time.time())

    def _healthy(self) -> Iterator[str]:
        if not within(HEALTHY_TIMEOUT_S, lambda: self.monitor.sample().is_healthy, interval_s=2):
            yield f"{HEALTHY_TIMEOUT_S} s after the round: {self.monitor.sample().summary}"

    def _trees(self) -> Iterator[str]:
        for host in [*self.site.members, *self.site.observers]:
            with host.session(self.site.login) as session:
                tree = read_tree(session)
            if host is self.site.members[0]:
                self.ledger.resolve(tree)
                self._resolved_round = self.rounds
            yield from differences(host.name, tree, self.ledger.tree_at(self.ledger.last_zxid))

    def _membership(self) -> Iterator[str]:
        expected = {host.name: host.sid for host in self.site.members}
        for host in self.site.members:
            if (voters := membership.voters_on(self.site, host)) != expected:
                yield f"{host} has the voters {voters} instead of {expected}"
