"""A server that is reconfigured again and again."""

import re
import subprocess

import pytest

from harness.expect import DEADLINE_S, note
from harness.server import ZOOID, Server


@pytest.mark.full
def test_server_accepts_any_number_of_configurations(folder):
    """`-s` shows the memory that each one takes."""
    def resident_kib(server):
        with open(f"/proc/{server.child.pid}/status") as status:
            return int(re.search(r"VmRSS:\s+(\d+)", status.read())[1])

    with Server(folder, "z") as server:
        sizes = []
        for number in range(1200):
            command = [ZOOID, "reload", "--config", server.config, "--set", f"maxClientCnxns={1000 + number}"]
            done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=DEADLINE_S)
            assert done.returncode == 0, (number, done)
            sizes.append(resident_kib(server))
        assert "maxClientCnxns=2199" in server.word("conf")
        server.client().create("/served")
        note(f"{(sizes[-1] - sizes[199]) / 1000:.1f} KiB per configuration")
