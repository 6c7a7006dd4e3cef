"""Three members on separate hosts, of which only one fails, and the faults that this suite adds."""

import contextlib
import os
import random
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

from harness import network, wire
from harness.expect import DEADLINE_S, eventually, note, require, same
from harness.server import ZOOID, Server, Settings
from quorum.partitions import faults, history
from quorum.partitions.clients import Client, Crowd
from quorum.partitions.cluster import Cluster, create_cluster

SYNC_LIMIT_S = 2 * DEADLINE_S
"""Longer than any test waits, so only fast detection can replace a silent leader in time."""
SETTINGS: Settings = {
    "tickTime": 500,
    "initLimit": 60,
    "syncLimit": 2 * SYNC_LIMIT_S,
    "snapCount": 10_000,
    "clientPortAddress": None,
    "4lw.commands.whitelist": "*,rqld,ydld",
}
PRODUCTION: Settings = {"tickTime": 2000, "initLimit": 10, "syncLimit": 5, "snapCount": None, "preAllocSize": None}
FLAPS, FLAP_S = 3, 0.7
WAN_DELAY_MS, WAN_LOSS_PERCENT = 75, 1
LOAD_SLICE_S = 10


def prepare_network() -> None:
    network.prepare()
    network.create_bridge()
    # Java looks up its own host name and the names of its servers.
    hosts = {f"member-{sid}": [network.address(sid)] for sid in range(1, 6)}
    network.set_hosts({"localhost": ["127.0.0.1"], socket.gethostname(): ["127.0.0.1"], **hosts})
    network.set_name_servers()


@contextlib.contextmanager
def running_cluster(
    kinds: str, folder: str, settings: Settings | None = None, setup: Callable[[Server], object] | None = None, **options: bool
) -> Iterator[Cluster]:
    """Starts a cluster that its last member leads. `options` are those of `create_cluster`."""
    with create_cluster(kinds, folder, {**SETTINGS, **(settings or {})}, **options) as cluster:
        if setup:
            for member in cluster.ensemble.members:
                setup(member)
        first, second, last = cluster.ensemble.members
        cluster.ensemble.initialize(last, first)
        for member in (last, first):
            cluster.start(member)
        eventually(lambda: last.mode() == "leader", lambda: f"{last!r} leads: {cluster.ensemble.state()}")
        cluster.start(second)
        cluster.ensemble.wait_ready()
        yield cluster


class Scenario(faults.Scene):
    """A cluster under load. Faults hit the member with the ID `victim`, so the clients of the `healthy` members must notice nothing."""

    def __init__(self, cluster: Cluster, seed: int, victim: int = 3) -> None:
        super().__init__(cluster, Crowd(cluster.ensemble, seed, timeout_s=DEADLINE_S), random.Random(seed))
        self.victim = self.members[victim - 1]

    def __enter__(self) -> "Scenario":
        self.crowd.start()
        return self

    def __exit__(self, *_: object) -> None:
        # The next cluster has the same addresses, so no client may outlive this one.
        self.crowd.end()

    @property
    def healthy(self) -> list[Server]:
        return list(self.others(self.victim))

    def a_follower(self) -> Server:
        return self.victim

    def healthy_clients(self) -> list[Client]:
        return [client for client in self.crowd.clients if client.home in self.healthy]

    def move_leadership(self, member: Server) -> None:
        if self.leader() is not member:
            member.word("rqld")
            self.new_leader([member])
            same(self.leader(), member, "the leader")

    def epoch(self) -> int:
        return int(self.leader().zxid()) >> 32

    def require_no_disconnect(self) -> None:
        self.crowd.check()
        lost = [(client.home, client.losses) for client in self.healthy_clients() if client.losses]
        require(not lost, f"clients of healthy members lost connections or got errors: {lost}")

    def verify_history(self, reads: bool = True, plain_reads: bool = False) -> None:
        """Stops the load and checks it. `reads` includes reads after `sync` in the linearizability check."""
        operations = self.final_history
        same(sum(client.sessions_lost for client in self.crowd.clients), 0, "lost sessions")
        history.same_everywhere(self.final_trees)
        history.nothing_lost(self.final_trees[0], self.crowd.clients, operations)
        history.sessions_keep_order(operations)
        history.members_never_go_back(operations)
        require(any(op.synced for op in operations), "the history has no read after a sync")
        file = os.path.join(self.ensemble.folder, "history.tsv")
        history.write([op._replace(synced=op.synced or plain_reads) for op in operations], file, reads)
        note(history.linearizable(file))


def leader_yields(scenario: Scenario) -> None:
    old = scenario.leader()
    old.word("ydld")
    scenario.new_leader(scenario.others(old))


def leadership_transferred(scenario: Scenario) -> None:
    scenario.move_leadership(scenario.dice.choice(scenario.followers()))


def follower_flaps(scenario: Scenario) -> None:
    dropped = 0
    for _ in range(FLAPS):
        scenario.network.split([scenario.victim.sid])
        scenario.last(FLAP_S)
        dropped += scenario.network.heal()
        scenario.last(FLAP_S)
    require(dropped, "no packet was dropped")


LEADER_FAULTS = (
    faults.leader_killed,
    faults.leader_stopped,
    leadership_transferred,
    leader_yields,
    faults.leader_isolated,
    faults.leader_cannot_receive,
    faults.leader_cannot_send,
    faults.leader_paused,
)


def wide_area_links(scenario: Scenario, seconds: float) -> None:
    """Needs a cluster with slow links. Their proxy adds the delay, and the firewall drops what it forwards."""
    scenario.cluster.links.delay(WAN_DELAY_MS, 0)
    for member in scenario.members:
        scenario.network.lose(member.sid, WAN_LOSS_PERCENT, clients=True)
    scenario.last(seconds)


def full_load(scenario: Scenario, seconds: float) -> None:
    """Writes through all members as fast as they reply, and purges their logs to bound the disk space."""
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        load = ["bench", "set", "--connections", "10", "--warm-up", "0", "--seconds", str(min(LOAD_SLICE_S, int(left) + 1))]
        run_all([[*load, "--server", member.connect_string, "--root", f"/load-{member.sid}"] for member in scenario.members])
        run_all([["purge", "-n", "3", member.data] for member in scenario.members])


def run_all(commands: Sequence[Sequence[str]]) -> None:
    """Runs `zooid` commands concurrently."""
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    children = [subprocess.Popen([ZOOID, *words], text=True, **output) for words in commands]
    for child, printed in [(child, child.communicate()[0]) for child in children]:
        require(child.returncode == 0, f"{child.args} failed: {printed}")


def is_connected(client: wire.Session) -> bool:
    """Sends a ping and discards replies without waiting. Returns false once the server has closed the connection."""
    client.socket.setblocking(False)
    try:
        client.send(wire.PING, xid=wire.PINGED)
        while client.socket.recv(4096):
            pass
    except BlockingIOError:
        return True
    except (wire.Gone, ConnectionError):
        pass
    return False


def lock_overlap_s(cluster: Cluster, follower: Server, timeout_ms: int) -> float:
    """Cuts off a lock holder's member. Returns how long the holder stays connected after the leader shows the lock free."""
    contender, holder = cluster.ensemble.leader().client(), follower.client(timeout_ms=timeout_ms)
    lock = holder.create("/lock-", flags=wire.EPHEMERAL_SEQUENTIAL)
    contender.sync()
    require(contender.exists(lock), "the lock is free before the fault")
    cluster.network.split([follower.sid])

    def is_free() -> bool:
        is_connected(holder)
        return contender.exists(lock) is None

    eventually(is_free, "the holder's session expires")
    freed, overlap = time.monotonic(), 0.0
    if is_connected(holder):
        eventually(lambda: not is_connected(holder), "the holder is disconnected")
        overlap = time.monotonic() - freed
    cluster.network.heal()
    holder.drop()
    contender.close()
    return overlap
