"""The habits that the defaults for missing data and for Java members could harm."""

import re
import shlex
import shutil
from collections.abc import Sequence
from functools import partial

from harness.expect import require

from .habit_cases import OBSERVATION_S, Habit, Outcome, production, state, write
from .habit_sites import START_TIMEOUT_S, Machine, Site
from .host import CONFIG, DATA
from .journal import within


def deploy(site: Site, uses_init: bool, *lines: str) -> list[Machine]:
    members = site.provide("zk1", "zk2", "zk3")
    if uses_init:
        site.deploy(members)
    else:
        site.deploy_plain(members, *lines)
    return members


def stop(*machines: Machine) -> None:
    for machine in machines:
        machine.stop()


def wipe(*machines: Machine) -> None:
    for machine in machines:
        shutil.rmtree(machine.data / "version-2")


def serve_soon(machines: Sequence[Machine]) -> bool:
    return bool(within(OBSERVATION_S, lambda: all(one.serves() for one in machines)))


def initialize(site: Site, members: Sequence[Machine]) -> Outcome:
    """Follows the advice in the logs of waiting members."""
    if not all("`initialize`" in one.log() for one in members):
        return Outcome("waits, and names no remedy", False)
    stop(*members)
    for member in members:
        (member.data / "initialize").touch()
    site.start(*members)
    serves = site.all_serve(*members)
    return Outcome(f"waits, and names `initialize`; then {'serves' if serves else state(members)}", serves)


def two_volumes_are_replaced(site: Site, uses_init: bool) -> Outcome:
    *emptied, intact = members = deploy(site, uses_init)
    site.bring_up(*members)
    write(intact, "/orders")
    stop(*members)
    wipe(*emptied)
    site.start(*emptied)
    if serve_soon(emptied):
        return Outcome("serves an empty tree", False)
    site.start(intact)
    has_data = site.all_serve(*members) and emptied[0].has("/orders")
    return Outcome(f"waits for the third, then {'serves its data' if has_data else state(members)}", has_data)


def first_start(site: Site, uses_init: bool, started: int, line: str = "") -> Outcome:
    members = deploy(site, uses_init)[:started]
    for member in members:
        with (member.conf / "zoo.cfg").open("a") as file:
            file.write(f"{line}\n")
    site.start(*members)
    return Outcome("serves", True) if serve_soon(members) else initialize(site, members)


def all_are_emptied(site: Site, uses_init: bool) -> Outcome:
    """The files of `zooid init` declare one ensemble. A plain zoo.cfg cannot tell this from a first start."""
    members = deploy(site, uses_init)
    site.bring_up(*members)
    write(members[0], "/orders")
    stop(*members)
    wipe(*members)
    site.start(*members)
    return Outcome("serves an empty tree", not uses_init) if serve_soon(members) else initialize(site, members)


def java_ensemble(site: Site, *lines: str) -> list[Machine]:
    members = deploy(site, False, *lines)
    site.start_java(*members)
    require(site.all_serve(*members), "Apache ZooKeeper does not serve")
    return members


def log_volume_is_left_behind(site: Site) -> Outcome:
    log_dir = f"dataLogDir={DATA}/logs"
    members = java_ensemble(site, log_dir)
    write(members[0], "/orders")
    stop(*members)
    site.deploy_plain(members)
    site.start(*members)
    if serve_soon(members):
        return Outcome("serves all data", True) if members[0].has("/orders") else Outcome("serves without the logged writes", False)
    if not all("dataLogDir" in one.log() for one in members):
        return Outcome("waits, and names no remedy", False)
    stop(*members)
    site.deploy_plain(members, log_dir)
    site.start(*members)
    has_data = site.all_serve(*members) and members[0].has("/orders")
    return Outcome(f"waits, and names `dataLogDir`; then {'serves all data' if has_data else state(members)}", has_data)


def unused_ensemble_migrates(site: Site, at_once: bool) -> Outcome:
    """Without a client, Apache ZooKeeper writes epoch files but no log."""
    members = java_ensemble(site)
    if not at_once:
        for member in members:
            member.stop()
            site.start(member)
            if not site.all_serve(*members):
                return Outcome(f"{member} {state([member])}", False)
        return Outcome("serves", True)
    stop(*members)
    site.start(*members)
    if serve_soon(members):
        return Outcome("serves", True)
    commands = re.findall(r"`zooid (re(?:cover|set)) -c zoo.cfg`", members[0].log())
    if not commands:
        return Outcome("waits, and names no remedy", False)
    chosen = members if commands[-1] == "reset" else [max(members, key=lambda one: one.srvr().get("Zxid", ""))]
    stop(*chosen)
    for member in chosen:
        plan = site.zooid(commands[-1], "--config", CONFIG, on=member)
        for confirmation in re.findall(r"^ +zooid (recover .*--yes)$", plan, re.MULTILINE):
            site.zooid(*shlex.split(confirmation), on=member)
    site.start(*chosen)
    serves = site.all_serve(*members)
    return Outcome(f"waits, and names `zooid {commands[-1]}`; then {'serves' if serves else state(members)}", serves)


def bare_snapshot_is_restored(site: Site) -> Outcome:
    members = java_ensemble(site)
    write(members[0], "/orders")
    stop(*members)
    # Apache ZooKeeper writes a snapshot as it begins to lead.
    site.start_java(*members)
    require(site.all_serve(*members), "Apache ZooKeeper does not serve")
    leader = next(one for one in members if one.mode() == "leader")
    stop(*members)
    snapshot = max((leader.data / "version-2").glob("snapshot.*"), key=lambda file: int(file.suffix[1:], 16))
    content = snapshot.read_bytes()
    wipe(*members)
    for member in members:
        (member.data / "version-2").mkdir()
        (member.data / "version-2" / snapshot.name).write_bytes(content)
    site.start(*members)
    has_data = site.all_serve(*members) and members[0].has("/orders")
    return Outcome("serves the snapshot" if has_data else f"each {state(members)}", has_data)


def protected_ensemble_rolls_back(site: Site, count: int) -> Outcome:
    """Starts Apache ZooKeeper on `count` members in turn, without the steps of `zooid migrate plan`."""
    members = sorted(production(site), key=lambda one: one.mode() == "leader")
    site.zooid("subtree-acl", "set", "/orders", "ip:192.0.2.1:cdrwa", "--force")
    for index, member in enumerate(members[:count]):
        member.stop()
        write(members[index - 1] if index else members[-1], f"/without-{member}")
        site.start_java(member)
        within(OBSERVATION_S, member.serves)
    if count == 1:
        write(members[-1], "/later")
        return Outcome("Java serves the protected nodes", False) if members[0].serves() else Outcome("Java stays out; the others serve", True)
    completes = bool(within(START_TIMEOUT_S, lambda: all(one.serves() for one in members)))
    return Outcome("writes continue, and all serve" if completes else f"each {state(members)}", completes)


def of_init(title: str, play: partial[Outcome]) -> Habit:
    return Habit(f"{title}, files of `zooid init`", partial(play, uses_init=True), applies_to_java=False)


HABITS = {
    "volumes": Habit("two volumes are replaced, the third member is late", partial(two_volumes_are_replaced, uses_init=False)),
    "volumes-init": of_init("the same", partial(two_volumes_are_replaced)),
    "first-two": Habit("a first start without one voter", partial(first_start, uses_init=False, started=2)),
    "first-two-init": of_init("the same", partial(first_start, started=2)),
    "first-log-dir": of_init("`dataLogDir` is added before the first start", partial(first_start, started=3, line=f"dataLogDir={DATA}/logs")),
    "emptied": Habit("all members are emptied", partial(all_are_emptied, uses_init=False)),
    "emptied-init": of_init("the same", partial(all_are_emptied)),
    "log-volume": Habit("Java's data starts without its log volume", log_volume_is_left_behind),
    "unused": Habit("a Java ensemble that never had a client migrates in turn", partial(unused_ensemble_migrates, at_once=False)),
    "unused-at-once": Habit("the same, all at once", partial(unused_ensemble_migrates, at_once=True)),
    "snapshot": Habit("each member gets a bare snapshot", bare_snapshot_is_restored),
    "java-member": Habit("with a subtree ACL, one member returns to Java", partial(protected_ensemble_rolls_back, count=1), applies_to_java=False),
    "java-members": Habit("the same, all members in turn", partial(protected_ensemble_rolls_back, count=3), applies_to_java=False),
}
