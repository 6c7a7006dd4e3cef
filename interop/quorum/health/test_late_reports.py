"""A verdict uses what the members observed after the command's own timeout, not before it."""

import subprocess

from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import ZOOID

from quorum.availability.scenario import PRODUCTION


def test_a_member_that_has_just_frozen_is_not_up(folder):
    with Ensemble("zzz", folder, PRODUCTION) as ensemble:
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
        assert text.startswith("Degraded"), text
