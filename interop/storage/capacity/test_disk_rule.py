"""Everything reads one disk level, on ext4, XFS and btrfs, and a server without space stays up."""

import contextlib
import itertools
import mmap
import os
from pathlib import Path

import pytest
from harness import network, wire
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.plugin import full
from harness.server import Server
from harness.volumes import MIB, Image

from . import test_disk
from .test_disk import FULL, LOW, PER_MIB, VALUE, accepted, running, until_refused
from .test_memory import metric, zooid

pytestmark = [*test_disk.pytestmark, pytest.mark.root]
mount, namespaces = test_disk.mount, test_disk.namespaces

LEVEL = 'capacity_level{resource="disk"}'
PAUSED = "the log is paused"
KINDS = ["ext4", "xfs", "btrfs"]


@pytest.fixture
def image(kind, folder):
    image = Image(f"{folder}/volume", kind)
    yield image
    image.unmount()


def server_on(image, kind, folder):
    """Its two directories share the volume. On btrfs they are subvolumes."""
    data, logs = f"{image.path}/data", f"{image.path}/logs"
    for path in (data, logs):
        network.command(*(["btrfs", "subvolume", "create"] if kind == "btrfs" else ["mkdir"]), path)
    return Server(folder, settings={"dataLogDir": logs, "4lw.commands.whitelist": "*, csnp"}, data=data, admin=True)


def require_agreement(server, is_low):
    eventually(lambda: bool(metric(server, LEVEL)) == is_low, "the level")
    server.client().close()
    said = {name: "free on the disk" in zooid(name, server.connect_string)[1] for name in ("status", "doctor")}
    said["csnp"] = "low on space" in server.word("csnp")
    if is_low:
        said["snapshot"] = server.request("GET", "/commands/snapshot", Authorization="digest a:b").status == 507
    said["log"] = any(line in server.log() for line in (LOW, FULL, "disk space is low"))
    assert set(said.values()) == {is_low}, said


@pytest.mark.parametrize("kind", KINDS)
def test_the_alarm_leaves_room_for_a_snapshot(kind, image, folder):
    image.fill(leave_mib=100)
    with server_on(image, kind, folder) as server:
        require_agreement(server, is_low=False)
        client, nodes = server.client(), []

        def is_full():
            while accepted(client.create, f"/n{len(nodes)}", VALUE):
                nodes.append(f"/n{len(nodes)}")
            return len(nodes) > 36 * PER_MIB

        eventually(is_full, "the data takes over a third of the space")
        assert len(nodes) < 50 * PER_MIB
        require_agreement(server, is_low=True)
        for path in nodes[::3]:
            client.delete(path)
        eventually(lambda: accepted(client.set, "/", b""), "the alarm clears")
        assert "No space left" not in server.log()


@pytest.mark.parametrize("kind", ["ext4"])
def test_a_server_without_inodes_stays_up(kind, image, folder):
    with Server(folder, settings={"snapCount": 10}, data=f"{image.path}/data") as server:
        client = server.client()
        with contextlib.suppress(OSError):
            for number in itertools.count():
                (image.path / f"other{number}").touch()
        eventually(lambda: metric(server, LEVEL) == 2, "the member is full")
        for _ in range(30):
            server.client().close()
        assert not accepted(client.set, "/", b"")
        assert "0 inodes free" in zooid("doctor", server.connect_string)[1]
        for file in image.path.glob("other*"):
            file.unlink()
        eventually(lambda: accepted(client.set, "/", b""), "the alarm clears")


@pytest.mark.parametrize("kind", ["ext4", full("xfs"), full("btrfs")])
def test_sessions_and_deletes_do_not_fill_the_disk(kind, image, folder):
    image.fill(leave_mib=40)
    with Server(folder, settings={"autopurge.purgeInterval": 0}, data=f"{image.path}/data") as server:
        client, reader = server.client(), server.client()
        # Long names make each delete large.
        paths = [f"/{number:0100000}" for number in range(300)]
        paths = paths[: until_refused(lambda number: client.create(paths[number]))]
        # btrfs reports a few MiB that nobody can allocate.
        image.fill(leave_mib=6 if kind == "btrfs" else 2)
        client.socket.settimeout(2)
        with pytest.raises(wire.Gone):
            for path in paths:
                client.delete(path)
                server.client(timeout_s=2).close()
        eventually(lambda: server.alive() and PAUSED in server.log(), "the log pauses")
        assert reader.exists(paths[-1])
        assert "MB more on the disk" in zooid("status", server.connect_string)[1]
        image.unfill()
        reader.delete(paths[-1])
        eventually(Path(server.data, "zooid.reserve").exists, "the reserve is restored")


@pytest.mark.parametrize("role", ["follower", full("leader")])
def test_a_lone_full_member_stays_up(role, folder, mount):
    with running(3, folder, mount, mib=200) as servers:
        member, client = servers[0 if role == "follower" else 2], servers[1].client(timeout_s=5)
        member.volume.fill(leave_mib=3)
        for number in range(16 * PER_MIB):
            client.create(f"/n{number}", VALUE)
        eventually(lambda: member.alive() and PAUSED in member.log(), "the log pauses")
        eventually(lambda: member.mode() != "leader", "another member leads")
        assert "MB more on the disk" in zooid("status", ",".join(one.connect_string for one in servers))[1]
        member.volume.unfill()
        eventually(lambda: member.mode() and metric(member, LEVEL) == 0, "the member has room")
        assert member.read(f"/n{number}") == VALUE


def test_a_member_with_a_full_separate_data_directory_outlasts_an_election(folder, mount):
    volume = mount("snapshots")

    def separate(server):
        if server.sid == 1:
            server.settings = server.settings | {"dataDir": volume.path, "dataLogDir": server.data}
            (volume.path / "myid").write_text("1")

    with Ensemble("zzz", folder, setup=separate) as ensemble:
        member, *others = ensemble.members
        member.client().create("/a", VALUE)
        volume.fill(leave_mib=0)
        for other in others:
            other.kill()
        for other in others:
            ensemble.start(other)
        eventually(lambda: member.alive() and "has no room" in member.log(), "the member waits for space")
        volume.unfill()
        ensemble.wait_ready()
        assert member.read("/a") == VALUE


@pytest.mark.full
def test_preserved_data_is_removed_only_from_a_low_disk(folder, mount):
    volume = mount("data")
    copies = [volume.path / f"zooid-replaced.{number}" for number in (1, 2)]
    for copy in copies:
        (copy / "version-2").mkdir(parents=True)
        (copy / "README").write_text("a test")
    with Server(folder) as server:
        eventually(lambda: scrub_passes(server), "the server has run for ten seconds")
        assert all(copy.exists() for copy in copies)
        volume.fill(leave_mib=6)
        eventually(lambda: [copy.exists() for copy in copies] == [False, True], "the older copy is removed")


def scrub_passes(server):
    lines = server.word("mntr zooid\n").splitlines()
    return sum(float(line.split()[1]) for line in lines if "scrub_passes" in line)


@pytest.mark.full
@pytest.mark.parametrize("kind", KINDS)
def test_scrubbing_finds_damage_to_the_newest_transaction(kind, image, folder):
    with Server(folder, data=f"{image.path}/data") as server:
        client = server.client()
        for number in range(20):
            client.create(f"/n{number}", b"value-%d" % number + bytes(1000))
        with open(f"{server.data}/version-2/log.1", "rb") as log:
            assert b"value-19" in log.read(MIB), "the page cache holds the intact transaction"
        with image.device.open("r+b") as file, mmap.mmap(file.fileno(), 0) as device:
            while (offset := device.find(b"value-19")) >= 0:
                os.pwrite(file.fileno(), b"VALUE", offset)
        eventually(lambda: list(Path(server.data).glob("zooid-damaged*")), "the damage is repaired")
