"""Runs the commands of the task guides on default settings, and checks their output and their effect."""

import functools
import re
import socket
import time
from unittest.mock import patch

import pytest
from harness import wire
from harness.expect import eventually
from harness.hosts.packaged import APPLICATION, MEMBERS
from harness.hosts.writer import PARENT, SessionWriter

pytestmark = pytest.mark.namespaces

NUMBER = r"\d+"
AMOUNT = r"(?<![\d.])\d+(?:\.\d+)?(?: ?[kKMG]?i?B|[kKMG%])?(?![\d.])"
"""A number with its unit, but no part of an IP address."""
CLIENT_PORT = r"(?<=:)\d{5}"
QUOTA_EXCEEDED = -125
LARGE = bytes(500_000)
REQUIRE_LOGIN = "echo secret | zooid passwd billing && zooid reload --set sessionRequireClientSASLAuth=true"
LOGIN = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "billing", "password": "secret"}}


def application(host="zk2", timeout_ms=40_000):
    with patch("socket.create_connection", functools.partial(socket.create_connection, source_address=(APPLICATION, 0))):
        return wire.Session(2181, host=host, timeout_ms=timeout_ms)


def require_refused(write):
    with pytest.raises(wire.Refused) as refusal:
        write()
    assert refusal.value.code == QUOTA_EXCEEDED


def require_login_enforced():
    for host in MEMBERS:
        with pytest.raises((wire.Refused, wire.Gone)):
            application(host).get("/")


def verify(site, writer, hosts=MEMBERS, **login):
    writer.wait_for_progress()
    writer.stop()
    for host in hosts:
        writer.verify(site.kazoo(host, **login), host)
    writer.client.retry(writer.client.delete, PARENT, recursive=True)


def require_data(site, path, data, **login):
    for host in MEMBERS:
        client = site.kazoo(host, **login)
        client.sync(path)
        assert client.get(path)[0] == data, host


def test_deploy_and_manage_tls(site):
    for host in MEMBERS:
        site.run("systemctl start zooid", host)
    with site.guide("guides/deploy") as guide:
        guide.run("systemctl restart")
        site.install("zk2")
        site.install("zk3")
        guide.run("status", poll=True)
        guide.run("create")
    site.run("zooid ls / --server zk1:2281 --tls-ca /etc/zooid/ca.pem --cert /etc/zooid/member.pem", "zk1")

    def reloads(host):
        return sum("reloaded the TLS certificates" in line and "peers=members" in line for line in site.log(host).splitlines())

    def distribute():
        before = {host: reloads(host) for host in MEMBERS}
        guide.run("scp")
        eventually(lambda: all(reloads(host) > before[host] for host in MEMBERS), "the members reload their certificates")

    with site.guide("guides/tls") as guide:
        for _ in range(4):
            distribute()
    site.run("systemctl restart zooid", "zk1")
    site.wait_healthy()
    check = "zooid tls check zk2:2281 --tls-ca prod/tls/ca.pem --cert prod/{}/app.pem"
    assert [site.shell(check.format(name)).returncode for name in ("tls", "tls.old")] == [0, 1]


def change_the_members(site):
    writer = SessionWriter(site.kazoo())
    site.run("systemctl start zooid", "zk4")
    with site.guide("guides/members") as guide:
        guide.run("member list", varies="leader|voter", poll=True)
        site.kill("zk2")
        site.join("zk5", guide.run("member replace"))
        eventually(lambda: "zk2" not in site.run("zooid member list"), "zk2 leaves the list")
        site.wait_healthy()
        guide.run("status", poll=True)
    verify(site, writer, ["zk1", "zk3", "zk5"])


def test_change_the_members(site):
    site.deploy()
    change_the_members(site)


def replace_a_disk(site, **login):
    writer = SessionWriter(site.kazoo(**login))
    with site.guide("guides/replace-disk", "Replace a disk") as guide:
        guide.run("systemctl stop")
        site.replace_disk("zk2")
        guide.run("status", poll=True)
    verify(site, writer, **login)


def test_replace_a_disk(site):
    site.deploy()
    site.run(REQUIRE_LOGIN)
    replace_a_disk(site, **LOGIN)
    require_login_enforced()


def test_reset_a_foreign_member(site):
    site.run("systemctl start zooid && zooid create /app foreign", "zk2")
    site.run("zooid init zk1 zk2 zk3 --name prod && zooid context use prod")
    site.install("zk1")
    site.install("zk3")
    site.kazoo("zk1").create("/app", b"own")
    site.install("zk2")
    eventually(lambda: "FOREIGN" in site.status(), "zk2 is foreign")
    with site.guide("guides/replace-disk", "Reset a member") as guide:
        guide.run("systemctl start")
    site.wait_healthy()
    require_data(site, "/app", b"own")


def recover_the_quorum(site):
    site.kill("zk2", "zk3")
    with site.guide("guides/quorum-loss") as guide:
        guide.run("status", code=2, poll=True)
        guide.run("status", code=1, poll=True)
        site.kill("zk2")
        guide.run("status", code=1, poll=True)
        for host in ("zk2", "zk3"):
            site.reinstall(host)
        guide.run("systemctl restart")
        site.wait_for_voters("zk1", "zk2")
        site.join("zk3", site.run("zooid member add zk3"))
        guide.run("status", poll=True)
    assert "standalone" not in site.run("zooid reload")


def test_quorum_is_lost(site):
    site.deploy()
    site.run(f"zooid create /app kept --server zk1 && {REQUIRE_LOGIN}")
    recover_the_quorum(site)
    require_data(site, "/app", b"kept", **LOGIN)
    require_login_enforced()


def test_quorum_is_lost_with_standalone_mode_enabled(site):
    """That is the default, which a zoo.cfg that was written for three members has no reason to change."""
    site.deploy()
    site.run("zooid create /app kept --server zk1")
    site.run("sed -i /standaloneEnabled/d /etc/zooid/zoo.cfg", "zk1")
    recover_the_quorum(site)
    require_data(site, "/app", b"kept")


def test_move_the_users_out_of_the_overrides(site):
    site.deploy()
    site.run(REQUIRE_LOGIN)
    output = site.run("zooid reload")
    assert "sasl.passwordFile=/etc/zooid/" in output and "Warnings" not in output
    unset = "zooid reload --unset sasl.passwordFile"
    assert "removes" not in site.run(f"{unset} --dry-run"), "the policy has the user"
    for host in MEMBERS:
        site.run("cp /var/lib/zooid/zooid.users $(sed -n s/^sasl.passwordFile=//p /etc/zooid/zoo.cfg)", host)
    assert "removes" not in site.run(unset)
    site.kazoo(**LOGIN).create("/app")


def test_find_and_limit_a_client(site):
    def catch_up():
        for witness in witnesses:
            witness.sync("/")

    site.deploy()
    witnesses, faulty = [site.kazoo(host) for host in MEMBERS], application()
    for path in ("/app", "/app/jobs", "/config"):
        faulty.create(path)
    faulty.create("/lock", flags=wire.EPHEMERAL)
    for _ in range(200):
        witnesses[1].get("/config")
    for number in range(20):
        faulty.create(f"/app/jobs/{number}", LARGE)
    with site.guide("guides/overload") as guide:
        screen = guide.run("top", varies=AMOUNT)
        assert not [line for line in screen.splitlines() if line.endswith((APPLICATION, "/app/jobs")) and " 0 B" in line]
        guide.run("--rate", varies=r"\d+ s")
        catch_up()
        guide.run("limit list")
        assert "rules that throttle or block clients: 1" in site.status()
        began = time.monotonic()
        for _ in range(70):
            faulty.get("/config")
        assert time.monotonic() - began > 0.5

        guide.run("session list", varies=AMOUNT)
        guide.run("session close")
        catch_up()
        assert not witnesses[0].exists("/lock")

        faulty = application()
        guide.run("--block")
        catch_up()
        pytest.raises(wire.Gone, faulty.get, "/config")
        for host in MEMBERS:
            pytest.raises(wire.Gone, application, host)
        assert "only an administrator" in site.shell(f"zooid limit rm ip:{APPLICATION} --server zk1").stdout

        guide.run("setquota")
        catch_up()
        assert "hard quotas that are not enforced" in site.status()
        guide.run("set quotas")
    catch_up()
    require_refused(lambda: application().create("/app/more", b"x"))
    assert site.run("zooid cli setquota -N 9 /config") == "" and "quotas" not in site.status()


def test_find_out_why_a_session_ended(site):
    site.deploy()
    silent = application(timeout_ms=4000)
    silent.auth("digest", "billing:secret")
    with site.guide("guides/expired-session") as guide:
        guide.run("session list", varies=CLIENT_PORT, poll=True)
        guide.run("session show", varies=rf"{CLIENT_PORT}|\d\.\d s")


def test_memory_is_full(site):
    site.deploy(memory_mib=128)
    client = application()
    client.create("/app")
    client.create("/app/queue")
    require_refused(lambda: [client.create(f"/app/queue/{number}", LARGE) for number in range(300)])
    with site.guide("guides/capacity", "Memory is full") as guide:
        guide.run("status", code=1, poll=True)
        guide.run("du", varies=AMOUNT)
        guide.run("status", poll=True)
    application().create("/app/more", LARGE)


def test_the_disk_is_full(site):
    site.deploy(disk_mib=64)
    for host in MEMBERS:
        site.disks[host].fill(leave_mib=3)
        site.run("mv /var/lib/zooid/filler /var/lib/zooid/export.tar", host)
    with site.guide("guides/capacity", "The disk is full") as guide:
        guide.run("status", code=1, poll=True)
        require_refused(lambda: application().create("/app"))
        assert guide.run("du", varies=AMOUNT).split()[1::2] == ["export.tar"]
    for host in MEMBERS:
        site.run("rm /var/lib/zooid/export.tar", host)
    eventually(lambda: "disk alarm" not in site.status(), "the alarm clears")
    client = application("zk1")
    client.create("/app")
    for _ in range(8):
        client.set("/app", LARGE)

    site.run("systemctl stop zooid && rm /var/lib/zooid/zooid.reserve", "zk1")
    site.disks["zk1"].fill()
    site.shell("systemctl start zooid", "zk1")
    eventually(lambda: "--compact" in site.log("zk1"), lambda: f"the start fails: {site.log('zk1')}")
    with site.guide("guides/capacity", "Start a server whose disk is full") as guide:
        guide.run("purge", varies=r"snapshot\.\w+ \(\d+")
        guide.run("systemctl start")
    require_data(site, "/app", LARGE)


def test_change_settings_and_restart(site):
    site.deploy()
    # Each client's other server is the restarted member, which makes the result of the rebalance certain.
    clients = [site.kazoo(host, "zk1", randomize_hosts=False) for host in ["zk2", "zk3"] * 3]
    writer = SessionWriter(clients[0])
    with site.guide("guides/maintenance") as guide:
        guide.run("restart")
        site.wait_healthy()
        # A stall may have made zk2 the leader already.
        site.run("zooid transfer-leader 3")
        site.wait_healthy()
        guide.run("transfer-leader", varies=r"\d+ ms|epoch \d+")
        site.wait_healthy()
        guide.run("rebalance", varies=NUMBER)
    verify(site, writer)


def back_up_and_restore(site):
    client = site.kazoo("zk1")
    client.create("/app", b"one")
    client.create("/app/task", b"1")
    with site.guide("guides/backup") as guide:
        guide.run("zoo.cfg", varies=AMOUNT)
        guide.run("verify", varies=NUMBER)
    client.delete("/app", recursive=True)
    client.stop()
    with site.guide("guides/restore") as guide:
        guide.run("--dry-run")
        guide.run("--path")
        require_data(site, "/app/task", b"1")
        site.run("zooid set /app/task later")
        site.kill("zk2")
        site.equip("zk2")
        site.run("echo 2 > /var/lib/zooid/myid", "zk2")
        guide.run("zooid restore", varies=NUMBER)
        guide.run("status", poll=True)
    require_data(site, "/app/task", b"1")


def test_back_up_and_restore(site):
    site.deploy()
    back_up_and_restore(site)


@pytest.mark.full
def test_repair_a_grown_ensemble(site):
    """The guides hold with TLS when no host is an original one, and no zoo.cfg has the current members."""

    def configurations(*hosts):
        return {host: site.run("grep -r '' /etc/zooid --include='zoo.cfg*'", host) for host in hosts}

    site.grow()
    before = configurations("zk1")
    assert "old3:2888" in before["zk1"]
    for host in MEMBERS:
        site.run("! setpriv --reuid zooid --regid zooid --clear-groups test -w /etc/zooid/zoo.cfg", host)

    writer = SessionWriter(site.kazoo())
    with site.guide("guides/replace-disk", "Reset a member") as guide:
        report = guide.run("zooid reset")
        guide.run("systemctl start")
    assert re.findall(r"server\.\d=(\w+)", report) == list(MEMBERS)
    site.wait_healthy()
    verify(site, writer)

    back_up_and_restore(site)
    site.wait_for_voters(*MEMBERS)
    replace_a_disk(site)
    recover_the_quorum(site)
    require_data(site, "/app/task", b"1")
    # The guide's server IDs were not reused after the recovery.
    writer = SessionWriter(site.kazoo())
    [server_id] = re.findall(r"(?m)^\D*(\d+)\s.*zk2", site.run("zooid member list"))
    site.kill("zk2")
    site.join("zk5", site.run(f"zooid member replace {server_id} zk5"))
    eventually(lambda: "zk2" not in site.run("zooid member list"), "zk2 leaves the list")
    site.wait_healthy()
    verify(site, writer, ["zk1", "zk3", "zk5"])
    assert configurations("zk1") == before


def test_find_and_revert_a_change(site):
    site.deploy()
    client = site.kazoo("zk1")
    client.create("/app/config", b"color=green", makepath=True)
    client.delete("/app/config")
    with site.guide("guides/history") as guide:
        guide.run("log", poll=True)
        guide.run("undo")
        require_data(site, "/app/config", b"color=green")
        guide.run("--deleted", poll=True)
        guide.run("undo /app")
    require_data(site, "/app/config", b"color=green")
