"""A verdict uses what the members observed after a timeout or a pause, not before it."""

import socket
import subprocess
import time

import pytest

from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import ZOOID

from quorum.availability.scenario import PRODUCTION

PAUSE_S = 1.5


@pytest.mark.parametrize("voters", [3, 5])
def test_a_member_that_has_just_frozen_is_not_up(folder, voters):
    with Ensemble("z" * voters, folder, PRODUCTION) as ensemble:
        servers = ",".join(member.connect_string for member in ensemble.members)

        def status():
            return subprocess.run([ZOOID, "status", servers], capture_output=True, text=True, timeout=120, check=False).stdout

        eventually(lambda: status().startswith("Healthy"), "the ensemble is healthy")
        frozen = ensemble.followers()[0]
        frozen.pause()
        try:
            text = status()
        finally:
            frozen.resume()
        assert text.startswith(f"Degraded: {voters - 1} of {voters} voters up"), text


def test_a_resumed_leader_does_not_confirm_a_follower_that_died_meanwhile(folder):
    # The surviving follower keeps its leader, so only the dead one differs from the state before the pause.
    with Ensemble("zzz", folder, PRODUCTION | {"fastFailover": "false"}, admin=True) as ensemble:
        leader, (dead, _) = ensemble.leader(), ensemble.followers()
        eventually(lambda: leader.request("GET", "/stopz").status == 200, "the leader may stop")
        leader.pause()
        try:
            dead.kill()
            word, http = leader.connect(), socket.create_connection((leader.host, leader.admin_port), leader.word_timeout_s)
            word.sendall(b"mntr")
            http.sendall(b"GET /stopz HTTP/1.0\r\nHost: localhost\r\n\r\n")
            time.sleep(PAUSE_S)
        finally:
            leader.resume()
        with word, http:
            metrics, verdict = (it.makefile().read() for it in (word, http))
        assert "zk_synced_followers\t1\n" in metrics, metrics
        assert verdict.split()[1] == "503", verdict
