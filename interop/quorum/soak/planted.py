"""A fault for each check, which is injected into a real run without an entry in the journal or the ledger."""

import os
import socket
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from harness import wire
from harness.expect import DEADLINE_S, eventually, require
from harness.freezer import frozen
from harness.process import pause_together
from quorum.repair.faults import flip_bit

from . import backup, health, recovery, resources, stops, strays, volume
from .actions import ALARM_FREE_BYTES, MIN_STRAY_S
from .deployment import BACKUP, TOKEN
from .host import CONFIG, HTTP_PORT
from .invariants import SERVICE_TIMEOUT_S
from .journal import within
from .ledger import ROOT, Change
from .policy import USER
from .soak import Soak
from .workloads import ACCOUNTS, COUNTER, FENCE, LOCK, QUOTA_EXCEEDED


def client(soak: Soak) -> AbstractContextManager[wire.Session]:
    return soak.site.members[0].session(soak.site.login)


def delete_an_acknowledged_entry(soak: Soak) -> None:
    with client(soak) as session:
        session.call(wire.DELETE, wire.versioned(soak.ledger.write(session).entry))


def apply_a_refused_write(soak: Soak) -> None:
    with client(soak) as session:
        write = soak.ledger.write(session, [Change("set", ROOT, "0", version=2**30)])
        session.call(wire.MULTI, wire.multi(change._replace(version=-1).request() for change in write.changes))


def write_past_the_ledger(soak: Soak) -> None:
    """Also restarts the round, so that its restored point follows this write."""
    with client(soak) as session:
        session.set(ROOT, b"0")
    soak.journal.round_start = time.time()


def overwrite(path: str) -> Callable[[Soak], None]:
    def write(soak: Soak) -> None:
        with client(soak) as session:
            soak.ledger.write(session, [Change("set", path, "-1000000")])

    return write


def never_release_the_lock(soak: Soak) -> None:
    with soak.workloads.paused(), client(soak) as session:
        session.create(f"{LOCK}/0")


def drop_a_watch_event(soak: Soak) -> None:
    eventually(lambda: [watch for watch in soak.workloads.watches if len(watch.created) > 2], "watch events")[0].created.pop(1)


def drop_a_stream_event(soak: Soak) -> None:
    soak.stream.events.pop(0)


def write_to_the_standby(soak: Soak) -> None:
    with soak.site.standby.session(None) as session:
        session.create(f"{ROOT}/stray")


def remove_a_voter(soak: Soak) -> None:
    soak.site.retry("member", "remove", soak.site.members[1].sid)


def change_one_members_password(soak: Soak) -> None:
    soak.site.zooid("passwd", USER, "--local", "--config", CONFIG, on=soak.site.members[0], input="other")


def freeze_all_members(soak: Soak) -> None:
    pause_together(*soak.site.members)
    time.sleep(SERVICE_TIMEOUT_S + 2)
    for host in soak.site.members:
        host.resume()


def freeze_a_member_after_the_question(soak: Soak) -> None:
    stopped, paused = soak.site.members[:2]
    asked = soak.site.repeat(lambda: stops.ask(soak.site, stopped))
    paused.pause()
    stops.stop(soak.site, soak.ledger, stopped, asked)
    paused.resume()
    stopped.start()


def boot_a_clone_that_listens_on_all_addresses(soak: Soak) -> None:
    site, host = soak.site, soak.site.members[-1]
    host.kill()
    site.stray.copy_from(host)
    with (site.stray.conf / "zoo.cfg").open("a") as file:
        print("quorumListenOnAllIPs=true", file=file)
    with strays.booted(site, soak.ledger, [site.stray], soak.journal.strays):
        within(DEADLINE_S, site.stray.mode)
        strays.wait_for_exit([site.stray], MIN_STRAY_S)
    host.start()


def hide_the_survivor_from_the_lost_hosts(soak: Soak) -> None:
    survivor = soak.site.members[0]
    lost = recovery.lose_quorum(soak.site, soak.workloads, survivor)
    with survivor.dropping(lost):
        recovery.boot_lost_hosts(soak.site, soak.ledger, lost)
    recovery.rebuild(soak.site, len(lost) + 1)


def damage_the_backup(soak: Soak) -> None:
    segment = min(eventually(lambda: list(BACKUP.glob("*/*/log.*")), "a log segment in the backup"))
    flip_bit(segment, segment.stat().st_size // 2)


def cache_the_status(soak: Soak) -> None:
    def is_complete() -> bool:
        cached.update(soak.monitor.status())
        return cached.get("state") == "healthy" and cached["backup"]["restorable_age_seconds"] <= backup.INTERVAL_S

    cached: dict[str, Any] = {}
    require(within(DEADLINE_S, is_complete), "the ensemble does not become healthy")
    soak.monitor.status = lambda: cached


def hide_a_frozen_member(soak: Soak) -> None:
    cache_the_status(soak)
    host = soak.site.members[1]
    host.pause()
    with soak.journal.fault("frozen", host.name, evident_after_s=0):
        soak.monitor.sample()
    host.resume()


def hide_a_stalled_backup(soak: Soak) -> None:
    cache_the_status(soak)
    with frozen(BACKUP):
        time.sleep(health.MAX_HANDOVER_AGE_S + 2 * backup.INTERVAL_S)
        soak.monitor.sample()


def damage_a_member(soak: Soak) -> None:
    """The partition keeps it recovering until a sample has seen that."""
    host, *peers = soak.site.members
    host.kill()
    os.truncate(host.data / "version-2/currentEpoch", 0)
    with host.dropping(peers):
        host.start()
        within(DEADLINE_S, lambda: "recovering" in soak.monitor.sample().summary)


def fill_all_disks(soak: Soak) -> None:
    for host in soak.site.members:
        host.volume.fill(ALARM_FREE_BYTES)
    eventually(lambda: any(write.code == QUOTA_EXCEEDED for write in soak.ledger.writes), "a refused write")
    for host in soak.site.members:
        host.volume.free()


def delete_live_snapshots(soak: Soak) -> None:
    host = soak.site.members[1]
    for file in host.data.glob("version-2/snapshot.*"):
        file.unlink()
    within(DEADLINE_S, lambda: host.metrics()["scrub_repairs_total"])


def kill_the_link(soak: Soak) -> None:
    soak.link.child.kill()


def reload_a_fixed_setting(soak: Soak) -> None:
    soak.site.retry("reload", "--set", "tickTime=1000")


def leak_memory(soak: Soak) -> None:
    with soak.site.standby.session(None) as session:
        for number in range(4 * resources.MEMORY_ALLOWANCE // volume.MIB):
            session.create(f"/leak-{number}", b"x" * (volume.MIB // 2))


def leak_descriptors(soak: Soak) -> None:
    """Unlike idle connections, change streams stay open."""
    request = f"GET /v1/changes?prefix=/none HTTP/1.1\r\nHost: zk1\r\nAuthorization: Bearer {TOKEN.read_text().strip()}\r\n\r\n"
    for _ in range(2 * resources.DESCRIPTOR_ALLOWANCE):
        stream = socket.create_connection((soak.site.members[0].ip, HTTP_PORT))
        stream.sendall(request.encode())
        stream.detach()


def repeat_an_old_answer(soak: Soak) -> None:
    historian, run = soak.historian, soak.historian.run
    eventually(lambda: run("show", COUNTER).returncode == 0, "an answer")
    old = run("show", COUNTER)
    historian.run = lambda *words: old if words[0] == "show" else run(*words)


def leak_files(soak: Soak) -> None:
    for number in range(resources.MAX_FILES_OF_A_KIND + 1):
        (soak.site.members[0].data / f"upload.{number}.tmp").touch()


PLANTED: dict[str, tuple[Callable[[Soak], None], str]] = {
    "lost": (delete_an_acknowledged_entry, "and is missing"),
    "refused": (apply_a_refused_write, "was refused with -103"),
    "data": (write_past_the_ledger, "/soak is Node"),
    "counter": (overwrite(COUNTER), "to -1000000"),
    "transfers": (overwrite(ACCOUNTS[0]), "add up to"),
    "fencing": (overwrite(FENCE), "the holder of token"),
    "progress": (never_release_the_lock, "['lock']"),
    "watches": (drop_a_watch_event, "a persistent watch skipped"),
    "stream": (drop_a_stream_event, "where the ledger has"),
    "history": (repeat_an_old_answer, "before the acknowledged write"),
    "standby": (write_to_the_standby, "/soak/stray"),
    "membership": (remove_a_voter, "has the voters"),
    "access": (change_one_members_password, "zk1 refuses the login"),
    "healthy": (change_one_members_password, "Degraded"),
    "service": (freeze_all_members, "no write succeeded"),
    "may-stop": (freeze_a_member_after_the_question, "zk1 was cleared to stop"),
    "strays": (boot_a_clone_that_listens_on_all_addresses, "stray served as a voter"),
    "old-quorum": (hide_the_survivor_from_the_lost_hosts, "won an election"),
    "backup": (damage_the_backup, "zooid backup verify"),
    "restore": (write_past_the_ledger, "in the restore of"),
    "status": (hide_a_frozen_member, "into 'frozen'"),
    "backup-age": (hide_a_stalled_backup, "but lacked"),
    "handover": (hide_a_stalled_backup, "although nothing had failed"),
    "data-states": (damage_a_member, "recovering"),
    "alarms": (delete_live_snapshots, "zk2 logged"),
    "errors": (fill_all_disks, "refused with -125"),
    "exits": (kill_the_link, "link exited with -9"),
    "actions": (reload_a_fixed_setting, "tickTime"),
    "memory": (leak_memory, "standby uses"),
    "descriptors": (leak_descriptors, "descriptors, up from"),
    "files": (leak_files, "upload.N.tmp"),
}
"""For each check, the fault and a part of the violation that it must report."""


def plant(soak: Soak, check: str) -> None:
    PLANTED[check][0](soak)
