"""Operating subtree ACLs: the preview of a change, `check`, the denials of all members, and rules in a file."""

import json
import pty
import re
import select
import subprocess
import urllib.error
import urllib.request

import pytest
from harness import wire
from harness.expect import DEADLINE_S, eventually
from harness.server import ZOOID

from .test_policy import APP, restart
from .test_tenants import NO_AUTH, connect, may_read, refusal, rules

pytestmark = pytest.mark.namespaces

ADD_WATCH, RECURSIVE = 106, b"\0\0\0\1"
READ, CREATE = 1, 4


def acl(d, *args, **options):
    return d.zooid("subtree-acl", *args, **options)


def acl_json(d, *args):
    return json.loads(acl(d, *args, "--json").stdout)


def local_get(host, path):
    """Sends a request without a login. The caller closes the response."""
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{host.ip}:8080{path}", timeout=DEADLINE_S)


def on_terminal(d, answer, *args, meanwhile=lambda: None):
    """Returns the exit code, and whether the command asked. `meanwhile` runs before the answer."""
    master, terminal = pty.openpty()
    with open(master, "r+b", buffering=0) as screen, open(terminal, "wb") as own:
        child = subprocess.Popen([ZOOID, "subtree-acl", *args], cwd=d.folder, env=d.env, stdin=own, stderr=own, stdout=subprocess.DEVNULL)
        shown = bytearray()

        def has_asked():
            while select.select([screen], [], [], 0)[0]:
                shown.extend(screen.read(4096))
            return b"[y/N]" in shown

        try:
            eventually(lambda: child.poll() is not None or has_asked(), shown.decode)
            meanwhile()
            screen.write(f"{answer}\n".encode())
            return child.wait(DEADLINE_S), has_asked()
        finally:
            child.kill()


def test_a_change_names_the_clients_that_lose_access(deploy):
    d = deploy(login=APP)
    d.zooid("reload", "--set", "api.access=all")
    holder, watcher, cache, bystander = (connect(d.hosts[sid], login) for sid, login in [(1, APP), (2, None), (3, None), (3, None)])
    holder.create("/app")
    holder.create("/app/lock", flags=wire.EPHEMERAL)
    watcher.exists("/app/config", watch=True)
    cache.call(ADD_WATCH, wire.buffer("/") + RECURSIVE)
    bystander.create("/other", flags=wire.EPHEMERAL)
    bystander.exists("/other", watch=True)

    def losses(clients):
        return {(it["member"], it["session"] and int(it["session"], 16), it["ephemerals"], it["watches"], it["streams"]) for it in clients}

    strangers = {("server.2", watcher.id, 0, 1, 0), ("server.3", cache.id, 0, 1, 0)}
    with local_get(d.hosts[2], "/v1/changes?prefix=/app"):
        # None of them sends a request during the trial.
        trial = acl_json(d, "set", "/app", "sasl:app:cdrwa", "--trial")
        assert losses(trial["clients"]) == losses(acl_json(d, "denials")["clients"]) == strangers | {("server.2", None, 0, 0, 1)}
        assert "0; 3 connected clients would lose access" in acl(d, "list").stdout
        preview = acl(d, "set", "/app", "sasl:app:cdrwa", "--dry-run")
        assert "/app: (none) -> sasl:app:cdrwa\n  /app (trial): sasl:app:cdrwa -> (none)\n" in preview.stdout
        assert "takes access from 3 connected clients" in preview.stderr and "1 streamed subtree" in preview.stderr
        assert on_terminal(d, "n", "set", "/app", "sasl:app:cdrwa") == (1, True)
        assert list(rules(d)) == [("/app", "trial")]
    eventually(lambda: holder.set("/app", b"") or rules(d)["/app", "trial"]["affected_clients"] == 2, "the closed stream is forgotten")
    assert on_terminal(d, "y", "set", "/app", "sasl:app:cdrwa") == (0, True)
    assert on_terminal(d, "n", "set", "/app", "sasl:app:cdrw,ip:10.9.9.9:r") == (0, False)

    (d.folder / "acls").write_text("/app ip:10.9.9.9:r\n")
    assert "1 connected client would lose access" in refusal(d, "subtree-acl", "apply", "acls")
    concurrent = ("set", "/app", "sasl:app:cdrw,ip:10.9.9.9:r,ip:10.8.8.8:r")
    assert on_terminal(d, "y", "apply", "acls", meanwhile=lambda: acl(d, *concurrent)) == (1, True)
    assert holder.get("/app") == b""
    replaced = acl(d, "add", "/app", "ip:10.9.9.9:r")
    assert f"/app: {concurrent[2]} -> ip:10.9.9.9:r\n" in replaced.stdout
    assert "drops sasl:app" in replaced.stderr
    assert re.search(rf"/app +sasl:app,ip:\S+ +\S+:{holder.socket.getsockname()[1]} +server.1 +{holder.id:#x} +1 ephemeral node\n", replaced.stderr)
    assert any(re.search('changed a subtree ACL.*old="sasl:app:cdrw,', host.log()) for host in d.running())

    # Without its own rule, a subtree falls under the next one above.
    acl(d, "set", "/app/config", "world:anyone:r")
    assert losses(acl_json(d, "remove", "/app/config")["clients"]) == strangers
    d.hosts[1].stop()
    d.wait_ready()
    assert "the effect is unknown on server.1" in acl(d, "set", "/other", "world:anyone:cdrwa").stderr


def test_a_rule_that_matches_nothing_gets_a_warning(deploy):
    d = deploy(members=1, secure=True, login=APP)
    d.zooid("create", "/kafka")
    refused = d.zooid("subtree-acl", "set", "/kafka/*", "sasl:app:r", "--force", check=False)
    assert refused.returncode == 1 and "* is not a wildcard. A rule at /kafka covers" in " ".join(refused.stderr.split())
    d.zooid("create", "/literal*")
    acl(d, "set", "/literal*", "sasl:app:r", "--dry-run")
    for path, entry, warning in [
        ("/kafak", "sasl:app:r", "there is no node /kafak"),
        ("/kafka", "x509:O = Example, CN = a:r", "probably x509:CN=a,O=Example"),
        ("/kafka", "ip:0.0.0.0:r", "ip:0.0.0.0/0"),
    ]:
        assert warning in acl(d, "set", path, entry, "--dry-run").stderr
    assert acl(d, "set", "/kafka", "x509:CN=a,O=Example:r,sasl:app:r").stderr == ""
    assert "no rule is left for /kafka" in acl(d, "remove", "/kafka", "--dry-run").stderr
    acl(d, "set", "/kafka/secret", "sasl:app:r")
    assert "/kafka/secret falls under the rule at /kafka (" in acl(d, "remove", "/kafka/secret").stderr


def test_check_agrees_with_the_server_and_denials_has_every_member(deploy):
    d = deploy(login=APP)
    d.zooid("reload", "--set", "api.access=all")
    owner = connect(d.hosts[1], APP)
    owner.create("/app")
    owner.create("/app/fixed", acl=[(READ | CREATE, "world", "anyone")])
    for path in "/app/open", "/app/fixed/child", "/free":
        owner.create(path)
    acl(d, "set", "/app", "sasl:app:cdrwa,world:anyone:r")
    acl(d, "set", "/free", "sasl:app:cdrwa", "--trial")

    def reason(path, identity, operation):
        result = acl(d, "check", path, "--as", identity, "--operation", operation, check=False)
        return result.returncode, " ".join(result.stdout.splitlines()[1].split()[2:])

    assert reason("/app/open", "world:anyone", "write") == (1, "denied by the rule at /app (sasl:app:cdrwa,world:anyone:r)")
    assert reason("/app/fixed/child", "sasl:app", "delete") == (1, "denied by the ACL of node /app/fixed (world:anyone:cr)")
    code, text = reason("/free", "digest:guest,ip:10.0.0.7", "read")
    assert code == 0 and text.endswith("the trial at /free (sasl:app:cdrwa) would deny it")
    for identity, cause in [("app", "has no scheme"), ("ip:10.0.0.0/8", "one client"), ("digest:bob:hunter2", "without its password")]:
        text = refusal(d, "subtree-acl", "check", "/app", "--as", identity)
        assert cause in text and "hunter2" not in text
    assert acl(d, "denials").stdout == "No request has been denied.\n"

    # The versions are wrong and the nodes exist, so a permitted write changes nothing.
    for identity, session in [("sasl:app", owner), ("world:anyone", connect(d.hosts[2]))]:
        for path in "/app", "/app/open", "/app/fixed", "/app/fixed/child":
            requests = [(wire.GET, wire.reading(path)), (wire.SET, wire.set_data(path, b"", 9)), (wire.CREATE, wire.create(path)),
                        (wire.DELETE, wire.versioned(path, 9)), (wire.SET_ACL, wire.set_acl(path, wire.OPEN, 9))]
            predicted = [it["allowed"] for it in acl_json(d, "check", path, "--as", identity)["operations"]]
            assert predicted == [reply.code != NO_AUTH for reply in session.pipeline(requests)], (identity, path)

    acl(d, "set", "/private", "sasl:app:cdrwa")
    guest = connect(d.hosts[3])
    guest.auth("digest", "guest:hunter2")
    pytest.raises(wire.Refused, guest.set, "/app", b"")
    local_get(d.hosts[1], "/v1/changes?prefix=/free").close()
    pytest.raises(urllib.error.HTTPError, local_get, d.hosts[1], "/v1/history/private")
    denials = acl_json(d, "denials")["denials"]
    assert {(it["rule"], it["mode"], it["member"], it["client"].split(":")[0], it["requests"], it["last_denial"]["operation"]) for it in denials} == {
        ("/app", "enforced", "server.2", "ip", 16, "setAcl"),
        ("/app", "enforced", "server.3", "digest", 1, "setData"),
        ("/free", "trial", "server.1", "ip", 1, "changes"),
        ("/private", "enforced", "server.1", "ip", 1, "history"),
    }
    d.zooid("create", "-p", "/zooid/closed", "/app")
    assert reason("/app/open", "sasl:app", "write") == (1, "a write fence in /zooid/closed makes it read-only")
    assert reason("/app/open", "sasl:app", "read")[0] == 0
    d.zooid("cli", "setAcl", "/zooid", "world:anyone:cdrwa")
    for operation in "delete", "set-acl":
        assert reason("/zooid/closed", "world:anyone", operation) == (1, "a fence in it needs ADMIN from the subtree ACLs that it affects")
    d.hosts[1].stop()
    assert "skipped server.1" in acl(d, "denials").stderr


@pytest.mark.full
def test_a_file_is_applied_in_one_transaction_or_not_at_all(deploy):
    d = deploy(members=1)
    file = "/a digest:bob:lK75jTNcA+U9vtVEw5vB51mj/w4=:r\n/b sasl:later:cdrwa,x509:CN=later:r\n\"/c d\" world:anyone:r trial\n"

    def versions():
        return d.zooid("ls", "/zookeeper/policy").stdout

    acl(d, "set", "/old", "world:anyone:r")
    before = versions()
    for text, cause in [(file + "/e world:anyone:x\n", "standard input, line 4: invalid ACL"), ("", "has no rules")]:
        assert cause in refusal(d, "subtree-acl", "apply", "-", "--prune", input=text)
    assert "/old: world:anyone:r -> (none)" in acl(d, "apply", "-", "--prune", "--dry-run", input=file).stdout
    assert versions() == before

    applied = acl(d, "apply", "-", input=file)
    assert "sasl:later: the ensemble has no users" in applied.stderr and "--prune removes these rules):\n  /old\n" in applied.stdout
    assert "x509:CN=later: that scheme is off" in applied.stderr
    assert "that scheme is off" in refusal(d, "subtree-acl", "set", "/e", "x509:CN=later:r", "--dry-run")
    assert may_read(d.hosts[1], "/b") is False
    eventually(lambda: "replace the subtree ACLs of 3 paths" in d.hosts[1].log(), "one update has all rules")
    assert acl(d, "check", "/a", "--as", "digest:bob", "--operation", "read").returncode == 0
    acl(d, "apply", "-", "--prune", input=file)
    exported, before = acl(d, "list", "--export").stdout, versions()
    assert exported.endswith(f"\nformat=1\n{file}")
    again = acl(d, "apply", "-", "--prune", input=exported)
    assert (again.stdout, again.stderr, versions()) == ("Nothing to do: the ensemble has the rules of standard input.\n", "", before)
    acl(d, "apply", "-", "--prune", input="format=1\n")
    assert rules(d) == {}


@pytest.mark.slow
def test_a_rule_file_applies_during_an_upgrade(deploy):
    d = deploy(login=APP)
    for host in d.running():
        restart(d, host, is_old=True)
    restart(d, d.followers()[0])
    assert "the effect is unknown" not in acl(d, "apply", "-", input="/b sasl:app:cdrwa").stderr
    assert [may_read(host, "/b") for host in d.running()] == [False] * 3
    assert "earlier Zooid release" not in acl(d, "denials").stderr
    assert "denied by the rule at /b" in acl(d, "check", "/b", "--as", "world:anyone", "--operation", "read", check=False).stdout
