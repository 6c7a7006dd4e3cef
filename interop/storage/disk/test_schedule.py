"""When a server with default settings takes a snapshot, and how it prepares space for its log."""

import glob
import os
import re
import subprocess

from harness import wire
from harness.expect import eventually, require, same
from harness.server import AGAINST_JAVA

from .servers import last_zxid, serve, wait_for_log

__test__ = not AGAINST_JAVA

DEFAULT_SNAP_COUNT = 100_000
LARGE = bytes(1_000_000)
TREE_MB = 16


def files(folder, kind):
    return glob.glob(os.path.join(folder, "data", "version-2", kind + ".*"))


def zxids(folder, kind):
    return sorted(int(path.rsplit(".", 1)[1], 16) for path in files(folder, kind))


def test_snapshot_waits_for_the_log_to_outgrow_the_last_one(folder):
    server = serve("z", folder, "forceSync=no")
    client = server.client()
    client.create("/a")
    for number in range(TREE_MB):
        client.create("/n%d" % number, LARGE)
    server.kill()
    since = server.log_size()
    server = serve("z", folder, "forceSync=no")
    wait_for_log(server, "snapshot written", since=since)
    before = zxids(folder, "snapshot")
    same(len(before), 2, "snapshots after the restart")

    # These take about 9 MB of log.
    client = server.client()
    replies = client.pipeline([(wire.SET, wire.set_data("/a", b"1"))] * DEFAULT_SNAP_COUNT, window=512)
    require(all(reply.code == 0 for reply in replies), "a set was refused")
    counted = last_zxid(server)
    client.set("/a", b"2")
    same(len([zxid for zxid in zxids(folder, "log") if zxid > before[-1]]), 1, "log files after the default count")

    for _ in range(2 * TREE_MB):
        client.set("/a", LARGE)
    eventually(lambda: len(zxids(folder, "snapshot")) > len(before), "a snapshot")
    first = zxids(folder, "snapshot")[len(before)]
    require(first > counted + 1, "snapshot 0x%x was taken by count, which was reached at 0x%x" % (first, counted))


def test_size_limit_does_not_count_preallocated_space(folder):
    server = serve("z", folder, "snapSizeLimitInKb=4096")
    client = server.client()
    client.create("/a")
    for _ in range(20):
        client.set("/a", b"1")
    same(len(files(folder, "log")), 1, "log files after a few small writes")
    logged = re.search(r"log_since_snapshot_bytes\t(\d+)", server.word("mntr zooid\n"))
    require(logged and 1000 < int(logged[1]) < 4000, "the log after the snapshot: %r" % logged)
    small = last_zxid(server)
    for _ in range(5):
        client.set("/a", LARGE)
    eventually(lambda: zxids(folder, "snapshot")[-1] > small, "a snapshot after 5 MB")


def test_log_space_is_allocated_ahead_only_after_some_writes(folder):
    server = serve("z", folder)
    client = server.client()
    client.create("/a")
    log, = files(folder, "log")
    require(os.stat(log).st_blocks * 512 < 48 << 10, "a new log is not sparse")
    for _ in range(100):
        client.set("/a", b"1")
    kind = subprocess.run(["stat", "-f", "-c", "%T", log], capture_output=True, text=True, check=True).stdout.strip()
    allocated = os.stat(log).st_blocks * 512
    same(allocated >= 64 << 10, kind in ("ext2/ext3", "xfs"), "zero filling on %s, with %d bytes allocated" % (kind, allocated))
    same(os.stat(log).st_size, (64 << 20) + 16, "the length of the log")
