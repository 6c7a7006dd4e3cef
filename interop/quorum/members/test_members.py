"""`zooid member`: each kind of membership change, the guards, and interrupted changes."""

import json
import re
import shutil
import time

import pytest

from harness.expect import DEADLINE_S, eventually, require, same
from harness.hosts.deployment import CONFIG, ROOT
from harness.hosts.profile import PLAIN, REFERENCE, TLS_AND_SASL

pytestmark = pytest.mark.namespaces
full = pytest.mark.full


def variants(sample=None, names=("reference", "sasl", "degraded")):
    return pytest.mark.parametrize("variant", [pytest.param(name, marks=() if name == sample else full) for name in names])


def start(deploy, variant, **options):
    """Returns the deployment and a member: the one that is down, or else the leader."""
    profile = {"plain": PLAIN, "sasl": TLS_AND_SASL}.get(variant, REFERENCE)
    d = deploy(profile=profile, login=("app", "pw") if variant == "sasl" else None, **options)
    if variant != "degraded":
        return d, d.leader()
    down = d.followers()[0]
    down.kill()
    return d, down


def invite(operator, *args):
    return operator.zooid("member", *args).stdout.splitlines()[-1].strip()


def membership(d):
    client = d.writer.client
    client.retry(client.sync, "/")
    return client.retry(client.get, "/zookeeper/config")[0].decode()


def wait_for_voters(d, expected):
    def voters():
        return {int(line[7:].partition("=")[0]) for line in membership(d).splitlines() if ":participant" in line}
    eventually(lambda: d.running() and voters() == expected, lambda: f"the voters {expected}: {membership(d)}")


def states(d):
    return {row["id"]: row["state"] for row in json.loads(d.zooid("member", "list", "--json").stdout)}


def refused(operator, text, *args):
    result = operator.zooid(*args, check=False)
    require(result.returncode != 0 and text in result.stderr, f"{args} fails with {text!r}: {result}")


@variants("plain", names=("reference", "sasl", "degraded", "plain"))
def test_add(deploy, variant):
    d, _ = start(deploy, variant, spares=1)
    new = d.hosts[4]
    with d.task(commands=2):
        command = invite(d, "add", "zk4")
        new.join(command)
        wait_for_voters(d, {1, 2, 3, 4})
    for restart in (lambda: new.join(command), new.start):
        new.kill()
        restart()
        new.wait_ready()
    same((new.conf / "zoo.cfg").stat().st_mode & 0o077, 0, "the permissions of other users")
    refused(new, "expired, used or withdrawn", *command.replace(CONFIG, f"{ROOT}/other.cfg").split()[1:])


@variants()
def test_remove(deploy, variant):
    d, old = start(deploy, variant)
    with d.task(commands=1):
        d.zooid("member", "remove", old.sid)
    old.kill()
    wait_for_voters(d, {1, 2, 3} - {old.sid})


@variants()
def test_replace_a_disk(deploy, variant):
    d, old = start(deploy, variant)
    before = membership(d)
    with d.task(commands=2, restarts=1):
        command = invite(d, "replace", old.sid)
        old.kill()
        old.wipe()
        if variant == "sasl":
            shutil.rmtree(old.conf)
        old.join(command)
        d.wait_ready()
    same(membership(d), before, "the membership")


@variants(names=("reference", "sasl", "degraded", "plain"))
def test_replace_a_host(deploy, variant):
    d, old = start(deploy, variant, spares=1)
    with d.task(commands=2):
        d.hosts[4].join(invite(d, "replace", old.sid, "zk4"))
        wait_for_voters(d, {1, 2, 3, 4} - {old.sid})
    old.kill()


@variants()
def test_change_an_address(deploy, variant):
    d, old = start(deploy, variant, spares=1)
    new = d.hosts[4]
    if variant != "degraded":
        refused(d, "is running: stop it", "member", "replace", old.sid, "zk4", "--keep-data")
        old.stop()
    with d.task(commands=2):
        command = invite(d, "replace", old.sid, "zk4", "--keep-data")
        old.conf.replace(new.conf)
        old.data.replace(new.data)
        new.join(command)
        d.wait_ready()
    require(f"server.{old.sid}=zk4:" in membership(d), membership(d))
    require("recovery is complete" not in new.log(), "the member has kept its data")
    same(states(d), {1: "up", 2: "up", 3: "up"})


def grow(d, *sids):
    with d.task(commands=4):
        commands = [invite(d, "add", f"zk{sid}") for sid in sids]
        for sid, command in zip(sids, commands):
            d.hosts[sid].join(command)
        wait_for_voters(d, set(d.hosts))


@variants("sasl", names=("reference", "sasl"))
def test_grow_from_one_to_three(deploy, variant):
    d, first = start(deploy, variant, members=1, spares=2)
    grow(d, 2, 3)
    first.kill()


@full
def test_an_invitation_outlasts_the_join_of_another_member(deploy):
    d = deploy(members=1, spares=2)
    commands = {sid: invite(d, "add", f"zk{sid}") for sid in (2, 3)}
    for sid, command in commands.items():
        d.hosts[sid].join(command)
        wait_for_voters(d, set(range(1, sid + 1)))


@variants()
def test_grow_from_three_to_five(deploy, variant):
    grow(start(deploy, variant, spares=2)[0], 4, 5)


def test_refusals_and_dry_runs_change_nothing(deploy):
    d, down = start(deploy, "degraded", spares=1)
    before, up, new = membership(d), d.leader(), d.hosts[4]
    refused(d, f"start or remove server.{down.sid} first", "member", "remove", up.sid)
    refused(d, "server.9 is not a member", "member", "replace", 9)
    refused(d, "already used by server.2", "member", "add", d.hosts[2].ip)
    d.zooid("member", "remove", down.sid, "--dry-run")
    d.zooid("member", "add", "zk4", "--dry-run")
    same(states(d), {1: "up", 2: "up", 3: "up", down.sid: "down"})

    superseded, current = (invite(d, "add", "zk4").split()[1:] for _ in range(2))
    same(states(d)[4], "invited")
    refused(new, "expired, used or withdrawn", *superseded)
    refused(down, "has the data of another server", *current)
    refused(down, "Run this command on that host", "serve", "-c", "new/zoo.cfg", "--data-dir", "new", *current[-2:])
    d.zooid("member", "remove", 4)
    refused(new, "expired, used or withdrawn", *current)
    expired = invite(d, "add", "zk4", "--ttl", "1ms").split()[1:]
    eventually(lambda: 4 not in states(d), "the invitation expires")
    refused(new, "expired, used or withdrawn", *expired)
    same((membership(d), list(new.conf.iterdir())), (before, []))

    app = "--server", up.address, "--tls-ca", d.dir / "tls/ca.pem", "--cert", d.dir / "tls/app.pem"
    refused(d, "WRITE permission", "cli", *app, "reconfig", "-remove", 9)
    require("server.9 was not a member" in d.zooid("cli", "reconfig", "-remove", 9).stderr, "a warning")


@full
def test_a_new_disk_gets_what_a_read_only_configuration_lacks(deploy):
    d = deploy(spares=1)
    d.zooid("reload", "--set", "maxClientCnxns=77")
    d.hosts[4].join(invite(d, "add", "zk4"))
    wait_for_voters(d, {1, 2, 3, 4})
    old = d.hosts[2]
    old.kill()
    old.wipe()
    d.wait_ready()
    old.join(invite(d, "replace", 2))
    d.wait_ready()
    for host in d.running():
        require("maxClientCnxns=77" in (host.data / "zooid.overrides.cfg").read_text(), host.name)


@full
def test_no_disk_is_replaced_without_a_quorum(deploy):
    d = deploy()
    for sid in (2, 3):
        d.hosts[sid].kill()
    refused(d, "only copy of a write", "member", "replace", 2)
    same(set(states(d)), {1, 2, 3})
    d.hosts[2].start()


@full
def test_a_new_member_resumes_after_a_kill(deploy):
    d = deploy(spares=1)
    new, command = d.hosts[4], invite(d, "add", "zk4")
    # Without a quorum, the new server learns a membership that omits it, and cannot join.
    for sid in (2, 3):
        d.hosts[sid].kill()
    new.join(command)
    eventually(lambda: new.alive() and any(new.data.glob("zoo.cfg.dynamic.*")), "the membership is stored")
    new.kill()
    new.start()
    for sid in (2, 3):
        d.hosts[sid].start()
        d.hosts[sid].wait_ready()
    # The restarted members have forgotten the invitation.
    d.zooid("member", "add", "zk4")
    wait_for_voters(d, {1, 2, 3, 4})


@full
def test_killed_commands_can_be_repeated(deploy):
    d = deploy(spares=1)
    began = time.monotonic()
    d.zooid("member", "add", "zk4", "--dry-run")
    duration = time.monotonic() - began
    for step in range(5, 20):
        child = d.spawn("member", "add", "zk4")
        time.sleep(duration * step / 10)
        child.kill()
        child.wait(DEADLINE_S)
    d.hosts[4].join(invite(d, "add", "zk4"))
    wait_for_voters(d, {1, 2, 3, 4})
    same(set(states(d)), {1, 2, 3, 4})


@full
def test_concurrent_removals_do_not_undo_each_other(deploy):
    d = deploy(members=5)
    children = {host: d.spawn("member", "remove", host.sid) for host in d.followers()[:2]}
    removed = [host for host, child in children.items() if child.wait(DEADLINE_S) == 0]
    require(removed, "one removal succeeds")
    for host in removed:
        host.kill()
    wait_for_voters(d, {host.sid for host in d.running()})


@full
def test_the_local_administrator_adds_an_observer_in_other_directories(deploy):
    d = deploy(spares=1)
    leader, new = d.leader(), d.hosts[4]
    command = invite(leader, "add", "zk4", "--observer", "--id", 7, "-c", CONFIG, "--ca-dir", d.dir / "tls")
    new.start(command.replace(CONFIG, "etc/zoo.cfg --data-dir lib"))
    eventually(lambda: new.alive() and new.mode() == "observer", "an observer")
    same([*new.conf.iterdir(), *new.data.iterdir()], [], "files in the other members' directories")
    leader.zooid("member", "remove", leader.sid, "-c", CONFIG)
    leader.kill()
    wait_for_voters(d, {1, 2, 3} - {leader.sid})


@full
def test_a_reload_withdraws_an_invitation_with_the_previous_settings(deploy):
    d = deploy(spares=1, login=("app", "pw"))
    assert "system properties" not in d.zooid("member", "add", "zk4", "--dry-run").stdout
    outdated = invite(d, "add", "zk4").split()[1:]
    for host in d.running():
        host.configure({"sessionRequireClientSASLAuth": "true"})
    reloaded = d.zooid("reload")
    assert "withdraws the invitation of server.4" in reloaded.stdout + reloaded.stderr
    refused(d.hosts[4], "expired, used or withdrawn", *outdated)
    d.hosts[4].join(invite(d, "add", "zk4"))
    wait_for_voters(d, {1, 2, 3, 4})
    d.wait_ready()
    app = "--tls-ca", d.dir / "tls/ca.pem", "--cert", d.dir / "tls/app.pem"
    d.zooid("create", "/authenticated", "--server", d.hosts[4].address, *app, "--sasl", "app", "--password-file", "/dev/stdin", input="pw")
    assert d.zooid("create", "/anonymous", "--server", d.hosts[4].address, *app, check=False).returncode == 1


@full
def test_the_context_outlives_a_replaced_member(deploy):
    d = deploy(spares=1)
    old = d.followers()[0]
    remaining = {1, 2, 3, 4} - {old.sid}
    d.hosts[4].join(invite(d, "replace", old.sid, "zk4"))
    wait_for_voters(d, remaining)
    d.zooid("reload", "--set", "maxClientCnxns=50")
    old.stop()
    d.wait_ready()
    same(states(d), dict.fromkeys(remaining, "up"))
    assert old.address not in d.zooid("status").stdout
    d.zooid("rebalance", "--dry-run")


@pytest.mark.parametrize("profile", [REFERENCE, pytest.param(PLAIN, marks=full)], ids=str)
def test_a_removed_host_exits_if_its_id_was_reused(deploy, profile):
    def require_exit(since):
        eventually(lambda: old.ended() or old.mode(), old.log_tail)
        same(old.stop(), 1, "the exit code")
        assert re.search(r"server\.3=zk4:\S+, which is not an address of this host.*do not start it again", old.log(since))

    d = deploy(spares=1, profile=profile)
    old, new = d.hosts[3], d.hosts[4]
    old.stop()
    d.wait_ready()
    d.zooid("member", "remove", 3)
    new.join(invite(d, "add", "zk4", "--id", 3))
    wait_for_voters(d, {1, 2, 3})

    # Without TLS, the members refuse the old host while its successor is connected, so it cannot learn the membership yet.
    old.start()
    for sid in (1, 2):
        eventually(lambda: old.ended() or "two servers share that server ID" in d.hosts[sid].log(), d.hosts[sid].log_tail)
    same(old.mode(), None, "the old host's role")
    new.stop()
    require_exit(0)

    # A service manager restarts it, so it must not have stored the successor's line as its own.
    since = old.log_size()
    old.start()
    require_exit(since)
    new.start()
    d.wait_ready()


def test_a_reset_founder_does_not_lead_an_empty_tree(deploy):
    d = deploy(members=1, spares=2)
    founder = d.hosts[1]
    grow(d, 2, 3)
    founder.stop()
    # Unlike the value of `zooid init`, this lets an empty member found an ensemble.
    founder.configure({"db.autocreate": "true"})
    report = founder.zooid("reset", "-c", CONFIG).stdout
    founder.start()
    founder.wait_ready()
    same(founder.mode(), "follower", "the founder's role")
    same(re.findall(r"server\.\d=(\w+)", report), ["zk1", "zk2", "zk3"], "the members that the reset prints")


@pytest.mark.full
def test_a_member_rejoins_after_all_its_peers_were_replaced(deploy):
    d = deploy(spares=2)
    absent = d.hosts[3]
    absent.stop()
    for old, new, voters in ((1, 4, {2, 3, 4}), (2, 5, {3, 4, 5})):
        d.wait_ready()
        d.hosts[new].join(invite(d, "replace", old, f"zk{new}"))
        wait_for_voters(d, voters)
        d.hosts[old].stop()
    absent.start()
    absent.wait_ready()
    # It is needed for the quorum now.
    d.hosts[4].kill()
