"""This build opens the files in testdata/zooid-VERSION, and everything stored in them still takes effect."""

import json
import os
import shutil
import socket
import subprocess
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from harness import wire
from harness.access_rules import public_password
from harness.expect import DEADLINE_S, eventually, require, same
from harness.process import kill_all
from harness.server import REPO, ZOOID, Server
from storage.backup.tool import newest_checkpoint

# The files contain this path and fixed ports.
pytestmark = [pytest.mark.namespaces, pytest.mark.usefixtures("bridge")]
ROOT = Path("/dev/shm/zooid")
RELEASES = ["0.1.1", "0.1.2", "0.1.3", "0.1.4"]
since_0_1_2 = pytest.mark.parametrize("files", RELEASES[1:], indirect=True)
since_0_1_3 = pytest.mark.parametrize("files", RELEASES[2:], indirect=True)
since_0_1_4 = pytest.mark.parametrize("files", RELEASES[3:], indirect=True)

RULES = {"ip:127.0.0.7": "block", "digest:batch": "rate=100", "quotas": "enforce"}
NO_AUTH, QUOTA_EXCEEDED = -102, -125


@pytest.fixture(autouse=True, params=RELEASES)
def files(request):
    shutil.copytree(Path(REPO, f"testdata/zooid-{request.param}"), ROOT)
    # Git does not keep these modes.
    for private in [*ROOT.glob("*.token"), *ROOT.glob("*.key"), *ROOT.rglob("*.users")]:
        private.chmod(0o600)
    yield
    kill_all()
    shutil.rmtree(ROOT)


def execute(command, password="secret"):
    return subprocess.run([ZOOID, *command.split()], cwd=ROOT, env=os.environ | {"ZOOID_PASSWORD": password},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_S)


def zooid(command):
    done = execute(command)
    same(done.returncode, 0, f"{command}: {done.stdout}{done.stderr}")
    return done.stdout


def refused(command, reason):
    done = execute(command)
    require(done.returncode != 0 and reason in done.stdout + done.stderr, f"no {reason!r} in {done}")


def start(name, number=1):
    return Server(str(ROOT / name), "z", ports=(2180 + number, 2880 + number, 3880 + number, 0)).start_as_configured()


def refusal(call, *arguments):
    with pytest.raises(wire.Refused) as raised:
        call(*arguments)
    return raised.value.code


def current_export():
    """The release's export, with the two markers of format 2."""
    return (ROOT / "app.json").read_text().replace('"path":', '"format":2,"path":', 1) + '{"end":true}\n'


def check_tree(server):
    """The nodes, the quota, the limit rules and the credentials."""
    at = f"--server {server.connect_string}"
    alice = f"{at} --admin-file alice.token"
    same(zooid(f"cli {alice} export /app"), current_export())

    same({rule["subject"]: rule["rule"] for rule in json.loads(zooid(f"limit list --json {alice}"))}, RULES)
    with patch("socket.create_connection", partial(socket.create_connection, source_address=("127.0.0.7", 0))):
        with pytest.raises(wire.Gone):
            server.client()
    client = server.client()
    same(client.children("/"), ["app", "zookeeper"])
    same(refusal(client.get, "/app/private"), NO_AUTH)
    same(refusal(client.create, "/app/queue/excess"), QUOTA_EXCEEDED)
    client.close()

    same({one["name"] for one in json.loads(zooid(f"admin list --json {alice}"))} - {"local"}, {"alice", "carol"})
    same(zooid(f"get /app/private {at} --admin-file carol.token"), "invoice\n")
    refused(f"get /app/private {at} --admin-file bob.token", "administrator")


def check_settings(server):
    """The overrides and the users, which a backup of 0.1.1 does not include."""
    client = server.client(timeout_ms=600_000)
    same(client.timeout_ms, 50_000)
    client.close()
    for mechanism in ("digest-md5", "scram-sha-256"):
        login = f"--server {server.connect_string} --sasl billing --sasl-mechanism {mechanism}"
        same(zooid(f"get /app/private {login}"), "invoice\n")


def test_standalone_server():
    server = start("standalone").wait_ready()
    check_tree(server)
    check_settings(server)
    eventually(lambda: "maxSessionTimeout=50000 (policy)" in zooid("reload --dry-run --config standalone/zoo.cfg"), "the overrides join the policy")


def test_record_detects_lost_writes():
    zooid("verify --config standalone/zoo.cfg")
    os.truncate(ROOT / "standalone/data/version-2/log.1", 4096)
    refused("verify --config standalone/zoo.cfg", "had synced up to")


def test_interrupted_compaction_finishes():
    refused("serve --config compacting/zoo.cfg", "purge --compact")
    zooid("purge --config compacting/zoo.cfg --compact compacting/scratch")
    check_tree(start("compacting").wait_ready())


def test_ensemble_restarts_and_admits_the_invited_server():
    def members():
        listed = json.loads(zooid("member list --json --server 127.0.0.1:2181 --admin-file alice.token"))
        return [(one["id"], one["state"]) for one in listed if one["role"] in ("leader", "voter")]

    servers = [start(f"member-{number}", number) for number in (1, 2)]
    for server in servers:
        server.wait_ready()
    eventually(lambda: members() == [(1, "up"), (2, "up")], lambda: f"two voters: {members()}")
    for server in servers:
        check_tree(server)
        check_settings(server)
    status = json.loads(execute("status 127.0.0.1:2181 --admin-port 0 --admin-file alice.token --json").stdout)
    same([(one["state"], one["repairs"]) for one in status["integrity"]["members"]], [("intact", 0)] * 2)

    invited = start("member-3", 3)
    eventually(lambda: invited.alive() and not (ROOT / "member-3/data/zooid.admission").exists(), "the server joins")
    eventually(lambda: members() == [(1, "up"), (2, "up"), (3, "up")], lambda: f"three voters: {members()}")
    check_tree(invited.wait_ready())


def test_restored_directory():
    check_tree(start("restored").wait_ready())


def test_backup_restores_the_same_tree():
    zooid("backup verify --backup backup")
    shutil.rmtree(ROOT / "restored/data")
    zooid("restore --backup backup --data-dir restored/data")
    check_tree(start("restored").wait_ready())


def test_export_imports():
    shutil.rmtree(ROOT / "standalone/data/version-2")
    start("standalone").wait_ready()
    cli = "cli --server 127.0.0.1:2181 --admin-file carol.token"
    zooid(f"{cli} import app.json")
    same(zooid(f"{cli} export /app"), current_export())


@since_0_1_2
def test_policy_applies_from_the_tree_alone():
    check_settings(start("restored").wait_ready())
    assert "watches.session=7000 (policy)" in zooid("reload --dry-run --config restored/zoo.cfg")


@since_0_1_2
def test_policy_in_a_writable_configuration():
    same(start("writable").wait_ready().client(timeout_ms=600_000).timeout_ms, 50_000)
    same(zooid("get /app --server 127.0.0.1:2181 --sasl billing"), "color=green\n")


@since_0_1_2
def test_unreplicated_setting_still_applies():
    assert "api.access=none" in zooid("check-config unreplicated/zoo.cfg")


@since_0_1_2
def test_encrypted_backup_names_its_key_and_restores():
    assert (ROOT / "backup.pub").read_text().strip() in zooid("backup list --backup encrypted --json")
    shutil.rmtree(ROOT / "restored/data")
    zooid("restore --backup encrypted --key-file backup.key --data-dir restored/data")
    same(start("restored").wait_ready().read("/app"), b"color=green")


@since_0_1_2
def test_reset_member_rejoins():
    shutil.rmtree(ROOT / "member-2")
    (ROOT / "member-2-reset").rename(ROOT / "member-2")
    start("member-1")
    check_tree(start("member-2", 2).wait_ready())


@since_0_1_2
def test_logs_that_were_set_aside_return_with_the_missing_one():
    shutil.copytree(ROOT / "cut-missing", ROOT / "cut-1/data", dirs_exist_ok=True)
    start("cut-1")
    same(start("cut-2", 2).wait_ready().client().children("/"), ["first", "second", "third", "zookeeper"])


@since_0_1_3
def test_subtree_acls_apply():
    client = start("tenants").wait_ready().client()
    same(refusal(client.get, "/billing"), NO_AUTH)
    same(client.get("/solr"), b"index")
    zooid("set /billing paid --server 127.0.0.1:2181 --sasl billing")
    listed = json.loads(zooid("subtree-acl list --json --config tenants/zoo.cfg"))
    same({(one["path"], one["mode"]): one["acl"] for one in listed},
         {("/billing", "enforced"): "sasl:billing:cdrwa", ("/billing", "trial"): "sasl:billing:r", ("/solr", "trial"): "sasl:solr:cdrwa"})


@since_0_1_3
@pytest.mark.parametrize("has_saved_files", [True, False])
def test_old_password_still_logs_in(has_saved_files):
    if not has_saved_files:
        for name in ("zooid.overrides.cfg", "zooid.users", "zooid.last-read"):
            (ROOT / "tenants/data" / name).unlink()
    start("tenants").wait_ready()
    for mechanism in ("digest-md5", "scram-sha-256"):
        command = f"get /billing --server 127.0.0.1:2181 --sasl billing --sasl-mechanism {mechanism}"
        same([execute(command, password).stdout for password in ("secret", "earlier", "wrong")], ["invoice\n", "invoice\n", ""], mechanism)


@since_0_1_3
def test_session_resumes_only_with_its_secret_password():
    session, password = (ROOT / "tenants.session").read_text().split()
    session = int(session, 16)
    server = start("tenants").wait_ready()
    assert server.client(session=(session, public_password(session))).id != session
    same(server.client(session=(session, bytes.fromhex(password))).id, session)
    later = server.client()
    assert later.password != public_password(later.id)


@since_0_1_3
def test_leader_priority_in_the_overrides_applies():
    assert "leaderPriority=7" in zooid("check-config tenants/zoo.cfg")


@since_0_1_3
@pytest.mark.parametrize("line, in_force", [(45_000, 50_000), (55_000, 55_000)])
def test_fingerprint_tells_an_edit_from_an_overridden_line(line, in_force):
    config = ROOT / "writable/zoo.cfg"
    config.write_text(config.read_text().replace("maxSessionTimeout=45000", f"maxSessionTimeout={line}"))
    same(start("writable").wait_ready().client(timeout_ms=600_000).timeout_ms, in_force)


@since_0_1_3
def test_backup_continues_and_keeps_its_gap():
    def checkpoint():
        [mark] = ROOT.glob("gap-backup/archive-1/*/mark")
        return newest_checkpoint(f"{ROOT}/gap-backup") or json.loads(mark.read_text())

    recorded = checkpoint()
    start("gap").wait_ready().client().create("/later")
    eventually(lambda: checkpoint()["zxid"] != recorded["zxid"], "a new checkpoint")
    same(checkpoint()["contents_1"]["gaps"], recorded["contents_1"]["gaps"])
    same([len(one["gaps"]) for one in json.loads(zooid("backup list --backup gap-backup --json"))["timelines"]], [1])
    eventually(lambda: "in a gap" in execute("status --config gap/zoo.cfg --admin-port 0").stdout, "status reports the gap")


@since_0_1_4
def test_checkpoint_in_format_2_is_read_without_the_mark():
    [mark] = ROOT.glob("gap-backup/archive-1/*/mark")
    mark.unlink()
    [timeline] = json.loads(zooid("backup list --backup gap-backup --json"))["timelines"]
    same(timeline["mark"]["zxid"], newest_checkpoint(f"{ROOT}/gap-backup")["zxid"])


@since_0_1_4
def test_pending_edit_stays_on_its_member_and_can_be_undone():
    def timeouts():
        return [server.wait_ready().client(timeout_ms=600_000).timeout_ms for server in servers]

    servers = [start(f"canary-{number}", number) for number in (1, 2)]
    same(timeouts(), [55_000, 50_000])
    config = ROOT / "canary-1/zoo.cfg"
    config.write_text(config.read_text().replace("maxSessionTimeout=55000", "maxSessionTimeout=45000"))
    zooid("reload --local --config canary-1/zoo.cfg")
    same(timeouts(), [50_000, 50_000])


@since_0_1_4
def test_rule_file_matches_the_stored_rules():
    start("tenants").wait_ready()
    assert zooid("subtree-acl apply tenants.acls --prune --config tenants/zoo.cfg").startswith("Nothing to do")


@since_0_1_4
def test_session_history_has_the_cause():
    start("tenants").wait_ready()
    session = (ROOT / "tenants.closed").read_text().strip()
    same(json.loads(zooid(f"session show {session} --json --config tenants/zoo.cfg"))["cause"], "closed_by_administrator")
