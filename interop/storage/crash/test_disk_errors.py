"""A disk that reports an error to a serving server: no client gets an answer after it, and the process ends."""

import json
import os
import signal
import subprocess

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, require, same
from harness.server import AGAINST_JAVA, INTEROP_OUT, ZOOID
from storage.disk.servers import contains, wait_for_log

from .servers import exit_code, launch, signal_server

__test__ = not AGAINST_JAVA

SHIM = os.path.join(INTEROP_OUT, "crash", "failing.so")
CLIENTS = 4
# Requests of each client that are under way when the disk fails.
UNDER_WAY = 20
LOG, SNAPSHOT = "version-2/log.", "zooid-unfinished.snapshot"


def trigger(folder):
    return os.path.join(folder, "failing")


def launch_with_shim(folder, *lines):
    """Starts a server whose disk `fail_disk` can break."""
    return launch(folder, *lines, wrap=("env", "LD_PRELOAD=" + SHIM, "FAILING=" + trigger(folder)))


def fail_disk(folder, op, part):
    with open(trigger(folder) + ".new", "w") as file:
        file.write("%s %s" % (op, part))
    os.rename(trigger(folder) + ".new", trigger(folder))


def repair_disk(folder):
    """Returns the calls that the broken disk received."""
    os.remove(trigger(folder))
    with open(trigger(folder) + ".calls") as file:
        calls = file.read().split()
    os.remove(trigger(folder) + ".calls")
    return calls


def the_log_fails(folder, op, *expected, is_direct=False):
    server = launch_with_shim(folder, *([] if is_direct else ["directLogWrites=false"]))
    server.wait_ready()
    clients = [wire.Client(server.port) for _ in range(CLIENTS)]
    for at, client in enumerate(clients):
        client.create("/v%d" % at, b"0")
        client.create("/e%d" % at, b"e", flags=wire.EPHEMERAL)
        client.set("/v%d" % at, b"1")
    # Nothing is under way: what is sent from here on cannot become durable.
    fail_disk(folder, op, LOG)
    for at, client in enumerate(clients):
        try:
            for number in range(2, 2 + UNDER_WAY):
                client.send(wire.SET, wire.set_data("/v%d" % at, b"%d" % number))
        except (wire.Gone, OSError):
            # The server is gone already.
            pass
    for client in clients:
        try:
            reply = client.receive()
            raise AssertionError("answered with %d behind the failure of the disk" % reply.code)
        except (wire.Gone, OSError):
            pass
    code = exit_code(server)
    same(code, 1, "exit code")
    contains(server.log(), *expected, "Input/output error", os.path.join(folder, "data", LOG),
             "without acknowledging further writes")
    same(repair_disk(folder), ["fails"], "what the log asked of the disk, which is never asked again")

    server = launch_with_shim(folder)
    server.wait_ready()
    for at, client in enumerate(clients):
        again = wire.Client(server.port, session=(client.id, client.password))
        same(again.id, client.id, "a session")
        same(again.get("/e%d" % at), b"e", "an ephemeral node")
        require(1 <= int(again.get("/v%d" % at)) < 2 + UNDER_WAY, "an acknowledged set is lost")
        again.set("/v%d" % at, b"done")
    same(signal_server(server, signal.SIGKILL), -signal.SIGKILL, "exit code")


def test_failed_fsync(folder):
    the_log_fails(folder, "sync", "cannot sync")


def test_failed_write(folder):
    the_log_fails(folder, "write", "cannot write to")


def test_torn_write(folder):
    the_log_fails(folder, "torn", "cannot write to")


@pytest.mark.parametrize("op", ["sync", "write", "torn"])
def test_failed_direct_write(folder, op):
    """A direct write is the sync."""
    is_sync = op == "sync" or has_direct_writes(folder)
    the_log_fails(folder, op, "cannot sync" if is_sync else "cannot write to", is_direct=True)


def has_direct_writes(folder):
    ext4, xfs = "ef53", "58465342"
    return subprocess.check_output(["stat", "--file-system", "--printf=%t", folder], text=True) in (ext4, xfs)


def test_failed_fsync_of_a_new_log(folder):
    """The log rolls, and the first sync of the next file fails."""
    the_log_fails_at_the_roll(folder, "zooid-unfinished.log")


def the_log_fails_at_the_roll(folder, part):
    server = launch_with_shim(folder, "snapCount=4", "preAllocSize=64")
    server.wait_ready()
    client = wire.Client(server.port)
    client.create("/a", b"0")
    fail_disk(folder, "sync", part)
    acked = 0
    try:
        for number in range(1, 100):
            client.set("/a", b"%d" % number)
            acked = number
    except (wire.Gone, OSError):
        pass
    same(exit_code(server), 1, "exit code")
    contains(server.log(), "cannot sync", part, "Input/output error")
    same(repair_disk(folder), ["fails"], "what the log asked of the disk")
    server = launch_with_shim(folder)
    server.wait_ready()
    require(int(wire.Client(server.port).get("/a")) in (acked, acked + 1), "not the acknowledged state")
    signal_server(server, signal.SIGKILL)


def test_failed_fsync_of_a_snapshot(folder):
    """The log goes on: it reaches back to the snapshot before."""
    server = launch_with_shim(folder, "snapCount=10", "preAllocSize=64")
    server.wait_ready()
    client = wire.Client(server.port)
    client.create("/a", b"0")
    fail_disk(folder, "sync", SNAPSHOT)
    for number in range(1, 40):
        client.set("/a", b"%d" % number)
    eventually(lambda: "cannot write a snapshot" in server.log(), "a word about the snapshot")
    contains(server.log(), "cannot sync", SNAPSHOT, "Input/output error")
    client.set("/a", b"last")
    names = os.listdir(os.path.join(folder, "data", "version-2"))
    same([name for name in names if name.startswith("snapshot.")], ["snapshot.0"], "snapshots")
    signal_server(server, signal.SIGKILL)
    require("fails" in repair_disk(folder), "nothing failed")
    server = launch_with_shim(folder)
    server.wait_ready()
    same(wire.Client(server.port).get("/a"), b"last", "the last acknowledged set")
    signal_server(server, signal.SIGKILL)


def test_file_system_without_locks_and_directory_syncs(folder):
    """As shared folders are: Java runs there."""
    wrap = ("env", "LD_PRELOAD=" + SHIM, "LACKS=directory-sync locks")
    for value in (b"1", b"2"):
        server = launch(folder, wrap=wrap)
        server.wait_ready()
        wait_for_log(server, "cannot sync a directory", "has no locks")
        client = wire.Client(server.port)
        client.create("/a" + value.decode(), value)
        same(client.get("/a1"), b"1", "a node of the first run")
        same(signal_server(server, signal.SIGKILL), -signal.SIGKILL, "exit code")


def test_change_stream_is_complete_despite_a_stalled_disk(folder):
    """A member applies what the others have committed, but can read old changes only up to its last sync."""
    def with_shim(member):
        member.environment = {"LD_PRELOAD": SHIM, "FAILING": trigger(member.folder)}

    with Ensemble("zzz", folder, setup=with_shim, admin=True) as ensemble:
        leader, stalled = ensemble.leader(), ensemble.followers()[0]
        client = leader.client()
        client.create("/synced")
        ensemble.wait_in_sync()
        fail_disk(stalled.folder, "stall", LOG)
        client.create("/not-synced")
        eventually(lambda: stalled.zxid() == leader.zxid(), "the member applies the commit")
        servers = f"127.0.0.1:{stalled.admin_port},127.0.0.1:{leader.admin_port}"
        done = subprocess.run([ZOOID, "changes", "--json", "--no-follow", "--from", "0x0", "--server", servers],
                              check=True, capture_output=True, text=True, timeout=DEADLINE_S)
        paths = [json.loads(line)["path"] for line in done.stdout.splitlines()]
        same([path for path in paths if "synced" in path], ["/synced", "/not-synced"], "the changes")
        require("has not synced" in done.stderr, f"no reason in {done.stderr!r}")
