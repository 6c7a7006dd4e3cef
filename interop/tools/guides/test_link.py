"""The link guide works between two TLS ensembles that have different CAs and administrators."""

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest
from kazoo.security import make_acl

from harness.expect import DEADLINE_S, eventually
from harness.hosts.deployment import CONF, DATA
from harness.process import wait_for_message
from harness.server import REPO

pytestmark = pytest.mark.namespaces


def commands(text):
    return [shlex.split(line) for line in re.findall(r"^ *zooid (link .*--from-context.*)", text, re.M)]


def test_switchover_and_back_with_contexts(deploy):
    def replicate(run, switch, source, target):
        link = d.spawn(*run)
        d.zooid("create", "-p", f"/app/{source}", "--context", source)
        eventually(lambda: link.poll() is not None or " runs " in d.zooid("link", "status", "--context", target, check=False).stdout, "a link")
        assert link.poll() is None, link.communicate()
        printed = d.zooid(*switch).stdout
        assert link.wait(DEADLINE_S) == 0
        d.zooid("set", f"/app/{source}", "1", "--context", target)
        assert d.zooid("set", f"/app/{source}", "2", "--context", source, check=False).returncode == 1
        return commands(printed)

    d = deploy(spares=1, secure=True, login=("app", "secret"))
    d.zooid("reload", "--set", "sessionRequireClientSASLAuth=true")
    certificate = "--tls-ca", d.dir / "tls/ca.pem", "--cert", d.dir / "tls/app.pem"
    assert "--sasl USER" in d.zooid("ls", "/", "--server", d.hosts[1].address, *certificate, check=False).stderr
    standby = d.hosts[4]
    d.zooid("init", standby.name, "--name", "standby", "--tls", "--config-dir", CONF, "--data-dir", DATA)
    shutil.copytree(d.folder / "standby" / standby.name, standby.folder, dirs_exist_ok=True)
    standby.start()
    eventually(lambda: d.zooid("ls", "/", "--context", "standby", check=False).returncode == 0, "the standby serves")
    d.zooid("create", "/app")
    assert "/app" in d.zooid("changes", "--from", "2h", "--no-follow").stdout
    run, switch = commands(Path(REPO, "docs/guides/link.md").read_text().replace(" prod ", " ensemble ").replace(" --dry-run", ""))
    switch, run = replicate(run, switch, "ensemble", "standby")
    replicate(run, switch, "standby", "ensemble")
    standby.kill()


@pytest.mark.java
def test_an_administrators_link_protects_its_state_and_can_return_to_java(deploy):
    d = deploy(members=1, spares=1)
    target = d.hosts[2]
    d.zooid("init", target.name, "--name", "standby", "--config-dir", CONF, "--data-dir", DATA)
    shutil.copytree(d.folder / "standby" / target.name, target.folder, dirs_exist_ok=True)
    target.start()
    target.wait_ready()
    anonymous = d.kazoo([target])
    # As release 0.1.1 has left it.
    anonymous.ensure_path("/zooid/links/copy/lock")
    d.zooid("cli", "--context", "standby", "setAcl", "/zooid/links/copy", "ip:192.0.2.1:cdrwa,world:anyone:r")
    d.zooid("create", "/app")
    run = ["link", "run", "--name", "copy", "--map", "/app", "--from-context", "ensemble", "--context", "standby"]
    link = d.spawn(*run)
    eventually(lambda: anonymous.exists("/app") and anonymous.exists("/zooid/links/copy/source"), "the link runs")
    for path in "copy", "copy/lock", "copy/source":
        assert [entry.acl_list for entry in anonymous.get_acls(f"/zooid/links/{path}")[0]] == [["READ"]], path
    anonymous.create("/zooid/links/another")
    anonymous.stop()

    def plan():
        return d.zooid("migrate", "plan", "--to", "java", "--context", "standby", check=False)

    d.zooid("create", "/second")
    login = ["--auth", "digest:link:secret", "--trust", "world:anyone"]
    second = d.spawn("link", "run", "--name", "second", "--map", "/second", *run[-4:], *login)
    eventually(lambda: "second" in d.zooid("ls", "/", "--context", "standby").stdout, "a link that also logs in runs")
    second.terminate()
    blocked = plan()
    assert "/zooid/links/second" in blocked.stdout
    assert blocked.returncode and "--trust" in blocked.stdout
    link.terminate()
    link.wait(DEADLINE_S)
    link = d.spawn(*run, "--trust", "world:anyone")
    d.zooid("create", "/app/before")
    eventually(lambda: "before" in d.zooid("ls", "/app", "--context", "standby").stdout, "the link runs again")
    standby = d.spawn(*run)
    wait_for_message(standby, "waiting as a standby")
    standby.terminate()
    allowed = plan().stdout
    assert "--trust" not in allowed and "stalls" in allowed and "no change stream" in " ".join(allowed.split())
    target.stop()
    target.start_java()
    target.wait_ready()
    d.zooid("create", "/app/after")
    eventually(lambda: "after" in d.zooid("ls", "/app", "--context", "standby").stdout, "the link continues on Java")

    # An instance has stopped before its checkpoint. The replayed create finds a later ACL, which it may not change.
    link.terminate()
    link.wait(DEADLINE_S)
    source, anonymous, later = d.kazoo([d.hosts[1]]), d.kazoo([target]), [make_acl("world", "anyone", read=True, write=True)]
    source.create("/app/replayed")
    source.set_acls("/app/replayed", later)
    anonymous.create("/app/replayed", acl=later)
    state = json.loads(anonymous.get("/zooid/links/copy")[0])
    anonymous.set("/zooid/links/copy", json.dumps(state | {"until": source.last_zxid}).encode())
    source.create("/app/last")
    link = d.spawn(*run)
    wait_for_message(link, "no permission to replay an ACL")
    eventually(lambda: anonymous.exists("/app/last"), "the link continues")
    anonymous.stop()
    # This link has never seen Zooid, so waiting would not help.
    source.ensure_path("/denied/child")
    denied = d.zooid("link", "run", "--name", "denied", "--map", "/denied", *run[-4:], "--acl", "world:anyone:r", check=False)
    assert denied.returncode == 1 and "/denied/child" in denied.stderr
    d.zooid("link", "promote", "--name", "copy", "--force", "--context", "standby")
    assert link.wait(DEADLINE_S) == 0
    target.kill()
