"""The tools over TLS and with a login, against Apache ZooKeeper and Zooid: options, the settings of zkCli.sh, and causes
of failures."""

import os
import pty
import re
import select
import subprocess
from typing import Self

import pytest

from harness.expect import DEADLINE_S, eventually, free_port, require, same
from harness.kdc import Kdc
from harness.plugin import java_mark
from harness.server import ORACLE, ZOOID, Server

from .lab import HERE

SASL = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "clientPortAddress": None}

JAAS = """Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="bobsecret";
};
Client {
    org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="bobsecret";
};
"""


class Secure:
    """A server with a port for TLS and one for plain text, which knows bob and the holder of a certificate."""

    def __init__(self, directory: str, kind: str) -> None:
        self.directory = directory
        self.server = Server(self.file("server"), kind, SASL)
        self.plain, self.port = self.server.port, free_port()
        init = [ZOOID, "tls", "init", "--dir", self.file("tls"), "--member", "localhost", "--client", "app"]
        subprocess.run(init, check=True, capture_output=True)
        other = [ZOOID, "tls", "init", "--dir", self.file("other"), "--member", "localhost"]
        subprocess.run(other, check=True, capture_output=True)
        self.write("jaas.conf", JAAS)
        self.write("password", "bobsecret\n")
        with open(self.file("tls/password")) as file:
            self.stores = file.read().strip()

    def file(self, name: str) -> str:
        return os.path.join(self.directory, name)

    def write(self, name: str, text: str) -> str:
        with open(self.file(name), "w") as file:
            file.write(text)
        return self.file(name)

    def start(self) -> Self:
        self.server.settings.update({
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "secureClientPort": self.port,
            "ssl.keyStore.location": self.file("tls/localhost.p12"),
            "ssl.keyStore.password": self.stores,
            "ssl.trustStore.location": self.file("tls/ca.p12"),
            "ssl.trustStore.password": self.stores,
            "ssl.clientAuth": "want",
        })
        self.server.properties = [f"-Djava.security.auth.login.config={self.file('jaas.conf')}"]
        self.server.start().wait_ready()
        # A standalone Java server serves on the plaintext port before it binds the TLS port.
        eventually(lambda: self.cli("--tls-ca", self.file("tls/ca.pem"), "whoami")[0] == 0, "the TLS port serves")
        return self

    def run(self, *words: str, **env: str) -> tuple[int, str, str]:
        process = subprocess.run(
            [ZOOID, *words],
            check=False,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            env=dict(os.environ, **env),
            # Without a terminal nothing can ask for a password.
            start_new_session=True,
            stdin=subprocess.DEVNULL,
        )
        return process.returncode, process.stdout, process.stderr

    def cli(self, *words: str, **env: str) -> tuple[int, str, str]:
        return self.run("cli", "-server", f"localhost:{self.port}", *words, **env)

    def properties(self) -> dict[str, str]:
        """The settings of a Java client."""
        return {
            "zookeeper.client.secure": "true",
            "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "zookeeper.ssl.keyStore.location": self.file("tls/app.p12"),
            "zookeeper.ssl.keyStore.password": self.stores,
            "zookeeper.ssl.trustStore.location": self.file("tls/ca.p12"),
            "zookeeper.ssl.trustStore.password": self.stores,
            "zookeeper.fips-mode": "false",
        }


@pytest.fixture(scope="module")
def servers():
    """The servers by kind. Each starts on first use and runs until the end of the file."""
    return {}


@pytest.fixture
def secure(request, servers, module_folder):
    kind = request.param
    if kind not in servers:
        servers[kind] = Secure(os.path.join(module_folder, kind), kind).start()
    return servers[kind]


def against(kinds: str):
    """Runs a test against a server of each kind."""
    params = [pytest.param(kind, marks=java_mark(kind)) for kind in kinds]
    return pytest.mark.parametrize("secure", params, indirect=True)


def identities(answer: tuple[int, str, str]) -> list[str]:
    code, out, err = answer
    same((code, err), (0, ""))
    lines = out.strip().splitlines()
    same(lines[0], "Auth scheme: User")
    return sorted(lines[1:])


@against("jz")
def test_tls_and_sasl_options(secure: Secure) -> None:
    words = ["--tls-ca", secure.file("tls/ca.pem"), "--cert", secure.file("tls/app.pem"), "--sasl", "bob"]
    me = identities(secure.cli(*words, "--password-file", secure.file("password"), "whoami"))
    same(me, ["ip: 127.0.0.1", "sasl: bob", "x509: CN=app"])
    same(identities(secure.cli(*words, "whoami", ZOOID_PASSWORD="bobsecret")), me)
    stores = ["--tls-ca", secure.file("tls/ca.p12"), "--cert", secure.file("tls/app.p12")]
    stores += ["--store-password-file", secure.file("tls/password")]
    same(identities(secure.cli(*stores, "whoami")), ["ip: 127.0.0.1", "x509: CN=app"])
    address = f"localhost:{secure.port}"
    load = ["bench", "get", "--server", address, "--connections", "2", "--outstanding", "2"]
    code, out, err = secure.run(*load, "--warm-up", "0", "--seconds", "0.2", *words, ZOOID_PASSWORD="bobsecret")
    require(code == 0 and " 0 errors" in out, f"bench: {code} {out} {err}")
    code, out, err = secure.run("migrate", "check", address, *words, ZOOID_PASSWORD="bobsecret")
    require(code == 0 and "healthy" in out, f"migrate: {code} {out} {err}")


@against("j")
def test_password_prompt_does_not_echo(secure: Secure) -> None:
    words = ["cli", "-server", f"localhost:{secure.port}", "--tls-ca", secure.file("tls/ca.pem"), "--sasl", "bob", "whoami"]
    pid, terminal = pty.fork()
    if pid == 0:
        os.execv(ZOOID, [ZOOID, *words])
    said = read_until(terminal, "Password of bob: ")
    os.write(terminal, b"bobsecret\r")
    said += read_until(terminal, None)
    same(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), 0, f"exit code after {said!r}")
    require("sasl: bob" in said and "bobsecret" not in said, f"the terminal shows {said!r}")


def read_until(terminal: int, wanted: str | None) -> str:
    """What a terminal shows until it has this, or until its process has ended."""
    text = ""
    while wanted is None or wanted not in text:
        require(select.select([terminal], [], [], DEADLINE_S)[0], f"only {text!r} came")
        try:
            text += os.read(terminal, 4096).decode()
        except OSError:
            require(wanted is None, f"only {text!r} came before the end")
            break
    return text


@against("j")
@pytest.mark.full
def test_client_properties_of_zkcli(secure: Secure) -> None:
    """zkCli.sh says the same with the same settings: words, a file of properties, a JAAS file."""
    jaas = f"-Djava.security.auth.login.config={secure.file('jaas.conf')}"
    properties = secure.properties()
    text = "".join(f"{name}={value}\n" for name, value in properties.items())
    file = secure.write("client.cfg", text)
    lib = ORACLE
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m", f"-XX:SharedArchiveFile={lib}.jsa", jaas]
    java += [f"-Dlogback.configurationFile={HERE}/quiet.xml", "-cp", f"{lib}/*"]
    server = ["-server", f"localhost:{secure.port}"]
    java += ["org.apache.zookeeper.ZooKeeperMain", "-client-configuration", file, *server, "whoami"]
    process = subprocess.run(java, check=False, capture_output=True, text=True, timeout=DEADLINE_S)
    theirs = sorted(line for line in process.stdout.splitlines() if re.match(r"(ip|sasl|x509): ", line))
    same(len(theirs), 3, f"identities for zkCli.sh in {process.stdout!r}")
    same(identities(secure.cli(jaas, "-client-configuration", file, "whoami")), theirs)
    flags = " ".join([jaas, *(f"-D{name}={value}" for name, value in properties.items())])
    same(identities(secure.cli(*flags.split(), "whoami")), theirs)
    link = secure.file("zkCli.sh")
    os.symlink(ZOOID, link)
    process = subprocess.run(
        [link, *server, "whoami"],
        check=False,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env=dict(os.environ, CLIENT_JVMFLAGS=flags),
    )
    same(identities((process.returncode, process.stdout, process.stderr)), theirs)


@against("jz")
def test_failures_name_their_cause(secure: Secure) -> None:
    trust = ["--tls-ca", secure.file("tls/ca.pem")]
    bob = ["--sasl", "bob"]
    at = f"localhost:{secure.port}"
    plain = f"localhost:{secure.plain}"
    cases: list[tuple[str, str, list[str], str]] = [
        ("another authority", at, ["--tls-ca", secure.file("other/ca.pem")], "trust store"),
        ("another name", f"127.0.0.1:{secure.port}", trust, "not for 127.0.0.1"),
        ("a plain port", plain, trust, "may not have TLS enabled|no TLS"),
        ("a port for TLS", at, [], "--tls-ca"),
        ("a wrong password", at, [*trust, *bob], "bob.*password"),
        ("a missing file", at, ["--tls-ca", secure.file("nothing.pem")], "nothing.pem"),
    ]
    for what, address, words, cause in cases:
        answer = secure.run("cli", "-server", address, *words, "ls", "/", ZOOID_PASSWORD="a-guess")
        code, out, err = answer
        lines = err.strip().splitlines()
        require(
            (code, out, len(lines)) == (1, "", 1) and re.search(cause, err) and "a-guess" not in err,
            f"{what}: {answer}",
        )
    answer = secure.cli(*trust, *bob, "ls", "/")
    require(answer[0] == 1 and "--password-file" in answer[2], f"no terminal: {answer}")


@against("j")
def test_kerberos_login(secure: Secure) -> None:
    """That of kinit, and one for a key in the JAAS file of a Java client."""
    with Kdc(secure.file("kdc")) as kdc:
        service = kdc.keytab("zookeeper/localhost")
        bob = kdc.keytab("bob")
        jaas = secure.write("kerberos.conf", kdc.jaas("Server", "zookeeper/localhost", service) + kdc.jaas("Client", "bob", bob))
        login = f"-Djava.security.auth.login.config={jaas}"
        properties = [f"-Djava.security.krb5.conf={kdc.config}", login]
        with Server(secure.file("with-kerberos"), "j", SASL, properties=properties) as server:
            by_ticket = {**kdc.environment, "KRB5CCNAME": kdc.kinit("bob", bob)}
            for option, environment in (("--kerberos", by_ticket), (login, kdc.environment)):
                words = ["cli", "-server", f"localhost:{server.port}", option, "whoami"]
                same(identities(secure.run(*words, **environment)), ["ip: 127.0.0.1", f"sasl: bob@{kdc.realm}"], option)


@against("z")
def test_scram_login(secure: Secure) -> None:
    words = ["--tls-ca", secure.file("tls/ca.pem"), "--sasl", "bob", "--sasl-mechanism", "scram-sha-256", "whoami"]
    same(identities(secure.cli(*words, ZOOID_PASSWORD="bobsecret")), ["ip: 127.0.0.1", "sasl: bob"])
