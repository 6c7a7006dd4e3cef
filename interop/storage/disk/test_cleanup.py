"""Cleanup jobs and repairs at startup remove nothing that is still needed."""

import os
import subprocess
from pathlib import Path

import pytest
from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, same
from harness.server import AGAINST_JAVA, ZOOID, Server

from .servers import contains, serve, wait_for_log

__test__ = not AGAINST_JAVA


def files(server, kind):
    """Paths by zxid, oldest first."""
    return dict(sorted((int(path.suffix[1:], 16), path) for path in Path(server.data, "version-2").glob(kind + ".*")))


def keep_newest_three(server):
    for kind in ("log", "snapshot"):
        for path in list(files(server, kind).values())[:-3]:
            path.unlink(missing_ok=True)


def write_snapshots(server, count):
    client, wanted = server.client(), len(files(server, "snapshot")) + count

    def write():
        client.set("/", b"x")
        return len(files(server, "snapshot")) >= wanted

    eventually(write, "snapshots")
    client.close()


@pytest.mark.java
def test_the_default_purge_keeps_a_day_and_the_files_of_java(folder):
    settings = ("snapCount=4", "preAllocSize=64")
    java = serve("j", folder, *settings)
    write_snapshots(java, 5)
    java.stop()
    inherited = {path.name for kind in ("snapshot", "log") for path in files(java, kind).values()}
    version_dir = Path(java.data, "version-2")

    server = serve("z", folder, *settings)
    write_snapshots(server, 6)
    server.stop()
    assert inherited <= set(os.listdir(version_dir))
    # A purge runs at each start, and keeps the last day.
    own = files(server, "snapshot")
    server = serve("z", folder, *settings)
    eventually(lambda: "zk_history_seconds" in server.word("mntr zooid\n"), "the server reports its history")
    server.stop()
    assert own.keys() <= files(server, "snapshot").keys()
    for path in own.values():
        os.utime(path, (0, path.stat().st_mtime - 25 * 3600))
    server = serve("z", folder, *settings)
    wait_for_log(server, "purged old snapshots and logs")
    same(set(os.listdir(version_dir / "zooid-inherited")), inherited)
    server.stop()
    subprocess.run([ZOOID, "verify", server.data], check=True, capture_output=True)
    same(serve("j", folder).read("/"), b"x")


def test_a_server_inherits_none_of_its_own_files(folder):
    for end in (Server.stop, Server.kill, Server.stop):
        server = serve("z", folder, "snapCount=4", "preAllocSize=64")
        assert not Path(server.data, "version-2", "zooid-inherited.list").exists()
        server.client().pipeline([(wire.SET, wire.set_data("/", b"x"))] * 20)
        end(server)


def test_new_directories_are_closed_to_other_users(folder):
    def run(*words):
        subprocess.run([ZOOID, *words], check=True, cwd=folder, umask=0o022, capture_output=True)

    server = Server(folder, "z", {"dataDir": f"{folder}/new/data", "dataLogDir": f"{folder}/new/log"})
    server.prefix = ["sh", "-c", 'umask 022; exec "$@"', "sh"]
    with server:
        server.client().create("/a")
    run("backup", "--backup", "backup", "--data-dir", "new/data", "--log-dir", "new/log")
    run("restore", "--backup", "backup", "--data-dir", "new/restored")
    Path(folder, "other.cfg").write_text(f"dataDir={folder}/new/initialized\n")
    run("initialize", "--config", "other.cfg", "--force")
    for name in ("data", "log", "restored", "initialized"):
        for path in (Path(folder, "new", name), Path(folder, "new", name, "version-2")):
            same(oct(path.stat().st_mode & 0o777), "0o750", str(path))


def test_restarts_of_a_member_do_not_multiply_its_logs(folder):
    with Ensemble("zzz", folder, {"snapCount": None}) as ensemble:
        member = ensemble.members[0]
        for number in range(6):
            member.client().create(f"/n{number}", b"kept")
            eventually(lambda: sum(zxid > max(files(member, "snapshot")) for zxid in files(member, "log")) < 3, "a snapshot")
            member.stop()
            keep_newest_three(member)
            ensemble.start(member)
            ensemble.wait_ready()
        same([member.read(f"/n{number}") for number in range(6)], [b"kept"] * 6)


def test_an_idle_member_takes_a_snapshot_if_it_needs_three_logs(folder):
    with Ensemble("zzz", folder, {"snapCount": None}) as ensemble:
        member = ensemble.members[0]
        for number in range(3):
            client = member.client()
            client.create(f"/n{number}")
            client.close()
            member.stop()
            for path in list(files(member, "snapshot").values())[1:]:
                path.unlink()
            ensemble.start(member)
            ensemble.wait_ready()
        eventually(lambda: len(files(member, "snapshot")) > 1, "a snapshot without a further write")


def test_failing_snapshots_do_not_multiply_the_logs(folder):
    server = serve("z", folder, "snapCount=10")
    obstacles = [Path(server.data, "version-2", f"zooid-unfinished.snapshot.{zxid:x}") for zxid in range(100)]
    for path in obstacles:
        path.mkdir()
    client = server.client()
    for number in range(60):
        client.create(f"/n{number}", b"kept")
    server.kill()
    same((len(files(server, "snapshot")), len(files(server, "log"))), (1, 3), "snapshots and logs")
    for path in obstacles:
        path.rmdir()
    server = serve("z", folder)
    same(len(files(server, "snapshot")), 2, "snapshots before the fourth log begins")
    same(server.read("/n0"), b"kept")


def test_entries_after_a_zeroed_sector_are_saved(folder):
    server = serve("z", folder, "preAllocSize=64")
    client = server.client()
    for number in range(100):
        client.create(f"/n{number}")
    server.kill()
    # Without the record, as after an upgrade, nothing shows that the entries were synced.
    Path(server.data, "version-2", "zooid-record").unlink()
    with files(server, "log")[1].open("r+b") as log:
        for offset in (2048, 8192):
            log.seek(offset)
            log.write(bytes(512))
    server = serve("z", folder)
    saved = subprocess.run([ZOOID, "txnlog", Path(server.data, "zooid-truncated.1")], capture_output=True, text=True, check=True)
    contains(saved.stdout, "/n40", "/n99")


def test_history_is_complete_across_the_index_marks_of_a_long_log(folder):
    with Server(folder, "z", {"forceSync": "no"}, admin=True) as server:
        client = server.client()
        client.create("/a", b"0")
        client.create("/large")
        for number in range(1, 11):
            client.set("/large", bytes(1_000_000))
            client.set("/a", b"%d" % number)
        values, query = [], "?limit=2"
        while query:
            page = server.request("GET", "/v1/history/a" + query).json
            same(page.get("trouble"), None)
            values += [int(change["data"]) for change in page["changes"]]
            query = page.get("next") and "?limit=2&before=" + page["next"]
        same(values, list(range(10, -1, -1)))
