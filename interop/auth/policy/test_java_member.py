"""A member that is rolled back to Apache ZooKeeper gets no protected subtree."""

import subprocess

import pytest

from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually
from harness.server import ZOOID


@pytest.mark.java
def test_the_leader_refuses_java_until_the_last_rule_is_removed(folder):
    ensemble = Ensemble("zzz", folder, dict.fromkeys(["clientPort", "clientPortAddress"]))
    for member in ensemble.members:
        member.client_port_in_line = True
    with ensemble:
        java, _, leader = ensemble.members

        def zooid(*args, check=True):
            result = subprocess.run([ZOOID, *args, "-c", leader.config], capture_output=True, text=True, timeout=DEADLINE_S, check=False)
            assert not check or result.returncode == 0, result
            return " ".join(result.stdout.split())

        zooid("subtree-acl", "set", "/app", "ip:192.0.2.1:r")
        java.stop()
        java.kind = "j"
        ensemble.start(java)
        eventually(lambda: "it runs Apache ZooKeeper" in leader.log(), leader.log_tail)
        eventually(lambda: "the leader does not synchronise it" in zooid("status", check=False), "status names the cause")
        assert "`zooid subtree-acl remove`" in zooid("status", check=False)
        assert java.mode() is None
        leader.client().create("/written")

        zooid("subtree-acl", "remove", "/app")
        ensemble.wait_ready()
        assert java.client().exists("/written")
