"""The log thread writes directly where it can, and its other work never makes a read wait for the disk."""

import os
import re
import select
import time
from pathlib import Path

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import AGAINST_JAVA

from .servers import exit_code, launch
from .test_disk_errors import LOG, SHIM, fail_disk, has_direct_writes, launch_with_shim, trigger

__test__ = not AGAINST_JAVA

# Three times the silence after which a member is suspected.
STALL_S = 1.5


def direct_flags(server):
    """The sync flags of each descriptor that bypasses the page cache."""
    for info in Path(f"/proc/{server.child.pid}/fdinfo").iterdir():
        try:
            flags = int(info.read_text().split("flags:")[1].split()[0], 8)
        except FileNotFoundError:
            continue
        if flags & os.O_DIRECT:
            yield flags & os.O_SYNC


@pytest.mark.parametrize("lacks, settings", [
    ("", []), ("direct-open", []), ("small-blocks", []),
    ("", ["directLogWrites=false"]), ("", ["forceSync=no"]), ("", ["preAllocSize=0"])])
def test_direct_writes_and_their_fallback(folder, lacks, settings):
    server = launch(folder, *settings, wrap=("env", "LD_PRELOAD=" + SHIM, "LACKS=" + lacks)).wait_ready()
    client = server.client()
    client.create("/a")
    for number in range(100):
        client.set("/a", b"%d" % number)
    is_direct = has_direct_writes(folder) and not lacks and not settings
    assert list(direct_flags(server)) == ([os.O_DSYNC] if is_direct else [])
    warnings = int(has_direct_writes(folder) and bool(lacks))
    eventually(lambda: server.log().count("direct log writes are unavailable") == warnings, server.log)
    server.kill()
    server = launch(folder).wait_ready()
    assert server.read("/a") == b"99"
    server.kill()


def test_a_batch_in_the_page_cache_needs_fdatasync(folder):
    """A direct write of its last block would not make the others durable."""
    server = launch_with_shim(folder).wait_ready()
    client = server.client()
    client.create("/a")
    fail_disk(folder, "fdatasync", LOG)
    with pytest.raises((wire.Gone, OSError)):
        client.set("/a", bytes(300_000))
    assert exit_code(server) == 1
    assert "cannot sync" in server.log()


def test_the_log_thread_replies_only_to_small_writes(folder):
    def replying_threads(size):
        senders.write_text("")
        client.set("/a", bytes(size))
        names = senders.read_text().splitlines()
        assert names
        return names

    senders = Path(folder, "senders")
    server = launch(folder, wrap=("env", "LD_PRELOAD=" + SHIM, f"SENDERS={senders}")).wait_ready()
    client = server.client()
    client.create("/a")
    # A worker replies if it still runs the core or the connection when the sync ends.
    eventually(lambda: "log" in replying_threads(100), "the log thread replies")
    for _ in range(20):
        assert "log" not in replying_threads(200_000)
    server.kill()


def check_stall(servers):
    writer, readers = servers[0].client(), [server.client() for server in servers]
    writer.create("/a")
    # The log threads answer these, and so have polled the cores and the readers' connections.
    for reader in readers * 10:
        reader.set("/a", b"old")
    for server in servers:
        fail_disk(server.folder, "stall", LOG)
    writer.send(wire.SET, wire.set_data("/a", b"new"))
    end = time.monotonic() + STALL_S
    while time.monotonic() < end:
        for reader in readers:
            reader.ping()
            assert reader.get("/a") == b"old"
        assert not select.select([writer.socket], [], [], 0.01)[0], "a reply or a disconnect without a sync"
    for server in servers:
        os.remove(trigger(server.folder))
    assert writer.receive().code == 0


def test_a_stalled_disk_delays_only_writes(folder):
    server = launch_with_shim(folder).wait_ready()
    check_stall([server])
    eventually(lambda: re.search(r"slow transaction log fsync .* file=/\S+/log\.1$", server.log(), re.MULTILINE), server.log)
    server.kill()


def test_stalled_disks_do_not_stop_an_ensemble(folder):
    def with_shim(member):
        member.environment = {"LD_PRELOAD": SHIM, "FAILING": trigger(member.folder)}

    with Ensemble("zzz", folder, setup=with_shim) as ensemble:
        term = ensemble.term()
        check_stall(ensemble.members)
        term.require_same_leader()


def test_an_idle_server_does_not_spin(folder):
    def cpu_s():
        fields = Path(f"/proc/{server.child.pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")

    server = launch(folder).wait_ready()
    client = server.client()
    client.create("/a")
    before, window_s = cpu_s(), 1
    time.sleep(window_s)
    assert cpu_s() - before < window_s / 10
    server.kill()
