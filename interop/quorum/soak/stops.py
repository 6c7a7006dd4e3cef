"""Stops members that `zooid status --may-stop` or `/stopz` has cleared, and checks that writes continue without them."""

import contextlib
import http.client
import itertools
import time
from collections.abc import Iterator

from harness.expect import require

from .deployment import Deployment
from .host import HTTP_PORT, Host
from .invariants import SERVICE_TIMEOUT_S
from .journal import FULL, HUNG, SYNC_LIMIT_EVIDENT_S, Fault, Journal, Stop, timestamp, within
from .ledger import Ledger

PROBE_TIMEOUT_S = 10
USES_PROBE = itertools.cycle([True, False])


def passes_stopz(host: Host) -> bool:
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(host.ip, HTTP_PORT, timeout=PROBE_TIMEOUT_S)) as probe:
        probe.request("GET", "/stopz")
        return probe.getresponse().status == http.client.OK
    return False


def ask(site: Deployment, host: Host) -> float:
    """Fails unless the member may stop. Returns when the question was asked."""
    asked = time.time()
    if next(USES_PROBE) and passes_stopz(host):
        site.journal.note(f"/stopz clears {host}")
    else:
        site.zooid("status", "--may-stop", host.sid)
    return asked


def is_unforeseeable(fault: Fault, asked: float) -> bool:
    """Whether an answer from that time need not account for the fault."""
    if fault.kind == FULL and fault.end < asked:
        # The capacity alarm outlasts its cause.
        return asked <= fault.end + SERVICE_TIMEOUT_S
    return asked <= min(fault.end, fault.start + (fault.evident_after_s if fault.kind == HUNG else SYNC_LIMIT_EVIDENT_S))


def stop(site: Deployment, ledger: Ledger, host: Host, asked: float) -> int:
    """Stops a member, and returns its exit code once a later write has succeeded, is overdue or is excused."""
    others = {other.name for other in site.hosts if other is not host}

    def is_excused() -> bool:
        return any(fault.host in others and is_unforeseeable(fault, asked) for fault in site.journal.faults)

    require(host.alive(), f"{host} is not running")
    with site.journal.fault("stop", host.name):
        code = host.stop()
        earlier = len(ledger.writes)
        within(SERVICE_TIMEOUT_S, lambda: ledger.has_succeeded(earlier) or is_excused())
        if not is_excused():
            site.journal.stops.append(Stop(host.name, asked, ledger.has_succeeded(earlier)))
    return code


def unsafe_stops(journal: Journal) -> Iterator[str]:
    for one in journal.stops:
        if one.asked >= journal.round_start and not one.writes_continued:
            yield f"{one.host} was cleared to stop at {timestamp(one.asked)}, and no write succeeded for {SERVICE_TIMEOUT_S} s after its stop"
