"""A server detects lost writes with its record, and rewrites files that it loses while it runs."""

import re
import shutil
import struct
import subprocess
from pathlib import Path

import pytest

from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, require, same
from harness.server import AGAINST_JAVA, ZOOID

from .servers import contains, last_zxid, serve, wait_for_log

__test__ = not AGAINST_JAVA


def zooid(code, *words):
    done = subprocess.run([ZOOID, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=DEADLINE_S)
    same(done.returncode, code, done.stdout)
    return done.stdout


def start(folder, kind="z", *lines):
    return serve(kind, folder, f"dataLogDir={folder}/logs", "preAllocSize=64", *lines)


def filled(folder):
    server = start(folder)
    client = server.client()
    for number in range(100):
        client.create(f"/n{number}", b"kept")
    return server, Path(folder, "logs", "version-2", "log.1")


def zero_sector(log):
    with log.open("r+b") as file:
        file.seek(4096)
        file.write(bytes(512))


@pytest.mark.parametrize("is_unmounted", [False, True])
def test_the_advised_truncation_lets_a_damaged_server_start(folder, is_unmounted):
    server, log = filled(folder)
    config, lost = Path(folder, "zoo.cfg"), last_zxid(server)
    contains(zooid(1, "truncate", "-c", config, "--yes"), "running server")
    server.stop()
    contains(zooid(0, "truncate", "-c", config, "--yes"), "intact")
    zero_sector(log)
    damaged = log.read_bytes()
    if is_unmounted:
        shutil.rmtree(log.parent)
    contains(zooid(1, "truncate", "-c", config), "Nothing was changed")
    contains(zooid(1, "verify", "-c", config), "would NOT start")
    refusal = zooid(1, "serve", "--config", config)
    contains(refusal, f"synced up to {lost:#x}", "dataLogDir", "backup")
    zooid(0, *re.search(r"`zooid (truncate .*?)`", refusal)[1].split())
    report = zooid(0, "verify", "-c", config)
    server = start(folder)
    require(last_zxid(server) > lost, "zxids are reused")
    if not is_unmounted:
        contains(report, "zooid-replaced.1")
        same(Path(folder, "logs/zooid-replaced.1/version-2/log.1").read_bytes(), damaged)
        same(server.read("/n0"), b"kept")


def test_a_live_copy_starts_but_the_original_must_be_complete(folder):
    server, log = filled(folder)
    client, end = server.client(), len(log.read_bytes().rstrip(b"\0"))
    for _ in range(10):
        client.set("/n0", b"x" * 1_000_000)
    record, synced = Path(folder, "data/version-2/zooid-record"), struct.pack(">q", last_zxid(server))
    eventually(lambda: synced in record.read_bytes(), "the record has the last write")
    server.kill()

    def copy(name):
        for directory in ("data", "logs"):
            shutil.copytree(Path(folder, directory), Path(folder, name, directory))
        return Path(folder, name), Path(folder, name, log.relative_to(folder))

    # A slow copy reads the end of the log before it is written, and later parts after that.
    for name, unwritten in [("fast", log.stat().st_size - end), ("slow", 65536)]:
        place, copied_log = copy(name)
        with copied_log.open("r+b") as file:
            file.seek(end)
            file.write(bytes(unwritten))
        restored = start(str(place))
        same([restored.read("/n0"), restored.read("/n99")], [b"kept"] * 2)
        wait_for_log(restored, "copy of a running server")
        restored.stop()

    # The last copy has become an original, and was stopped cleanly.
    shutil.copytree(place / "data", Path(folder, "cold"))
    contains(zooid(1, "verify", Path(folder, "cold")), "had synced up to")
    log.unlink()
    contains(zooid(1, "serve", "--config", Path(folder, "zoo.cfg")), "had synced up to")


def contents(place):
    return {path.relative_to(place): path.read_bytes() for path in place.rglob("*") if path.is_file()}


def test_a_copy_is_refused_unless_a_live_copy_can_have_its_bytes(folder):
    server, log = filled(folder)
    client, live, name = server.client(), Path(folder, "live"), log.relative_to(folder)
    early = log.read_bytes()
    client.create("/late")
    last = last_zxid(server)
    records = list(Path(folder).glob("*/version-2/zooid-record"))
    eventually(lambda: all(struct.pack(">q", last) in it.read_bytes() for it in records), "the records have the last write")

    def copy(place):
        for directory in ("data", "logs"):
            shutil.copytree(Path(folder, directory, "version-2"), place / directory / "version-2")
        return place

    # A live copy in name order reads the log before the last write, and the records after it.
    server.pause()
    (copy(live) / name).write_bytes(early)
    server.kill()
    # The crashed server then loses that write, and its directories are copied.
    log.write_bytes(log.read_bytes()[: len(early.rstrip(b"\0"))].ljust(len(early), b"\0"))
    contains(zooid(1, "verify", "-c", Path(folder, "zoo.cfg")), "had synced up to")
    require(contents(copy(Path(folder, "crashed"))) == contents(live), "the copies differ")
    wait_for_log(start(str(live)), "copy of a running server")

    faults = {
        "no log directory": lambda place: [it.unlink() for it in place.glob("logs/version-2/*")],
        "only records": lambda place: [it.unlink() for it in place.glob("*/version-2/*.*")],
        "short older log": lambda place: (place / f"logs/version-2/log.{last + 1:x}").touch(),
        "damaged later snapshot": lambda place: (place / f"data/version-2/snapshot.{last:x}").touch(),
    }
    config = Path(folder, "zoo.cfg").read_text()
    for number, (what, fault) in enumerate(faults.items()):
        place = copy(Path(folder, f"fault{number}"))
        fault(place)
        (place / "zoo.cfg").write_text(config.replace(str(folder), str(place)))
        require(f"had synced up to {last:#x}" in zooid(1, "verify", "-c", place / "zoo.cfg"), what)
        contains(zooid(1, "serve", "--config", place / "zoo.cfg"), "had synced up to")


def test_removed_directories_are_rewritten_before_a_stop(folder):
    server, _ = filled(folder)
    for name in ("data", "logs"):
        Path(folder, name, "version-2").rename(Path(folder, name, "removed"))
    server.stop()
    same(start(folder).read("/n99"), b"kept")


@pytest.mark.parametrize("fault", [Path.unlink, pytest.param(zero_sector, marks=pytest.mark.full)])
def test_a_lost_log_is_rewritten_while_serving(folder, fault):
    server, log = filled(folder)
    fault(log)
    wait_for_log(server, "rewritten from memory", str(log))
    server.client().create("/later", b"kept")
    server.kill()
    server = start(folder)
    same([server.read("/n99"), server.read("/later")], [b"kept"] * 2)


@pytest.mark.full
def test_java_ignores_the_record_when_it_appends_and_purges(folder):
    server, log = filled(folder)
    server.stop()
    records = {path: path.read_bytes() for path in Path(folder).glob("*/version-2/zooid-record")}
    same(len(records), 2)
    for name in "ab":
        server = start(folder, "j", "snapCount=10", "autopurge.purgeInterval=1")
        client = server.client()
        for number in range(200):
            client.create(f"/{name}{number}", b"kept")
        server.kill()
    require(not log.exists(), "Java has purged nothing")
    same({path: path.read_bytes() for path in records}, records)
    same(start(folder).read("/b199"), b"kept")


@pytest.mark.full
def test_a_leader_with_a_damaged_old_log_synchronises_a_follower(folder):
    with Ensemble("zzz", folder, {"snapCount": 200, "commitLogCount": 500, "snapshotSizeFactor": 0}) as ensemble:
        leader, follower = ensemble.leader(), ensemble.followers()[0]
        follower.client().create("/n")
        follower.stop()
        client = leader.client()
        for number in range(1000):
            client.set("/n", b"%d" % number)
        zero_sector(min(Path(leader.data, "version-2").glob("log.*")))
        ensemble.start(follower)
        ensemble.wait_ready()
        same(follower.read("/n"), b"999")
        wait_for_log(leader, "cannot read the log for a learner")
