"""What brokers need in order to ask for TLS, a certificate or a password."""

import base64
import hashlib
import hmac
import json
import os
import subprocess

from harness import wire
from harness.expect import free_port
from harness.server import ZOOID

USER, PASSWORD = "link", "pässword=, of the link"
MECHANISMS = {"scram-sha-256": "sha256", "scram-sha-512": "sha512"}
ITERATIONS = 4096
RESTRICTED = "restricted"
GROUP = "zooid-kafka"
"""The default group.id of the links, on which they get no permission."""

PROPERTIES = """\
listeners=PLAINTEXT://127.0.0.1:{plain},SSL://127.0.0.1:{tls},SASL_SSL://127.0.0.1:{sasl}
ssl.keystore.type=PEM
ssl.keystore.location={folder}/127.0.0.1.pem
ssl.truststore.type=PEM
ssl.truststore.location={folder}/ca.pem
listener.name.ssl.ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config={modules}.plain.PlainLoginModule required user_{user}="{password}" user_only{plain}="{password}";
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={modules}.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={modules}.scram.ScramLoginModule required;
"""


def authority(folder: str) -> str:
    """Makes an authority with certificates for a broker and a client; returns their folder."""
    os.makedirs(folder)
    subprocess.run([ZOOID, "tls", "init", "--member", "127.0.0.1", "--client", USER], cwd=folder, check=True, capture_output=True)
    return os.path.join(folder, "tls")


class Ports:
    """Two more ports of a broker: one for TLS with a certificate of the client, one for TLS with a password.

    Only this broker knows `own_user`."""

    def __init__(self, certificates: str, plain: int) -> None:
        self.tls, self.sasl = free_port(), free_port()
        self.own_user = f"only{plain}"
        # Java reads such files as ISO 8859-1.
        password = "".join(letter if letter.isascii() else f"\\u{ord(letter):04x}" for letter in PASSWORD)
        self.properties = PROPERTIES.format(plain=plain, tls=self.tls, sasl=self.sasl, folder=certificates, user=USER,
                                            password=password, modules="org.apache.kafka.common.security")


def salted_password(digest: str) -> tuple[bytes, bytes]:
    """Returns a new salt, and the password hashed with it (RFC 5802)."""
    salt = os.urandom(16)
    return salt, hashlib.pbkdf2_hmac(digest, PASSWORD.encode(), salt, ITERATIONS)


def format_options() -> list[str]:
    """Returns the options with which `kafka-storage.sh format` adds the user to a KRaft cluster."""
    options = []
    for mechanism, digest in MECHANISMS.items():
        salt, salted = (base64.b64encode(value).decode() for value in salted_password(digest))
        options += ["--add-scram", f'{mechanism.upper()}=[name={USER},salt="{salt}",saltedpassword="{salted}",iterations={ITERATIONS}]']
    return options


def add_user(zookeeper: int) -> None:
    """Writes the node in which brokers look for what SCRAM needs (RFC 5802), as kafka-configs.sh does."""
    config = {}
    for mechanism, digest in MECHANISMS.items():
        salt, salted = salted_password(digest)
        keys = {"salt": salt, "stored_key": hashlib.new(digest, hmac.digest(salted, b"Client Key", digest)).digest(),
                "server_key": hmac.digest(salted, b"Server Key", digest)}
        pairs = [f"{name}={base64.b64encode(key).decode()}" for name, key in keys.items()]
        config[mechanism.upper()] = ",".join([*pairs, f"iterations={ITERATIONS}"])
    client = wire.Client(zookeeper)
    for path in ("/config", "/config/users"):
        client.create(path)
    client.create(f"/config/users/{USER}", json.dumps({"version": 1, "config": config}).encode())
    client.close()


ACLS = {("Topic", RESTRICTED): ("User:*", ["Read", "Write", "Describe", "Create"]), ("Group", GROUP): ("User:other", ["Read"])}
"""The only principal of a resource, and its operations. The topic has those of `kafka-acls.sh --producer --consumer`."""


def add_acls(zookeeper: int) -> None:
    """Writes ACLS to ZooKeeper. Call it before the brokers start."""
    client = wire.Client(zookeeper)
    client.create("/kafka-acl")
    for (kind, name), (principal, operations) in ACLS.items():
        acls = [{"principal": principal, "permissionType": "Allow", "operation": operation, "host": "*"} for operation in operations]
        client.create(f"/kafka-acl/{kind}")
        client.create(f"/kafka-acl/{kind}/{name}", json.dumps({"version": 1, "acls": acls}).encode())
    client.close()
