"""The states of an ensemble in which the tests and the table apply a storage fault."""

from harness.expect import eventually
from harness.server import Server

from . import faults
from .cluster import Cluster, fill

EARLY, LATE = 50, 300
"""The children of /early, which every member has, and of /late, which a fault can lose."""


def write_history(cluster: Cluster) -> None:
    """Starts three members, and gives the second one several snapshots and a disk image that contains /early."""
    victim = cluster.members[1]
    victim.settings["snapCount"] = EARLY
    fill(cluster.begin(), "/early", EARLY)
    eventually(lambda: cluster.wait_in_sync() and len(faults.files(victim, "snapshot")) > 1, "a second snapshot")
    victim.stop()
    victim.settings["snapCount"] = None
    faults.take_image(victim)
    cluster.serve(victim)


def write_late(cluster: Cluster) -> None:
    fill(cluster.leader(), "/late", LATE)
    cluster.wait_in_sync()


def with_healthy_peers(cluster: Cluster) -> Server:
    """Returns a stopped member whose peers serve."""
    write_history(cluster)
    write_late(cluster)
    victim = cluster.members[1]
    victim.stop()
    return victim


def with_lagging_peer(cluster: Cluster) -> tuple[Server, Server, Server]:
    """Returns a stopped member that lacks /late, and the two running members that have acknowledged it."""
    write_history(cluster)
    lagging, victim, intact = cluster.members
    lagging.stop()
    write_late(cluster)
    return lagging, victim, intact
