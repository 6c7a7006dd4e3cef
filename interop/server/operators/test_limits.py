"""`zooid limit` and the reserved connections, on default settings."""

import json
import os
import pty
import socket
import struct
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, require, same
from harness.plugin import zooid_only
from harness.server import ZOOID, Server

from .test_transfer_leader import zooid

DEFAULTS = dict.fromkeys(["4lw.commands.whitelist", "maxClientCnxns"])
FAULTY = "127.0.0.7"
LIMITS = "/zookeeper/limits"
INVALID_ACL, AUTH_FAILED = -114, -115


class DefaultEnsemble(Ensemble):
    def synced(self, leader):
        """`mntr` is not allowed. A Zooid follower reports its mode only once it is synchronised."""
        return True


def prepare(member):
    member.admin = member.client_port_in_line = True


def succeeds(*words):
    done = zooid(*words)
    same(done.returncode, 0, f"{words}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def says(text, part):
    require(part in " ".join(text.split()), f"no {part!r} in {text}")


def connect(server, source=FAULTY, **options):
    with patch("socket.create_connection", partial(socket.create_connection, source_address=(source, 0))):
        return wire.Session(server.port, **options)


def refusal(call, *arguments, **options):
    with pytest.raises(wire.Refused) as raised:
        call(*arguments, **options)
    return raised.value.code


@zooid_only
@pytest.mark.parametrize("limit", ["descriptors", "maxCnxns", "maxClientCnxns"])
def test_probes_and_operators_pass_a_connection_leak(folder, limit):
    server = Server(folder, settings={"4lw.commands.whitelist": None})
    if limit == "descriptors":
        server.prefix = ["sh", "-c", 'ulimit -n 256 && exec "$@"', "sh"]
    else:
        server.settings[limit] = 20
    with server, ExitStack() as leaked:
        with pytest.raises(wire.Gone):
            for _ in range(256):
                leaked.callback(connect(server, "127.0.0.1").drop)
        succeeds("live", "--config", server.config)
        if limit != "maxClientCnxns":
            says(zooid("doctor", server.connect_string, "--admin-port", 0).stdout, "client connections open")
        else:
            says(zooid("status", server.connect_string, "--admin-port", 0).stdout, "have reached maxClientCnxns: 1")
        for words in (["set", "ip:0.0.0.0/0", "--block"], ["rm", "ip:0.0.0.0/0"]):
            succeeds("limit", *words, "--data-dir", server.data)


@zooid_only
def test_the_token_works_only_on_its_host_and_until_a_restart(folder):
    def granted_timeout(source):
        hello = struct.pack(">iqiqi17x4si16s", 0, 0, 10_000, 0, 16, b"zad1", 16, secret)
        with socket.create_connection((server.host, server.port), source_address=(source, 0)) as stream:
            stream.sendall(struct.pack(">i", len(hello)) + hello)
            return struct.unpack(">8xi", stream.recv(12, socket.MSG_WAITALL))[0]

    with Server(folder) as server:
        secret = bytes.fromhex(Path(server.data, "zooid.admin").read_text().split()[1])
        require(granted_timeout("127.0.0.1") > 0, "the token is rejected")
        same(granted_timeout(FAULTY), AUTH_FAILED)
        server.stop()
        says(zooid("limit", "list", "--config", server.config).stderr, "host of a running member")
        server.start().wait_ready()
        same(granted_timeout("127.0.0.1"), AUTH_FAILED)


@zooid_only
def test_the_local_administrator_needs_no_certificate_or_login(folder):
    subprocess.run([ZOOID, "tls", "init", "--member", "localhost"], cwd=folder, check=True, capture_output=True)
    server = Server(folder)
    server.settings = {"clientPort": None, "clientPortAddress": None, "secureClientPort": server.port,
                       "secureClientPortAddress": server.host, "ssl.keyStore.location": f"{folder}/tls/localhost.pem",
                       "ssl.trustStore.location": f"{folder}/tls/ca.pem",
                       "enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}
    try:
        server.start()
        eventually(lambda: zooid("ready", "--config", server.config).returncode == 0, "the server")
        succeeds("limit", "set", "x509:CN=localhost", "--block", "--config", server.config)
        says(succeeds("limit", "list", "--config", server.config), "x509:CN=localhost block never")
    finally:
        server.kill()


@zooid_only
@pytest.mark.parametrize("end", ["rm", "expiry"])
def test_the_end_of_a_rule_releases_a_waiting_request(folder, end):
    with Server(folder) as server:
        client = connect(server)
        expiry = ["--for", "1s"] if end == "expiry" else []
        succeeds("limit", "set", f"ip:{FAULTY}", "--rate", 1, *expiry, "--config", server.config)
        # At this rate, the next request would wait for minutes.
        client.create("/large", bytes(500_000))
        client.send(wire.SET, wire.set_data("/large", b"done"))
        if end == "rm":
            require(server.read("/large") != b"done", "the client is not throttled")
            succeeds("limit", "rm", f"ip:{FAULTY}", "--config", server.config)
        eventually(lambda: server.read("/large") == b"done", "the delayed write")


@zooid_only
def test_rules_can_be_set_during_the_memory_alarm(folder):
    with Server(folder, settings={"maxTreeBytes": 2 << 20}) as server:
        client = connect(server)
        with pytest.raises(wire.Refused):
            for number in range(100):
                client.create(f"/{number}", bytes(100_000))
        succeeds("limit", "set", f"ip:{FAULTY}", "--block", "--config", server.config)
        pytest.raises(wire.Gone, client.get, "/")


@zooid_only
@pytest.mark.java
@pytest.mark.full
def test_nodes_written_under_java_are_not_rules(folder):
    def listed():
        return [rule["subject"] for rule in json.loads(succeeds("limit", "list", "--json", "--config", server.config))]

    def switch(kind):
        server.stop()
        server.kind = kind
        server.start().wait_ready()

    with Server(folder, "j", properties=["-Dzookeeper.skipACL=yes"]) as server:
        client = server.client()
        same(refusal(client.create, LIMITS, acl=[(1, "world", "anyone"), (1, "super", "")]), INVALID_ACL)
        for path in (LIMITS, f"{LIMITS}/ip:{FAULTY}"):
            client.create(path, b"format=1 block")
        says(zooid("limit", "set", "quotas", "--server", server.connect_string).stderr, "does not support rules")
        switch("z")
        same(listed(), [])
        connect(server).get("/")
        for subject in (f"ip:{FAULTY}", "sasl:bob"):
            succeeds("limit", "set", subject, "--rate", 1000, "--config", server.config)
        switch("j")
        server.client().set(f"{LIMITS}/ip:{FAULTY}", b"format=1 block")
        switch("z")
        same(listed(), ["sasl:bob"])
        connect(server).get("/")


@zooid_only
def test_a_block_of_connected_clients_asks_on_a_terminal(folder):
    with Server(folder) as server, ExitStack() as stack:
        keyboard, terminal = pty.openpty()
        stack.callback(os.close, keyboard)
        stack.callback(os.close, terminal)
        client = server.client()
        client.get("/")
        block = [ZOOID, "limit", "set", "ip:127.0.0.0/24", "--block", "-c", server.config]
        for answer, code in ((b"\n", 1), (b"y\n", 0)):
            os.write(keyboard, answer)
            done = subprocess.run(block, stdin=terminal, stdout=terminal, stderr=terminal, timeout=DEADLINE_S)
            rules = zooid("limit", "list", "-c", server.config).stdout
            assert (done.returncode, "127.0.0.0/24" in rules) == (code, code == 0)
