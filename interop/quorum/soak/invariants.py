"""Checks the history of the workloads. Each function yields its violations."""

import itertools
from collections.abc import Iterator

from .deployment import STANDBY
from .host import SESSION_TIMEOUT_MS
from .journal import Journal, timestamp, within
from .ledger import OK, Ledger
from .workloads import ACCOUNTS, BAD_VERSION, COUNTER, FENCE, QUOTA_EXCEEDED, SESSION_ERRORS, Watch, Workloads

SERVICE_TIMEOUT_S = 10
PROGRESS_TIMEOUT_S = 2 * SESSION_TIMEOUT_MS // 1000
"""An abandoned session holds the lock until it expires."""


def lost_writes(ledger: Ledger) -> Iterator[str]:
    for write in ledger.writes:
        if write.code == OK and not write.zxid:
            yield f"{write.entry} was acknowledged at {timestamp(write.answered_at)}, and is missing"


def applied_refusals(ledger: Ledger) -> Iterator[str]:
    for write in ledger.history:
        if write.code not in (OK, None):
            yield f"{write.entry} was refused with {write.code}, and applied at {write.zxid:#x}"


def counter(ledger: Ledger) -> Iterator[str]:
    for (_, before), (zxid, after) in itertools.pairwise(ledger.values(COUNTER)):
        if after != before + 1:
            yield f"the counter went from {before} to {after} at {zxid:#x}"


def transfers(ledger: Ledger) -> Iterator[str]:
    balances: dict[str, int] = {}
    for write in ledger.history:
        balances |= {change.path: int(change.data) for change in write.changes if change.path in ACCOUNTS}
        if total := sum(balances.values()):
            yield f"the accounts add up to {total} at {write.zxid:#x}"
            return


def fencing(ledger: Ledger) -> Iterator[str]:
    for (_, before), (zxid, after) in itertools.pairwise(ledger.values(FENCE)):
        if after < before:
            yield f"the holder of token {after:#x} wrote at {zxid:#x}, after the holder of {before:#x}"


def watches(ledger: Ledger, connections: list[Watch]) -> Iterator[str]:
    order = [write.entry for write in ledger.history]
    for watch in (watch for watch in connections if watch.reads):
        for (before, _), (after, events) in itertools.pairwise(watch.reads):
            if after < before or events != (after > before):
                yield f"a one-time watch fired {events} times between reads at {before:#x} and {after:#x}"
        first = order.index(watch.created[0]) if watch.created and watch.created[0] in order else 0
        if watch.created != order[first : first + len(watch.created)]:
            yield f"a persistent watch skipped, repeated or reordered entries after {watch.created[0]}"
        # The first change of the counter that the connection has seen certainly follows the registration.
        seen = sorted({mzxid for mzxid, _ in watch.reads})[1:]
        due = {write.entry for write in ledger.history if seen[0] <= write.zxid < seen[-1]} if seen else set()
        if missed := due - set(watch.created):
            yield f"a persistent watch missed {len(missed)} entries, such as {min(missed)}"


def stuck_workloads(workloads: Workloads, since: float) -> Iterator[str]:
    """A workload that does nothing would pass its own check."""

    def stuck() -> list[str]:
        recent = [write for write in workloads.ledger.writes if write.code == OK and write.answered_at >= since]
        paths = {change.path for write in recent for change in write.changes}
        watched = [path for watch in workloads.watches for path in watch.created]
        needed = {"counter": [COUNTER], "transfers": ACCOUNTS, "lock": [FENCE], "watches": watched}
        return [name for name, nodes in needed.items() if paths.isdisjoint(nodes)]

    if not within(PROGRESS_TIMEOUT_S, lambda: not stuck()):
        yield f"no progress since {timestamp(since)}: {stuck()}"


def client_errors(workloads: Workloads, journal: Journal) -> Iterator[str]:
    yield from workloads.crashes
    full = [fault for fault in journal.full_disks() if fault.host != STANDBY]
    answers = [(write.answered_at, write.code) for write in workloads.ledger.writes if write.code]
    for at, code in [*answers, *workloads.refusals]:
        is_excused = code == QUOTA_EXCEEDED and any(fault.start <= at <= fault.end + SERVICE_TIMEOUT_S for fault in full)
        if at >= journal.round_start and code not in {BAD_VERSION, *SESSION_ERRORS} and not is_excused:
            yield f"a request was refused with {code} at {timestamp(at)}"


def outages(ledger: Ledger, journal: Journal, end: float) -> Iterator[str]:
    """Finds the periods of this round that have neither a fault nor an acknowledged write."""
    covered = [(write.answered_at, write.answered_at) for write in ledger.writes if write.code == OK]
    covered += [(fault.start, fault.end) for fault in journal.faults if fault.host != STANDBY]
    last = journal.round_start
    for start, stop in sorted([*covered, (end, end)]):
        if start - last > SERVICE_TIMEOUT_S:
            yield f"no write succeeded for {start - last:.1f} s from {timestamp(last)}, with all faults healed"
        last = max(last, stop)
