"""The continuous backup stays whole, and reports the truth, when writers, disks and keys change.

`ZOOID_RELEASED=BINARY interop/run backup -m slow -k release` shares a location with an earlier release."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.leases import block_opens
from harness.server import ZOOID, Server
from quorum.observers.masters import use_own_address, with_observer_masters

from .tool import Place, newest_checkpoint


def zooid(*words):
    return subprocess.run([ZOOID, *words], capture_output=True, text=True, timeout=60, check=False)


def write(member, path):
    client = member.client()
    client.create(path)
    zxid = client.read(path)[1]["czxid"]
    client.close()
    return zxid


def status(*members):
    return json.loads(zooid("status", ",".join(it.connect_string for it in members), "--json").stdout)


def report(member):
    return json.loads(member.word("srvr zooid").split("Report: ")[1].splitlines()[0])["backup"]


class Backup(Place):
    def __init__(self, folder):
        super().__init__(f"{folder}/backup")
        self.folder = folder
        self.settings = {"backup.location": self.place, "backup.intervalInSeconds": 1}

    def key(self, name):
        Path(f"{self.folder}/{name}.pub").write_text(zooid("backup", "keygen", f"{self.folder}/{name}").stdout)
        return f"{self.folder}/{name}"

    def restores(self, at, key=None):
        words = ["--at", at if isinstance(at, str) else hex(at), *(["--key-file", key] if key else [])]
        return self.run("restore", "--data-dir", tempfile.mkdtemp(dir=self.folder), *words, code=None).code == 0

    def reaches(self, at, key=None):
        eventually(lambda: self.restores(at, key), lambda: f"{at} restores: {self.run('backup', 'list', code=None).said}")

    def begin(self, *members):
        write(members[0], "/first")
        eventually(lambda: all(report(it)["timeline"] and report(it)["unknown_seconds"] is None for it in members), "all see a backup")

    def mark(self):
        return newest_checkpoint(self.place)

    def require_whole(self):
        assert [line["gaps"] for line in self.listed()] == [[]]


@pytest.fixture
def backup(folder):
    return Backup(folder)


def ensemble_with(folder, settings):
    return Ensemble("zzz", f"{folder}/members", {"reconfigEnabled": "true", **settings})


def test_the_role_outlives_the_named_member_and_a_stopping_member_saves_its_log(backup, folder):
    with ensemble_with(folder, {**backup.settings, "backup.member": 1}) as ensemble:
        one, two, three = ensemble.members
        backup.begin(*ensemble.members)
        assert "another member takes over the backup" in zooid("member", "remove", "1", "-c", two.config, "--dry-run").stdout
        one.kill()
        unarchived = write(two, "/unarchived")
        two.stop()
        assert backup.restores(unarchived)
        two.start_as_configured()
        ensemble.wait_ready()
        assert zooid("member", "remove", "1", "-c", two.config).returncode == 0
        backup.reaches(write(three, "/later"))
        backup.require_whole()


@pytest.mark.full
def test_the_period_in_which_the_volume_was_not_mounted_is_a_gap(backup, folder):
    with ensemble_with(folder, backup.settings) as ensemble:
        one = ensemble.members[0]
        backup.begin(*ensemble.members)
        for member in ensemble.members:
            member.stop()
        os.rename(backup.place, f"{folder}/volume")
        for member in ensemble.members:
            member.start_as_configured()
        ensemble.wait_ready()
        # A timeline that has only just begun would be closed in favour of the older one.
        for number in range(4):
            backup.reaches(write(one, f"/unmounted{number}"))
        for member in ensemble.members:
            member.pause()
        os.rename(backup.place, f"{folder}/shadowed")
        os.rename(f"{folder}/volume", backup.place)
        for member in ensemble.members:
            member.resume()
        write(one, "/mounted")
        eventually(lambda: "the log is missing" in backup.run("backup", "verify", code=None).said, "verify reports the gap")


@pytest.mark.full
@pytest.mark.parametrize("is_leader", [False, True])
def test_a_writer_that_reads_old_messages_after_a_pause_claims_no_later_point(backup, folder, is_leader):
    settings = {**backup.settings, "backup.member": 3 if is_leader else 1, "fastFailover": "false", "tickTime": 500, "syncLimit": 120}
    with ensemble_with(folder, settings) as ensemble:
        writer = ensemble.members[settings["backup.member"] - 1]
        others = [it for it in ensemble.members if it is not writer]
        if (ensemble.leader() is writer) != is_leader:
            assert zooid("transfer-leader", "3", "-c", writer.config).returncode == 0
            ensemble.wait_ready()
        backup.begin(*ensemble.members)

        def claimed():
            return backup.mark()["time_ms"] / 1000

        # The two sides run in turns, so each finds the other's pings or replies in its socket.
        for paused, running in [(others, [writer]), ([writer], others), (others, [])]:
            for member in paused:
                member.pause()
            for member in running:
                member.resume()
            time.sleep(0.6)
        resumed = time.time()
        writer.resume()
        while time.time() < resumed + 3:
            assert claimed() < resumed - 0.3
            time.sleep(0.05)
        for member in others:
            member.resume()
        eventually(lambda: claimed() > resumed + 3, "the backup continues")


@pytest.mark.full
@pytest.mark.parametrize("kinds", ["zjj", "jjz"])
def test_an_idle_backup_stays_current_among_java_members(backup, folder, kinds):
    with Ensemble(kinds, f"{folder}/members", backup.settings, setup=use_own_address) as ensemble:
        writer = ensemble.members[kinds.index("z")]
        backup.begin(writer)
        zxid, idle = ensemble.wait_in_sync(), time.time()
        eventually(lambda: backup.mark()["restorable_ms"] / 1000 > idle + 2, "the restorable time advances")
        assert writer.zxid() == zxid


@pytest.mark.full
@pytest.mark.parametrize("kinds", ["zzzzz", "zzzzj", "zzj+z"])
def test_a_writer_whose_leader_has_no_quorum_claims_no_later_point(backup, folder, kinds):
    """These leaders answer a `sync` alone, although the others could have replaced them."""
    writer_id = 4 if "+" in kinds else 1
    settings = {**backup.settings, "backup.member": writer_id, "fastFailover": "false", "syncLimit": 60}
    with Ensemble(kinds, f"{folder}/members", settings, setup=use_own_address) as ensemble:
        writer, leader = ensemble.members[writer_id - 1], ensemble.leader()
        others = [it for it in ensemble.members if it not in (writer, leader)]
        backup.begin(writer)
        for member in others:
            member.pause()
        paused_ms, since = time.time() * 1000, writer.log_size()
        eventually(lambda: "waiting for a quorum" in writer.log(since) or backup.mark()["time_ms"] > paused_ms, "a round ends")
        assert backup.mark()["time_ms"] <= paused_ms
        for member in others:
            member.resume()
        resumed_ms = time.time() * 1000
        eventually(lambda: backup.mark()["restorable_ms"] > resumed_ms, "the backup continues")
        backup.require_whole()
        backup.run("backup", "verify")


@pytest.mark.full
def test_an_observer_keeps_the_backup_current_through_a_java_master(backup, folder):
    with with_observer_masters("jj+z", f"{folder}/members", backup.settings) as ensemble:
        [writer] = ensemble.observers
        backup.begin(writer)
        idle = time.time()
        eventually(lambda: backup.mark()["restorable_ms"] / 1000 > idle + 2, "the restorable time advances")
        for member in ensemble.members:
            backup.reaches(write(member, f"/{member.sid}"))
        backup.run("backup", "verify")


def test_a_final_upload_that_hangs_is_logged(backup, folder):
    with Server(f"{folder}/server", settings=backup.settings) as server:
        backup.begin(server)
        server.stop()
        with block_opens(Path(backup.place).glob("archive-1/*/mark")) as is_blocking:
            server.start()
            eventually(is_blocking, "the storage hangs")
            server.stop()
        assert "the final backup upload failed" in server.log()


def test_a_stopping_member_with_other_keys_logs_why_it_uploads_nothing(backup, folder):
    ensemble = ensemble_with(folder, {**backup.settings, "backup.member": 1, "backup.keyFile": f"{backup.key('usual')}.pub"})
    one, two, _ = ensemble.members
    two.settings["backup.keyFile"] = f"{backup.key('other')}.pub"
    with ensemble:
        backup.begin(*ensemble.members)
        one.stop()
        ensemble.wait_ready()
        write(two, "/last")
        two.stop()
        assert "keys differ from the writer's" in two.log() and "final backup upload" not in one.log()


@pytest.mark.parametrize("interval", [1, 600], ids=["running", "stopping"])
def test_a_clone_at_the_same_location_is_reported_and_never_restored_unasked(backup, folder, interval):
    """With the long interval, the clone uploads only when it stops, while the original's writer is paused."""
    settings = {**backup.settings, "backup.intervalInSeconds": interval}
    with Ensemble("zzz", f"{folder}/members", {**backup.settings, "backup.member": 1}) as ensemble, contextlib.ExitStack() as stack:
        writer, clone = ensemble.members[0], Ensemble("zzz", f"{folder}/clone", settings)
        stack.callback(clone.end)
        backup.begin(*ensemble.members)
        backup.reaches(write(writer, "/last") + 1)
        ensemble.wait_in_sync()
        for member, copy in zip(ensemble.members[1:], clone.members[1:], strict=True):
            member.pause()
            shutil.copytree(f"{member.data}/version-2", f"{copy.data}/version-2", dirs_exist_ok=True)
            member.resume()
        if interval > 1:
            writer.pause()
        clone.start(*clone.members[1:])
        leader = clone.wait_ready()
        eventually(lambda: all(report(it)["is_ready"] for it in clone.running()), "the clone has read the location")
        write(leader, "/clone")
        if interval > 1:
            for copy in clone.running():
                copy.stop()
            writer.resume()
        ensemble.wait_ready()
        later = write(writer, "/later") + 1
        eventually(lambda: "another ensemble" in json.dumps(status(*ensemble.members)["warnings"]), lambda: status(*ensemble.members))
        timeline = eventually(lambda: report(writer)["timeline"], "the original has a timeline")
        eventually(lambda: backup.run("restore", "--data-dir", tempfile.mkdtemp(dir=folder), "--timeline", timeline, "--at", hex(later), code=None).code == 0,
                   "the original's backup continues")
        assert "--timeline" in backup.run("restore", "--data-dir", f"{folder}/asks", code=1).said


def test_followers_recognise_a_backup_that_an_idle_leader_starts(backup, folder):
    with ensemble_with(folder, {"reconfigEnabled": None}) as ensemble:
        write(ensemble.members[0], "/first")
        ensemble.wait_in_sync()
        for member in ensemble.members:
            member.kill()
            member.settings.update({**backup.settings, "backup.member": 3})
        ensemble.start(*ensemble.members[1:])
        ensemble.wait_ready()
        eventually(lambda: report(ensemble.members[1])["unknown_seconds"] is None, "the follower sees the backup", 30)
        backup.reaches("latest")
        assert len(list(Path(backup.place).glob("archive-1/*/snapshot.*"))) == 1


@pytest.mark.full
def test_an_emptied_location_gets_no_second_timeline(backup, folder):
    ensemble = ensemble_with(folder, backup.settings)
    one, *others = ensemble.members
    # The others notice the loss before the writer does.
    one.settings["backup.intervalInSeconds"] = 3
    with ensemble:
        backup.begin(*ensemble.members)
        [mark] = Path(backup.place).glob("archive-1/*/mark")
        written = backup.mark()
        eventually(lambda: backup.mark() != written, "the writer ends a round")
        os.rename(backup.place, f"{folder}/away")
        backup.reaches(write(others[0], "/later") + 1)
        assert [line["timeline"] for line in backup.listed()] == [mark.parent.name]


def test_a_backup_is_empty_only_until_the_first_write(backup, folder):
    with Server(f"{folder}/server", settings={**backup.settings, "backup.intervalInSeconds": 600}) as server:
        eventually(lambda: status(server)["backup"]["state"] == "empty", "the first round ends")
        write(server, "/first")
        told = status(server)["backup"]
        assert told["state"] == "unknown" and told["restorable_age_seconds"] > 10**9


def test_the_backup_writes_nothing_to_an_empty_ensemble(backup, folder):
    with Ensemble("zz+z", f"{folder}/members", {**backup.settings, "fastFailover": "false"}) as ensemble:
        eventually(lambda: all(report(it)["unknown_seconds"] is None for it in ensemble.members), "all members end a round")
        assert status(*ensemble.members)["backup"]["state"] == "empty" and ensemble.observers[0].zxid() == 0


@pytest.mark.parametrize("has_shared_epoch", [False, True])
def test_a_restore_asks_after_a_wiped_ensemble_has_passed_the_old_zxid(backup, folder, has_shared_epoch):
    with ensemble_with(folder, backup.settings) as ensemble:
        one = ensemble.members[0]
        backup.begin(*ensemble.members)
        original = report(one)["timeline"]

        def restart(settings, wipe):
            ensemble.end()
            for member in ensemble.members:
                member.settings.update(settings)
                if wipe:
                    member.wipe()
            ensemble.start()
            ensemble.wait_ready()

        restart(dict.fromkeys(backup.settings), wipe=True)
        if has_shared_epoch:
            write(one, "/early")
            write(one, "/past-the-old-zxid")
        restart(backup.settings, wipe=False)
        backup.begin(*ensemble.members)
        ensemble.end()
        assert f"--timeline {original}" in backup.run("restore", "--data-dir", f"{folder}/asks", code=1).said
        backup.run("restore", "--data-dir", f"{folder}/restored/data", "--timeline", original)
        with Server(f"{folder}/restored", settings=backup.settings) as server:
            write(server, "/restored")
            eventually(lambda: status(server)["backup"]["state"] == "restorable", "the restored server stores a snapshot")
        assert backup.restores("latest")


def test_a_backup_that_never_worked_is_unknown(backup, folder):
    Path(backup.place).touch()
    with ensemble_with(folder, backup.settings) as ensemble:
        one = ensemble.members[0]
        write(one, "/first")
        eventually(lambda: all(report(it)["error"] for it in ensemble.members), "all members report the error")
        told = status(one)
        assert (told["state"], told["backup"]["state"], told["backup"]["writer"]) == ("warning", "unknown", None)
        assert told["backup"]["restorable_age_seconds"] > 10**9 and folder not in told["backup"]["error"]
        assert "Keep the data of server.1" in zooid("member", "remove", "1", "-c", one.config, "--dry-run").stdout
        os.remove(backup.place)
        eventually(lambda: status(one)["backup"]["state"] == "restorable", "the backup starts")
        backup.require_whole()


def test_a_backup_that_no_member_can_read_keeps_its_age(backup, folder):
    with ensemble_with(folder, backup.settings) as ensemble:
        one = ensemble.members[0]
        backup.begin(*ensemble.members)
        [mark] = Path(backup.place).glob("archive-1/*/mark")

        def is_unreadable():
            # A write in flight can replace the link.
            if not mark.is_symlink():
                Path(folder, "loop").symlink_to(mark)
                os.replace(f"{folder}/loop", mark)
            return "cannot read" in (status(one)["backup"]["error"] or "")

        shutil.copy(mark, f"{folder}/mark")
        eventually(is_unreadable, lambda: status(one)["backup"])
        told = status(one)
        assert told["backup"]["state"] == "restorable" and told["backup"]["restorable_age_seconds"] < 120
        os.replace(f"{folder}/mark", mark)
        eventually(lambda: not status(one)["backup"]["error"], "the backup continues")


def test_a_gap_that_no_log_fills_is_reported_everywhere(backup, folder):
    with Server(f"{folder}/server", settings={**backup.settings, "snapCount": 10}, admin=True) as server:
        backup.begin(server)
        server.stop()
        del server.settings["backup.location"]
        server.start().wait_ready()
        for number in range(30):
            write(server, f"/lost-{number}")
        server.stop()
        # The snapshots stay: without those that it has recorded, a server takes its data for restored.
        for log in sorted(Path(server.data).glob("version-2/log.*"), key=lambda it: int(it.suffix[1:], 16))[:2]:
            log.unlink()
        server.settings.update(backup.settings)
        server.start().wait_ready()
        backup.reaches(write(server, "/last"))
        eventually(lambda: any("gap" in it["text"] for it in status(server)["warnings"]), "status warns")
        assert "gap" in json.loads(server.request("GET", "/v1/backups").body)["health"]
        assert [len(line["gaps"]) for line in backup.listed()] == [1]
        assert "the log is missing" in backup.run("backup", "verify", code=1).out


@pytest.mark.full
def test_no_log_is_dropped_before_the_archive_is_read(backup, folder):
    """Without a quorum, a member cannot learn how much of its log the backup has."""
    with ensemble_with(folder, {**backup.settings, "snapCount": 4}) as ensemble:
        one, two, _ = ensemble.members
        backup.begin(*ensemble.members)
        client = one.client()
        for _ in range(40):
            client.set("/first", bytes(200_000))
        backup.reaches(write(one, "/last"))
        for member in ensemble.members:
            member.stop()
        one.settings.update({"backup.maxLogInMb": 1, "autopurge.purgeInterval": 1})
        offset, logs = one.log_size(), list(Path(one.data).glob("version-2/log.*"))
        ensemble.start(one)
        eventually(lambda: "cannot connect to the election port" in one.log(offset), "it has waited for a quorum")
        assert all(log.exists() for log in logs)
        ensemble.start(two)
        backup.reaches(write(ensemble.wait_ready(), "/later"))
        assert "will have a gap" not in one.log()


@pytest.mark.full
def test_the_command_fills_a_gap_from_a_stopped_member(backup, folder):
    with ensemble_with(folder, {**backup.settings, "snapCount": 10}) as ensemble:
        one, *others = ensemble.members
        backup.begin(*ensemble.members)
        os.rename(backup.place, f"{folder}/away")
        Path(backup.place).touch()
        zxids = [write(one, f"/{number}") for number in range(30)]
        for member in ensemble.members:
            member.stop()
        os.remove(backup.place)
        os.rename(f"{folder}/away", backup.place)
        for member in others:
            member.purge()
        ensemble.start(*others)
        backup.reaches(write(ensemble.wait_ready(), "/last"))
        assert not backup.restores(zxids[0])
        backup.run("backup", "--data-dir", one.data)
        assert backup.restores(zxids[0])
        backup.require_whole()


def test_a_new_key_alone_restores_an_idle_ensemble(backup, folder):
    old, new = backup.key("old"), backup.key("new")
    with ensemble_with(folder, {**backup.settings, "backup.keyFile": f"{old}.pub"}) as ensemble:
        backup.begin(*ensemble.members)
        before = write(ensemble.members[0], "/before")
        backup.reaches(before + 1, old)
        for member in ensemble.members:
            member.stop()
            member.settings["backup.keyFile"] = f"{new}.pub"
        ensemble.start()
        backup.reaches("latest", new)
        assert backup.restores(before, old)
        max(Path(backup.place).glob("archive-1/*/snapshot.*")).unlink()
        backup.reaches("latest", new)
        # The checkpoint that records a snapshot's keys is stored after that snapshot.
        line = f"key from zxid {before + 1:#x}: {Path(f'{new}.pub').read_text()}"
        eventually(lambda: line in backup.run("backup", "list").out, "the checkpoint records the new key")
        assert Path(f"{old}.pub").read_text() in backup.run("backup", "list").out
        verified = backup.run("backup", "verify", "--key-file", new, code=1).out
        assert "restorable up to" in verified and "Some earlier points" in verified
        for member in ensemble.members:
            member.settings["backup.keyFile"] = None
        leader = ensemble.restart_all()
        write(leader, "/secret")
        eventually(lambda: "is encrypted" in (status(leader)["backup"]["error"] or ""), "the members refuse plaintext")
        for member in ensemble.members:
            member.stop()
        assert all(it.suffix == ".age" for it in Path(backup.place).glob("archive-1/*/[ls]*"))
        backup.require_whole()


@pytest.mark.parametrize("is_idle", [False, True])
def test_a_replaced_key_file_applies_without_a_restart(backup, folder, is_idle):
    old, new = backup.key("old"), backup.key("new")
    with ensemble_with(folder, {**backup.settings, "backup.keyFile": f"{old}.pub"}) as ensemble:
        backup.begin(*ensemble.members)
        # Only the writer's file changes, and a member with a lower ID could take over.
        first = ensemble.members[0]
        first.stop()
        eventually(lambda: any(report(it)["writes"] for it in ensemble.members[1:]), "another member writes")
        first.settings["backup.keyFile"] = shutil.copy(f"{old}.pub", f"{folder}/unchanged.pub")
        ensemble.start(first)
        first.wait_ready()
        eventually(lambda: report(first)["is_ready"] and report(first)["has_log"], "it stands by")
        Path(f"{old}.pub").write_text("")
        eventually(lambda: report(ensemble.members[1])["error"], "the invalid file is reported")
        eventually(lambda: status(*ensemble.members)["backup"]["writer"], "the writer continues with its keys")
        assert "not in effect" in json.dumps(status(*ensemble.members)["warnings"])
        before = write(ensemble.members[0], "/before")
        backup.reaches(before + 1, old)
        shutil.copy(f"{new}.pub", f"{old}.pub")
        if not is_idle:
            write(ensemble.members[0], "/during")
        backup.reaches("latest", new)
        after = write(ensemble.members[0], "/after")
        backup.reaches(after, new)
        assert backup.restores(before, old) and not backup.restores(after, old)
        assert not backup.restores(before)
        eventually(lambda: not report(ensemble.members[1])["error"], "the error clears")
        backup.require_whole()
        assert "keys differ" in json.dumps(status(*ensemble.members))
        shutil.copy(f"{new}.pub", f"{folder}/unchanged.pub")
        eventually(lambda: "keys differ" not in json.dumps(status(*ensemble.members)), "all members have the new key")
        first.stop()
        Path(f"{folder}/unchanged.pub").write_text("")
        ensemble.start(first)
        eventually(lambda: "not in effect" in json.dumps(status(*ensemble.members)["warnings"]), "a restart does not hide the error")


def test_a_key_file_that_becomes_a_directory_is_reported(backup, folder):
    key = Path(f"{backup.key('key')}.pub")
    link = Path(folder, "current")
    link.symlink_to(key)
    with Server(f"{folder}/server", settings={**backup.settings, "backup.keyFile": link}) as server:
        backup.begin(server)
        Path(folder, "next").symlink_to(folder)
        Path(folder, "next").replace(link)
        eventually(lambda: report(server)["has_config_error"], "the key file is reported", 20)


def test_check_config_names_the_fault_of_a_key_file(backup, folder):
    def check(key):
        config = Path(folder, "zoo.cfg")
        config.write_text(f"dataDir={folder}/data\nclientPort=0\nbackup.location={backup.place}\nbackup.keyFile={key}\n")
        result = zooid("check-config", str(config), "--json")
        assert result.returncode == 0, result
        return "\n".join(it for it in json.loads(result.stdout)["warnings"] if "backup.keyFile" in it)

    Path(folder, "invalid").write_text("text\n")
    os.mkfifo(f"{folder}/pipe")
    assert f"{folder}/invalid: line 1 is not an age key" in check(f"{folder}/invalid")
    assert f"{folder}/absent: No such file" in check(f"{folder}/absent")
    assert "Is a directory" in check(folder)
    assert not check(f"{backup.key('valid')}.pub")
    assert not check(f"{folder}/pipe")


def test_a_key_that_waits_for_a_hung_upload_is_reported(backup, folder):
    def use_new_key(name):
        key = backup.key(name)
        Path(f"{key}.pub").replace(f"{folder}/keys")
        return key

    use_new_key("first")
    with Server(f"{folder}/server", settings={**backup.settings, "backup.keyFile": f"{folder}/keys"}) as server:
        backup.begin(server)
        backup.reaches(write(server, "/last") + 1, f"{folder}/first")
        backup.reaches("latest", use_new_key("second"))
        # The server is idle, so the next key uploads the same snapshot.
        with block_opens(Path(server.data).glob("version-2/snapshot.*")) as is_blocking:
            use_new_key("third")
            eventually(is_blocking, "the upload hangs")
            last = use_new_key("fourth")
            eventually(lambda: "a running transfer" in json.dumps(status(server)["warnings"]), lambda: status(server))
        backup.reaches("latest", last)
        eventually(lambda: not status(server)["backup"]["error"], "the error clears")


def test_the_local_administrator_sees_an_error_that_names_a_file(backup, folder):
    Path(f"{folder}/empty").touch()
    with ensemble_with(folder, {**backup.settings, "backup.keyFile": f"{folder}/empty"}) as ensemble:
        member = ensemble.members[-1]
        eventually(lambda: "as an administrator" in (status(member)["backup"]["error"] or ""), "others get no file name")
        assert "contains no key" in zooid("status", "-c", member.config, "--json").stdout
        key = backup.key("key")
        shutil.copy(f"{key}.pub", f"{folder}/empty")
        write(member, "/repaired")
        backup.reaches("latest", key)
        eventually(lambda: not report(member)["error"], "the error clears")


def test_the_command_starts_a_full_backup_with_a_new_key(backup, folder):
    old, new = backup.key("old"), backup.key("new")
    with Server(f"{folder}/server") as server:
        command = ("backup", "--data-dir", server.data)
        for number, key in enumerate((old, new, new)):
            zxid = write(server, f"/{number}")
            backup.run(*command, "--key-file", f"{key}.pub")
            assert backup.restores(zxid, key) and backup.restores("latest", key)
        assert len(backup.listed()) == 2
        assert "is encrypted" in backup.run(*command, code=1).err


def test_a_late_upload_with_the_earlier_key_does_not_prevent_a_restore(backup, folder):
    old, new, late = backup.key("old"), backup.key("new"), Place(f"{folder}/late")
    with Server(f"{folder}/server") as server:
        for number in range(3):
            write(server, f"/{number}")
            backup.run("backup", "--data-dir", server.data, "--key-file", f"{new}.pub")
        late.run("backup", "--data-dir", server.data, "--key-file", f"{old}.pub")
    [timeline], [segment] = Path(backup.place).glob("archive-1/*"), Path(late.place).glob("archive-1/*/log*")
    segment.rename(timeline / segment.name)
    assert backup.restores("latest", new) and not backup.restores("latest", old)


@pytest.mark.slow
def test_a_location_is_shared_with_the_last_release(backup, folder):
    key, zxids = backup.key("key"), []
    ensemble = ensemble_with(folder, {**backup.settings, "backup.keyFile": f"{key}.pub"})
    with ensemble:
        backup.begin(*ensemble.members)
        for binary in (os.environ["ZOOID_RELEASED"], ZOOID):
            for member in ensemble.members:
                member.stop()
                member.binary = binary
                member.start_as_configured()
                zxids.append(write(ensemble.wait_ready(), f"/{len(zxids)}"))
                backup.reaches(zxids[-1], key)
        backup.require_whole()
        backup.run("backup", "verify", "--key-file", key)
