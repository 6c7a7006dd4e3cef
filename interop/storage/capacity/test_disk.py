"""Servers on small volumes: early snapshots and purges, the disk alarm, and `zooid purge --compact`."""

import contextlib
import os
import re
import subprocess
from pathlib import Path

import pytest
from harness import network, wire
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.plugin import full
from harness.server import AGAINST_JAVA, ZOOID, Server
from harness.volumes import MIB, Volume

pytestmark = [pytest.mark.namespaces, pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper exits on a full disk")]

VOLUME_MIB = 64
VALUE = bytes(range(256)) * 1024
PER_MIB = MIB // len(VALUE)
QUOTA_EXCEEDED = -125
DEFAULTS = {"snapCount": None, "preAllocSize": None}
PURGED, LOW, FULL = "early to free disk space", "the disk is nearly full", "the disk has no room for more data"


@pytest.fixture(scope="module", autouse=True)
def namespaces():
    network.prepare()


@pytest.fixture
def mount(folder):
    with contextlib.ExitStack() as stack:

        def mount(path, mib=VOLUME_MIB):
            volume = Volume(os.path.join(folder, path), mib)
            stack.callback(volume.unmount)
            return volume

        yield mount


@contextlib.contextmanager
def running(count, folder, mount, mib=VOLUME_MIB):
    """Yields one standalone server or the members of an ensemble, each on its own `volume`."""

    def setup(server):
        server.volume = mount(server.data, mib)
        return server

    if count == 1:
        with setup(Server(folder)) as server:
            yield [server]
    else:
        with Ensemble("z" * count, folder, DEFAULTS, setup=setup) as ensemble:
            yield ensemble.members


def restart(servers):
    for server in servers:
        server.kill()
    for server in servers:
        server.start_as_configured()
    for server in servers:
        server.wait_ready()


def accepted(write, *arguments):
    try:
        write(*arguments)
    except wire.Refused as refused:
        assert refused.code == QUOTA_EXCEEDED
        return False
    return True


def overwrite(client, mib):
    for _ in range(mib * PER_MIB):
        client.set("/", VALUE)


def until_refused(write):
    """Returns how many writes were accepted."""
    for number in range(VOLUME_MIB * PER_MIB):
        if not accepted(write, number):
            return number
    raise AssertionError("no write was refused")


def compact_command(server, scratch):
    """The command that the server's log names."""
    words = re.findall(r"`zooid (purge --config \S+ --compact) DIR`", server.log())[-1].split()
    return [ZOOID, *words, str(scratch)]


def run(command):
    return subprocess.run(command, capture_output=True, text=True)


def refused_start(server):
    since = server.log_size()
    server.start_as_configured()
    eventually(server.ended, "the start fails")
    assert server.child.returncode == 1, server.log_tail()
    server.kill()
    return server.log(since)


@pytest.mark.parametrize("count", [1, full(3)])
def test_overwriting_one_node_never_fills_the_disk(count, folder, mount):
    with running(count, folder, mount) as servers:
        client = servers[-1].client()
        overwrite(client, 2 * VOLUME_MIB)
        client.set("/", b"last")
        restart(servers)
        for server in servers:
            assert server.read("/") == b"last"
            assert PURGED in server.log() and "damaged" not in server.log()


def test_the_files_of_java_give_way_when_the_disk_needs_the_room(folder, mount):
    with running(1, folder, mount) as [server]:
        archive = Path(server.data, "version-2", "zooid-inherited")
        archive.mkdir()
        (archive / "log.1").write_bytes(VALUE * 20 * PER_MIB)
        client = server.client()
        overwrite(client, 4)
        assert archive.exists()
        overwrite(client, VOLUME_MIB)
        assert not archive.exists() and FULL not in server.log()


def test_locks_do_not_use_up_a_disk_that_cannot_be_purged(folder, mount):
    server = Server(folder, settings={"autopurge.purgeInterval": 0})
    mount(server.data, 24)
    with server:
        client = server.client()
        client.create("/held", b"", flags=wire.EPHEMERAL)
        until_refused(lambda _: client.set("/", VALUE))
        locks = 0
        while accepted(lambda: client.create("/lock", VALUE[:3000], flags=wire.EPHEMERAL)):
            client.delete("/lock")
            locks += 1
            assert locks * 3000 < 24 * MIB
        assert locks > 100
        server.client().delete("/held")
        server.kill()
        del server.settings["autopurge.purgeInterval"]
        client = server.start().wait_ready().client()
        eventually(lambda: accepted(client.set, "/", VALUE), "a purge clears the alarm")


@pytest.mark.parametrize("count", [1, 3])
def test_growth_raises_the_alarm_and_deletes_clear_it(count, folder, mount):
    with running(count, folder, mount) as servers:
        client, nodes = servers[0].client(), []

        def is_full():
            """An earlier alarm clears by itself, when a snapshot and a purge catch up."""
            while accepted(client.create, f"/n{len(nodes)}", VALUE):
                nodes.append(f"/n{len(nodes)}")
            return len(nodes) > 20 * PER_MIB

        eventually(is_full, "the data takes a third of the volume")
        other = servers[-1].client()
        other.delete(other.create("/lock", flags=wire.EPHEMERAL))
        assert other.get("/n0") == VALUE
        restart(servers)
        client = servers[0].client()
        for path in nodes[1:]:
            client.delete(path)
        eventually(lambda: accepted(client.create, "/after", VALUE), "the alarm clears")
        for server in servers:
            assert server.read("/n0") == server.read("/after") == VALUE
            assert "damaged" not in server.log()


@pytest.mark.full
def test_pipelined_writes_do_not_outrun_the_alarm(folder, mount):
    with running(3, folder, mount, mib=128) as servers:
        creates = [(wire.CREATE, wire.create(f"/n{number}", bytes(1_000_000))) for number in range(150)]
        replies = servers[0].client().pipeline(creates, window=len(creates))
        assert {reply.code for reply in replies} == {0, QUOTA_EXCEEDED}
        assert all(server.read("/n0") for server in servers)


def test_a_mostly_full_shared_volume_keeps_its_history(folder, mount):
    volume = mount("data", 500)
    volume.fill(leave_mib=50)
    with Server(folder) as server:
        overwrite(server.client(), 20)
        assert "snapshot.0" in volume.files("snapshot") and "log.1" in volume.files("log")
        assert len(volume.files("snapshot")) <= 5
        assert not any(line in server.log() for line in (PURGED, LOW, FULL))


@pytest.mark.parametrize("setting", ["autopurge.purgeInterval=0", "autopurge.snapRetainCount=100"])
def test_explicit_retention_is_respected(setting, folder, mount):
    volume, (key, value) = mount("data", 32), setting.split("=")
    with Server(folder, settings={key: value}) as server:
        client = server.client()
        until_refused(lambda _: client.set("/", VALUE))
        assert "snapshot.0" in volume.files("snapshot") and "log.1" in volume.files("log")
        eventually(lambda: f"remove {key}" in server.log(), "the log names the setting")
        server.kill()
        del server.settings[key]
        client = server.start().wait_ready().client()
        eventually(lambda: accepted(client.set, "/", VALUE), "the alarm clears")


@pytest.mark.full
def test_other_files_raise_and_clear_the_alarm(folder, mount):
    volume = mount("data")
    with Server(folder) as server:
        client = server.client()
        volume.fill(leave_mib=2)
        eventually(lambda: FULL in server.log(), "an idle server notices")
        # An idle core reads the level only with its next write or tick.
        assert until_refused(lambda _: client.set("/", VALUE)) <= 1
        zxid = server.zxid()
        assert not any(accepted(client.set, "/", VALUE) for _ in range(20))
        assert server.zxid() == zxid and volume.files("snapshot") == ["snapshot.0"]
        volume.unfill()
        eventually(lambda: accepted(client.set, "/", VALUE), "the alarm clears")


@pytest.mark.full
def test_separate_volumes(folder, mount):
    snapshots, logs = mount("data"), mount("logs", 40)
    with Server(folder, settings={"dataLogDir": logs.path}) as server:
        client = server.client()
        overwrite(client, 80)
        assert "log.1" not in logs.files("log")
        server.kill()
        assert run([ZOOID, "purge", logs.path, snapshots.path, "--compact", folder]).returncode == 0
        client = server.start().wait_ready().client()
        snapshots.fill(leave_mib=1)
        assert until_refused(lambda _: client.set("/", VALUE)) > 20 * PER_MIB
        snapshots.unfill()
        eventually(lambda: accepted(client.set, "/", VALUE), "the alarm clears")


@pytest.mark.full
def test_the_backup_keeps_its_logs_and_stops_no_writes(folder, mount):
    """The logs stay up to the backup's own limit, which is too low on this volume to raise the alarm for long."""
    volume = mount("data", 400)
    Path(folder, "file").touch()
    with Server(folder, settings={"backup.place": f"{folder}/file/unreachable", "snapCount": 20}) as server:
        client = server.client()
        overwrite(client, 20)
        assert "log.1" in volume.files("log")
        volume.fill(leave_mib=2)
        eventually(lambda: "the backup will have a gap" in server.log(), "the backup releases its logs")
        eventually(lambda: accepted(client.set, "/", VALUE), "writes continue")


def filled_server(folder, mount, nodes):
    """Returns a stopped server whose volume is full of a log that it needs."""
    with running(1, folder, mount, mib=1000) as (server,):
        client = server.client()
        for number in range(nodes):
            client.create(f"/n{number}", VALUE)
        overwrite(client, 24)
    used = 1000 * MIB - server.volume.free()
    network.command("mount", "-o", f"remount,size={used}", server.data)
    return server


def test_a_start_on_the_reserve_frees_the_disk(folder, mount):
    with filled_server(folder, mount, 1) as server:
        eventually(lambda: "log.1" not in server.volume.files("log"), "a purge without any client")
        restart([server])
        overwrite(server.client(), 1)
        assert server.read("/n0") == VALUE and "damaged" not in server.log()


def without_reserve(server):
    (server.volume.path / "zooid.reserve").unlink(missing_ok=True)
    server.volume.fill()
    return server


def test_the_startup_error_names_a_command_that_frees_the_disk(folder, mount):
    server = without_reserve(filled_server(folder, mount, 8))
    assert "is full" in refused_start(server)
    small, scratch = mount("small", 1), mount("scratch", 3)
    assert "the data is unchanged" in run(compact_command(server, small.path)).stderr
    assert server.volume.files("log") == ["log.1"] and not os.listdir(small.path)
    done = run(compact_command(server, scratch.path))
    assert done.returncode == 0 and not os.listdir(scratch.path), done.stderr
    with server:
        overwrite(server.client(), 1)
        assert server.read("/n7") == VALUE
        assert "is in use" in run(compact_command(server, scratch.path)).stderr


@pytest.mark.full
def test_an_interrupted_compaction_blocks_the_start_and_resumes(folder, mount):
    """The tests of the crate `sim` crash it at every step."""
    server = without_reserve(filled_server(folder, mount, 8))
    refused_start(server)
    scratch = mount("scratch", 3)
    command = compact_command(server, scratch.path)
    # A directory in place of the copy's final name stops the command after the old files are gone.
    zxid = 1 + 8 + 24 * PER_MIB
    obstacle = server.volume.path / f"version-2/snapshot.{zxid:x}"
    obstacle.mkdir()
    assert "the compaction is unfinished" in run(command).stderr
    obstacle.rmdir()
    assert not server.volume.files("log")
    assert "run `zooid purge --compact DIR` again" in refused_start(server)
    assert "the same directory as before" in run(compact_command(server, folder)).stderr
    assert run(command).returncode == 0
    with server:
        assert server.read("/n7") == VALUE
