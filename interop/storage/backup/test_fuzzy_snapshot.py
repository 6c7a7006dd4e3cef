"""A snapshot of Apache ZooKeeper can contain the transaction after the last one that its digest covers."""

import struct
import subprocess
import zlib
from pathlib import Path

import pytest
from harness.expect import DEADLINE_S, eventually
from harness.server import ZOOID

from storage.disk.servers import serve, tree

from .tool import Place

OLD, NEW = 2, 3
"""The zxids that write the two values of /a."""


def logged_digest(log, zxid):
    at = 16
    for _ in range(zxid):
        at += 13 + struct.unpack_from(">i", log, at + 8)[0]
    return log[at - 13:at - 1]


def sealed(data):
    return data + struct.pack(">qi", zlib.adler32(data), 1) + b"/"


@pytest.fixture
def data(folder):
    """A data directory whose snapshot of OLD has the value of NEW. The backup `both` has the previous snapshot too."""
    server = serve("z", f"{folder}/server")
    client = server.client(timeout_ms=40_000)
    client.create("/a", b"old")
    client.set("/a", b"new")
    server.kill()
    client.drop()
    files = Path(server.data, "version-2")
    Place(f"{folder}/both").run("backup", "--data-dir", server.data)
    exact = files / f"snapshot.{NEW}"
    server.start().wait_ready()
    eventually(exact.exists, "a snapshot at startup")
    server.kill()
    log, snapshot = (files / "log.1").read_bytes(), exact.read_bytes()
    nodes = snapshot[:snapshot.rindex(struct.pack(">q", NEW) + logged_digest(log, NEW))]
    zxid = struct.pack(">q", OLD)
    (files / f"snapshot.{OLD}").write_bytes(sealed(sealed(nodes + zxid + logged_digest(log, OLD)) + zxid))
    exact.unlink()
    Place(f"{folder}/both").run("backup", "--data-dir", server.data)
    return server.data


def test_restore_into_a_directory_uses_the_previous_snapshot(data, folder):
    Place(f"{folder}/both").restore(f"{folder}/restored/data", OLD)
    assert tree(serve("z", f"{folder}/restored"))["/a"][0] == b"old"


def test_live_restore_uses_the_previous_snapshot(data, folder):
    target = serve("z", f"{folder}/target")
    Place(f"{folder}/both").run("restore", "--at", hex(OLD), "--path", "/a", "--into", f"127.0.0.1:{target.port}")
    assert tree(target)["/a"][0] == b"old"


def test_show_uses_the_previous_snapshot(data):
    command = [ZOOID, "show", f"/a@{OLD:#x}", "--data-dir", data]
    assert "old" in subprocess.check_output(command, text=True, timeout=DEADLINE_S)


def test_verify_accepts_the_snapshot(data, folder):
    assert Place(f"{folder}/both").run("backup", "verify", code=None).code == 0


def test_without_a_previous_snapshot_restore_names_the_next_point(data, folder):
    place, target = Place(f"{folder}/alone"), ("--data-dir", f"{folder}/restored/data")
    place.run("backup", "--data-dir", data)
    refusal = place.run("restore", "--at", hex(OLD), *target, code=1).err
    place.run("restore", *refusal.partition("restore the next point with")[2].split(), *target)
    assert refusal.split()[-1] == hex(NEW)
    assert tree(serve("z", f"{folder}/restored"))["/a"][0] == b"new"
