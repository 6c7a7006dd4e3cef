"""`--join --no-start` needs no preparation of a host with the Debian package."""

import pytest

from harness.hosts.packaged import MEMBERS

pytestmark = [pytest.mark.namespaces, pytest.mark.full]


def test_join_beside_the_packages_server_and_on_a_new_disk(site):
    def join(change):
        assert "systemctl restart zooid" in site.run(site.run(f"zooid member {change}").splitlines()[-1] + " --no-start", "zk4")
        site.run("systemctl restart zooid", "zk4")
        site.wait_for_voters(*MEMBERS, "zk4")
        site.wait_healthy()

    site.deploy("--tls")
    site.run("systemctl start zooid", "zk4")
    join("add zk4")
    site.run("systemctl stop zooid", "zk4")
    site.replace_disk("zk4")
    join("replace 4")
