"""`status`, `top`, `doctor` and the HTTP port give one answer, from the members' own reports."""

import json
import socket
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest

from harness.expect import DEADLINE_S, eventually, same
from harness.hosts.deployment import CONFIG

pytestmark = pytest.mark.namespaces


def ask(caller, command, *words):
    """A host is anonymous, and the workstation is an administrator."""
    return json.loads(caller.zooid(command, *words, "--json", "--timeout=30s", check=False).stdout)


def top(caller, *words):
    return caller.zooid("top", *words, "--once", "-i", "100ms", "--timeout=30s", check=False).stdout


def until(query, condition):
    results = []
    eventually(lambda: results.append(query()) or condition(results[-1]), lambda: f"another result than {results[-1]}")
    return results[-1]


def roles(status):
    return {one["id"]: one["role"] for one in status["servers"]}


def restart(d, settings):
    for host in d.running():
        host.stop()
        host.configure(settings)
        host.start()
        d.wait_ready()


def test_status_waits_for_a_member_to_return(deploy):
    d = deploy()
    *_, last = d.hosts.values()
    last.stop()
    assert d.zooid("status", "--wait", "1s", "--timeout=30s", check=False).returncode == 1
    waiting = [d.spawn("status", *words, "--wait", "--timeout=30s") for words in ([], ["--may-stop", 1])]
    assert d.zooid("status", "--may-stop", 1, "--wait", "1s", "--timeout=30s", check=False).returncode == 1
    assert [one.poll() for one in waiting] == [None, None]
    last.start()
    assert [one.wait(DEADLINE_S) for one in waiting] == [0, 0]


def test_removed_member_and_lost_quorum(deploy):
    d = deploy(members=4)
    first, second, third, removed = d.hosts.values()
    until(lambda: d.zooid("cli", "reconfig", "-remove", "4", check=False), lambda done: done.returncode == 0)
    for host in (first, removed):
        status = until(lambda: ask(first, "status", host.address),
                       lambda status: roles(status).get(4) == "removed" and status["survives_one_loss"])
        assert "3 of 3 voters up" in status["summary"]
    until(lambda: first.zooid("status", "--may-stop", 4, check=False), lambda done: done.returncode == 0)

    for host in (removed, second, third):
        host.kill()
    # The others are unknown until the survivor's own connections to them have been refused.
    status = until(lambda: ask(first, "status"), lambda status: not status["serves"] and "unknown" not in roles(status).values())
    same(roles(status), {1: "waiting", 2: "down", 3: "down"})
    assert "waiting" in d.zooid("member", "list").stdout
    sessions = d.zooid("session", "list", check=False)
    assert sessions.returncode == 1 and "no member has a leader" in sessions.stderr
    screen = top(first)
    for text in ("0 of 3 members up", "WAITING", "no quorum"):
        assert text in screen
    second.start()
    d.wait_ready()


@pytest.mark.full
def test_only_an_administrator_sees_addresses_and_traffic_under_sasl(deploy):
    d = deploy(login=("app", "secret"))
    restart(d, {"sessionRequireClientSASLAuth": "true"})
    first = d.hosts[1]
    with socket.create_connection((first.ip, d.port), DEADLINE_S) as stream:
        stream.sendall(b"srvr zooid\n")
        public = stream.makefile().read()
    with closing(HTTPConnection(first.ip, 8080, timeout=DEADLINE_S)) as http:
        http.request("GET", "/commands/server_stats?zooid")
        public += http.getresponse().read().decode()
    assert "server.2=" in public
    same([secret for secret in ("zk2", "hot_", "skipACL") if secret in public], [])
    until(lambda: top(first), lambda screen: "shown only to an administrator" in screen)
    for caller, words in ((d, []), (first, ["-c", CONFIG])):
        until(lambda: top(caller, *words), lambda screen: "/test-writes" in screen and "shown only" not in screen)
    until(lambda: ask(first, "status", "-c", CONFIG), lambda status: status["survives_one_loss"])


@pytest.mark.full
def test_top_at_the_connection_limit(deploy):
    d = deploy()
    restart(d, {"maxClientCnxns": "10"})
    first = d.hosts[1]
    with ExitStack() as stack:
        for _ in range(10):
            stack.enter_context(socket.create_connection((first.ip, d.port)))
        same(first.mode(), None, "the answer to one more connection")
        assert " of 3 members up" in top(d, first.address)


@pytest.mark.full
def test_doctor_compares_certificates_between_members(deploy):
    d = deploy(secure=True)

    def findings():
        return str([one["findings"] for one in ask(d, "doctor")["checks"] if one["name"] == "certificates"])

    same(findings(), "[[]]")
    # This member trusts both CAs, so its own files are consistent.
    host, other = d.followers()
    old = (host.conf / "member.pem").read_text()
    d.zooid("tls", "init", "--dir", "new", "--member", host.name)
    host.install("member.pem", (d.folder / f"new/{host.name}.pem").read_text())
    until(findings, lambda text: "refused its changed TLS files" in text)
    assert "! ssl.quorum" in host.zooid("doctor", "-c", CONFIG, "--tls", check=False).stdout
    both = (host.conf / "ca.pem").read_text() + (d.folder / "new/ca.pem").read_text()
    (d.dir / "tls/ca.pem").write_text(both)
    host.install("ca.pem", both)
    until(findings, lambda text: f"does not trust the certificate of server.{host.sid}" in text)
    same(ask(d, "status", "--may-stop", other.sid)["may_stop"], "no")
    host.install("member.pem", old)
    until(findings, lambda text: text == "[[]]")
