"""Compares the refusals that Zooid takes from Apache ZooKeeper 3.9.7 with that release: `interop/run crash -m slow`."""

import hashlib
import os
import re
import shutil
import subprocess

import pytest
from harness import wire
from harness.expect import HERE, require, same
from harness.server import INTEROP_OUT, ORACLE, Server
from storage.disk.servers import serve, superuser

from .test_inputs import MULTI_READ, code_of

pytestmark = [pytest.mark.slow, pytest.mark.java]

SASL = 102
QUOTA = "/zookeeper/quota"


def library_397() -> str:
    """The libraries of 3.9.5 with the server of 3.9.7, which differs in nothing else that these checks use."""
    lib = os.path.join(INTEROP_OUT, "crash", "3.9.7")
    if not os.path.exists(os.path.join(lib, "zookeeper-3.9.7.jar")):
        subprocess.run([os.path.join(HERE, "oracle", "install")], check=True)
        shutil.copytree(ORACLE, lib, dirs_exist_ok=True,
                        ignore=shutil.ignore_patterns("zookeeper-3.9.5.jar"))
        subprocess.run(["mvn", "-q", "-B", "dependency:copy", "-Dartifact=org.apache.zookeeper:zookeeper:3.9.7",
                        f"-DoutputDirectory={lib}"], cwd=lib, check=True)
    return lib


def both(folder: str, *lines: str, properties: str = "") -> list[Server]:
    servers = [serve(kind, os.path.join(folder, kind), *lines, properties=properties, library=library_397()) for kind in "jz"]
    require("3.9.7" in wire.word(servers[0].port, "srvr"), "the reference is not 3.9.7")
    return servers


def compare(servers: list[Server], requests: list[tuple[int, bytes]]) -> None:
    clients = [superuser(server) for server in servers]
    seen = set()
    for op, body in requests:
        java, zooid = (code_of(client, op, body) for client in clients)
        same(zooid, java, f"operation {op}, {body[:80]!r}")
        seen.add(java)
    require({0, -8} <= seen, f"only the results {seen} were seen")


def test_quota_data(folder: str) -> None:
    texts = (b"", b"count=1,bytes=2", b"count=1,bytes=2=;byteHardLimit=3", b"count=1,,bytes=2;", b",", b"=5", b"count=+1",
             b"nonsense", b"count", b"count=", b"count=x", b"count= 1", b",count=1", b"=", b"count=99999999999999999999", None)
    requests = [(wire.CREATE, wire.create(f"{QUOTA}/q"))]
    for name in ("zookeeper_limits", "zookeeper_stats"):
        node = f"{QUOTA}/q/{name}"
        requests.append((wire.CREATE, wire.create(f"{QUOTA}/{name}", b"count=1")))
        for text in texts:
            requests += [(wire.CREATE, wire.create(node, text)), (wire.DELETE, wire.versioned(node))]
        requests.append((wire.CREATE, wire.create(node)))
        requests += [(wire.SET, wire.set_data(node, text)) for text in texts]
    compare(both(folder), requests)


def test_multi_read_limits(folder: str) -> None:
    def reads(op: int, path: str, count: int) -> tuple[int, bytes]:
        return MULTI_READ, wire.multi([(op, wire.reading(path))] * count)

    get_children = 8
    requests = [(wire.CREATE, wire.create("/a", bytes(100))), (wire.CREATE, wire.create("/a/" + "n" * 96))]
    requests += [reads(wire.GET, "/missing", count) for count in (1000, 1001)]
    requests += [reads(op, "/a", count) for op in (wire.GET, get_children) for count in (10, 11)]
    compare(both(folder, properties="-Dzookeeper.multiRead.maxResponseBytes=1000 -Dzookeeper.multiRead.maxOps=1000"), requests)


def logs_in(server: Server, authorization_id: str | None) -> bool:
    """DIGEST-MD5 (RFC 2831) as ann, asking to act as `authorization_id`."""
    def md5(text: bytes) -> str:
        return hashlib.md5(text).hexdigest()

    client = server.client()
    challenge = client.call(SASL, wire.buffer(b"")).buffer().decode()
    nonce = re.findall('nonce="([^"]+)"', challenge)[0]
    realm, uri = "zk-sasl-md5", "zookeeper/zk-sasl-md5"
    a1 = hashlib.md5(f"ann:{realm}:secret".encode()).digest() + f":{nonce}:c".encode()
    token = f'charset=utf-8,username="ann",realm="{realm}",nonce="{nonce}",nc=00000001,cnonce="c",digest-uri="{uri}",qop=auth'
    if authorization_id:
        a1 += f":{authorization_id}".encode()
        token += f',authzid="{authorization_id}"'
    response = md5(f"{md5(a1)}:{nonce}:00000001:c:auth:{md5(f'AUTHENTICATE:{uri}'.encode())}".encode())
    return code_of(client, SASL, wire.buffer(f"{token},response={response}")) == 0


def test_sasl_authorization_ids(folder: str) -> None:
    jaas = os.path.join(folder, "jaas.conf")
    with open(jaas, "w") as file:
        file.write('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="secret" user_bob="b"; };')
    provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    for server in both(folder, provider, properties=f"-Dzookeeper.fips-mode=false -Djava.security.auth.login.config={jaas}"):
        same([logs_in(server, name) for name in (None, "ann", "bob")], [True, True, False], server.kind)
