"""Commands that judge an ensemble agree with `zooid status`."""

import json

from harness.ensemble import Ensemble
from harness.expect import require, same
from harness.plugin import zooid_only

from .test_limits import says, zooid


@zooid_only
def test_a_member_that_restarts_standalone_is_no_voter(folder):
    def setup(member):
        member.client_port_in_line = True

    with Ensemble("zzz", folder, setup=setup) as ensemble:
        first, _, stray = ensemble.members
        stray.kill()
        ensemble.wait_ready()
        stray.wipe()
        stray.start().wait_ready()
        addresses = ensemble.connect_string
        says(zooid("status", addresses).stdout, "split brain")
        plan = zooid("migrate", "plan", addresses, "--to", "java").stdout
        says(plan, "split brain")
        require(f"server.1 ({stray.host}:{stray.port})" not in plan and "any single member" not in plan, plan)
        listed = json.loads(zooid("member", "list", "--json", "--config", first.config).stdout)
        same([one["state"] for one in listed], ["up", "up", "degraded"], listed)
