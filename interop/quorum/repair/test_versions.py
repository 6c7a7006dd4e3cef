"""Apache ZooKeeper and earlier releases share directories and quorums with Zooid without causing an alarm.

`ZOOID_RELEASED=BINARY interop/run repair -m slow` uses an earlier release.
"""

import json
import os
import re
import shlex
from pathlib import Path

import pytest

from harness import wire
from harness.expect import eventually, require
from harness.process import Process
from harness.server import ZOOID, Server
from quorum.ensemble.checks import is_logged, send_without_a_quorum
from quorum.reconfig.members import RECONFIG_SETTINGS, connect, read_config, reconfig

from . import faults
from .cluster import Cluster, advice, count, fill, follow, require_not_serving, same_trees, separate_logs, succeed
from .test_growth import ORIGINS, grow, run_alone

pytestmark = pytest.mark.full


@pytest.fixture
def cluster(folder):
    return Cluster(folder)


def released_binary():
    binary = os.environ.get("ZOOID_RELEASED", "")
    require(os.path.isfile(binary), "set ZOOID_RELEASED to the absolute path of a released zooid binary")
    return binary


def java(member):
    member.kind = "j"


def released(member):
    member.binary = released_binary()


def current(member):
    member.kind, member.binary = "z", ZOOID


each_older = pytest.mark.parametrize(
    "older", [pytest.param(java, marks=pytest.mark.java), pytest.param(released, marks=pytest.mark.slow)]
)


@each_older
@pytest.mark.parametrize("stop", [Server.stop, Server.kill])
def test_upgrade_rollback_and_second_upgrade(folder, older, stop):
    cluster = Cluster(folder, setup=older)
    # A Java member that has never logged looks like one that lost its log, and recovers from a peer.
    fill(cluster.begin(), "/early", 5)
    same_trees(cluster)
    steps = [(version, member) for version in (current, older, current) for member in cluster.members]
    for step, (version, member) in enumerate(steps):
        stop(member)
        fill(cluster.leader(), f"/step{step}", 5)
        version(member)
        cluster.serve(member)
        if version is current:
            cluster.require_no_alarm()
            if stop is Server.kill:
                cluster.end()
                cluster.serve()
                cluster.require_no_alarm()
    cluster.require_nodes(**{f"step{step}": 5 for step in range(len(steps))})


def require_vote_after_upgrade(cluster, member):
    cluster.stop()
    current(member)
    cluster.serve(member, next(other for other in cluster.members if other is not member))
    cluster.require_no_alarm()


@each_older
def test_older_server_truncates_below_the_recorded_position(cluster, older):
    fill(cluster.begin(), "/early", 5)
    member, _ = send_without_a_quorum(cluster, wire.CREATE, wire.create("/uncommitted"))
    eventually(lambda: is_logged(member, b"/uncommitted"), "the leader logs the write")
    others = [other for other in cluster.members if other is not member]
    for other in others:
        other.kill()
    member.stop()
    cluster.serve(*others)
    older(member)
    assert cluster.rejoin(member) == ["TRUNC"]
    require_vote_after_upgrade(cluster, member)
    cluster.require_nodes(early=5)


@each_older
def test_older_server_installs_a_snapshot_and_purges(folder, older):
    cluster = Cluster(folder, settings={"snapCount": 50})
    member = cluster.members[0]
    fill(cluster.begin(), "/early", 5)
    member.stop()
    fill(cluster.leader(), "/late", 300)
    others = cluster.running()
    eventually(lambda: cluster.wait_in_sync() and all(len(faults.files(one, "snapshot")) > 3 for one in others), "snapshots")
    cluster.stop()
    for other in others:
        other.purge()
    cluster.serve(*others)
    older(member)
    assert cluster.rejoin(member) == ["SNAP"]
    member.stop()
    member.purge()
    require_vote_after_upgrade(cluster, member)
    cluster.require_nodes(early=5, late=300)


@each_older
@pytest.mark.parametrize("fault", ["wiped", "middle_entry"])
def test_member_recovers_from_older_peers_and_rolls_back(folder, older, fault):
    cluster = Cluster(folder, setup=older)
    member = cluster.members[0]
    current(member)
    fill(cluster.begin(), "/app", 300)
    cluster.wait_in_sync()
    member.stop()
    faults.FAULTS[fault].apply(member)
    cluster.serve(member)
    member.stop()
    older(member)
    cluster.serve(member)
    cluster.require_nodes(app=300)


@each_older
def test_changed_members_outlast_an_upgrade_and_a_rollback(folder, older):
    cluster = Cluster(folder, "zzzz", RECONFIG_SETTINGS, setup=older, dynamic=True)
    fill(cluster.begin(), "/app", 5)
    removed, *others = cluster.members
    for version in (current, older, current):
        for member in others:
            member.stop()
            version(member)
            cluster.serve(member)
        if removed.process:
            removed.stop()
            reconfig(connect(cluster.wait_ready()), leaving=str(removed.sid))
        assert [read_config(member)[0].count(b"server.") for member in others] == [3, 3, 3]
    cluster.require_nodes(app=5)


@pytest.mark.java
@pytest.mark.parametrize("origin", ORIGINS)
def test_growth_from_a_java_server_keeps_the_data(cluster, origin):
    old = cluster.members[0]
    old.kind = "j"
    run_alone(old, origin)
    old.kind = "z"
    grow(cluster, "321", "together")
    if origin == "one_member":
        # Java leaves no record of the voters, so the new members look wiped, and warn of a loss until they restart.
        cluster.restart_all()
    cluster.require_healthy()


@pytest.mark.java
def test_members_wait_for_an_epoch_that_is_missing_from_the_logs_of_java(folder):
    cluster = Cluster(folder, setup=java)
    for name in ("first", "second", "third"):
        fill(cluster.begin(), f"/{name}", 5)
        cluster.wait_in_sync()
        cluster.stop()
    for member in cluster.members:
        current(member)
        for snapshot in faults.files(member, "snapshot")[1:]:
            snapshot.unlink()
        log = faults.files(member, "log")[1]
        moved = log.rename(Path(member.folder, log.name))
    cluster.start()
    require_not_serving(*cluster.members)
    cluster.wait_for_finding("no voter has the committed writes")
    member.stop()
    moved.rename(log)
    cluster.serve(member)
    cluster.require_nodes(first=5, second=5, third=5)


@pytest.mark.java
@pytest.mark.parametrize("remedy", ["accept", "one log"])
def test_snapshots_of_java_wait_for_their_logs(folder, remedy):
    # The members share a host, so `recover` finds their client ports only in the membership.
    cluster = Cluster(folder, settings=dict.fromkeys(["clientPort", "clientPortAddress"]), setup=java)
    for member in cluster.members:
        member.client_port_in_line = True
        separate_logs(member)
    fill(cluster.begin(), "/early", 5)
    cluster.stop()
    # Java writes a snapshot as it begins to lead.
    leader = cluster.serve()
    fill(leader, "/late", 5)
    cluster.wait_in_sync()
    cluster.stop()
    for member in cluster.members:
        current(member)
        del member.settings["dataLogDir"]
    cluster.start()
    require_not_serving(*cluster.members)
    cluster.wait_for_finding("no voter has a transaction log.*set dataLogDir")
    if remedy == "accept":
        plan = follow(leader, advice(cluster.findings, "recover"))
        (confirmation,) = re.findall(r"^ +zooid (recover .*--yes)$", plan, re.M)
        follow(leader, shlex.split(confirmation))
    else:
        leader.stop()
        separate_logs(leader)
    cluster.serve(leader)
    cluster.require_nodes(early=5, late=0 if remedy == "accept" else 5)


@pytest.mark.slow
@pytest.mark.parametrize("served_by", [released, current])
def test_restore_archive_cursor_and_link_of_a_release(folder, server, served_by):
    backup = Path(folder, "backup")
    origin = Server(f"{folder}/origin", "z")
    released(origin)
    with origin:
        fill(origin, "/app", 5)
    succeed("backup", "--backup", backup, "--data-dir", origin.data, binary=origin.binary)
    cluster = Cluster(folder, setup=served_by, admin=True)
    first = cluster.members[0]
    for member in cluster.members:
        member.configure(cluster.members)
        succeed("restore", "--backup", backup, "-c", member.config, "--myid", str(member.sid), binary=origin.binary)
    cluster.begin()
    source, link = f"{first.host}:{first.admin_port}", Process(folder)

    def write_and_read(path, cursor):
        """Passes a write through the link, the backup and the change stream. Returns the changes after the cursor."""
        fill(first, path, 1)
        link.launch([first.binary, "link", "run", "--name", "s", "--from", source, "--to", server.connect_string, "--map", "/app"])
        eventually(lambda: link.alive() and count(server, path), link.log_tail)
        link.stop()
        succeed("backup", "--backup", backup, "--data-dir", first.data, first.connect_string, binary=first.binary)
        options = ("--from", cursor, "--prefix", "/app", "--json", "--no-follow")
        return [json.loads(line) for line in succeed("changes", "-s", source, *options, binary=first.binary).splitlines()]

    cursor = write_and_read("/app/before", "oldest")[-1]["id"]
    for member in cluster.members:
        member.stop()
        current(member)
        cluster.serve(member)
    assert [change["path"] for change in write_and_read("/app/after", cursor)] == ["/app/after", "/app/after/0"]
    cluster.require_healthy()

    restored = Server(f"{folder}/restored", "z")
    succeed("restore", "--backup", backup, "--data-dir", restored.data)
    with restored:
        assert count(restored, "/app") == 7
