"""`zooid reload` and `zooid passwd`: settings, users and ACLs change without a restart."""

import contextlib
import gzip
import http.client
import json
import re
import socket

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually
from harness.hosts.deployment import CONFIG, DATA

pytestmark = pytest.mark.namespaces

REQUIRE_SASL = ("reload", "--set", "sessionRequireClientSASLAuth=true")
AUTH_REQUIRED, QUOTA_EXCEEDED = -124, -125


def word(host, name):
    with socket.create_connection((host.ip, 2181), DEADLINE_S) as stream:
        stream.sendall(name.encode())
        return stream.makefile().read()


def get(host, path):
    connection = http.client.HTTPConnection(host.ip, 8080, timeout=DEADLINE_S)
    connection.request("GET", path)
    return connection.getresponse()


def connection_limits(d):
    return [json.load(get(host, "/commands/configuration"))["max_client_cnxns"] for host in d.running()]


def files(d):
    return [(host.conf / "zoo.cfg").read_text() for host in d.hosts.values()]


def refused(operator, *args, **options):
    result = operator.zooid(*args, check=False, **options)
    assert result.returncode == 1, result
    return result.stdout + result.stderr


def error_of(request, *args):
    with pytest.raises(wire.Refused) as error:
        request(*args)
    return error.value.code


def login(d, user, password, hosts=None):
    return d.kazoo(hosts, sasl_options={"mechanism": "DIGEST-MD5", "username": user, "password": password})


def accepts(host, user, password):
    host.install("password", password)
    result = host.zooid("cli", "--server", host.address, "--sasl", user, "--password-file", "conf/password", "whoami", check=False)
    return f"sasl: {user}" in result.stdout


def restart(host, command=None):
    host.stop()
    host.start(command)
    host.deployment.wait_ready()


def test_log_level_and_other_settings(deploy):
    d = deploy()
    with d.task(commands=1):
        assert "log.level: (unset) -> warn" in d.zooid("reload", "--set", "log.level=warn").stdout
    assert all(b"warn" in get(host, "/loglevel").read() for host in d.running())

    settings = ["maxClientCnxns=200", "maxSessionTimeout=45000", "4lw.commands.whitelist=conf", "enforceQuota=true"]
    command = ["reload", *(f"--set={setting}" for setting in settings)]
    d.writer.client.create("/small")
    d.zooid("cli", "setquota", "-B", "10", "/small")
    before = files(d)
    assert "maxClientCnxns: (unset) -> 200" in d.zooid(*command, "--dry-run").stdout
    assert (files(d), connection_limits(d)) == (before, [60] * 3)
    with d.task(commands=1):
        d.zooid(*command)
    for host in d.running():
        assert "maxClientCnxns=200" in word(host, "conf")
        client = host.client()
        assert client.timeout_ms == 45000
        assert error_of(client.set, "/small", bytes(100)) == QUOTA_EXCEEDED

    # One invalid file stops the reload everywhere.
    for host in d.running():
        host.configure({"maxClientCnxns": 300, "tickTime": 2500, "log.level": "info"})
    d.hosts[3].configure({"enforceQuota": "ture"})
    assert "server.3" in refused(d, "reload")
    assert "expected true or false" in refused(d.hosts[3], "reload", "--local", "--config", CONFIG)
    assert connection_limits(d) == [200] * 3
    d.hosts[3].configure({"enforceQuota": "true"})
    assert "not a valid log level" in refused(d, "reload", "--set", "log.level=loud")
    assert "run `zooid reload` first" in refused(d, "passwd", "app", input="secret")
    assert "Needs a restart:\n  tickTime" in d.hosts[1].zooid("reload", "--config", CONFIG).stdout
    assert connection_limits(d) == [300] * 3
    assert "tickTime=2500" not in word(d.hosts[1], "conf")
    assert b"info" in get(d.hosts[1], "/loglevel").read()


@pytest.mark.parametrize("secure", [False, pytest.param(True, marks=pytest.mark.full)])
def test_enable_authentication_and_change_a_password(deploy, secure):
    from kazoo.exceptions import NoAuthError

    d = deploy(secure=secure, login=("app", "secret"))
    for user in "billing", "search":
        d.writer.client.create(f"/{user}/state", makepath=True)
    assert "all nodes are world-writable" in d.zooid("doctor", check=False).stdout
    with d.task(commands=6):
        for user in "billing", "search":
            assert d.zooid("passwd", user, input="old").stdout == f"Added the user {user} on 3 members.\n"
            d.zooid("cli", "setAcl", "-R", f"/{user}", f"sasl:{user}:cdrwa")
        d.zooid("cli", "setAcl", "/", "world:anyone:r")
        d.zooid(*REQUIRE_SASL)
    assert [error_of(host.client().get, "/") for host in d.running()] == [AUTH_REQUIRED] * 3
    billing, search = login(d, "billing", "old"), login(d, "search", "old")
    billing.create("/billing/new/child", makepath=True)
    with pytest.raises(NoAuthError):
        search.set("/billing/state", b"")
    # ACLs are not inherited.
    search.set("/billing/new", b"")
    report = eventually(lambda: "/billing/new" in (text := d.zooid("doctor", check=False).stdout) and text, "the open subtree")
    assert "/billing/new/child" not in report and "/search" not in report

    session = billing.client_id
    with d.task(commands=1):
        d.zooid("passwd", "billing", input="new")
    billing.set("/billing/state", b"")
    assert billing.client_id == session
    for host in d.running():
        login(d, "billing", "new", [host]).get("/billing/state")
        assert secure or not accepts(host, "billing", "old")

    assert f"{search.client_id[0]:#x}, " in refused(d, "passwd", "search", "--delete")
    d.zooid("passwd", "search", "--delete", "--force")
    eventually(lambda: not search.connected, "the removed user is disconnected")
    assert "Nothing to do" in d.zooid("passwd", "search", "--delete").stdout


def test_clients_that_would_be_locked_out_are_named(deploy):
    d = deploy(login=("app", "secret"))
    d.zooid("reload", "--set", "api.access=all")
    stream = get(d.hosts[1], "/v1/changes")
    clients, before = [host.client() for host in d.running()], files(d)
    report = refused(d, *REQUIRE_SASL)
    assert all(f"session {client.id:#x}, no login" in report for client in clients), report
    assert "3 clients would be locked out" in report and files(d) == before
    for client in clients:
        client.get("/")
    # The local administrator's own session must survive the change.
    d.hosts[1].zooid(*REQUIRE_SASL, "--force", "--config", CONFIG)
    for client in clients:
        with pytest.raises(wire.Gone):
            client.get("/")
    eventually(lambda: b"requires authentication" in stream.read1(), "the anonymous stream ends")
    assert get(d.hosts[1], "/v1/changes").status == 401
    d.zooid("reload", "--unset", "sessionRequireClientSASLAuth")
    d.hosts[2].client().get("/")


@pytest.mark.full
def test_a_member_that_is_down_or_fails(deploy):
    d, command = deploy(), ("reload", "--set", "maxClientCnxns=200")
    last = d.hosts[3]
    # This file passes validation, but a rename cannot replace it.
    overrides = f"{DATA}/zooid.overrides.cfg"
    restart(last, f"touch {overrides} && mount --bind {overrides} {overrides} && exec zooid serve --config {CONFIG}")
    assert "All members have their previous settings" in refused(d, "reload", "--set", "log.level=debug")
    assert "reverted the last reload" in d.hosts[1].log()
    assert (d.hosts[1].data / "zooid.overrides.cfg").read_text() == ""
    assert "would lose it in a rollback" in refused(d, "reload", "--set", "maxClientCnxns=100")
    assert connection_limits(d) == [100] * 3

    last.stop()
    command += ("--set", "log.level=debug")
    assert "--partial" in refused(d, *command)
    assert connection_limits(d) == [100] * 2
    assert "Skipped" in d.zooid(*command, "--partial").stdout
    last.start()
    d.wait_ready()
    assert connection_limits(d) == [200] * 3
    assert "log.level differs: debug on server.1" in d.zooid("reload", "--dry-run").stdout
    assert "differs" not in d.zooid(*command).stdout
    restart(last)
    assert connection_limits(d) == [200] * 3


@pytest.mark.parametrize("mode", [0o444, pytest.param(0o644, marks=pytest.mark.full)], ids=["read-only", "writable"])
def test_the_first_user_enables_sasl_and_changes_survive_a_restart(deploy, mode):
    d = deploy(members=1)
    host = d.hosts[1]
    sasl = {line.partition("=")[0]: None for line in files(d)[0].splitlines() if "sasl" in line.lower()}
    host.configure(sasl | {"maxClientCnxns": 100, "audit.enable": "true"})
    (host.conf / "zoo.cfg").chmod(mode)
    restart(host)
    before = files(d)
    d.zooid("passwd", "app", input="secret")
    login(d, "app", "secret").create("/by-app")
    eventually(lambda: re.search(r"user=\S*app.*/by-app", host.log()), "the audit log names the user")
    d.zooid("reload", "--set", "maxClientCnxns=5")
    with contextlib.ExitStack() as stack, pytest.raises((wire.Gone, ConnectionError)):
        for _ in range(6):
            stack.callback(host.client().drop)
    restart(host)
    assert accepts(host, "app", "secret") and connection_limits(d) == [5]
    assert files(d) == before
    host.zooid("reload", "--unset", "maxClientCnxns", "--local", "--data-dir", DATA)
    assert connection_limits(d) == [100]


@pytest.mark.full
def test_concurrent_reloads_reconfiguration_and_no_quorum(deploy):
    d = deploy()
    for child in [d.spawn("reload", "--set", f"maxClientCnxns={limit}") for limit in (100, 200, 300)]:
        child.communicate(timeout=DEADLINE_S)
    assert len(set(connection_limits(d))) == 1

    d.zooid("cli", "reconfig", "-remove", "3")
    d.hosts[3].stop()
    eventually(lambda: all("server.3" not in text for text in files(d)[:2]), "the files are rewritten")
    d.wait_ready()
    assert "Needs a restart" not in d.zooid("reload").stdout
    assert "needs a restart" in refused(d, "reload", "--set", "reconfigEnabled=false")

    d.hosts[2].kill()
    eventually(lambda: not d.hosts[1].mode(), "the quorum is lost")
    assert "--partial" in refused(d, "reload", "--set", "maxClientCnxns=70")
    d.zooid("reload", "--set", "maxClientCnxns=70", "--partial")
    assert "70 -> 80" in d.hosts[1].zooid("reload", "--set", "maxClientCnxns=80", "--local", "--config", CONFIG).stdout
    d.hosts[2].start()


@pytest.mark.full
def test_a_former_super_user_and_a_read_only_password_file(deploy):
    from kazoo.security import make_digest_acl_credential

    d = deploy(members=1, login=("app", "secret"))
    host, key = d.hosts[1], "DigestAuthenticationProvider.superDigest"
    digest = make_digest_acl_credential("root", "secret")
    assert digest not in d.zooid("reload", "--set", f"{key}={digest}").stdout + host.log()
    root = host.client()
    root.auth("digest", "root:secret")
    root.get(root.create("/private", acl=[(31, "sasl", "app")]))
    d.zooid("reload", "--unset", key)
    with pytest.raises(wire.Gone):
        root.get("/private")

    (host.conf / "users").chmod(0o400)
    assert "Warnings" not in d.zooid("passwd", "other", input="secret").stdout
    assert accepts(host, "app", "secret") and accepts(host, "other", "secret")
    d.zooid("reload", "--unset", "sasl.passwordFile")
    assert accepts(host, "app", "secret") and accepts(host, "other", "secret")
    host.configure({"administrators": None})
    d.zooid("reload")
    assert "revoked" in refused(d, "reload")


@pytest.mark.full
def test_doctor_scans_a_tree_in_slices_and_keeps_paths_out_of_a_bundle(deploy):
    d = deploy(members=1)
    host = d.hosts[1]

    def finding(operator, *args):
        checks = json.loads(operator.zooid("doctor", "--json", *args, check=False).stdout)["checks"]
        return [(one["level"], one["text"]) for check in checks for one in check["findings"] if one["about"] == "ACLs"]

    assert finding(d) == [("note", "all nodes are world-writable")]
    client, private = host.client(), [(31, "ip", "0.0.0.0/0")]
    client.create("/private", acl=private)
    # The scan reaches the oldest child last.
    client.create("/private/forgotten")
    client.call(wire.MULTI, wire.multi((wire.CREATE, wire.create(f"/private/{n}", acl=private)) for n in range(2000)))
    [(level, text)] = finding(host, "--config", CONFIG, "--bundle", "conf/bundle.tar.gz")
    assert level == "risk" and "/private/forgotten" in text
    assert b"forgotten" not in gzip.decompress((host.conf / "bundle.tar.gz").read_bytes())
    assert finding(host, host.address) == []
