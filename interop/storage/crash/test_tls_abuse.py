"""Abuse of a port with TLS: of its handshakes, of what follows them, and of logins. Who behaves well comes in over TLS
meanwhile."""

import contextlib
import functools
import os
import random
import socket
import ssl
import struct
import subprocess

from harness import wire
from harness.expect import require
from harness.plugin import zooid_only
from harness.server import ZOOID
from storage.disk.servers import serve

from .abuse import affordable, measure_each, nobody
from .servers import max_open_files

SECONDS = 2
"""How long each kind is measured."""
HALF_OPEN = 1000
SLOW = 200
RENEGOTIATIONS = 50
PAUSE_S = 0.01
"""Between two of those that come one after the other."""
MOST_MIB = 256
SASL = 102
LOGINS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="secret"; };\n'


def hello():
    """The first bytes of a good handshake."""
    sent = ssl.MemoryBIO()
    try:
        wire.Client.tls.wrap_bio(ssl.MemoryBIO(), sent, server_hostname="127.0.0.1").do_handshake()
    except ssl.SSLWantReadError:
        return sent.read()


def stranger(port):
    """A connection from another address than that of who behaves well: each address has its share of handshakes."""
    return socket.create_connection(("127.0.0.1", port), source_address=("127.0.0.2", 0))


def half_open(port, ready, stop):
    """They begin a handshake, and never answer. The server closes those that are too many."""
    first, held = hello(), []
    for _ in range(HALF_OPEN):
        held.append(stranger(port))
        with contextlib.suppress(OSError):
            held[-1].sendall(first)
    ready.set()
    stop.wait()


def slow(port, ready, stop):
    """A byte a second."""
    held = [stranger(port) for _ in range(SLOW)]
    for byte in hello():
        for to in held:
            with contextlib.suppress(OSError):
                to.sendall(bytes([byte]))
        ready.set()
        if stop.wait(1):
            return


def garbage(port, ready, stop):
    """Instead of a handshake, in the middle of it, and as a message that is as long as one can be."""
    first = hello()
    while not stop.wait(PAUSE_S):
        noise = random.randbytes(1000)
        for sent in (b"\x16" + noise, first + noise, b"\x16\x03\x01\x03\xe8\x01\xff\xff\xff" + noise):
            with contextlib.suppress(OSError), stranger(port) as to:
                to.settimeout(0.05)
                to.sendall(sent)
                to.recv(1000)
        ready.set()


def renegotiations(certificate, port, ready, stop):
    """Clients of TLS 1.2 ask for a second handshake on their connections, which the server does not do."""
    command = ["openssl", "s_client", "-connect", "127.0.0.1:%d" % port, "-tls1_2", "-cert", certificate]
    with contextlib.ExitStack() as held:
        for _ in range(RENEGOTIATIONS):
            client = held.enter_context(subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE))
            held.callback(client.kill)
            client.stdin.write(b"R\n")
            client.stdin.flush()
            require(b"RENEGOTIATING\n" in client.stderr, "openssl asks for no second handshake")
            ready.set()
            if stop.wait(PAUSE_S):
                return
        stop.wait()


def long_tokens(port, ready, stop):
    """Logins with a token of 2 GB, of which 1000 bytes come."""
    while not stop.wait(PAUSE_S):
        client = wire.Client(port, 5_000)
        try:
            client.send(SASL, struct.pack(">i", 0x7fffffff) + bytes(1000))
            client.receive()
        except wire.Gone:
            ready.set()
        client.drop()


@zooid_only
@max_open_files()
def test_abuse_over_tls(folder):
    made = os.path.join(folder, "tls")
    subprocess.run([ZOOID, "tls", "init", "--dir", made, "--member", "127.0.0.1", "--client", "ann"], check=True,
                   stdout=subprocess.DEVNULL)
    authority, own, ann = (os.path.join(made, name + ".pem") for name in ("ca", "127.0.0.1", "ann"))
    logins = os.path.join(folder, "jaas.conf")
    with open(logins, "w") as file:
        file.write(LOGINS)
    server = serve("z", folder, "client.portUnification=true", "ssl.keyStore.location=" + own,
                   "ssl.trustStore.location=" + authority, f"netty.server.outstandingHandshake.limit={HALF_OPEN}",
                   properties="-Djava.security.auth.login.config=" + logins)
    wire.Client.tls = ssl.create_default_context(cafile=authority)
    wire.Client.tls.load_cert_chain(ann)
    try:
        setup = server.client()
        setup.create("/good")
        setup.close()
        found = measure_each(server, (
            ("nobody else, over TLS", nobody),
            ("%d half-open handshakes" % HALF_OPEN, half_open),
            ("%d handshakes with a byte a second" % SLOW, slow),
            ("garbage in handshakes", garbage),
            ("%d renegotiations" % RENEGOTIATIONS, functools.partial(renegotiations, ann)),
            ("tokens of 2 GB", long_tokens),
        ), SECONDS)
    finally:
        wire.Client.tls = None
    affordable(server, found, MOST_MIB)
    told = dict(line.split("\t") for line in wire.word(server.port, "mntr").splitlines() if "\t" in line)
    for name in ("zk_tls_handshake_exceeded", "zk_unsuccessful_handshake"):
        require(int(told[name]) > 0, "%s is 0" % name)
    server.kill()
