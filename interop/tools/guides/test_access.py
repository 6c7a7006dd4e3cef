"""The access guide separates two applications with one file, on an ensemble and on its standby, through a switchover."""

import os

import pytest
from harness import manual, wire
from harness.expect import eventually
from harness.hosts.packaged import MEMBERS, PROGRAMS
from kazoo.exceptions import NoAuthError

from .examples import Job
from .test_guides import CLIENT_PORT, application, require_login_enforced

pytestmark = pytest.mark.namespaces

PAGE = "docs/guides/access.md"
STANDBY = "zk4"


def tenant(site, name, *hosts, password="secret"):
    return site.kazoo(*hosts, sasl_options={"mechanism": "DIGEST-MD5", "username": name, "password": password})


def require_separated(site, host):
    billing, search = tenant(site, "billing", host), tenant(site, "search", host)
    billing.sync("/")
    assert billing.get("/billing/key")[0] == b"secret"
    assert billing.get("/search")[0] == search.get("/search")[0] == b"index"
    pytest.raises(NoAuthError, search.get, "/billing/key")
    pytest.raises(NoAuthError, billing.set, "/search", b"")
    pytest.raises(NoAuthError, search.create, "/third")
    billing.stop()
    search.stop()


def switch_to_a_standby(site, guide, request):
    site.run(f"zooid init {STANDBY} --name standby")
    for step in manual.steps("docs/guides/deploy.md"):
        if step.host or step.command.startswith("scp"):
            site.run(step.command.replace("prod/", "standby/").replace("zk1", STANDBY), step.host and STANDBY)
    eventually(lambda: site.shell("zooid ls / --context standby").returncode == 0, "the standby serves")
    guide.run("user add billing", input="secret\n")
    guide.run("user add search", input="secret\n")
    guide.run("--export")

    (run,) = manual.steps(PAGE, "sh")
    link = Job(run.command, None, {"HOME": str(site.home), "PATH": f"{PROGRAMS}:{os.environ['PATH']}"}, site.home / "link.log")
    request.addfinalizer(link.kill)
    eventually(lambda: not link.is_running() or " runs " in site.shell("zooid link status --context standby").stdout, link.__str__)
    assert link.is_running(), link.output()
    require_separated(site, STANDBY)
    site.run(run.command.replace("link run", "link switch").partition(" --map")[0])
    link.wait()
    require_separated(site, STANDBY)
    for name in "billing", "search":
        tenant(site, name, STANDBY).create(f"/{name}/after")
    pytest.raises(NoAuthError, site.kazoo(STANDBY).get, "/billing/key")


def test_secure_an_open_ensemble(site, request):
    site.deploy()
    site.run("rm -r .config prod")
    (file,) = (step.output for step in manual.steps(PAGE) if step.command == "cat acls.txt")
    (site.home / "acls.txt").write_text(file)
    with site.guide("guides/access") as guide:
        guide.run("user add billing", input="secret\n")
        guide.run("user add search", input="secret\n")
        billing, search, anonymous = tenant(site, "billing"), tenant(site, "search"), application()
        billing.create("/billing", b"hello")
        billing.create("/billing/key", b"secret")
        search.create("/search", b"index")
        site.run("echo secret > billing.password")
        eventually(lambda: "world-writable" in site.shell("zooid doctor").stdout, "doctor names the open nodes")
        anonymous.create("/lock", flags=wire.EPHEMERAL)
        guide.run("apply")
        anonymous.get("/billing")
        guide.run("denials", varies=rf"\d+ s ago|{CLIENT_PORT}")
        guide.run("sed")
        assert site.shell("zooid subtree-acl apply acls.txt").returncode == 1
        guide.run("zooid get", code=1)
        guide.run("check", code=1)
        for host in MEMBERS:
            require_separated(site, host)
        assert "world-writable" not in site.shell("zooid doctor").stdout
        guide.run("reload", code=1, varies=CLIENT_PORT)
        anonymous.close()
        guide.run("reload")
        billing.stop()
        switch_to_a_standby(site, guide, request)
        guide.run("--keep-old", input="new\n")
        guide.run("user list", poll=True)
        guide.run("--discard-old")
    billing = tenant(site, "billing", password="new")
    assert billing.get("/billing/key")[0] == b"secret"
    require_login_enforced()
    for _ in range(200):
        billing.get("/billing/key")
    eventually(lambda: "/billing/key" in site.run("zooid top --once"), "an administrator sees the rankings")
