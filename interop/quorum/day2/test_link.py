"""The link guide works between two TLS ensembles that have different CAs and administrators."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from harness.expect import DEADLINE_S, eventually
from harness.server import REPO

from .deployment import CONF, DATA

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
