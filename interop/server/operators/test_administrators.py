"""`zooid admin`, and what a credential can do on default settings."""

import json
import os
import shlex
import shutil
import subprocess
import tempfile
import urllib.request
from hashlib import sha256
from pathlib import Path

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually, require, same
from harness.plugin import on, zooid_only
from harness.server import ZOOID, Server

from .test_limits import DEFAULTS, FAULTY, INVALID_ACL, LIMITS, DefaultEnsemble, prepare, refusal, says, succeeds
from .test_transfer_leader import ACCESS, SUPER, zooid

PARENT = "/zookeeper/administrators"
SECRET = "0123456789abcdef" * 2
HASH = sha256(SECRET.encode()).hexdigest()
PRIVATE = [(31, "ip", "127.0.0.99")]
REVOKED = "unknown, revoked or expired"


@pytest.fixture(autouse=True)
def workstation(folder, monkeypatch):
    monkeypatch.chdir(folder)
    monkeypatch.setenv("XDG_CONFIG_HOME", folder)
    Path("known.token").write_text(SECRET)


@pytest.fixture
def server(folder):
    server = Server(f"{folder}/server", settings={"admin.rateLimiterIntervalInMS": 0})
    server.admin = True
    with server:
        yield server


def fails(*words):
    done = zooid(*words)
    same(done.returncode, 1, f"{words}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def create(name, member):
    """Creates an administrator and its context as the command advises, and returns its HTTP header."""
    advice = succeeds("admin", "create", name, "--config", member.config).splitlines()[1]
    succeeds(*shlex.split(advice)[1:])
    same(os.stat(f"{name}.token").st_mode & 0o77, 0)
    return {"Authorization": "Bearer " + Path(f"{name}.token").read_text().strip()}


def names(*options):
    return [one["name"] for one in json.loads(zooid("admin", "list", "--json", *options).stdout)]


@zooid_only
@on("zzz", settings=DEFAULTS | {"administrators": f"first:{HASH}"}, setup=prepare, factory=DefaultEnsemble)
def test_life_of_a_credential(ensemble):
    local, other = ensemble.followers()
    bearer, alice = create("alice", local), ["--context", "alice"]
    says(fails("admin", "create", "alice", "-o", "again", *alice), "already exists")
    require(not Path("again").exists(), "a useless secret is left")
    same(names("--data-dir", other.data), ["alice", "first"])
    says(fails("admin", "rm", "alice", *alice), "cannot revoke itself")
    other.client().create("/private", b"hidden", PRIVATE)
    says(fails("get", "/private", *alice, "--server", other.connect_string, "--auth", "digest:app:pw"), "permission")

    pipe = subprocess.PIPE
    with subprocess.Popen([ZOOID, "cli", *alice], stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True) as shell:
        def is_connected():
            return json.loads(zooid("session", "list", "admin:alice", "--json", *alice).stdout)

        eventually(is_connected, "the shell")
        succeeds("transfer-leader", "--config", local.config)
        ensemble.wait_in_sync()
        for member in ensemble.members:
            same(member.request("POST", "/commands/shed_connections", '{"percentage":100}', source=FAULTY, **bearer).status, 200)
        eventually(is_connected, "the reconnected shell")
        print("get /private", file=shell.stdin, flush=True)
        same(next(line for line in shell.stdout if "hidden" in line or "/private" in line), "hidden\n")
        succeeds("admin", "rm", "alice", "--config", local.config)
        require("hidden" not in shell.communicate("get /private\n", DEADLINE_S)[0], "the session keeps its rights")
    says(fails("get", "/private", *alice), REVOKED)

    create("bob", other)
    succeeds("admin", "rm", "first", "--context", "bob")
    for member in ensemble.members:
        require(bearer["Authorization"][-32:] not in member.log(), "a secret is logged")
        says(member.log(), "admin:alice")
        if member is not local:
            member.kill()
    eventually(lambda: not local.mode(), "the loss of the quorum")
    same(names("--context", "bob"), ["bob"])
    says(fails("admin", "list", "--server", local.connect_string, "--admin-file", "known.token"), REVOKED)


@zooid_only
def test_backups_and_streams(server):
    bearer = create("alice", server)
    client = server.client()
    client.create("/private", b"before", [(2, "world", "anyone")])
    succeeds("cli", "--server", server.connect_string, "--admin-file", f"{server.data}/zooid.admin", "setAcl", "/", "world:anyone:r")
    succeeds("backup", "--backup", "backup", "--admin-port", server.admin_port, "--context", "alice")
    same(server.request("POST", "/loglevel", "info", Authorization="digest x:y").status, 403)
    same(server.request("POST", "/loglevel", "info", Authorization="digest zooid.admin:" + bearer["Authorization"][-32:]).status, 200)
    listed = server.request("GET", "/v1/sessions", source=FAULTY, **bearer).json["sessions"]
    require(isinstance(listed[0]["requests_per_second"], int), listed)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.addheaders = [*bearer.items(), ("Accept", "text/event-stream")]
    streams = [opener.open(f"http://{server.host}:{server.admin_port}/v1/{route}", timeout=DEADLINE_S) for route in ("changes", "nodes/private")]
    succeeds("admin", "rm", "alice", "--config", server.config)
    client.set("/private", b"too late")
    for stream in streams:
        with stream:
            says(next(line for line in stream if b"revoked" in line or b"too late" in line).decode(), "revoked")


@zooid_only
def test_the_super_user_is_audited_too(folder):
    with Server(f"{folder}/server", settings=ACCESS | {"audit.enable": "true", "audit.file": f"{folder}/audit"}) as server:
        root = ["--server", server.connect_string, "--auth", f"digest:{SUPER}"]
        Path("bob").write_text(succeeds("admin", "create", "bob", "--for", "1h", "-o", "-", *root))
        bob = ["--server", server.connect_string, "--admin-file", "bob"]
        same(names(*bob), ["bob"])
        succeeds("create", "/made", *bob)
        for name, options in (("super", root), ("bob", bob)):
            client = server.client()
            succeeds("session", "close", hex(client.id), *options)
            entry = f"user=admin:{name}\tip=127.0.0.1\toperation=closeSession\tznode={client.id:#x}\tresult=success"
            eventually(lambda: entry in Path("audit").read_text(), Path("audit").read_text)
        says(Path("audit").read_text(), "user=127.0.0.1,admin:bob ip=127.0.0.1 operation=create znode=/made")


@zooid_only
def test_no_tool_brings_a_credential_back(server):
    bearer = create("eve", server)
    local = ["--server", server.connect_string, "--admin-file", f"{server.data}/zooid.admin"]
    snapshot = server.request("GET", "/commands/snapshot", **bearer).body
    succeeds("cli", *local, "export", PARENT, "export.json")
    same(server.request("POST", "/commands/restore", snapshot, Authorization="digest x:y").status, 403)
    succeeds("admin", "rm", "eve", "--config", server.config)
    revocation = json.loads(succeeds("cli", "--json", *local, "stat", PARENT))["stat"]["pzxid"]

    says(server.request("POST", "/commands/restore", snapshot, Authorization="digest x:y").text, "only an administrator")
    says(fails("cli", *local, "import", "-f", "export.json"), "which no copy changes")
    says(zooid("undo", revocation, "--data-dir", server.data, *local).stderr, "Use zooid admin")
    same(names("--config", server.config), [])

    succeeds("limit", "set", f"ip:{FAULTY}", "--block", "--for", "1h", *local)
    rules = succeeds("limit", "list", "--json", *local)
    same(server.request("POST", "/commands/restore", snapshot, **create("alice", server)).status, 200)
    for _ in ("restored", "restarted"):
        same((names("--config", server.config), succeeds("limit", "list", "--json", *local)), (["alice"], rules))
        server.stop()
        server.start().wait_ready()


@zooid_only
def test_data_commands_leave_credentials_and_rules_alone(folder):
    with Server(f"{folder}/server", settings={"administrators": f"first:{HASH}"}) as server:
        create("alice", server)
        alice, rule = ["--context", "alice"], f"{LIMITS}/ip:{FAULTY}"
        succeeds("admin", "rm", "first", *alice)
        succeeds("limit", "set", f"ip:{FAULTY}", "--block", *alice)
        server.client().create("/app")
        succeeds("cli", *alice, "setAcl", "-R", "/", "world:anyone:r")
        same(refusal(server.client().set, "/app", b""), -102)
        succeeds("cli", "--server", server.connect_string + "/zookeeper", "--admin-file", "alice.token", "setAcl", "-R", "/", "world:anyone:r")
        for words in (["deleteall", "/zookeeper"], ["deleteall", PARENT], ["rm", "-rf", LIMITS], ["delete", rule], ["rm", rule],
                      ["set", rule, "x"], ["setAcl", "-R", PARENT, "world:anyone:r"]):
            says(fails("cli", *alice, *words), "only `zooid admin`, `limit`")
        same(names(*alice), ["alice"])
        says(succeeds("limit", "list", *alice), FAULTY)


@zooid_only
def test_files_with_secrets_are_private(server):
    token, overrides = Path(server.data, "zooid.admin"), Path(server.data, "zooid.overrides.cfg")
    digest = "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="
    os.chmod(server.config, 0o444)
    succeeds("reload", "--set", "maxClientCnxns=70", "--config", server.config)
    succeeds("reload", "--set", digest, "--config", server.config)
    same(overrides.stat().st_mode & 0o77, 0)
    overrides.chmod(0o644)
    says(zooid("doctor", "--config", server.config).stdout, f"chmod o= {overrides}")

    shutil.copy(token, "copy")
    token.chmod(0o644)
    token.chmod(0o600)
    says(fails("ls", "/", "--server", server.connect_string, "--admin-file", "copy"), REVOKED)
    eventually(lambda: zooid("admin", "list", "--config", server.config).returncode == 0, "a new token")
    says(server.log(), "replacing the token")
    server.stop()
    server.start_as_configured().wait_ready()
    same(overrides.stat().st_mode & 0o7, 0)


@zooid_only
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_another_local_user_gains_nothing():
    with tempfile.TemporaryDirectory() as public, Server(f"{public}/server") as server:
        for path in (public, server.folder, server.data):
            os.chmod(path, 0o755)
        binary = shutil.copy(ZOOID, public)
        for options, reason in ((["--data-dir", server.data], "zooid.admin: Permission denied"),
                                (["--server", server.connect_string, "--auth", "digest:x:y"], "only an administrator")):
            for words in (["admin", "create", "eve", "-o", "-"], ["session", "list"], ["rebalance"]):
                done = subprocess.run([binary, *words, *options], user=65534, cwd=public, env={}, capture_output=True, text=True)
                same((done.returncode, done.stdout), (1, ""))
                says(done.stderr, reason)


@zooid_only
def test_a_tls_context_never_sends_its_secret_in_the_clear():
    succeeds("context", "add", "tls", "--server", "127.0.0.2:1", "--http-server", "127.0.0.2:1", "--tls", "--admin-file", "known.token")
    says(zooid("changes", "--context", "tls").stderr, "without TLS")


@zooid_only
def test_a_context_without_tls_is_warned_about():
    for options, is_warned in ((["zk1:2181"], True), (["zk1:2281", "--tls"], False), (["localhost:2181,127.0.0.2:2181"], False)):
        output = succeeds("context", "add", "prod", "--force", "--admin-file", "known.token", "--server", *options)
        same("without TLS" in output, is_warned, output)


@zooid_only
@pytest.mark.java
@pytest.mark.full
def test_nodes_written_under_java_are_not_credentials(folder):
    with Server(f"{folder}/server", "j", properties=["-Dzookeeper.skipACL=yes"]) as server:
        client, eve = server.client(), ["--server", server.connect_string, "--admin-file", "known.token"]
        same(refusal(client.create, PARENT, acl=[(1, "world", "anyone"), (1, "super", "")]), INVALID_ACL)
        for path in (PARENT, f"{PARENT}/{HASH}"):
            client.create(path, b"format=1 name=eve", wire.OPEN)
        succeeds("ls", "/", *eve)
        says(fails("session", "list", *eve), "not supported")
        server.stop()
        server.kind = "z"
        server.start().wait_ready()
        says(fails("ls", "/", *eve), REVOKED)
        create("alice", server)
        same(names("--context", "alice"), ["alice"])
        require(SECRET not in server.log(), "a secret is logged")


@zooid_only
@pytest.mark.java
@pytest.mark.full
@on("zjj", settings={"administrators": f"first:{HASH}"}, setup=prepare)
def test_under_a_java_leader(ensemble):
    member, _, java = ensemble.members
    first = ["--server", member.connect_string, "--admin-file", "known.token"]
    member.stop()
    ensemble.wait_ready()
    member.start_as_configured()
    require(ensemble.leader().is_java, "Zooid leads")
    client = member.client()
    client.create("/private", acl=PRIVATE)
    succeeds("set", "/private", "changed", *first)
    says(succeeds("session", "close", hex(client.id), *first), f"skipped server.3 ({java.connect_string}): not supported")
    says(fails("admin", "create", "bob", *first), "upgrade it first")
    succeeds("session", "close", hex(member.client().id), "--config", member.config)
