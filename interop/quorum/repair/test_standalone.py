"""A standalone server refuses damaged data, changes nothing, and names commands that work."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.plugin import full
from harness.server import Server

from .cluster import advice, count, fill, follow, separate_logs, zooid
from .faults import FAULTS


def write_and_stop(server):
    with server:
        fill(server, "/app", 300)
        server.stop()


def checksums(server):
    return subprocess.check_output(["cksum", *sorted(Path(server.folder).glob("*/version-2/*"))], text=True)


def refusal(server):
    """Returns the log of a start that fails."""
    before, since = checksums(server), server.log_size()
    server.start()
    eventually(lambda: server.ended() or "Mode: " in server.word("srvr"), server.log_tail)
    assert server.stop() == 1
    assert checksums(server) == before
    return server.log(since)


@pytest.mark.parametrize("fault", ["zeroed_sector", full("short_log"), full("missing_log"), full("middle_entry")])
def test_damaged_log_is_truncated_only_on_request(folder, fault):
    server = Server(folder, "z")
    write_and_stop(server)
    FAULTS[fault].apply(server)
    message = refusal(server)
    assert zooid(*advice(lambda: message, "verify"), on=server).returncode == 1
    follow(server, advice(lambda: message, "truncate"))
    with server:
        assert count(server, "/app") < 300


def test_server_starts_once_its_log_volume_is_mounted(folder):
    server = Server(folder, "z")
    separate_logs(server)
    write_and_stop(server)
    mount_point = server.settings["dataLogDir"]
    volume = mount_point.rename(Path(folder, "volume"))
    mount_point.mkdir()
    assert "dataLogDir" in refusal(server)
    mount_point.rename(Path(folder, "hidden"))
    volume.rename(mount_point)
    with server:
        assert count(server, "/app") == 300


@pytest.mark.parametrize("origin", ["standalone", "one_member"])
def test_no_database_is_founded_beside_a_nested_one(folder, origin):
    server = Server(folder, "z", sid=1)
    members = [server] if origin == "one_member" else []
    server.settings |= {"standaloneEnabled": str(not members).lower(), "initLimit": 10, "syncLimit": 5}
    fill(server.start(members).wait_ready(), "/app", 5)
    server.stop()
    # Another chart mounts the same volume one level higher.
    nested = Path(folder, "volume/data")
    nested.parent.mkdir()
    Path(server.data).rename(nested)
    shutil.copy(nested / "myid", nested.parent)
    server.data = str(nested.parent)

    since = server.log_size()
    server.start(members)
    eventually(lambda: server.ended() or "Mode: " in server.word("srvr"), server.log_tail)
    assert server.stop() == 1
    assert not list(nested.parent.glob("version-2/*"))
    (server.data,) = re.findall(r"set dataDir=(\S+)", server.log(since))
    assert count(server.start(members).wait_ready(), "/app") == 5
