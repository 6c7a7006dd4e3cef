"""When empty members found an ensemble, with the configuration of `zooid init` and with the default."""

import json

import pytest

from harness.expect import eventually
from harness.hosts.packaged import MEMBERS

pytestmark = pytest.mark.namespaces


def start_emptied(site, *hosts):
    for host in hosts:
        site.equip(host)
        site.run(f"echo {host[-1]} > /var/lib/zooid/myid && systemctl start zooid", host)


def deploy_with_the_default(site):
    site.deploy("--tls")
    for host in MEMBERS:
        site.run("grep -v ^db.autocreate /etc/zooid/zoo.cfg > zoo.cfg && cat zoo.cfg > /etc/zooid/zoo.cfg", host)


def wait_for_refusal(site):
    # A member logs this after the time in which it would otherwise have waited for an absent voter.
    eventually(lambda: "founds no ensemble without server.3" in site.log("zk1"), lambda: site.log("zk1"))
    assert "`initialize`" in site.status()


def test_a_majority_of_emptied_members_founds_nothing(site):
    deploy_with_the_default(site)
    site.run("zooid create /app kept --context prod --server zk3")
    site.kill(*MEMBERS)
    site.run("rm journal", "zk1")
    start_emptied(site, "zk1", "zk2")
    wait_for_refusal(site)
    assert site.shell("zooid lock --wait 5s /lock true").returncode != 0
    site.run("systemctl start zooid", "zk3")
    site.wait_healthy()
    assert site.run("zooid get /app --context prod --server zk1") == "kept\n"


@pytest.mark.full
def test_the_file_initialize_lets_a_majority_found(site):
    deploy_with_the_default(site)
    site.kill(*MEMBERS)
    start_emptied(site, "zk1", "zk2")
    wait_for_refusal(site)
    for host in ("zk1", "zk2"):
        site.run("touch /var/lib/zooid/initialize && systemctl restart zooid", host)
    eventually(lambda: "2 of 3 voters up" in site.status(), site.status)


@pytest.mark.full
def test_the_members_of_init_found_only_once(site):
    site.deploy("--tls")
    site.kill(*MEMBERS)
    start_emptied(site, *MEMBERS)
    assert site.shell("zooid lock --wait 5s /lock true").returncode != 0
    assert "votes only for a member that has data" in site.log("zk1")


@pytest.mark.parametrize("options", [pytest.param("", marks=pytest.mark.full), "--tls"], ids=["plain", "tls"])
def test_an_emptied_founder_that_lists_only_itself_joins_the_others(site, options):
    site.run(f"zooid init zk1 --name prod {options} && zooid context use prod")
    site.install("zk1")
    for count in (1, 2):
        site.wait_for_voters(*MEMBERS[:count])
        site.join(MEMBERS[count], site.run(f"zooid member add {MEMBERS[count]}"))
    site.wait_for_voters(*MEMBERS)
    site.run("zooid create /app kept")

    def doctor(host):
        checks = json.loads(site.shell("zooid doctor -c /etc/zooid/zoo.cfg --json", host).stdout)["checks"]
        return [check["outcome"] for check in checks if "could found a second ensemble" in json.dumps(check)]

    assert doctor("zk1") == []
    site.run("echo db.autocreate=all-voters >> /etc/zooid/zoo.cfg", "zk1")
    assert (doctor("zk1"), doctor("zk2")) == (["note"], [])
    site.kill("zk1")
    eventually(lambda: "2 of 3 voters up" in site.status(), site.status)
    start_emptied(site, "zk1")
    assert site.run("zooid cli -waitforconnection -c /etc/zooid/zoo.cfg get /app", "zk1").endswith("kept\n")
    site.wait_healthy()
