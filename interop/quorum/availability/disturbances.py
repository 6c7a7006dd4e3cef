"""The disturbances under which fast failover could serve clients worse than Apache ZooKeeper does.

Each sleep is the duration of a fault.
"""

import signal
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from harness import wire
from harness.expect import require
from harness.network import command
from harness.server import Server

from .libraries import BUILT
from .scenario import run_all
from .trial import Disturbance, Trial

CALM_S, PAUSE_S = 5, 3
QUOTA_S, QUOTA_PERIOD_S = 0.02, 0.4
MAX_RESENDS = 3
NO_WRITES = ("idle", "read")
"""For short sessions: a stalled write also stalls the replies to pings, on Apache ZooKeeper too."""
LOCAL_SESSIONS = {"localSessionsEnabled": "true"}
OBSERVER_MASTERS = {"observerMasterPort": 2191}


def pause(member: Server) -> None:
    member.pause()
    time.sleep(PAUSE_S)
    member.resume()


def pause_leader(trial: Trial) -> None:
    leader = trial.ensemble.leader()
    with trial.outage():
        pause(leader)


def pause_last_follower(trial: Trial) -> None:
    trial.member(1).stop()
    pause(trial.ensemble.followers()[0])


def pause_observer_master(trial: Trial) -> None:
    pause(trial.member(int(trial.member(4).monitor()["zk_observer_master_id"])))


def freeze_leader(trial: Trial) -> None:
    leader, followers = trial.ensemble.leader(), trial.ensemble.followers()
    leader.pause()
    trial.leader_among(followers)
    time.sleep(CALM_S)
    leader.resume()


def isolate(trial: Trial, sids: Sequence[int], seconds: float) -> None:
    trial.network.isolate(sids)
    time.sleep(seconds)
    require(trial.network.heal(), "no packet was dropped")


def reset_follower_link(trial: Trial) -> None:
    closed = trial.network.hosts[1].run("ss", "--kill", "-Htn", "dport", "=", str(trial.member(1).quorum_port))
    require(closed, "no connection was reset: the kernel needs CONFIG_INET_DIAG_DESTROY")


def client_dies(trial: Trial, sid: int = 1, with_member: bool = False, repeat: Callable[[Trial], None] | None = None) -> None:
    member = trial.member(sid)
    with trial.dead_client(sid):
        if with_member:
            with trial.outage():
                member.kill()
            if repeat:
                # Otherwise no quorum would be left to replace a paused leader.
                trial.ensemble.start(member)
        while repeat and not trial.lock_wait_ended.wait(CALM_S):
            repeat(trial)


def raise_buffer_limit(member: Server) -> None:
    if member.sid == 1:
        member.properties.append(f"-Djute.maxbuffer={8 << 20}")


def oversized_write(trial: Trial) -> None:
    follower = trial.member(1)
    since = follower.log_size()
    with trial.dead_client(1) as client:
        client.send(wire.CREATE, wire.create("/large", bytes(3 << 20)))
        time.sleep(1)
        client.drop()
    rejoins = follower.log(since).count("LOOKING")
    require(follower.is_java or rejoins <= 1 + MAX_RESENDS, f"one request made {follower!r} rejoin {rejoins} times")


def preload_slow_fsync(member: Server) -> None:
    member.environment = {"LD_PRELOAD": f"{BUILT}/slow-fsync.so", "SLOW_FSYNC": f"{member.folder}/slow"}


def transfer_with_slow_fsync(trial: Trial, sid: int) -> None:
    Path(trial.member(sid).environment["SLOW_FSYNC"]).touch()
    time.sleep(1)
    run_all([["transfer-leader", "2", "--server", trial.member(2).connect_string]])


def write_megabytes(member: Server, count: int) -> None:
    with closing(member.client()) as client:
        client.create("/large")
        for _ in range(count):
            client.set("/large", bytes(1_000_000))


def saturate_observer_link(trial: Trial) -> None:
    link = trial.network.hosts[4].name
    command("tc", "qdisc", "add", "dev", link, "root", "tbf", "rate", "20mbit", "burst", "64kb", "latency", "50ms")
    write_megabytes(trial.member(3), 18)
    time.sleep(18 * 8 / 20)


def isolate_follower_under_load(trial: Trial) -> None:
    trial.network.isolate([1])
    end = time.monotonic() + PAUSE_S
    write_megabytes(trial.member(3), 80)
    time.sleep(max(0, end - time.monotonic()))
    trial.network.heal()


def miss_two_leader_pauses(trial: Trial) -> None:
    trial.network.isolate([1])
    others = trial.ensemble.members[1:]
    for _ in range(2):
        leader = trial.leader_among(others)
        leader.pause()
        time.sleep(2)
        leader.resume()
        time.sleep(0.5)
    trial.network.heal()


def starve(trial: Trial) -> None:
    """The members take turns, as the CPU quotas of separate hosts would. A round trip therefore takes a whole period."""
    members, end = trial.ensemble.members, time.monotonic() + 30
    while time.monotonic() < end:
        for member in members:
            member.resume()
            time.sleep(QUOTA_S)
            member.child.send_signal(signal.SIGSTOP)
            time.sleep(QUOTA_PERIOD_S / len(members) - QUOTA_S)
    for member in members:
        member.resume()


def enable_read_only_mode(member: Server) -> None:
    member.properties.append("-Dreadonlymode.enabled=true")


drop_all = partial(isolate, sids=(1, 2, 3))

DISTURBANCES = {
    "dead": Disturbance("a follower's client dies", client_dies),
    "dead-resets": Disturbance(
        "a client dies; its follower's link is reset every 5 s", partial(client_dies, repeat=reset_follower_link)
    ),
    "dead-pauses": Disturbance("a client dies; the leader pauses for 3 s in every 8 s", partial(client_dies, repeat=pause_leader)),
    "dead-follower": Disturbance("a client dies with its follower", partial(client_dies, with_member=True), clients_on=(2, 3)),
    "dead-leader": Disturbance("a client dies with the leader", partial(client_dies, sid=3, with_member=True), clients_on=(1, 2)),
    "dead-follower-pauses": Disturbance(
        "a client dies with its follower, which restarts; the leader pauses for 3 s in every 8 s",
        partial(client_dies, with_member=True, repeat=pause_leader),
        clients_on=(2, 3),
    ),
    "oversized": Disturbance(
        "a client dies after a write that exceeds the leader's `jute.maxbuffer`", oversized_write, setup=raise_buffer_limit
    ),
    "drop-2s": Disturbance("all links drop packets for 2 s", partial(drop_all, seconds=2)),
    "drop-5s": Disturbance("all links drop packets for 5 s", partial(drop_all, seconds=5)),
    "drop-short-sessions": Disturbance(
        "all links drop packets for 5 s", partial(drop_all, seconds=5), timeouts_s=(10,), activities=NO_WRITES, may_disconnect=True
    ),
    "drop-read-only": Disturbance(
        "all links drop packets for 5 s, with `readonlymode.enabled`", partial(drop_all, seconds=5), setup=enable_read_only_mode
    ),
    **{
        f"local-{seconds}s": Disturbance(
            f"an observer with local sessions is cut off for {seconds} s",
            partial(isolate, sids=(4,), seconds=seconds),
            kinds="zzz+z",
            clients_on=(4,),
            settings=LOCAL_SESSIONS,
        )
        for seconds in (1.5, 5)
    },
    "maintenance": Disturbance("one follower is down, and the other pauses for 3 s", pause_last_follower, clients_on=(2, 3)),
    **{
        f"transfer-slow-{role}": Disturbance(
            f"`transfer-leader` while a {role}'s fsync takes 300 ms",
            partial(transfer_with_slow_fsync, sid=sid),
            settings={"skipACL": "yes"},
            setup=preload_slow_fsync,
            is_zooid_only=True,
        )
        for role, sid in (("leader", 3), ("follower", 1))
    },
    "masters-freeze": Disturbance(
        "the leader freezes, with `observerMasterPort`", freeze_leader, kinds="zzz+zz", clients_on=(4, 5), settings=OBSERVER_MASTERS
    ),
    "master-pause": Disturbance(
        "an observer's master pauses for 3 s", pause_observer_master, kinds="zzz+z", clients_on=(4,), settings=OBSERVER_MASTERS
    ),
    "missed-epoch": Disturbance(
        "one of five voters is cut off while the leader pauses twice for 2 s", miss_two_leader_pauses, kinds="zzzzz", clients_on=(1,)
    ),
    "java-observer": Disturbance(
        "the leader of a Java observer pauses for 3 s", pause_leader, kinds="zzz+j", clients_on=(4,), may_disconnect=True
    ),
    "mixed-freeze": Disturbance(
        "the leader freezes, and the other follower is Java",
        freeze_leader,
        kinds="zjz",
        clients_on=(1,),
        timeouts_s=(4, 6),
        activities=NO_WRITES,
        may_disconnect=True,
    ),
    "slow-link": Disturbance(
        "18 MB of writes reach an observer at 20 Mbit/s",
        saturate_observer_link,
        kinds="zzz+z",
        clients_on=(4,),
        timeouts_s=(10,),
        activities=NO_WRITES,
    ),
    "backlog": Disturbance("a follower is cut off for 3 s, and misses 80 MB of writes", isolate_follower_under_load, is_exclusive=True),
    "starved": Disturbance(
        "each member runs for 20 ms in every 400 ms, for 30 s", starve, timeouts_s=(4, 6, 30), activities=NO_WRITES, is_exclusive=True
    ),
}
