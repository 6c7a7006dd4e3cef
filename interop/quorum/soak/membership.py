"""The operator's procedures from the guides to changing members and replacing disks."""

import contextlib
import random
import re
import shutil
import time

from harness import wire
from harness.expect import DEADLINE_S, Failure, require

from . import volume
from .deployment import RETRY_INTERVAL_S, TLS, TOKEN, Deployment
from .host import Host
from .journal import within

JOIN_TIMEOUT_S = 20
MAX_INVITATIONS = 3


def config_on(site: Deployment, host: Host) -> str:
    with host.session(site.login) as session:
        return str(session.call(wire.GET, wire.reading("/zookeeper/config")).text())


def voters_on(site: Deployment, host: Host) -> dict[str, int]:
    """The server ID of each voting host, according to one member."""
    config = config_on(site, host)
    return {name: int(sid) for sid, name in re.findall(r"server\.(\d+)=(\w+):\d+:\d+:participant", config)}


def is_voter(site: Deployment, host: Host) -> bool | None:
    """`None` if no other member answers."""
    others = [member for member in site.members if member is not host]
    for member in random.sample(others, len(others)):
        with contextlib.suppress(wire.Gone, wire.Refused):
            return host.name in voters_on(site, member)
    return None


def join_command(output: str) -> list[str]:
    printed = re.search(r"^ +zooid (serve .*--join .*)$", output, re.MULTILINE)
    return [*printed[1].split(), "--no-start"] if printed else []


def invite(site: Deployment, host: Host, *command: object, is_interrupted: bool = False) -> None:
    """Runs `zooid member`, and the printed command on `host`. Repeats both if the server does not join, as the manual says."""
    site.journal.may_recover.add(host.name)
    is_new, invitations = host not in site.members, 0
    while invitations < MAX_INVITATIONS:
        output = site.retry("member", *command, is_done=lambda: is_new and bool(is_voter(site, host)))
        start = time.time()
        invitations += site.journal.calm_s(start) >= 0
        if join := join_command(output):
            if site.run(*join, on=host).returncode != 0:
                continue
            host.template = None
        host.sid = int((host.data / "myid").read_text())
        host.join(is_interrupted)
        while site.journal.calm_s(start) < JOIN_TIMEOUT_S:
            time.sleep(RETRY_INTERVAL_S)
            if host.alive() and host.mode() in ("leader", "follower") and is_voter(site, host):
                return
        require(not is_voter(site, host), f"{host} is a voter, but does not serve: {host.log_tail()}")
        site.journal.note(f"{host} has not joined")
        host.stop()
    raise Failure(f"{host} has not joined after {MAX_INVITATIONS} invitations: {host.log_tail()}")


def reinstall_spare(site: Deployment) -> Host:
    host = site.spares.pop(0)
    volume.clear(host.conf)
    volume.clear(host.data)
    (host.conf / "backup.pub").write_text(site.public_key)
    return host


def record(site: Deployment, members: list[Host]) -> None:
    """Updates the clients' addresses and the operator's context, and stops the servers that have left."""
    former, site.members = site.members, members
    site.membership_changes += 1
    name = f"ensemble-{site.membership_changes}"
    tls = ["--tls-ca", TLS / "ca.pem", "--cert", TLS / "admin.pem"] * site.profile.tls
    site.zooid("context", "add", name, "--server", ",".join(host.address for host in members), "--admin-file", TOKEN, *tls, quiet=True)
    site.zooid("context", "use", name)
    for host in former:
        if host not in members:
            if host.process:
                host.stop()
            shutil.rmtree(host.image, ignore_errors=True)
            site.spares.append(host)


def hand_over_under_tls(site: Deployment, host: Host) -> None:
    if site.profile.tls and host.mode() == "leader":
        site.retry("transfer-leader")


def add_observer(site: Deployment, host: Host) -> None:
    (host.conf / "backup.pub").write_text(site.public_key)
    site.zooid(*join_command(site.retry("member", "add", host, "--observer")), on=host)
    host.sid = int((host.data / "myid").read_text())
    host.start()
    require(within(DEADLINE_S, lambda: host.alive() and host.mode() and f"server.{host.sid}={host}" in config_on(site, site.members[0])), host.log_tail)
    site.membership_changes += 1


def add(site: Deployment, is_interrupted: bool) -> None:
    new = reinstall_spare(site)
    invite(site, new, "add", new, is_interrupted=is_interrupted)
    record(site, [*site.members, new])


def remove(site: Deployment, old: Host) -> None:
    hand_over_under_tls(site, old)
    site.retry("member", "remove", old.sid, is_done=lambda: is_voter(site, old) is False)
    record(site, [host for host in site.members if host is not old])


def replace(site: Deployment, old: Host, is_interrupted: bool) -> None:
    hand_over_under_tls(site, old)
    new = reinstall_spare(site)
    invite(site, new, "replace", old.sid, new, is_interrupted=is_interrupted)
    record(site, [new if host is old else host for host in site.members])
