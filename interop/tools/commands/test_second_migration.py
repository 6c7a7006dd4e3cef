"""A plan towards Zooid names the access rules that an earlier run has left in the data."""

import pytest

from harness.hosts.deployment import CONFIG

pytestmark = [pytest.mark.namespaces, pytest.mark.java, pytest.mark.full]


def test_the_plan_lists_the_rules_that_apply_again(deploy):
    d = deploy(members=1)
    host = d.hosts[1]
    d.zooid("user", "add", "leaver", input="secret")
    d.zooid("reload", "--set", "maxClientCnxns=200")
    host.stop()
    host.start_java()
    d.wait_ready()
    plan = " ".join(host.zooid("migrate", "plan", host.address, "--config", CONFIG, check=False).stdout.split())
    assert "They apply again" in plan and "maxClientCnxns=200, user leaver" in plan, plan
