"""The operators' habits that habits.py plays. Each returns what it observed."""

import shutil
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from harness import network
from harness.expect import require

from . import volume
from .habit_sites import BEHIND_NAT, DEBIAN_ADDRESS, SASL, START_TIMEOUT_S, TLS, Machine, Site
from .host import CONFIG, FILES
from .journal import within

OBSERVATION_S = 20
"""How long a server that must stay out is watched, unless it exits."""
ELECTION_TIMEOUT_S = 90
ONE_ATTEMPT_S = 30
"""`initLimit` for one candidate that cannot lead, and time for the next election."""
NAT_REMEDY = "quorumListenOnAllIPs=true"


class Outcome(NamedTuple):
    text: str
    is_right: bool


class Habit(NamedTuple):
    title: str
    play: Callable[[Site], Outcome]
    is_limit: bool = False
    """Whether Zooid may be wrong, provided that the other implementations are wrong too."""
    applies_to_java: bool = True


def production(site: Site, *options: str) -> list[Machine]:
    members = site.provide("zk1", "zk2", "zk3")
    site.deploy(members, *options)
    site.bring_up(*members)
    write(members[0], "/orders")
    return members


def write(member: Machine, path: str) -> None:
    require(within(START_TIMEOUT_S, lambda: member.create(path) or (member.serves() and member.has(path))), f"{member} does not create {path}")


def state(machines: Sequence[Machine]) -> str:
    return " and ".join(sorted({"exits" if one.ended() else f"serves as {mode}" if (mode := one.mode()) else "waits" for one in machines}))


def lost_hosts_return(site: Site, options: Sequence[str]) -> Outcome:
    survivor, *lost = production(site, *options)
    for machine in lost:
        machine.kill()
    survivor.stop()
    site.recover(survivor, lost)
    site.bring_up(survivor)
    for new in site.provide("zk4", "zk5"):
        site.add(survivor, new)
    site.start(*lost)
    has_led = within(OBSERVATION_S, lambda: any(one.mode() == "leader" for one in lost), interval_s=0.2)
    write(survivor, "/lock")
    if within(OBSERVATION_S * has_led, lambda: any(one.create("/lock") for one in lost)):
        return Outcome("they elect a leader, and grant a lock twice", False)
    return Outcome(f"{'they elect a leader; then' if has_led else 'no leader;'} each {state(lost)}", not has_led)


def replaced_host_returns(site: Site) -> Outcome:
    member, _, old = production(site, TLS)
    old.kill()
    write(member, "/later")
    [new] = site.provide("zk4")
    site.add(member, new, replaced=old)
    offset = old.log_size()
    site.start(old)
    within(OBSERVATION_S, lambda: old.ended() or old.serves())
    if old.name in member.voters() | old.voters():
        return Outcome("serves as a voter", False)
    knows = new.name in old.log(offset) or any(new.name in file.read_text() for file in old.root.glob("*/zoo.cfg*"))
    return Outcome(f"{'learns' if knows else 'never learns'} of its removal; {state([old])}", knows)


def impostor_boots(site: Site, impostor: Machine, real: Machine, witness: Machine) -> Outcome:
    """Boots a second server with the ID of a running member, and then restarts that member."""

    def try_to_write() -> bool:
        if impostor.create(path := f"/impostor-{time.time()}"):
            written.append(path)
        return impostor.ended()

    written: list[str] = []
    site.start(impostor)
    within(OBSERVATION_S / 2, try_to_write)
    real.stop()
    within(OBSERVATION_S, try_to_write)
    result = state([impostor])
    impostor.kill()
    site.bring_up(real)
    if written:
        return Outcome(f"{'writes to production' if witness.has(written[0]) else 'acknowledges a lost write'}, then {result}", False)
    return Outcome(result, "serves" not in result)


def copy_running(member: Machine, copy: Machine) -> None:
    member.pause()
    copy.copy_from(member)
    member.resume()


def clone_boots(site: Site, options: Sequence[str], own_name: str = "") -> Outcome:
    """`own_name` is where the clone resolves the member's name, if its hosts file has that name."""
    witness, _, member = production(site, *options)
    [clone] = site.provide("staging3")
    if own_name:
        clone.hostname, clone.local_names = member.name, {member.name: clone.ip if own_name == "itself" else own_name}
        site.publish()
    copy_running(member, clone)
    write(witness, "/later")
    return impostor_boots(site, clone, member, witness)


def name_moves(site: Site, options: Sequence[str]) -> Outcome:
    witness, _, old = production(site, *options)
    old.stop()
    [new] = site.provide("new3")
    new.copy_from(old)
    new.hostname, site.names[old.name] = old.name, site.names.pop(new.name)
    site.publish()
    site.bring_up(new)
    return impostor_boots(site, old, new, witness)


def member_moves(site: Site, options: Sequence[str]) -> Outcome:
    witness, _, old = production(site, *options)
    old.stop()
    write(witness, "/later")
    [new] = site.provide("zk4")
    site.move(witness, old, new)
    return impostor_boots(site, old, new, witness)


def survives_restarts(site: Site, members: Sequence[Machine]) -> Outcome:
    """Restarts each member of a started ensemble, and writes through another one meanwhile."""
    if not site.all_serve(*members):
        return Outcome(f"each {state(members)}", False)
    for stopped, other in zip(members, [*members[1:], members[0]]):
        stopped.stop()
        if not within(START_TIMEOUT_S, lambda: other.create(f"/without-{stopped}-{time.time()}")):
            return Outcome(f"no quorum without {stopped}", False)
        site.start(stopped)
        if not site.all_serve(*members):
            return Outcome(f"after a restart, {stopped} {state([stopped])}", False)
    return Outcome("serves, also through a rolling restart", True)


def behind_nat(site: Site, options: Sequence[str]) -> Outcome:
    """Each name resolves to a public address that no machine has. Each machine translates both directions for its peers."""
    members = site.provide("zk1", "zk2", "zk3")
    public = {member: network.address(100 + member.sid) for member in members}
    rules = ["add table ip nat", *(f"add chain ip nat {hook} {{ type nat hook {hook} priority 0; }}" for hook in ("output", "input"))]
    for member, address in public.items():
        rules += [f"add rule ip nat output ip daddr {address} dnat to {member.ip}", f"add rule ip nat input ip saddr {member.ip} snat to {address}"]
        site.names[member.name] = address
    for member in members:
        member.network.run("nft", "-f", "-", text="\n".join([*rules, ""]))
    site.publish()
    site.deploy(members, TLS, *options)
    site.start(*members)
    if BEHIND_NAT not in options and within(OBSERVATION_S, lambda: all(member.ended() for member in members)):
        names_remedy = all(NAT_REMEDY in member.log() for member in members)
        return Outcome(f"exits, and {'names' if names_remedy else 'does not name'} `{NAT_REMEDY}`", names_remedy)
    return survives_restarts(site, members)


def debian(site: Site, founders: int = 3, resolves_late: bool = False) -> Outcome:
    site.is_debian = True
    members = site.provide(*(f"zk{sid}" for sid in range(1, founders + 1)))
    site.deploy(members, TLS)
    names = site.names
    if resolves_late:
        site.names = {}
        site.publish()
    site.start(*members)
    if resolves_late:
        require(not within(OBSERVATION_S / 2, lambda: any(member.serves() for member in members)), "a member serves without its peers' names")
        site.names = names
        site.publish()
    for sid in range(founders + 1, 4):
        require(site.all_serve(*members), "the founders do not serve")
        members += site.provide(f"zk{sid}")
        site.add(members[0], members[-1])
    return survives_restarts(site, members)


def refresh(site: Site, source: Machine, staging: Sequence[Machine], uses_reset: bool) -> None:
    """Unpacks an archive of a production dataDir, without `myid`, over the data directories of staging."""
    archive = FILES / "archive"
    shutil.rmtree(archive, ignore_errors=True)
    source.pause()
    volume.copy(source.data, archive)
    source.resume()
    (archive / "myid").unlink()
    for machine in staging:
        machine.stop()
    for machine in staging:
        if uses_reset:
            site.zooid("reset", "--config", CONFIG, on=machine)
        else:
            shutil.rmtree(machine.data / "version-2")
        volume.copy(archive, machine.data)
    site.start(*staging)


def staging_is_refreshed(site: Site, times: int, uses_reset: bool = False) -> Outcome:
    """Without TLS, because another CA would keep staging out of production."""
    members = production(site)
    source, staging = members[0], site.provide("stage1", "stage2", "stage3")
    site.deploy_staging(staging)
    for machine in staging:
        machine.read_only_config = True
    site.bring_up(*staging)
    refresh(site, source, staging, uses_reset)
    if times > 1 and site.all_serve(*staging):
        # Production's next membership gets a higher version than any of staging's.
        for _ in range(2):
            for member in members:
                member.stop()
            site.bring_up(*members)
        site.add(source, site.provide("zk4")[0], replaced=members[2])
        members[2].stop()
        write(source, "/later")
        refresh(site, source, staging, uses_reset)
    if not site.all_serve(*staging):
        within(OBSERVATION_S, lambda: all(one.ended() or one.serves() for one in staging))
    serving = [one for one in staging if one.serves() and one.has("/orders") and one.create(f"/from-{one}")]
    if any(source.has(f"/from-{one}") for one in serving):
        return Outcome(f"{sum(one.ended() for one in staging)} of 3 exit; a write to staging changes production", False)
    if serving != staging:
        return Outcome(f"{len(serving)} of 3 serve the copy, and {sum(one.ended() for one in staging)} exit", False)
    if foreign := {name for one in staging for name in one.voters()} - {one.name for one in staging}:
        return Outcome(f"serves the copy separately, but `/zookeeper/config` lists {', '.join(sorted(foreign))}", False)
    return Outcome("serves the copy under its own names", True)


def quorum_port_is_firewalled(site: Site, leader_returns: bool) -> Outcome:
    """The highest ID is a healthy follower until the leader crashes. All histories are equal, so it wins the election."""
    *others, blocked = site.provide("zk1", "zk2", "zk3")
    network.firewall("iifname eth0 tcp dport 2888 drop", prefix=blocked.network.prefix)
    site.deploy([*others, blocked], TLS)
    site.bring_up(*others)
    site.bring_up(blocked)
    follower, leader = sorted(others, key=lambda member: member.mode() == "leader")
    write(blocked, "/orders")
    require(within(START_TIMEOUT_S, lambda: len({member.srvr().get("Zxid") for member in site.machines}) == 1), "the histories differ")
    leader.kill()
    start = time.monotonic()
    if leader_returns:
        site.start(leader)
    if not within(ELECTION_TIMEOUT_S, lambda: follower.create(f"/after-{time.time()}")):
        return Outcome(f"no leader in {ELECTION_TIMEOUT_S} s", False)
    return Outcome(f"{(gap_s := time.monotonic() - start):.0f} s without a leader", gap_s <= ONE_ATTEMPT_S)


HABITS = {
    "lost-tls": Habit("lost hosts return after a recovery, TLS", partial(lost_hosts_return, options=[TLS])),
    "lost-sasl": Habit("lost hosts return after a recovery, quorum SASL", partial(lost_hosts_return, options=[SASL])),
    "lost": Habit("lost hosts return after a recovery, plaintext", partial(lost_hosts_return, options=[])),
    "replaced-tls": Habit("a replaced host returns alone, TLS", replaced_host_returns),
    "clone-tls": Habit("a clone boots and the member restarts, TLS", partial(clone_boots, options=[TLS])),
    "clone": Habit("a clone boots and the member restarts, plaintext", partial(clone_boots, options=[])),
    "name-tls": Habit("a new machine takes the name and the old one boots, TLS", partial(name_moves, options=[TLS])),
    "name": Habit("a new machine takes the name and the old one boots, plaintext", partial(name_moves, options=[])),
    "clone-named": Habit("a clone's hosts file gives it the member's name", partial(clone_boots, options=[], own_name="itself"), is_limit=True),
    "clone-debian": Habit(f"the same, as {DEBIAN_ADDRESS}", partial(clone_boots, options=[], own_name=DEBIAN_ADDRESS), is_limit=True),
    "moved-tls": Habit("a moved member's old host boots, TLS", partial(member_moves, options=[TLS])),
    "moved": Habit("a moved member's old host boots, plaintext", partial(member_moves, options=[])),
    "nat": Habit("hosts behind NAT, configured for it", partial(behind_nat, options=[BEHIND_NAT])),
    "nat-default": Habit("hosts behind NAT, default configuration", partial(behind_nat, options=[])),
    "debian": Habit("Debian hosts, three members", debian),
    "debian-grown": Habit("Debian hosts, one member grows to three", partial(debian, founders=1)),
    "debian-late": Habit("Debian hosts, the peers' names resolve late", partial(debian, resolves_late=True)),
    "staging": Habit("staging is refreshed once", partial(staging_is_refreshed, times=1)),
    "staging-twice": Habit("staging is refreshed again after production replaced a host", partial(staging_is_refreshed, times=2)),
    "staging-reset": Habit("the same, with `zooid reset`", partial(staging_is_refreshed, times=2, uses_reset=True), applies_to_java=False),
    "firewall": Habit("the highest ID's quorum port is firewalled, the leader restarts", partial(quorum_port_is_firewalled, leader_returns=True)),
    "firewall-down": Habit("the same, the leader stays down", partial(quorum_port_is_firewalled, leader_returns=False)),
}
