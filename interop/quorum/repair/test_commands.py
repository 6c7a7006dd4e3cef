"""`reset`, `restore` and `recover` keep a member's server ID, and never let a zxid repeat."""

import os
import re
import shutil
import time
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.server import Server

from . import faults
from .cluster import also_plain, count, fill, require_not_serving, separate_logs, succeed, zooid

pytestmark = pytest.mark.namespaces

FUTURE_ZXID = 0x7000_0000 << 32
"""Far above the epoch that the clock suggests, so that only the data directory can tell a later command about it."""


@pytest.mark.full
def test_restore_refuses_the_id_of_another_member(cluster, folder):
    backup, member = f"{folder}/backup", cluster.members[1]
    fill(cluster.begin(), "/app", 5)
    cluster.wait_in_sync()
    cluster.stop()
    succeed("backup", "--backup", backup, "--data-dir", member.data, on=member)
    for one in cluster.members:
        one.wipe()

    restore = ("restore", "--backup", backup, "-c", member.config)
    before = sorted(Path(member.data).rglob("*"))
    refusal = zooid(*restore, "--myid", "1", on=member)
    assert refusal.returncode == 1 and "belongs to server.2. Omit --myid" in refusal.stderr, refusal
    assert (sorted(Path(member.data).rglob("*")), Path(member.data, "myid").read_text()) == (before, "2\n")

    report = succeed(*restore, on=member)
    assert all(one.line() in report for one in cluster.members), report
    cluster.serve(member, cluster.members[0], cluster.members[2])
    cluster.require_nodes(app=5)


@also_plain
def test_zxids_rise_across_repairs(cluster, folder):
    """The members take turns, and each restore uses a backup that knows none of the later epochs."""
    backup, (first, second, third) = f"{folder}/backup", cluster.members
    fill(cluster.begin(), "/app", 5)
    zxids = [cluster.wait_in_sync()]
    cluster.stop()
    succeed("backup", "--backup", backup, "--data-dir", first.data, on=first)

    def serve(*members):
        cluster.serve(*members)
        zxids.append(cluster.wait_in_sync())
        assert zxids[-1] >> 32 > zxids[-2] >> 32, [hex(zxid) for zxid in zxids]
        assert count(members[0], "/app") == 5
        cluster.stop()

    def restore(member):
        for one in cluster.members:
            succeed("reset", "-c", one.config, on=one)
        succeed("restore", "--backup", backup, "-c", member.config, on=member)

    restore(first)
    serve(first, second, third)
    # This puts the epoch ahead of the clock.
    succeed("recover", "-c", second.config, "--lost", "1,3", "--yes", on=second)
    for lost in first, third:
        succeed("reset", "-c", lost.config, on=lost)
    serve(second, first, third)

    # The third member has been down for a minute, and has missed two elections.
    stopped_at = time.time() - 60
    os.utime(faults.directory(third) / "acceptedEpoch", (stopped_at, stopped_at))
    serve(first, second)
    serve(first, second)
    restore(third)
    serve(third, first, second)


@pytest.mark.full
def test_zxids_rise_across_recoveries_and_a_restore_on_an_empty_disk(cluster, folder):
    def write(path):
        leader = cluster.serve()
        fill(leader, path, 1)
        cluster.wait_in_sync()
        zxids.append(leader.zxid())
        cluster.stop()

    backup, zxids, (first, *others) = f"{folder}/backup", [], cluster.members
    write("/first")
    succeed("backup", "--backup", backup, "--data-dir", first.data, on=first)
    for path in "/second", "/third":
        for member in others:
            member.wipe()
        succeed("recover", "-c", first.config, "--lost", "2,3", "--yes", on=first)
        write(path)
    for member in cluster.members:
        shutil.rmtree(member.data)
    for member in cluster.members:
        succeed("restore", "--backup", backup, "-c", member.config, "--myid", str(member.sid), on=member)
    write("/fourth")
    assert zxids == sorted(set(zxids)), list(map(hex, zxids))


def test_above_zxid_outlasts_a_reset(folder):
    backup, server = f"{folder}/backup", Server(folder, "z")

    def restore_and_write(*options):
        succeed("restore", "--backup", backup, "-c", server.config, *options)
        with server:
            assert count(server, "/app") == 5
            zxid = server.zxid()
            server.stop()
        return zxid

    with server:
        fill(server, "/app", 5)
        server.stop()
    succeed("backup", "--backup", backup, "--data-dir", server.data)
    shutil.rmtree(server.data)
    issued = restore_and_write("--above-zxid", hex(FUTURE_ZXID))
    assert issued > FUTURE_ZXID
    succeed("reset", "-c", server.config, "--force")
    assert restore_and_write() >> 32 > issued >> 32


def test_only_a_reset_makes_empty_members_wait(deploy):
    # With any other value, all empty members wait.
    cluster = deploy(settings={"db.autocreate": "true"})
    two = cluster.members[:2]
    fill(cluster.begin(), "/app", 5)
    cluster.stop()
    # This reset has nothing to preserve.
    two[0].wipe()
    for member in two:
        succeed("reset", "-c", member.config, on=member)
    cluster.start(*two)
    require_not_serving(*two)
    eventually(lambda: all("founds no ensemble without server.3" in one.log() for one in two), two[0].log_tail)
    (marker,) = set(re.findall(r"remove `(\S+)`", cluster.findings()))

    cluster.stop()
    Path(two[0].data, marker).unlink()
    # A script that starts afresh leaves the preserved copy.
    shutil.rmtree(faults.directory(two[1]))
    assert count(cluster.serve(*two), "/app") == 0


@pytest.mark.full
def test_empty_members_found_nothing_beside_a_nested_database(cluster):
    first, *others = cluster.members
    fill(cluster.begin(), "/app", 5)
    cluster.wait_in_sync()
    cluster.stop()
    for member in others:
        member.wipe()
    nested = Path(first.data, "data")
    nested.mkdir()
    faults.directory(first).rename(nested / "version-2")
    cluster.start()
    require_not_serving(*cluster.members)
    cluster.wait_for_finding("a subdirectory holds a database")

    first.stop()
    shutil.copy(Path(first.data, "myid"), nested)
    (first.data,) = re.findall(r"set dataDir=(\S+)", first.log())
    cluster.serve(first)
    cluster.require_nodes(app=5)


def test_reset_and_verify_name_the_preserved_logs(folder):
    server = Server(folder, "z")
    separate_logs(server)
    with server:
        fill(server, "/app", 5)
        server.stop()
    reports = succeed("reset", "-c", server.config, "--force"), zooid("verify", "-c", server.config).stdout
    (log,) = Path(server.folder).glob("logs/zooid-replaced.1/version-2/log.*")
    assert all(f"{server.data}/zooid-replaced.1 and {log.parents[1]}" in report for report in reports), reports
