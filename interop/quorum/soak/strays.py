"""Boots hosts that have a member's files but are no members, and records whether they act as voters."""

import contextlib
import re
import threading
from collections.abc import Iterator, Sequence

from harness import wire

from . import membership
from .deployment import Deployment
from .host import Host
from .journal import POLL_INTERVAL_S, within
from .ledger import Ledger

ELECTED = re.compile(r"\bLEADING\b")


def _acts_as_voter(site: Deployment, ledger: Ledger, host: Host) -> bool:
    """Also writes through the host. The check `lost` reports a write that it acknowledges outside the ensemble."""
    if not (mode := host.mode()):
        return False
    # A removed server may follow the leader, without a vote.
    is_voter = mode == "leader" or (mode == "follower" and host.sid in [member.sid for member in site.members])
    with contextlib.suppress(wire.Gone, wire.Refused):
        with host.session(site.login) as session:
            ledger.write(session)
        is_voter = is_voter or host.sid in membership.voters_on(site, host).values()
    return is_voter


@contextlib.contextmanager
def booted(site: Deployment, ledger: Ledger, hosts: Sequence[Host], violations: list[str]) -> Iterator[None]:
    """Runs the servers of these hosts, which may exit, and watches them."""

    def watch(host: Host) -> None:
        while not done.wait(POLL_INTERVAL_S):
            if _acts_as_voter(site, ledger, host):
                voters.add(host)

    done, offsets = threading.Event(), {host: host.log_size() for host in hosts}
    voters: set[Host] = set()
    watchers = [threading.Thread(target=watch, args=(host,), daemon=True) for host in hosts]
    for host, watcher in zip(hosts, watchers):
        site.journal.note(f"{host} boots with the files of server.{host.sid}")
        host.start()
        watcher.start()
    try:
        yield
    finally:
        done.set()
        for watcher in watchers:
            watcher.join()
        for host in hosts:
            site.journal.note(f"{host} {'has exited' if host.ended() else 'is switched off'}")
            host.kill()
            log = host.log(offsets[host])
            # The log also shows a leadership that ended between two polls.
            found = {"won an election": ELECTED.search(log), "served as a voter": host in voters, "panicked": "panicked" in log}
            violations += [f"{host} {what} with the files of server.{host.sid}" for what in found if found[what]]


def wait_for_exit(hosts: Sequence[Host], timeout_s: float) -> None:
    """Gives the servers this much time to intrude."""
    within(timeout_s, lambda: all(host.ended() for host in hosts))
