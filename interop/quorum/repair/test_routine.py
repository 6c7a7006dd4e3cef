"""Crashes, routine file operations and unusual settings never exclude a correct member."""

import random
from pathlib import Path

import pytest

from harness import wire
from harness.expect import eventually
from harness.plugin import full
from harness.server import SESSION_MS
from quorum.ensemble.checks import CounterWriter
from quorum.observers.test_oracle_quorum import set_oracle, write

from . import faults
from .cluster import also_plain, fill, separate_logs
from .scenario import EARLY, LATE, with_healthy_peers, write_history, write_late

pytestmark = pytest.mark.namespaces

NODE_EXISTS = -110


class HostedCounterWriter(CounterWriter):
    """Connects to the members' hosts."""

    def _connect(self):
        self.number += 1
        member = self.ensemble.members[self.number % len(self.ensemble.members)]
        client = member.open_session(SESSION_MS, session=self.session, timeout_s=8)
        assert self.session[0] in (0, client.id), "the session is lost"
        self.session = client.id, client.password
        client.send(wire.CREATE, wire.create(self.path))
        assert client.receive().code in (0, NODE_EXISTS)
        client.sync()
        found = int(client.read(self.path)[0] or b"0")
        assert self.value <= found <= self.sent, "an acknowledged write is lost"
        self.value = self.sent = found
        return client


@pytest.mark.parametrize("setting", ["defaults", *map(full, ("forceSync=no", "digest.enabled=false", "fastFailover=false"))])
def test_crashes_under_load(deploy, seed, rounds, sampled, setting):
    chance = random.Random(seed)
    cluster = deploy(settings={} if setting == "defaults" else dict([setting.split("=")]))
    cluster.begin()
    with HostedCounterWriter(cluster, 0, "/writer", pace_s=0.005) as writer:
        for _ in range(rounds or (3 if sampled else 10)):
            writer.wait_for(chance.randint(1, 60))
            victims = chance.sample(cluster.members, chance.randint(1, 3))
            for member in victims:
                member.kill()
            cluster.serve(*victims)
            cluster.require_no_alarm()
    writer.settle(cluster.leader())


@pytest.mark.full
@pytest.mark.parametrize("setup", [None, separate_logs])
def test_emptying_all_members_starts_afresh(deploy, folder, setup):
    cluster = deploy(setup=setup)
    fill(cluster.begin(), "/old", 5)
    cluster.stop()
    for file in Path(folder).glob("*/*/version-2/[!.]*"):
        file.unlink()
    # The configuration of `zooid init` founds once.
    cluster.initialize(*cluster.members)
    cluster.serve()
    cluster.require_nodes(old=0)
    cluster.require_no_alarm()


@pytest.mark.full
@pytest.mark.parametrize("source", ["stopped", "running"])
def test_member_is_seeded_from_a_copy_of_another(cluster, source):
    member = with_healthy_peers(cluster)
    donor = cluster.members[0]
    if source == "stopped":
        cluster.stop()
    else:
        donor.pause()
    member.wipe()
    faults.copy(faults.directory(donor), member.data)
    cluster.end()
    cluster.serve(donor, member)
    cluster.require_nodes(early=EARLY, late=LATE)
    cluster.require_no_alarm()


@pytest.mark.full
@pytest.mark.parametrize("seeded", ["one", "all"])
def test_members_are_seeded_from_one_snapshot(deploy, seeded):
    cluster = deploy()
    fill(cluster.begin(), "/early", EARLY)
    snapshot = cluster.leader().request("GET", "/commands/snapshot", Authorization=cluster.authorization)
    assert snapshot.status == 200
    write_late(cluster)
    members = cluster.members[: 1 if seeded == "one" else 3]
    for member in members:
        member.stop()
        member.wipe()
        faults.directory(member).mkdir()
        (faults.directory(member) / f"snapshot.{int(snapshot.headers['last_zxid'], 16):x}").write_bytes(snapshot.body)
    cluster.serve(*members)
    cluster.require_nodes(early=EARLY, late=LATE if seeded == "one" else 0)
    cluster.require_healthy()


@pytest.mark.full
def test_logs_move_to_a_new_directory_and_back(cluster):
    fill(cluster.begin(), "/early", EARLY)
    cluster.stop()
    for member in cluster.members:
        separate_logs(member)
        target = member.settings["dataLogDir"] / "version-2"
        target.mkdir(parents=True)
        for log in faults.files(member, "log"):
            log.rename(target / log.name)
    cluster.begin()
    cluster.require_no_alarm()
    write_late(cluster)

    cluster.stop()
    for member in cluster.members:
        for log in member.settings.pop("dataLogDir").glob("version-2/log.*"):
            log.rename(faults.directory(member) / log.name)
    cluster.begin()
    cluster.require_nodes(early=EARLY, late=LATE)
    cluster.require_no_alarm()


@pytest.mark.full
def test_cleanup_job_removes_old_files(cluster):
    write_history(cluster)
    write_late(cluster)
    cluster.members[1].purge()
    cluster.restart_all()
    cluster.require_nodes(early=EARLY, late=LATE)
    cluster.require_no_alarm()


@also_plain
def test_rolling_restart_on_ephemeral_disks(cluster):
    fill(cluster.begin(), "/early", EARLY)
    for member in reversed(cluster.members):
        member.stop()
        member.wipe()
        cluster.serve(member)
    cluster.require_nodes(early=EARLY)
    cluster.require_healthy()


@pytest.mark.full
def test_standalone_start_without_a_client(cluster):
    member = with_healthy_peers(cluster)
    member.start().wait_ready().stop()
    fill(cluster.leader(), "/new", 5)
    cluster.serve(member)
    cluster.require_no_alarm()


@pytest.mark.full
def test_observer_without_a_log(deploy):
    cluster = deploy("zzz+z", {"syncEnabled": "false"})
    cluster.begin()
    (observer,) = cluster.observers
    for stop in (observer.stop, observer.kill):
        fill(observer, f"/{stop.__name__}", 20)
        stop()
        cluster.serve(observer)
        cluster.require_no_alarm()
    cluster.require_nodes(stop=20, kill=20)


@pytest.mark.full
def test_power_loss_without_fsync(deploy):
    cluster = deploy(settings={"forceSync": "no"})
    cluster.begin()
    write_late(cluster)
    # The record is written in the meantime, and may reach the disk before the log.
    for member in cluster.members:
        eventually(lambda: faults.has_recorded(member, member.zxid()), "the member records its position")
    cluster.end()
    for member, entry in zip(cluster.members, (50, 100, 200)):
        faults.cut_log(member, entry)
    fill(cluster.serve(*cluster.members[:2]), "/new", 5)
    cluster.serve(cluster.members[2])
    cluster.require_nodes(new=5)


@pytest.mark.full
def test_two_voters_with_an_oracle(deploy):
    def add_oracle(member):
        member.settings["oraclePath"] = f"{member.folder}/oracle"
        set_oracle(member, 0)

    cluster = deploy("zz", setup=add_oracle)
    fill(cluster.begin(), "/app", 0)
    for survivor, failed in (cluster.members, reversed(cluster.members)):
        set_oracle(survivor, 1)
        failed.kill()
        write(survivor, f"/app/{survivor.sid}")
        cluster.serve(failed)
        set_oracle(survivor, 0)
        cluster.require_no_alarm()
    cluster.require_nodes(app=2)
