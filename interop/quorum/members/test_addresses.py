"""A server acts as a member only on the host that its `server.N` line names."""

import json
import shutil

import pytest

from harness import network
from harness.expect import eventually, same
from harness.hosts.deployment import CONFIG
from harness.hosts.profile import PLAIN, REFERENCE
from harness.plugin import full

from .test_members import grow, invite, states

pytestmark = pytest.mark.namespaces

NAT_SETTING = "quorumListenOnAllIPs"
CANNOT_BIND = 14
"""The exit code of Apache ZooKeeper for that failure."""


def copy_machine(source, target):
    shutil.copytree(source.conf, target.conf, dirs_exist_ok=True)
    shutil.copytree(source.data, target.data, dirs_exist_ok=True)


def refusal(host, code=CANNOT_BIND):
    """Returns the log of a start that fails. The host's member must not run elsewhere, or the server could wait instead."""
    since = host.log_size() if host.starts else 0
    host.start()
    eventually(lambda: host.ended() or host.mode(), host.log_tail)
    same(host.mode(), None, f"the role of {host.name}")
    same(host.stop(), code, f"the exit code after {host.log_tail()}")
    return host.log(since)


def install_on_debian(d, count, resolves_peers=True):
    """Installs an ensemble on hosts that resolve their own names to 127.0.1.1, and returns the members."""
    members = d.install(count)
    for host in d.hosts.values():
        host.resolve_own_name_to_loopback(resolves_peers)
    for host in members:
        assert NAT_SETTING not in (host.conf / "zoo.cfg").read_text()
    return members


@pytest.mark.parametrize("profile", [REFERENCE, full(PLAIN)], ids=str)
def test_a_clone_at_another_address_exits(deploy, profile):
    d = deploy(spares=1, profile=profile)
    original, clone = d.hosts[3], d.hosts[4]
    original.stop()
    copy_machine(original, clone)
    assert f"{NAT_SETTING}=true" in refusal(clone)
    original.start()
    d.wait_ready()


@pytest.mark.full
def test_a_retired_host_exits_once_its_name_has_moved(deploy):
    d = deploy(spares=1)
    retired, successor = d.hosts[3], d.hosts[4]
    retired.stop()
    copy_machine(retired, successor)
    retired.rename("retired")
    successor.rename("zk3")
    successor.start()
    d.wait_ready()
    successor.stop()
    assert f"{NAT_SETTING}=true" in refusal(retired)
    successor.start()
    d.wait_ready()


@pytest.mark.full
def test_a_moved_member_exits_on_its_old_host(deploy):
    d = deploy(spares=1)
    old, new = d.hosts[3], d.hosts[4]
    old.stop()
    d.wait_ready()
    command = invite(d, "replace", 3, "zk4", "--keep-data")
    copy_machine(old, new)
    new.join(command)
    d.wait_ready()
    new.stop()
    # The first start learns the membership. A service manager then restarts the server.
    for _ in range(2):
        assert "server.3=zk4:" in refusal(old, code=1)

    # The same holds if the data directory, with the new membership, is a volume that returns to the old host.
    old.wipe()
    shutil.copytree(new.data, old.data, dirs_exist_ok=True)
    assert "cannot listen on zk4:3888" in refusal(old)
    new.start()
    d.wait_ready()
    same(states(d), {1: "up", 2: "up", 3: "up"})


@pytest.mark.full
def test_members_serve_behind_nat(machines):
    d = machines(3)
    members = d.install(3, options=["--behind-nat"])
    for host in members:
        # The host translates the address of its name, which none of its interfaces has.
        host.network.set_address(private := network.address(100 + host.sid))
        host.network.run("nft", "-f", "-", text=f"""table ip nat {{
            chain in {{ type nat hook prerouting priority -100; ip daddr {host.ip} dnat to {private}; }}
            chain out {{ type nat hook postrouting priority 100; oifname eth0 snat to {host.ip}; }}
        }}""")
        host.network.run("ip", "route", "add", host.ip, "dev", "lo")
        host.network.run("ip", "neighbour", "add", "proxy", host.ip, "dev", "eth0")
        host.network.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward && echo 0 > /proc/sys/net/ipv4/neigh/eth0/proxy_delay")
    d.start(members)
    assert not doctors_advice(members[0])


def doctors_advice(host):
    checks = json.loads(host.zooid("doctor", "-c", CONFIG, "--json", check=False).stdout)["checks"]
    return [text for check in checks if NAT_SETTING in (text := json.dumps(check))]


@pytest.mark.full
def test_doctor_advises_removing_the_nat_setting_where_the_name_is_local(deploy):
    host = deploy().hosts[1]
    assert not doctors_advice(host)
    host.configure({NAT_SETTING: "true"})
    (advice,) = doctors_advice(host)
    assert "remove" in advice.lower()


def test_debian_hosts_form_an_ensemble(machines):
    d = machines(3)
    d.start(install_on_debian(d, 3))
    d.change_leader()


@pytest.mark.full
def test_a_debian_host_grows_to_three_members(machines):
    d = machines(3)
    d.start(install_on_debian(d, 1))
    grow(d, 2, 3)
    for host in d.running():
        assert NAT_SETTING not in (host.conf / "zoo.cfg").read_text()
        host.stop()
        host.start()
        d.wait_ready()


@pytest.mark.full
def test_debian_hosts_resolve_their_peers_after_the_start(machines):
    d = machines(3)
    members = install_on_debian(d, 3, resolves_peers=False)
    for host in members:
        host.start()
    for host in members:
        eventually(lambda: host.alive() and "does not serve reason=" in host.log(), host.log_tail)
    for host in members:
        host.resolve_own_name_to_loopback()
    d.start([])
    d.change_leader()
