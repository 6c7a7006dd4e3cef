"""A member with data from another history, or from a separate restore, does not cost the others their data."""

import shutil
import subprocess
import time
from pathlib import Path

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, require, same
from harness.server import AGAINST_JAVA, ZOOID, Server

__test__ = not AGAINST_JAVA


def zooid(*words):
    subprocess.run([ZOOID, *words], check=True, stdin=subprocess.DEVNULL, timeout=DEADLINE_S)


def put(member, *paths):
    client = member.client()
    for path in paths:
        client.create(path, b"kept")
    client.close()


def start(ensemble, *members):
    ensemble.start(*members)
    return ensemble.wait_ready()


def test_old_volume_stays_out_until_its_data_is_moved(folder):
    with Ensemble("zzz", folder) as ensemble:
        old, second, third = ensemble.members
        # A follower can apply a write before it has logged it, unless the quorum needs its acknowledgement.
        second.kill()
        put(old, "/old")
        ensemble.end()
        for name in ("currentEpoch", "acceptedEpoch"):
            Path(old.data, "version-2", name).write_text("20")
        second.wipe()
        third.wipe()
        ensemble.initialize(second, third)
        leader = start(ensemble, second, third)
        put(leader, "/new")
        ensemble.start(old)
        eventually(lambda: "stays out of the ensemble" in old.log(), old.log_tail)
        leader.stop()
        ensemble.start(leader)
        same(leader.wait_ready().read("/new"), b"kept")
        same(old.mode(), None)
        old.stop()
        shutil.move(Path(old.data, "version-2"), Path(folder, "moved"))
        start(ensemble, old)
        same(old.read("/new"), b"kept")


@pytest.mark.parametrize("procedure", ["copy", "restore on each"])
def test_restored_member_that_starts_late_erases_nothing(procedure, folder):
    backup = f"{folder}/backup"
    with Server(f"{folder}/old", "z") as old:
        put(old, "/backup")
        holder = old.client()
        holder.create("/lock", flags=wire.EPHEMERAL)
    zooid("backup", "--backup", backup, "--data-dir", old.data)
    ensemble = Ensemble("zzz", folder)
    first, second, late = ensemble.members
    for member in ensemble.members:
        if procedure == "copy" and member is not first:
            shutil.copytree(first.data, member.data, dirs_exist_ok=True)
            Path(member.data, "myid").write_text(f"{member.sid}\n")
            continue
        if member is late:
            later = time.time() + 3
            eventually(lambda: time.time() > later, "a clock that yields a later epoch")
        member.configure(ensemble.members)
        zooid("restore", "--backup", backup, "-c", member.config, "--myid", str(member.sid))
    leader = start(ensemble, first, second)
    put(leader, "/new")
    # The late member meets no serving quorum, only an election.
    leader.kill()
    start(ensemble, late)
    start(ensemble, leader)
    ensemble.restart_all()
    for member in ensemble.members:
        same([member.read("/backup"), member.read("/new")], [b"kept"] * 2)
        require("digest mismatch" not in member.log(), member.log)
