"""Several applications on one ensemble: subtree ACLs, secret session passwords, and a user with two passwords.

The tests of the crates `node` and `server` cross every operation and route with a rule."""

import contextlib
import json
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import network, wire
from harness.access_rules import admits, log_in, public_password
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually
from harness.hosts.deployment import CONF, CONFIG, DATA
from harness.hosts.writer import PARENT, SessionWriter
from harness.server import ZOOID

from .test_policy import APP, LOGIN, http_get, released, restart, status, wipe

pytestmark = pytest.mark.namespaces
full = pytest.mark.full

NO_AUTH = -102
SECRET = "session.secretPasswords"
TURN_OFF = f"zooid reload --set {SECRET}=false"


def connect(host, login=None, **options):
    session = wire.Session(2181, host=host.ip, **options)
    if login:
        log_in(session, *login)
    return session


def may_read(host, path, login=None):
    """`None` without an answer."""
    try:
        session = connect(host, login)
        try:
            session.get(path)
            return True
        finally:
            session.drop()
    except wire.Refused:
        return False
    except (wire.Gone, OSError):
        return None


def resumes(host, session, password):
    resumed = connect(host, session=(session.id, password))
    resumed.drop()
    return resumed.id == session.id


def is_secret(session):
    return session.password != public_password(session.id)


def rollback_plan(d):
    return " ".join(d.zooid("migrate", "plan", "--to", "java", check=False).stdout.split())


def rules(d):
    return {(it["path"], it["mode"]): it for it in json.loads(d.zooid("subtree-acl", "list", "--json").stdout)}


def refusal(d, *args, input=None):
    result = d.zooid(*args, check=False, input=input)
    assert result.returncode == 1, result
    return result.stderr


def test_a_trial_counts_what_the_rule_then_denies(deploy):
    d = deploy(login=APP)
    stranger, owner = connect(d.hosts[2]), connect(d.hosts[3], APP)
    owner.create("/billing", b"secret")
    stranger.sync()
    for args, cause in [(("billing", "sasl:app:r"), "invalid path"), (("/billing", "auth::r"), "name the users"), (("/billing", "app"), "invalid ACL")]:
        assert cause in refusal(d, "subtree-acl", "set", *args)
    assert rules(d) == {}
    assert "there is no user ap;" in d.zooid("subtree-acl", "set", "/billing", "sasl:ap:cdrwa", "--trial").stderr
    d.zooid("subtree-acl", "set", "/billing", "sasl:app:cdrwa", "--trial")
    assert stranger.get("/billing") == owner.get("/billing") == b"secret"
    stranger.set("/billing", b"changed")
    trial = rules(d)["/billing", "trial"]
    assert (trial["denials"], trial["last_denial"]["operation"]) == (2, "setData")
    assert b'subtree_acl_denials_total{path="/billing",mode="trial",} 2' in http_get(d.hosts[2], "/metrics", "")
    assert d.hosts[2].log().count("would have denied") == 1
    assert "setData /billing by ip:" in refusal(d, "subtree-acl", "set", "/billing", "sasl:app:cdrwa")

    d.zooid("subtree-acl", "set", "/billing", "sasl:app:cdrwa", "--force")
    assert list(rules(d)) == [("/billing", "enforced")]
    for host in d.running():
        replies = connect(host).pipeline([(wire.SET, wire.set_data("/billing", b"")), (wire.GET, wire.reading("/billing"))])
        assert [reply.code for reply in replies] == [NO_AUTH] * 2
    assert owner.get("/billing") == b"changed"
    assert "world-writable" in d.zooid("doctor", check=False).stdout
    assert "lets any client write" in d.zooid("doctor", check=False).stdout
    d.zooid("subtree-acl", "set", PARENT, "sasl:app:cdrwa", "--trial")
    assert f"Enforce the rule at {PARENT} first" in refusal(d, "subtree-acl", "set", "/", "world:anyone:r")
    d.zooid("subtree-acl", "set", PARENT, "sasl:app:cdrwa", "--force")
    d.zooid("subtree-acl", "set", "/", "world:anyone:r")
    diagnosis = d.zooid("doctor", check=False).stdout
    assert "world-writable" not in diagnosis and "lets any client write" not in diagnosis
    assert "has subtree ACLs" in d.zooid("migrate", "plan", "--to", "java", check=False).stdout

    for path in "/", PARENT, "/billing":
        d.zooid("subtree-acl", "remove", path)
    assert "Nothing to do" in d.zooid("subtree-acl", "remove", "/billing").stdout
    assert stranger.get("/billing") == b"changed"


@pytest.mark.parametrize("way", ["wipe", *(pytest.param(way, marks=full) for way in ("add", "missed change", "restart", "restore"))])
def test_a_rule_holds_from_the_first_request(deploy, way):
    d = deploy(spares=1, login=APP)
    host, command = d.hosts[3], None
    connect(host, APP).create("/billing")
    d.zooid("subtree-acl", "set", "/other", "sasl:app:cdrwa")
    if way == "missed change":
        host.stop()
        d.wait_ready()
    if way == "add":
        host, command = d.hosts[4], d.zooid("member", "add", "zk4").stdout.splitlines()[-1].strip()
    d.zooid("subtree-acl", "set", "/billing", "sasl:app:cdrwa")
    started = d.running() if way == "restore" else [host]
    if way == "restore":
        d.writer.stop()
    for one in started:
        if one.alive():
            one.stop()
    if way == "restore":
        d.hosts[1].zooid("backup", "--data-dir", DATA, "--backup", "backup")
    for one in started if way in ("wipe", "restore") else []:
        wipe(one)
    if way == "restore":
        d.hosts[1].zooid("restore", "--backup", "backup", "-c", CONFIG, "--at", "latest")

    def try_as_stranger():
        answers = set()
        while False not in answers and not done.wait(0.002):
            answers.add(may_read(host, "/billing"))
        return answers - {None}

    done = threading.Event()
    with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        answers = pool.submit(try_as_stranger)
        for one in started:
            one.start(command)
        assert answers.result(DEADLINE_S) == {False}
    eventually(lambda: may_read(host, "/billing", APP), "the owner reads")
    if way == "restore":
        d.zooid("cli", "deleteall", PARENT)
        d.writer = SessionWriter(d.kazoo(None, **LOGIN))


def test_secret_passwords_end_no_session_and_keep_strangers_out(deploy):
    d = deploy()
    first, second, third = d.running()
    earlier = connect(first)
    third.stop()
    d.wait_ready()
    assert "must be known to support" in refusal(d, "reload", "--set", f"{SECRET}=true")
    third.start()
    d.wait_ready()
    d.zooid("reload", "--set", f"{SECRET}=true")
    secret = connect(first)
    assert TURN_OFF in rollback_plan(d)
    third.stop()
    wipe(third)
    third.start()
    d.wait_ready()
    on_new_disk = connect(third)
    for is_on in True, False:
        for host in second, third:
            assert resumes(host, earlier, earlier.password)
            for session in secret, on_new_disk:
                assert not resumes(host, session, public_password(session.id))
                assert resumes(host, session, session.password)
        if is_on:
            d.zooid("reload", "--unset", SECRET)
    assert TURN_OFF in rollback_plan(d)
    later = connect(first)
    assert later.password == public_password(later.id)


def test_the_line_protects_the_first_session_of_a_new_ensemble(folder, bridge):
    with Ensemble("zzz", folder, {SECRET: "true"}) as ensemble:
        for member in ensemble.members:
            session = member.client()
            assert session.password != public_password(session.id)


@pytest.mark.parametrize(
    "command",
    [
        ("user", "add", "billing"),
        pytest.param(("subtree-acl", "set", "/billing", "ip:192.0.2.1:r"), marks=full),
        pytest.param(("reload", "--force", "--set", "enforce.auth.enabled=true", "--set", "enforce.auth.schemes=ip"), marks=full),
    ],
    ids=lambda command: command[0],
)
def test_securing_an_ensemble_makes_the_passwords_secret(deploy, command):
    d = deploy()
    d.zooid("subtree-acl", "set", "/trial", "ip:192.0.2.1:r", "--trial")
    assert not any(is_secret(connect(host)) for host in d.running())
    d.zooid(*command, input="secret")
    assert all(is_secret(connect(host)) for host in d.running())
    # The members' support is stored, so a restart does not need all of them.
    first, _, third = d.running()
    third.stop()
    first.stop()
    first.start()
    d.wait_ready()
    assert is_secret(connect(first))


@pytest.mark.parametrize("fault", ["firewall", pytest.param("down", marks=full)])
def test_a_member_that_does_not_answer_leaves_no_password_public(deploy, fault):
    d = deploy()
    first, second, third = d.running()
    if fault == "down":
        third.stop()
    else:
        network.firewall(f"ip saddr {{ {first.ip}, {second.ip} }} tcp dport 2181 drop", prefix=third.network.prefix)
    for host in first, second:
        host.zooid("passwd", f"{CONF}/users", APP[0], input=APP[1])
        if fault == "down":
            host.stop()
            host.start()
        else:
            host.zooid("reload", "--local", "-c", CONFIG)
    d.wait_ready()
    assert is_secret(connect(first)) and is_secret(connect(second))


@pytest.mark.parametrize("secure", [False, True])
def test_the_first_session_is_secret_with_a_password_file_or_tls(deploy, secure):
    d = deploy(secure=True) if secure else deploy(login=APP)
    session, password = d.writer.client.client_id
    assert password != public_password(session)


@full
def test_turning_the_passwords_off_and_on_reconnects_the_clients_and_ends_no_session(deploy):
    d = deploy(login=APP)
    d.zooid("reload", "--set", "maxSessionTimeout=10000")
    first, second, third = d.running()
    client = d.kazoo([first], **LOGIN)
    session, secret = client.client_id
    public = public_password(session)
    assert secret != public and TURN_OFF in rollback_plan(d)

    # A member that is down may return with a release that rejects Java's password.
    third.stop()
    d.wait_ready()
    d.zooid("reload", "--set", f"{SECRET}=false")
    assert "once every member is up" in rollback_plan(d)
    assert client.client_id == (session, secret)
    third.start()
    eventually(lambda: client.client_id == (session, public), "the client has Java's password")
    eventually(lambda: "session password" not in rollback_plan(d), lambda: rollback_plan(d))

    d.zooid("reload", "--unset", SECRET)
    eventually(lambda: client.client_id == (session, secret), "the client has its secret password again")
    eventually(lambda: is_secret(connect(second)), "new sessions are secret again")
    assert connect(second, session=(session, public)).id == 0
    assert client.client_id == (session, secret)


@pytest.mark.java
@full
def test_passwords_are_secret_only_between_a_migration_and_a_prepared_rollback(folder, bridge):
    users = f"{folder}/users"
    subprocess.run([ZOOID, "passwd", users, "app"], input="secret", text=True, check=True)
    ensemble = Ensemble("jzz", folder, dict.fromkeys(["clientPort", "clientPortAddress"]) | {"sasl.passwordFile": users})
    for member in ensemble.members:
        member.client_port_in_line = True
    with ensemble:
        other, _, leader = ensemble.members

        def switch(kind):
            other.stop()
            other.kind = kind
            ensemble.start(other)
            ensemble.wait_ready()

        assert not is_secret(leader.client())
        # The Java member is remembered while it is down, also by a new leader.
        other.stop()
        ensemble.wait_ready()
        subprocess.run([ZOOID, "transfer-leader", "-c", ensemble.leader.config], timeout=DEADLINE_S, check=True)
        ensemble.wait_ready()
        assert not is_secret(leader.client())
        switch("z")
        eventually(lambda: is_secret(leader.client()), "the last migrated member enables secret passwords")
        secret = leader.client()
        subprocess.run([ZOOID, "reload", "--set", f"{SECRET}=false", "-c", leader.config], timeout=DEADLINE_S, check=True)
        eventually(lambda: not is_secret(leader.client(session=(secret.id, secret.password))), "the session gets Java's password")
        switch("j")
        assert other.client(session=(secret.id, public_password(secret.id))).id == secret.id


@pytest.mark.slow
def test_a_rolling_upgrade_and_a_rollback_end_no_session(deploy):
    d = deploy(login=APP)
    sessions = [connect(d.hosts[1])]
    assert is_secret(sessions[0])
    for is_old in True, False:
        for host in d.running():
            restart(d, host, is_old=is_old)
            sessions.append(connect(host))
            assert all(resumes(host, session, session.password) for session in sessions)
    assert is_secret(sessions[-1])


def test_a_password_changes_without_a_refused_login(deploy):
    d = deploy()
    d.zooid("user", "add", "billing", input="old")
    d.zooid("reload", "--set", "enforce.auth.schemes=sasl")
    before = connect(d.hosts[2], ("billing", "old"))

    def works(password):
        (d.folder / "password").write_text(password)
        login = ["--sasl", "billing", "--password-file", d.folder / "password", "--sasl-mechanism"]
        results = {d.zooid("ls", "/", *login, it, check=False).returncode == 0 for it in ("digest-md5", "scram-sha-256")}
        return results | {admits(host.ip, ("billing", password)) for host in d.running()}

    for _ in range(2):
        d.zooid("user", "passwd", "billing", "--keep-old", input="new")
    assert "already has two passwords" in refusal(d, "user", "passwd", "billing", "--keep-old", input="third")
    restart(d, d.hosts[3])
    assert [works(it) for it in ("old", "new", "third")] == [{True}, {True}, {False}]
    after = connect(d.hosts[2], ("billing", "new"))
    eventually(lambda: re.search(r"billing +policy +used by 1 connected client\n", d.zooid("user", "list").stdout), "one old client")
    assert f":{before.socket.getsockname()[1]}" in refusal(d, "user", "passwd", "billing", "--discard-old")
    before.close()
    eventually(lambda: "used by no connected client" in d.zooid("user", "list").stdout, "no old client")
    d.zooid("user", "passwd", "billing", "--discard-old")
    assert [works(it) for it in ("old", "new")] == [{False}, {True}]
    assert "old password" not in d.zooid("user", "list").stdout
    after.close()


@pytest.mark.parametrize("has_file", [pytest.param(True, marks=full), False])
def test_the_advice_for_a_jaas_user_leads_to_a_rotation(deploy, has_file):
    d = deploy(members=1, login=("app", "secret"))
    host, rotate = d.hosts[1], ("user", "passwd", "billing", "--keep-old")
    jaas = 'Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required user_app="secret" {}; }};'
    host.install("jaas", jaas.format('user_billing="old"'))
    host.configure({} if has_file else {"sasl.passwordFile": None})
    host.stop()
    host.env["SERVER_JVMFLAGS"] = f"-Djava.security.auth.login.config={CONF}/jaas"
    host.start()
    d.wait_ready()
    advice = d.zooid(*rotate, input="new", check=False).stderr.replace("FILE", f"{CONF}/moved")
    commands = re.findall("`zooid (.*?)`", advice)
    assert len(commands) == (1 if has_file else 2), advice
    for command in commands:
        (host if command.startswith("passwd") else d).zooid(*command.split(), input="old")
    host.install("jaas", jaas.format(""))
    eventually(lambda: d.zooid(*rotate, input="new", check=False).returncode == 0, "the member has read both files")
    assert [admits(host.ip, ("billing", password)) for password in ("old", "new", "wrong")] == [True, True, False]


def test_a_password_file_can_have_two_passwords(folder):
    def passwd(*args, input=None):
        subprocess.run([ZOOID, "passwd", f"{folder}/users", "billing", *args], input=input, text=True, check=True)
        with open(f"{folder}/users") as file:
            return [line.split(":")[1][:5] for line in file if line.startswith("billing:")]

    assert passwd(input="old") == ["SCRAM", "zk-sa"]
    assert passwd("--keep-old", input="new") == ["SCRAM", "zk-sa", "old"]
    assert passwd("--discard-old") == ["SCRAM", "zk-sa"]


@pytest.mark.java
@full
def test_a_java_member_blocks_new_rules_and_is_reported_later(folder, bridge):
    ensemble = Ensemble("jzz", folder, dict.fromkeys(["clientPort", "clientPortAddress"]))
    for member in ensemble.members:
        member.client_port_in_line = True
    with ensemble:
        other, _, leader = ensemble.members

        def zooid(*args):
            result = subprocess.run([ZOOID, *args, "-c", leader.config], capture_output=True, text=True, timeout=DEADLINE_S, check=False)
            return result.returncode, " ".join((result.stdout + result.stderr).split())

        def switch(kind):
            other.stop()
            other.kind = kind
            ensemble.start(other)
            ensemble.wait_ready()

        changes = [("subtree-acl", "set", "/a", "ip:10.0.0.1:r", "--trial"), ("reload", "--partial", "--set", f"{SECRET}=true")]
        for change in changes:
            code, text = zooid(*change)
            assert code == 1 and "must be known to support" in text, text
        switch("z")
        for change in changes:
            assert zooid(*change)[0] == 0
        switch("j")
        code, text = zooid("status")
        assert code != 0 and "cannot enforce the subtree ACLs" in text and "does not know secret session passwords" in text, text


@pytest.mark.slow
def test_the_release_enforces_a_rule_until_it_is_removed(deploy):
    d = deploy(login=APP)
    host = d.hosts[3]
    connect(host, APP).create("/billing")
    d.zooid("subtree-acl", "set", "/billing", "sasl:app:cdrwa")
    d.zooid("reload", "--set", f"{SECRET}=true")
    d.zooid("reload", "--unset", SECRET)
    d.zooid("user", "passwd", APP[0], "--keep-old", input="new")
    host.stop()
    host.start([released(), "serve", "--config", CONFIG])
    eventually(lambda: may_read(host, "/billing", APP) and status(d).startswith("Healthy"), lambda: status(d))
    assert not may_read(host, "/billing")
    d.zooid("subtree-acl", "remove", "/billing")
    restart(d, host, is_old=True)
    eventually(lambda: may_read(host, "/billing", (APP[0], "new")), lambda: status(d))
    restart(d, host)


@pytest.mark.slow
def test_the_release_joins_members_that_have_only_the_secret(folder, bridge):
    """0.1.4 counts that commit as a write, and this release does not."""
    with Ensemble("zzz", folder, {SECRET: "true"}) as ensemble:
        old, _, leader = ensemble.members
        session = leader.client()
        old.stop()
        old.binary = released()
        ensemble.start(old)
        ensemble.wait_ready()
        assert old.client(session=(session.id, session.password)).id == session.id
