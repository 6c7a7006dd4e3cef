"""Hosts that return after the ensemble has replaced them."""

import re
import shutil

import pytest

from harness.expect import eventually
from harness.hosts.deployment import CONFIG
from harness.hosts.profile import PLAIN, REFERENCE, TLS_AND_SASL, Profile
from harness.plugin import full

from .test_addresses import install_on_debian
from .test_members import invite, wait_for_voters
from .test_waiting import reason_of

pytestmark = pytest.mark.namespaces

SASL = Profile("sasl", tls=False, quorum_sasl=True)


def knows(host, name):
    """Whether a host has stored or logged a membership with this host name."""
    files = [*host.conf.glob("zoo.cfg*"), *host.data.glob("zoo*.*")]
    return any(f"={name}:".encode() in file.read_bytes() for file in files if file.is_file()) or f"={name}:" in host.log()


def require_removed(host):
    """Checks that the host itself reports its removal, and that `zooid status` for its address does not blame its credentials."""
    eventually(lambda: host.alive() and reason_of(host) == "removed", host.log_tail)
    status = " ".join(host.request("status", check=False).stdout.split())
    assert "was removed from the membership" in status and not re.search("certificate|password", status), status
    assert host.mode() is None


def replace_while_down(d, old):
    old.stop()
    d.wait_ready()
    d.hosts[4].join(invite(d, "replace", old.sid, "zk4"))
    wait_for_voters(d, {1, 2, 3, 4} - {old.sid})


@pytest.mark.parametrize("profile", [REFERENCE, full(TLS_AND_SASL), full(SASL), full(PLAIN)], ids=str)
def test_the_old_quorum_serves_no_second_tree_after_a_recovery(machines, profile):
    d = machines(5, profile)
    survivor, *lost = d.install(3)
    for host in survivor, *lost:
        host.start()
    d.wait_ready()
    survivor.request("create", "/app")
    survivor.stop()
    d.wait_ready()
    lost[0].request("create", "/abandoned")
    for host in lost:
        host.kill()
    survivor.zooid("recover", "-c", CONFIG, "--lost", "2,3", "--alone", "--yes")
    survivor.start()
    survivor.wait_ready()
    for host in d.hosts[4], d.hosts[5]:
        host.join(invite(d, "add", host.name))
        line = f"server.{host.sid}={host.name}:2888:3888:participant"
        eventually(lambda: line in survivor.request("get", "/zookeeper/config", check=False).stdout, line)
    survivor.request("create", "/lock")

    offsets = {host: host.log_size() for host in lost}
    for host in lost:
        host.start()
    for host in lost:
        eventually(lambda: host.alive() and (knows(host, "zk5") or host.mode()), host.log_tail)
    for host in lost:
        assert "LEADING: established" not in host.log(offsets[host]), f"{host.name} leads"
    for host in lost:
        if profile.tls:
            require_removed(host)
        else:
            # Without certificates, a server outside the membership may follow, as in Apache ZooKeeper.
            eventually(lambda: "exists" in host.request("create", "/lock", check=False).stderr, host.log_tail)
            assert host.mode() == "follower" and "abandoned" not in host.request("ls", "/").stdout


@pytest.mark.parametrize("survivor_id", [full(1), 3])
def test_an_old_quorum_that_serves_stands_down_for_a_survivor_on_debian(machines, survivor_id):
    d = machines(3)
    members = install_on_debian(d, 3)
    survivor = d.hosts[survivor_id]
    lost = [host for host in members if host is not survivor]
    for host in members:
        host.start()
    d.wait_ready()
    survivor.request("create", "/app")
    for host in members:
        host.kill()
    survivor.zooid("recover", "-c", CONFIG, "--lost", ",".join(str(host.sid) for host in lost), "--alone", "--yes")
    for host in lost:
        host.start()
    d.wait_ready()
    survivor.start()
    for host in lost:
        eventually(lambda: reason_of(host) == "removed", host.log_tail)
    assert [host.mode() for host in (survivor, *lost)] == ["leader", None, None]


@pytest.mark.full
@pytest.mark.parametrize("profile", [REFERENCE, TLS_AND_SASL, SASL], ids=str)
def test_a_host_that_was_replaced_while_down_learns_of_its_removal(deploy, profile):
    d = deploy(spares=1, profile=profile)
    old = d.followers()[0]
    replace_while_down(d, old)
    since = old.log_size()
    old.start()
    eventually(lambda: old.alive() and knows(old, "zk4"), old.log_tail)
    if profile.tls:
        require_removed(old)
        assert "refuses our certificate" not in old.log(since)
    else:
        old.wait_ready()
        assert re.search(r"was removed|not in the membership", old.request("status", check=False).stdout)
    old.stop()


def use_another_ca(d, host):
    """The host still trusts the members, so only they can refuse the connection."""
    d.zooid("tls", "init", "--dir", d.folder / "other", "--member", host.name)
    host.configure({"ssl.quorum.keyStore.location": shutil.copy(d.folder / f"other/{host.name}.pem", d.folder)})


def use_another_password(d, host):
    host.install("jaas.conf", re.sub(r'password=".*"', 'password="wrong"', (host.conf / "jaas.conf").read_text()))


@pytest.mark.full
@pytest.mark.parametrize(
    "profile, spoil", [(REFERENCE, use_another_ca), (TLS_AND_SASL, use_another_password), (SASL, use_another_password)],
    ids=["certificate", "tls_and_password", "password"],
)
def test_a_host_without_the_credentials_of_the_quorum_learns_nothing(deploy, profile, spoil):
    d = deploy(spares=1, profile=profile)
    old = d.hosts[3]
    replace_while_down(d, old)
    valid = shutil.copytree(old.conf, d.folder / "valid")
    spoil(d, old)
    since = old.log_size()
    old.start()
    # A member logs this only after several attempts to reach its peers.
    eventually(lambda: old.alive() and "does not serve reason=" in old.log(since), old.log_tail)
    assert (knows(old, "zk4"), reason_of(old)) == (False, "unreachable")

    old.stop()
    shutil.copytree(valid, old.conf, dirs_exist_ok=True)
    old.start()
    eventually(lambda: old.alive() and knows(old, "zk4"), old.log_tail)
    old.stop()
