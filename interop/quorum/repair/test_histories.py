"""Members with different histories are never merged, and a member whose tree is wrong repairs itself."""

import re
import shlex
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.plugin import full
from harness.server import ZOOID, Server

from . import faults
from .cluster import advice, also_plain, count, count_in_copy, fill, follow, preserved, require_not_serving, separate_logs, succeed, zooid

pytestmark = pytest.mark.namespaces


def rebuild_without(cluster, old, restarts):
    """Leaves /old on one stopped member, and starts the others afresh with /new. Returns the others."""
    fill(cluster.begin(), "/old", 5)
    for _ in range(restarts):
        cluster.restart_all()
    cluster.wait_in_sync()
    cluster.stop()
    others = [member for member in cluster.members if member is not old]
    for member in others:
        member.wipe()
    fill(cluster.found(*others), "/new", 200)
    return others


@pytest.mark.parametrize("restarts, source", [(0, "log"), full(2, "status")], ids=["same_epoch", "later_epoch"])
def test_old_volume_stays_out_until_it_is_reset(deploy, restarts, source):
    cluster = deploy()
    old = cluster.members[2]
    others = rebuild_without(cluster, old, restarts)
    cluster.start(old)
    for member in cluster.members:
        cluster.wait_for_finding(r"server\.3.*is foreign", member)
    assert old.request("GET", "/readyz").status == 503
    assert cluster.run_status("--may-stop", "2").returncode == 1

    # It does not win an election either.
    others[1].stop()
    eventually(lambda: others[0].mode() is None, "the quorum is lost")
    require_not_serving(old, others[0])
    cluster.start(others[1])
    assert count(others[1].wait_ready(), "/new") == 200

    follow(old, advice(cluster.findings if source == "status" else old.log, "reset"))
    cluster.serve(old)
    cluster.require_nodes(old=0, new=200)
    cluster.require_healthy()
    assert count_in_copy(preserved(old)[-1], "/old") == 5


@pytest.mark.full
@pytest.mark.parametrize("writer", ["command", "server"])
def test_restored_ensemble_recognises_an_older_foreign_volume(deploy, folder, writer):
    cluster, backup = deploy(), f"{folder}/backup"
    old = cluster.members[2]
    first, second = rebuild_without(cluster, old, restarts=0)
    if writer == "server":
        first.stop()
        first.settings["backup.place"] = backup
        cluster.serve(first)
        eventually(lambda: any(Path(backup).rglob("mark")), first.log_tail)
        eventually(lambda: zooid("backup", "verify", "--backup", backup).returncode == 0, first.log_tail)
        del first.settings["backup.place"]
    else:
        succeed("backup", "--backup", backup, "--data-dir", first.data, on=first)
    cluster.stop()
    for member in (first, second):
        member.wipe()
        succeed("restore", "--backup", backup, "-c", member.config, on=member)
    cluster.serve(first, second)
    cluster.start(old)
    cluster.wait_for_finding(r"server\.3.*is foreign")
    assert (old.mode(), preserved(old)) == (None, [])


@pytest.mark.full
def test_foreign_data_can_be_adopted(cluster):
    old = cluster.members[0]
    others = rebuild_without(cluster, old, restarts=0)
    cluster.start(old)
    command = advice(cluster.findings, "reset")
    for member in others:
        follow(member, command)
    cluster.serve(*others)
    cluster.require_nodes(old=5, new=0)


@pytest.mark.full
def test_ensemble_returns_to_a_preserved_copy(cluster):
    old = cluster.members[0]
    others = rebuild_without(cluster, old, restarts=0)
    reset = ["reset", "-c", "zoo.cfg"]
    follow(old, reset)
    (copy,) = preserved(old)
    cluster.serve(old)

    cluster.stop()
    for member in cluster.members:
        follow(member, reset)
    old.wipe()
    faults.copy(copy / "version-2", old.data)
    cluster.serve(old, *others)
    cluster.require_nodes(old=5, new=0)


@pytest.mark.full
def test_three_standalone_servers_are_not_merged(cluster):
    for member in cluster.members:
        fill(member.start().wait_ready(), f"/own{member.sid}", 5 * member.sid)
    cluster.wait_for_finding("split brain")
    cluster.stop()
    cluster.start()
    require_not_serving(*cluster.members)
    command = advice(cluster.findings, "reset")
    for member in cluster.members[1:]:
        follow(member, command)
    cluster.serve(*cluster.members[1:])
    cluster.require_nodes(own1=5, own2=0, own3=0)


@also_plain
def test_two_detours_from_the_same_zxid_are_not_merged(cluster):
    first, second, _ = cluster.members
    fill(cluster.begin(), "/early", 5)
    cluster.wait_in_sync()
    cluster.stop()
    for member in (first, second):
        fill(member.start().wait_ready(), f"/own{member.sid}", 5 * member.sid)
        member.stop()
    cluster.start()
    require_not_serving(*cluster.members)
    follow(second, advice(cluster.findings, "reset"))
    cluster.serve(second)
    cluster.require_nodes(early=5, own1=5, own2=0)
    assert count_in_copy(preserved(second)[-1], "/own2") == 10


@pytest.mark.full
@pytest.mark.parametrize("written", [0, 1])
def test_a_detour_without_writes_gives_way_to_another(cluster, written):
    fill(cluster.begin(), "/early", 5)
    cluster.wait_in_sync()
    cluster.stop()
    for member in cluster.members:
        assert count(member.start().wait_ready(), "/early") == 5
        if written and member.sid == 2:
            fill(member, "/own", written)
        member.stop()
    cluster.serve()
    cluster.require_nodes(early=5, own=written)


@pytest.mark.parametrize("ensemble_writes", [full(5), 50])
def test_member_stays_out_after_a_detour_as_a_standalone_server(cluster, ensemble_writes):
    member = cluster.members[0]
    fill(cluster.begin(), "/early", 5)
    cluster.wait_in_sync()
    member.stop()
    fill(cluster.leader(), "/new", ensemble_writes)
    fill(member.start().wait_ready(), "/detour", 20)
    member.stop()

    cluster.start(member)
    cluster.wait_for_finding(r"server\.1.*is foreign")
    follow(member, advice(member.log, "reset"))
    cluster.serve(member)
    cluster.require_nodes(early=5, new=ensemble_writes, detour=0)
    assert count_in_copy(preserved(member)[-1], "/detour") == 20


def with_diverged(cluster, member):
    fill(cluster.begin(), "/app", 1, b"right")
    cluster.wait_in_sync()
    cluster.stop()
    faults.diverge(member, b"right", b"wrong")


def require_repair(cluster, member):
    eventually(lambda: preserved(member), f"{member!r} repairs itself")
    cluster.require_healthy()
    assert [one.read("/app/0") for one in cluster.members] == [b"right"] * 3
    cluster.restart_all()
    assert [(one.read("/app/0"), count(one, "/new")) for one in cluster.members] == [(b"right", 5)] * 3
    cluster.require_healthy()
    assert [one for one in cluster.members if preserved(one)] == [member]


@pytest.mark.full
def test_diverged_follower_repairs_itself(cluster):
    diverged, *others = cluster.members
    with_diverged(cluster, diverged)
    leader = cluster.serve(*others)
    cluster.start(diverged)
    fill(leader, "/new", 5)
    require_repair(cluster, diverged)


@pytest.mark.full
@pytest.mark.parametrize("logs", ["shared", "separate"])
def test_advice_serves_a_copy_of_preserved_data(cluster, folder, logs):
    diverged, *others = cluster.members
    with_diverged(cluster, diverged)
    if logs == "separate":
        separate_logs(diverged)
        target = diverged.settings["dataLogDir"] / "version-2"
        target.mkdir(parents=True)
        for log in faults.files(diverged, "log"):
            log.rename(target / log.name)
    leader = cluster.serve(*others)
    cluster.start(diverged)
    fill(leader, "/new", 5)
    command = eventually(lambda: re.search(r"to read it, [^(]*\((.*)\)", diverged.log()), diverged.log_tail)[1]
    cluster.require_healthy()
    cluster.stop()
    assert command in (preserved(diverged)[0] / "README").read_text()

    def contents():
        return {path: path.read_bytes() for path in Path(diverged.folder).glob("*/zooid-replaced.*/version-2/*")}

    before, reader = contents(), Server(f"{folder}/reader", "z")
    command = command.replace("zooid serve", f"exec {shlex.quote(ZOOID)} serve").replace(" PORT", f" {reader.port}")
    reader.launch(["sh", "-c", command], cwd=reader.folder)
    assert reader.wait_ready().read("/app/0") == b"wrong"
    reader.stop()
    assert before and contents() == before


def test_diverged_leader_repairs_itself_once_a_majority_disagrees(cluster):
    first, second, diverged = cluster.members
    with_diverged(cluster, diverged)
    fill(cluster.serve(first, diverged), "/new", 5)
    cluster.wait_for_finding("is disputed")
    assert not preserved(first) and not preserved(diverged)
    cluster.start(second)
    require_repair(cluster, diverged)
