"""Members whose `dataDir` has little or no room for the leader's snapshot or a repair, or is stalled."""

import contextlib
import os
import random
import re
import signal
import subprocess
import time

import pytest
from harness import network
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.plugin import full
from harness.server import AGAINST_JAVA, INTEROP_OUT, ZOOID, Server
from harness.volumes import MIB, Volume

pytestmark = [pytest.mark.namespaces, pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper exits on a full disk")]

VALUE = random.Random(1).randbytes(MIB // 4)
MAX_TREE_BYTES = {"spooled": 32 * MIB, "in memory": 0}


@pytest.fixture(scope="module", autouse=True)
def namespaces():
    network.prepare()


def grow(ensemble, mib, value=VALUE):
    client = ensemble.leader().client()
    for n in range(mib * MIB // len(value)):
        client.create(f"/n{mib}-{n}", value)


@contextlib.contextmanager
def small_follower(folder, mode, properties=()):
    """Yields an ensemble with a 4 MiB tree, and a follower with three snapshots of it on a 64 MiB `volume`."""
    settings = {"forceSnapshotSync": "true", "maxTreeBytes": MAX_TREE_BYTES[mode]}
    ensemble = Ensemble("zzz", folder, settings, properties=properties)
    follower = ensemble.members[0]
    follower.settings |= {"dataLogDir": os.path.join(follower.folder, "log"), "snapCount": 20}
    follower.volume = Volume(follower.data, 64)
    with contextlib.ExitStack() as stack:
        stack.callback(follower.volume.unmount)
        stack.enter_context(ensemble)
        grow(ensemble, 4)
        client = follower.client()

        def has_three_snapshots():
            client.set("/", b"")
            return sum(file.stat().st_size > 4 * MIB for file in follower.volume.path.glob("*/snapshot.*")) >= 3

        eventually(has_three_snapshots, "three snapshots")
        yield ensemble, follower


def missing_megabytes(ensemble, purpose):
    def reported():
        status = subprocess.run([ZOOID, "status", "--server", ensemble.connect_string], capture_output=True, text=True)
        return re.search(rf"needs (\d+) MB more on the disk of dataDir to {purpose}", " ".join(status.stdout.split()))

    return int(eventually(lambda: ensemble.members[0].alive() and reported(), "status names the missing space")[1])


@pytest.mark.parametrize("mode", [full("spooled"), "in memory"])
def test_a_transfer_makes_room(mode, folder):
    with small_follower(folder, mode) as (ensemble, follower):
        follower.stop()
        grow(ensemble, 18)
        ensemble.start(follower)
        eventually(lambda: follower.alive() and follower.mode(), "the follower serves")
        assert follower.read("/n18-0") == VALUE


@pytest.mark.parametrize("mode", ["spooled", full("in memory")])
def test_a_member_without_room_stays_up_and_says_what_it_needs(mode, folder):
    with small_follower(folder, mode) as (ensemble, follower):
        follower.stop()
        grow(ensemble, 8)
        ensemble.start(follower)
        ensemble.wait_ready()
        follower.stop()
        follower.volume.fill(leave_mib=6)
        ensemble.start(follower)
        missing = missing_megabytes(ensemble, "synchronise")
        assert 22 <= missing <= 25 and "missing_bytes" in follower.log()
        assert follower.stop() == 0
        ensemble.start(follower)
        filler = follower.volume.path / "filler"
        os.truncate(filler, max(0, filler.stat().st_size - missing_megabytes(ensemble, "synchronise") * 1_000_000))
        ensemble.wait_ready()
        assert follower.read("/n8-0") == VALUE
        for _ in range(3):
            follower.client().set("/n8-0", VALUE)


@pytest.mark.full
def test_a_compressible_tree_may_exceed_the_volume(folder):
    with small_follower(folder, "spooled", ["-Dzookeeper.snapshot.compression.method=snappy"]) as (ensemble, follower):
        follower.stop()
        grow(ensemble, 18, bytes(len(VALUE)))
        follower.volume.fill(leave_mib=6)
        ensemble.start(follower)
        eventually(lambda: follower.alive() and follower.mode(), "the follower serves")
        assert "spooling" in follower.log()


@pytest.mark.full
def test_a_repair_without_room_says_what_it_needs(folder):
    with small_follower(folder, "in memory") as (ensemble, follower):
        follower.pause()
        for file in follower.volume.path.glob("*/snapshot.*"):
            file.unlink()
        follower.volume.fill(leave_mib=1)
        follower.resume()
        assert 18 <= missing_megabytes(ensemble, "repair") <= 21
        follower.volume.unfill()
        eventually(lambda: "missing_bytes" not in follower.word("srvr zooid"), "the repair succeeds")
        assert follower.volume.files("snapshot")


@pytest.mark.slow
def test_a_stalled_data_dir_delays_no_write(folder):
    usr = f"{INTEROP_OUT}/capacity/root/usr"
    libraries = {"LD_LIBRARY_PATH": f"{usr}/lib/{os.uname().machine}-linux-gnu"}
    server = Server(folder, settings={"dataLogDir": os.path.join(folder, "log")})
    server.environment["TOKIO_WORKER_THREADS"] = "2"
    export = os.path.join(folder, "export")
    for path in (export, server.data):
        os.makedirs(path)
    with contextlib.ExitStack() as stack:
        daemon = stack.enter_context(subprocess.Popen([f"{usr}/bin/bindfs", "-f", export, server.data], env=libraries))
        stack.callback(network.command, "umount", "--lazy", server.data)
        eventually(lambda: os.path.ismount(server.data), "bindfs mounts")
        client = stack.enter_context(server).client(timeout_s=2)
        stack.callback(daemon.send_signal, signal.SIGCONT)
        daemon.send_signal(signal.SIGSTOP)
        for word in (b"mntr", b"dirs", b"srvr zooid") * 2:
            stack.enter_context(server.connect()).sendall(word)
        end = time.monotonic() + 3
        while time.monotonic() < end:
            client.set("/", b"1")
