"""What is set up wrongly is refused, and both ends say in one line what it is."""

import dataclasses
import os
import re
import subprocess
from collections.abc import Callable

import pytest

from harness.expect import DEADLINE_S, eventually, note, require
from harness.plugin import zooid_only
from harness.server import AGAINST_JAVA, ZOOID, Server

from .authority import Authority
from .clients import Login, Way
from .lab import HERE, SASL, Lab, options
from .servers import all_started, failed_start, secure_port, stores

pytestmark = pytest.mark.java

PAST = (2020, 2021)


@dataclasses.dataclass(frozen=True)
class Fault:
    """A client that cannot come in. `client` is one that both kinds of servers refuse; the patterns are what the log of
    Zooid says, and what its shell prints."""

    server: str
    way: Callable[[Lab, Server], Way]
    client: str
    log: str
    shell: str


def foreign(lab: Lab) -> Authority:
    return Authority(lab.folder, "foreign authority")


def as_alice(lab: Lab, server: Server) -> Way:
    return Way(secure_port(server), lab.ca, lab.alice)


FAULTS = {
    "expired_client_certificate": Fault(
        "right", lambda lab, to: Way(secure_port(to), lab.ca, lab.ca.issue("expired", "/O=Zooid/CN=dave", years=PAST)), "go",
        r"CN=dave,O=Zooid ended at 2021", r"CN=dave.*expired"),
    "untrusted_client_certificate": Fault(
        "right", lambda lab, to: Way(secure_port(to), lab.ca, foreign(lab).issue("eve", "/O=Zooid/CN=eve")), "go",
        r"CN=eve.*foreign authority.*trust store", r"CN=eve.*trust store"),
    "client_certificate_for_servers": Fault(
        "right", lambda lab, to: Way(secure_port(to), lab.ca, lab.ca.issue("web", "/O=Zooid/CN=web", usages="serverAuth")),
        "go", r"CN=web.*clientAuth", r"CN=web.*clientAuth"),
    "no_client_certificate": Fault(
        "right", lambda lab, to: Way(secure_port(to), lab.ca), "go",
        r"no certificate.*clientAuth=need", r"asks for a certificate"),
    "expired_server_certificate": Fault(
        "expired", as_alice, "go", r"our certificate \(CN=expired.*expired", r"CN=expired,O=Zooid ended at 2021"),
    "untrusted_server_certificate": Fault(
        "right", lambda lab, to: Way(secure_port(to), foreign(lab), lab.alice), "go",
        r"CA of our certificate \(CN=server", r"CN=server.*first authority.*trust store"),
    "wrong_server_name": Fault(
        "elsewhere", as_alice, "go",
        r"our certificate \(CN=elsewhere.*for zk1\.example", r"for zk1\.example, not for 127\.0\.0\.1"),
    "plaintext_on_the_tls_port": Fault(
        "right", lambda _, to: Way(secure_port(to)), "go", r"without TLS.*secureClientPort", r"speaks TLS.*--tls"),
    "tls_on_the_plaintext_port": Fault(
        "right", lambda lab, to: Way(to.port, lab.ca, lab.alice), "go",
        r"a TLS client.*secureClientPort", r"may not have TLS enabled"),
    "wrong_password": Fault(
        "login", lambda _, to: Way(to.port, login=Login("bob", "wrong")), "kazoo",
        r"wrong password for user bob", r"bob by DIGEST-MD5.*password"),
    "unknown_user": Fault(
        "login", lambda _, to: Way(to.port, login=Login("nobody", "bobsecret")), "kazoo",
        r"unknown user nobody", r"nobody by DIGEST-MD5.*password"),
}


@pytest.fixture(scope="module")
def running(lab):
    settings = {
        "right": stores(lab.server, lab.ca, "PEM"),
        "expired": stores(lab.ca.issue("expired-server", "/O=Zooid/CN=expired", HERE, years=PAST), lab.ca, "PEM"),
        "elsewhere": stores(lab.ca.issue("elsewhere", "/O=Zooid/CN=elsewhere", ["DNS:zk1.example"]), lab.ca, "PEM"),
    }
    running = {name: lab.serve("fault-" + name, lines) for name, lines in settings.items()}
    running["login"] = lab.serve("fault-login", SASL, ["-Djava.security.auth.login.config=" + lab.jaas], secure=False)
    with all_started(running.values()):
        yield running


@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
def test_client_is_rejected(lab, running, fault):
    server = running[fault.server]
    way = fault.way(lab, server)
    answer = lab.who(fault.client, way)
    require(not answer.came_in, f"{fault.client} came in: {answer}")
    if AGAINST_JAVA:
        return
    line = only_line(shell(lab, way).removesuffix("Pass a client certificate (--cert FILE).\n"), fault.shell, "the shell")
    logged = eventually(lambda: attempt(lab, server, way, fault.log), lambda: f"no line has {fault.log!r}: {server.log()!r}")
    note("server: " + logged)
    note("shell:  " + line)


def attempt(lab: Lab, server: Server, way: Way, pattern: str) -> str | None:
    """The server's line for one more attempt: it leaves some out when there are many."""
    shell(lab, way)
    return next((line for line in server.log().splitlines() if re.search(pattern, line)), None)


def only_line(text: str, pattern: str, who: str) -> str:
    """The line that names the cause; it needs no other one beside it."""
    lines = [line for line in text.splitlines() if " INFO " not in line]
    require(len(lines) == 1 and re.search(pattern, lines[0]), lambda: f"{who} says not just {pattern!r}: {text!r}")
    return lines[0]


def shell(lab: Lab, way: Way) -> str:
    """What it prints when it cannot come in."""
    done = subprocess.run([ZOOID, "cli", *options(lab, way), "ls", "/"], capture_output=True, text=True, timeout=DEADLINE_S,
                          stdin=subprocess.DEVNULL)
    require(done.returncode != 0, f"the shell came in: {done.stdout}")
    return done.stderr


KEY_STORE = "ssl.keyStore.location"
STARTS = {
    "missing_key_store": ({KEY_STORE: "/nowhere/server.p12"}, r"ssl\.keyStore\.location.*/nowhere/server\.p12"),
    "missing_trust_store": (
        {"ssl.trustStore.location": "/nowhere/trust.p12"}, r"ssl\.trustStore\.location.*/nowhere/trust\.p12"),
    "wrong_key_store_password": (
        {"ssl.keyStore.password": "Mark-wrong"}, r"ssl\.keyStore\.password.*{file}|{file}.*ssl\.keyStore\.password"),
    "wrong_trust_store_password": ({"ssl.trustStore.password": "Mark-wrong"}, r"ssl\.trustStore\.password"),
    "missing_password_file": (
        {"ssl.keyStore.passwordPath": "/nowhere/password"}, r"ssl\.keyStore\.passwordPath.*/nowhere/password"),
}
"""Changes to valid settings, and the line that must explain the failure. `{file}` is the key store."""


@zooid_only
@pytest.mark.parametrize(("change", "pattern"), STARTS.values(), ids=STARTS)
def test_start_fails(lab, change, pattern):
    right = stores(lab.server, lab.ca, "PKCS12")
    start(lab, right | change, pattern.format(file=re.escape(right[KEY_STORE])))


@zooid_only
def test_start_fails_without_a_private_key(lab, folder):
    alone = os.path.join(folder, "certificate-alone.pem")
    with open(lab.server.certificate) as certificate, open(alone, "w") as file:
        file.write(certificate.read())
    wrong = stores(lab.server, lab.ca, "PKCS12") | {KEY_STORE: alone, "ssl.keyStore.type": "PEM"}
    start(lab, wrong, r"certificate-alone\.pem.*private key")


@zooid_only
def test_start_fails_without_a_key_store(lab):
    start(lab, {"ssl.clientAuth": "none"}, r"ssl\.keyStore\.location")


def start(lab: Lab, wrong: dict[str, str], pattern: str) -> None:
    text = failed_start(lab.serve(f"start-{next(lab.numbers)}", wrong))
    line = only_line(text, pattern, "the start")
    require("Mark-" not in text, f"the password is shown: {text!r}")
    note(line)
