"""Runs the scenarios src/Demo.java and src/Secured.java."""

from pathlib import Path

import pytest

from auth.security.authority import PASSWORD, Authority
from harness.expect import free_port
from harness.server import Server

from .brokers import Broker, KafkaControl, scenario

pytestmark = pytest.mark.java

SESSION_MS = 10_000
SESSION = f"zookeeper.session.timeout.ms={SESSION_MS}"
JAAS = """
Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="let-me-in"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="let-me-in"; };
"""


def test_crashes(folder, server, run_checks, sampled):
    brokers = [Broker(folder, number, server.connect_string, SESSION) for number in (1, 2)]
    with KafkaControl([server], brokers) as control:
        run_checks(scenario(sampled, "Demo", server.port, SESSION_MS), control.env)


def test_tls_and_sasl(folder, run_checks, sampled):
    authority, port = Authority(folder, "authority"), free_port()
    leaf = authority.issue("localhost", "/CN=localhost", ["DNS:localhost", "IP:127.0.0.1"])
    Path(folder, "jaas.conf").write_text(JAAS)
    login = [f"-Djava.security.auth.login.config={folder}/jaas.conf"]
    stores = {
        "ssl.keyStore.location": leaf.store("PKCS12").file,
        "ssl.keyStore.password": PASSWORD,
        "ssl.trustStore.location": authority.trust("PKCS12").file,
        "ssl.trustStore.password": PASSWORD,
    }
    settings = stores | {
        "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
        "secureClientPort": port,
        "secureClientPortAddress": "127.0.0.1",
        # Kafka uses TLS 1.2 for ZooKeeper by default.
        "ssl.enabledProtocols": "TLSv1.2,TLSv1.3",
        "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "fips-mode": "false",
    }
    properties = [
        "zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
        "zookeeper.ssl.client.enable=true",
        "zookeeper.set.acl=true",
        *(f"zookeeper.{key.lower()}={value}" for key, value in stores.items()),
    ]
    broker = Broker(folder, 3, f"127.0.0.1:{port}", SESSION, *properties, flags=login)
    with Server(f"{folder}/server", settings=settings, properties=login) as server, KafkaControl([], [broker]) as control:
        run_checks(scenario(sampled, "Secured", server.connect_string), control.env)
