"""Prints the outcome of each storage fault on Zooid and Apache ZooKeeper, which docs/reference/durability.md summarises."""

import argparse
import tempfile
from collections.abc import Callable

from harness.expect import note
from harness.server import REFERENCE, Server

from .cluster import Cluster, count, preserved, serves_within
from .faults import FAULTS, Fault
from .scenario import LATE, with_healthy_peers, with_lagging_peer

NAMES = {"z": "Zooid", "j": f"ZooKeeper {REFERENCE}"}
ELECTION_TIMEOUT_S = 10
JOIN_TIMEOUT_S = 30


def joins(member: Server, timeout_s: int) -> bool:
    return any(serves_within(1, member) for _ in range(timeout_s) if not member.ended())


def healthy_peers(cluster: Cluster, fault: Fault) -> str:
    victim = with_healthy_peers(cluster)
    fault.apply(victim)
    cluster.start(victim)
    if not joins(victim, JOIN_TIMEOUT_S):
        return "**exits**" if victim.ended() else "**stays out**"
    missing = LATE - count(victim, "/late")
    return f"**serves without {missing}**" if missing else "recovers"


def lagging_peer(cluster: Cluster, fault: Fault) -> str:
    lagging, victim, intact = with_lagging_peer(cluster)
    cluster.stop()
    fault.apply(victim)
    cluster.start(lagging, victim)
    action = "serves" if joins(victim, ELECTION_TIMEOUT_S) else "exits" if victim.ended() else "waits"
    cluster.start(intact)
    has_joined = joins(intact, JOIN_TIMEOUT_S)
    missing = LATE - count(lagging.wait_ready(), "/late")
    if not missing:
        return f"{action}; none lost"
    if has_joined and not preserved(intact):
        return f"{action}; **{missing} lost**"
    return f"{action} **without {missing}**; " + ("A keeps a copy" if has_joined else "A stays out")


SITUATIONS = {"healthy peers": healthy_peers, "A down, C behind": lagging_peer}


def outcome(situation: Callable[[Cluster, Fault], str], kind: str, fault: Fault) -> str:
    with tempfile.TemporaryDirectory(prefix="zooid-repair-") as folder:
        cluster = Cluster(folder, kind * 3)
        try:
            return situation(cluster, fault)
        except Exception:
            for member in cluster.running():
                note(f"{member!r}: {member.log_tail()}")
            raise
        finally:
            cluster.end()


def main() -> None:
    parser = argparse.ArgumentParser(prog="interop/run repair table", description=__doc__)
    parser.add_argument("--kinds", choices=("zj", "z", "j"), default="zj", help="z is Zooid, and j is Apache ZooKeeper")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    options = parser.parse_args()
    columns = [(title, kind) for title in SITUATIONS for kind in options.kinds]
    print("| fault on B |", " | ".join(f"{title}: {NAMES[kind]}" for title, kind in columns), "|")
    print("|---" * (len(columns) + 1) + "|")
    for fault in (FAULTS[name] for name in options.faults):
        cells = [outcome(SITUATIONS[title], kind, fault) for title, kind in columns]
        print(f"| {fault.title} |", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    main()
