"""Loses all members but one, follows the guide to a lost quorum, and boots the lost hosts again."""

from harness.expect import DEADLINE_S, require

from . import backup, membership, strays, volume
from .deployment import Deployment
from .host import CONFIG, Host
from .journal import within
from .ledger import OK, Ledger, read_tree
from .workloads import Workloads

RETURN_S = 12
"""How long the lost hosts run. That is time for several elections."""


def lose_quorum(site: Deployment, workloads: Workloads, survivor: Host) -> list[Host]:
    """Recovers from `survivor`, and returns the lost voters. The survivor and the backup have every write, so no check excuses a loss."""
    ledger, lost = workloads.ledger, [host for host in site.members if host is not survivor]
    with site.journal.fault("loss of quorum", survivor.name), workloads.paused():
        _wait_for_copies(site, ledger, survivor)
        for host in [*lost, *site.observers]:
            host.kill()
        survivor.stop()
        site.zooid("recover", "--config", CONFIG, "--lost", ",".join(str(host.sid) for host in lost), "--alone", "--yes", on=survivor)
        site.recoveries += 1
        survivor.start()
        require(within(DEADLINE_S, lambda: survivor.alive() and survivor.mode()), lambda: f"{survivor} does not serve: {survivor.log_tail()}")
        membership.record(site, [survivor])
        # Only points after the new timeline's first snapshot can be restored.
        require(within(backup.CATCH_UP_TIMEOUT_S, lambda: backup.latest_point(site).zxid >> 32 > ledger.last_zxid >> 32), "the backup does not resume")
    return lost


def _wait_for_copies(site: Deployment, ledger: Ledger, survivor: Host) -> None:
    with survivor.session(site.login) as session:
        require(ledger.write(session).code == OK, "the last write before the loss failed")
        ledger.resolve(read_tree(session))
    # A writer that was sent a snapshot leaves a gap, which only the members that are about to be lost can fill.
    faults = list(backup.completeness(site, ledger))
    require(not faults, "; ".join(faults))


def boot_lost_hosts(site: Deployment, ledger: Ledger, lost: list[Host]) -> None:
    site.journal.may_recover.update(host.name for host in lost)
    with strays.booted(site, ledger, lost, site.journal.old_quorum):
        strays.wait_for_exit(lost, RETURN_S)


def rebuild(site: Deployment, voters: int) -> None:
    while len(site.members) < voters:
        membership.add(site, is_interrupted=False)
    for host in site.observers:
        volume.clear(host.conf)
        volume.clear(host.data)
        host.template = None
        site.journal.may_recover.add(host.name)
        membership.add_observer(site, host)
