"""The TLS settings of 3.10: stores by direction, TLS addresses in member lines, and HTTPS for metrics."""

import http.client
import shutil
import socket
import ssl
import subprocess
from pathlib import Path

import pytest
from auth.security.authority import Authority
from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, free_port, free_ports
from harness.server import ZOOID, Server
from quorum.reconfig.members import reconfig

HOST = "127.0.0.1"


def with_java(kinds):
    return pytest.param(kinds, marks=[pytest.mark.java, pytest.mark.full])


class Pki:
    """One CA for servers and one for clients. Each certificate is valid for only one of the roles."""

    def __init__(self, folder):
        servers, clients = Authority(folder, "servers"), Authority(folder, "clients")
        self.server_ca, self.client_ca = servers.certificate, clients.certificate
        self.server = servers.issue("server", "/CN=server", [f"IP:{HOST}"], usages="serverAuth").pem
        self.client = clients.issue("client", "/CN=client", [f"IP:{HOST}"], usages="clientAuth").pem
        self.stranger = servers.issue("stranger", "/CN=stranger", [f"IP:{HOST}"], usages="clientAuth").pem

    def settings(self, prefix):
        stores = {"keyStore": self.server, "trustStore": self.server_ca}
        stores |= {"client.keyStore": self.client, "server.trustStore": self.client_ca}
        types = {f"{prefix}.{store}.type": "PEM" for store in stores}
        return types | {f"{prefix}.{store}.location": file for store, file in stores.items()}

    def context(self, certificate):
        context = ssl.create_default_context(cafile=self.server_ca)
        if certificate:
            context.load_cert_chain(certificate)
        return context

    def admits(self, port, certificate):
        class Client(wire.Client):
            tls = self.context(certificate)

        try:
            Client(port).close()
        except wire.Gone:
            return False
        return True


@pytest.fixture(scope="module")
def pki(module_folder):
    return Pki(module_folder)


def zooid(*arguments):
    done = subprocess.run([ZOOID, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def is_closed(port):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) != 0


@pytest.mark.parametrize("kind", ["z", with_java("x")])
def test_server_trust_store_decides_who_connects(kind, folder, pki):
    port = free_port()
    settings = pki.settings("ssl") | {"secureClientPort": port, "ssl.client.keyStore.location": f"{folder}/missing"}
    with Server(folder, kind, settings):
        eventually(lambda: pki.admits(port, pki.client), "the clients' CA is trusted")
        assert not pki.admits(port, pki.stranger)
        options = [f"-Dzookeeper.{key}={value}" for key, value in pki.settings("ssl").items()]
        assert "zookeeper" in zooid("cli", "-Dzookeeper.client.secure=true", *options, "-server", f"{HOST}:{port}", "ls", "/")


@pytest.mark.parametrize("kinds", ["zz", with_java("xz"), with_java("zx")])
def test_members_use_a_store_per_direction(kinds, folder, pki):
    with Ensemble(kinds, folder, pki.settings("ssl.quorum") | {"sslQuorum": "true"}) as ensemble:
        zooid("tls", "check", ensemble.members[kinds.index("z")].config)


def test_outgoing_key_store_is_reloaded(folder, pki):
    keys = shutil.copy(pki.stranger, folder)
    settings = pki.settings("ssl.quorum") | {"sslQuorum": "true", "ssl.quorum.client.keyStore.location": keys}
    ensemble = Ensemble("zz", folder, settings)
    try:
        ensemble.start()
        eventually(lambda: "CN=stranger" in ensemble.members[0].log(), "the certificate is rejected")
        assert not any(member.mode() for member in ensemble.members)
        shutil.copy(pki.client, keys)
        ensemble.wait_ready()
    finally:
        ensemble.end()


@pytest.mark.parametrize("kinds", ["zzz", with_java("xzz"), with_java("zzx")])
def test_member_line_moves_and_closes_client_ports(kinds, folder, pki):
    def setup(member):
        member.peer_line, member.tls_port = member.line(), free_port()
        member.settings["secureClientPort"] = member.tls_port
        member.line = lambda: f"{member.peer_line};{member.connect_string};{member.tls_port}"

    def change(client_part):
        line = member.peer_line + client_part
        text, _ = reconfig(other.client(), joining=line)
        assert line in text.splitlines() and f"{other.connect_string};0.0.0.0:{other.tls_port}\n" in text
        version = text.rpartition("=")[2]
        eventually(lambda: f".dynamic.{version}" in Path(member.config).read_text(), "zoo.cfg is rewritten")

    settings = pki.settings("ssl") | {"reconfigEnabled": "true", "skipACL": "yes"}
    with Ensemble(kinds, folder, settings, setup=setup, dynamic=True) as ensemble:
        member, other, moved = ensemble.members[0], ensemble.members[2], free_port()
        eventually(lambda: pki.admits(member.tls_port, pki.client), "the TLS port serves")

        change(f";{member.connect_string};{HOST}:{moved}")
        eventually(lambda: is_closed(member.tls_port) and pki.admits(moved, pki.client), "the TLS port moves")
        assert "secureClientPort" not in Path(member.config).read_text()
        eventually(lambda: f"secureClientPort={moved}" in member.word("conf"), "conf shows the port")

        plaintext = member.client()
        change(f";;{HOST}:{moved}")
        eventually(lambda: is_closed(member.port), "the plaintext port closes")
        with pytest.raises(wire.Gone, match="closed|reset"):
            plaintext.receive()

        member.kill()
        ensemble.start(member)
        eventually(lambda: pki.admits(moved, pki.client), "the member restarts from its rewritten files")
        assert is_closed(member.port)
        tls = ["--tls-ca", pki.server_ca, "--cert", pki.client]
        for source in ([f"{HOST}:{other.tls_port}"], ["-c", member.config]):
            command = [ZOOID, "status", "--json", *tls, *source]
            eventually(lambda: f"{HOST}:{moved}" in subprocess.run(command, capture_output=True, text=True).stdout, "status finds it")

        if not member.is_java:
            member.port = moved
            change(f";{HOST}:{moved}")
            eventually(member.mode, "the same port serves plaintext")
            change(f";;{HOST}:{moved}")
            eventually(lambda: pki.admits(moved, pki.client), "the same port serves TLS")


@pytest.mark.parametrize("plaintext", ["none", "same", "other"])
def test_metrics_over_https(plaintext, folder, pki):
    def scrapes(port, context=None):
        connection = http.client.HTTPConnection(HOST, port, timeout=DEADLINE_S)
        if context:
            connection = http.client.HTTPSConnection(HOST, port, timeout=DEADLINE_S, context=context)
        try:
            connection.request("GET", "/metrics")
            return b"znode_count" in connection.getresponse().read()
        except (OSError, http.client.HTTPException):
            return False

    port, other = free_ports(2)
    settings = {
        "className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        "httpHost": HOST,
        "httpsPort": port,
        "httpPort": {"same": port, "other": other}.get(plaintext),
        "ssl.keyStore.location": pki.server,
        "ssl.trustStore.location": pki.client_ca,
        "ssl.need.client.auth": "false" if plaintext == "other" else None,
    }
    with Server(folder, "z", {f"metricsProvider.{key}": value for key, value in settings.items()}):
        eventually(lambda: scrapes(port, pki.context(pki.client)), "HTTPS is served")
        assert not scrapes(port, pki.context(pki.stranger))
        assert scrapes(port, pki.context(None)) == (plaintext == "other")
        assert (scrapes(port), scrapes(other)) == (plaintext == "same", plaintext == "other")
