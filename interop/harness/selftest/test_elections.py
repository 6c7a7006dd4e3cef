"""Ensembles run with the shipped settings, and tolerate only the elections that a stalled member causes."""

import re
import signal
import subprocess
from pathlib import Path
from unittest.mock import patch

import pytest

from harness import wire
from harness.ensemble import SETTINGS, Ensemble
from harness.expect import Failure, eventually
from harness.server import AGAINST_JAVA, REPO, ZOOID, Server

from .test_plugin import run

__test__ = not AGAINST_JAVA


def stall_leader(ensemble):
    """Stops the leader until it is replaced, without the harness's knowledge."""
    leader, followers = ensemble.leader(), ensemble.followers()
    leader.child.send_signal(signal.SIGSTOP)
    eventually(lambda: any(member.mode() == "leader" for member in followers), "another member leads")
    eventually(ensemble.elections.explains_outage, "a member logs the failure timeout")
    leader.child.send_signal(signal.SIGCONT)


def test_members_run_with_the_shipped_timeouts(folder):
    with Ensemble("zzz", folder) as ensemble:
        member = ensemble.leader()
        environment = Path(f"/proc/{member.child.pid}/environ").read_text().split("\0")
        variables = dict(entry.split("=", 1) for entry in environment if entry)
        report = subprocess.check_output([ZOOID, "check-config", member.config], env=variables, text=True, timeout=60)
    changed = set(re.findall(r"^  ([\w.]+)=", report, re.M))
    assert "snapCount" in changed and not changed & {"failureTimeoutMs", "fastFailover", "minSessionTimeout"}
    chart = Path(REPO, "deploy/chart/values.yaml").read_text()
    for key in ("tickTime", "initLimit", "syncLimit"):
        assert f"  {key}: {SETTINGS[key]}\n" in chart


def test_only_a_stall_excuses_a_change_of_leader(folder):
    with Ensemble("zzz", folder) as ensemble:
        term = ensemble.term()
        stall_leader(ensemble)
        term.require_same_leader()
        term, followers = ensemble.term(), ensemble.followers()
        term.leader.pause()
        eventually(lambda: any(member.mode() == "leader" for member in followers), "another member leads")
        term.leader.kill()
        with pytest.raises(Failure, match="the leader"):
            term.require_same_leader()


def test_only_a_stall_excuses_a_refused_connection(folder):
    with Ensemble("zzz", folder) as ensemble:
        member = ensemble.members[0]
        with patch.object(Server, "client", side_effect=[wire.Gone, "session"]), pytest.raises(wire.Gone):
            member.client()
        stall_leader(ensemble)
        with patch.object(Server, "client", side_effect=[wire.Gone, "session"]):
            assert member.client() == "session"


def test_a_failure_reports_unplanned_elections(folder):
    text = """
from harness.plugin import on
from harness.selftest.test_elections import stall_leader
@on("zzz")
def test_stalls(ensemble): stall_leader(ensemble); assert False
"""
    _, lines = run(folder, test_a=text)
    assert any(re.match(r"FAIL stalls\[zzz\]: \[unplanned elections: \d+\] AssertionError", line) for line in lines), lines
