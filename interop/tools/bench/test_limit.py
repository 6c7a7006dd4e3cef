"""The minimal server is a fair limit only if a majority has logged every write that it answers."""

import socket
import subprocess
from pathlib import Path

import pytest

from harness import wire
from harness.expect import eventually, free_ports
from harness.server import INTEROP_OUT


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


# Some file systems refuse direct I/O, so only the benchmark uses it.
@pytest.mark.parametrize("design, replicas", [("", 1), ("", 3), ("--hand-back", 3), ("--finish", 3), ("--finish --wait", 3), ("--finish --overlap", 3)])
def test_a_reply_follows_the_logs_of_a_majority(folder, design, replicas):
    ports = free_ports(replicas)
    with subprocess.Popen([f"{INTEROP_OUT}/bench/limit", "--buffered", *design.split(), folder, *map(str, ports)]) as server:
        try:
            eventually(lambda: all(map(is_listening, ports)), "all replicas listen")
            for port in ports:
                value = b"sent to %d" % port
                wire.Client(port).set("/a", value)
                copies = sum(value in log.read_bytes() for log in Path(folder).glob("limit-log.*"))
                assert copies > replicas // 2
        finally:
            server.kill()
