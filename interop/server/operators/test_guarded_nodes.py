"""What other libraries and earlier leaders can do to credentials, revocations and limit rules."""

import contextlib
import select
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadArgumentsError, NoAuthError

from harness import wire
from harness.expect import DEADLINE_S, same
from harness.plugin import zooid_only
from harness.server import Server

from .test_administrators import HASH, PARENT, create, names, workstation  # noqa: F401
from .test_limits import FAULTY, LIMITS, says, succeeds
from .test_transfer_leader import ACCESS, SUPER

LOGIN = ["--auth", f"digest:{SUPER}"]
SUBJECT = f"ip:{FAULTY}"


@contextlib.contextmanager
def super_user(address):
    client = KazooClient(address, timeout=30, auth_data=[("digest", SUPER)])
    client.start(DEADLINE_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def record(server, run):
    """Returns all that the client of `run(address)` sends on its connection."""
    sent = b""
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(DEADLINE_S)
        done = pool.submit(run, f"127.0.0.1:{listener.getsockname()[1]}")
        with listener.accept()[0] as client, server.connect() as upstream:
            peers = {client: upstream, upstream: client}
            while data := (source := select.select(peers, [], [], DEADLINE_S)[0][0]).recv(65536):
                peers[source].sendall(data)
                sent += data if source is client else b""
        done.result()
    return sent


@zooid_only
def test_a_recursive_delete_of_the_super_user_keeps_credentials(folder):
    with Server(f"{folder}/server", settings=ACCESS, admin=True) as server:
        bearer, root = create("alice", server), ["--server", server.connect_string, *LOGIN]
        succeeds("limit", "set", SUBJECT, "--block", *root)
        for _ in ("created", "loaded from a snapshot"):
            with super_user(server.connect_string) as client:
                for path, error in ((PARENT, NoAuthError), ("/", BadArgumentsError)):
                    with pytest.raises(error):
                        client.delete(path, recursive=True)
            same(names(*root), ["alice"])
            says(succeeds("limit", "list", *root), FAULTY)
            same(server.request("GET", "/commands/snapshot", **bearer).status, 200)
            server.stop()
            server.start().wait_ready()
        succeeds("admin", "rm", "alice", *root)
        same(server.client().children(PARENT), [])


@zooid_only
def test_limit_rm_of_the_super_user_sends_the_same_bytes_as_kazoo(folder):
    """No server can refuse one and accept the other."""

    def delete(address):
        with super_user(address) as client:
            client.delete(f"{LIMITS}/{SUBJECT}")

    with Server(f"{folder}/server", settings=ACCESS) as server:
        sent = []
        for run in (delete, lambda address: succeeds("limit", "rm", SUBJECT, "--server", address, *LOGIN)):
            succeeds("limit", "set", SUBJECT, "--block", "--config", server.config)
            sent.append(record(server, run))
        same(*sent)


@pytest.mark.java
@pytest.mark.full
@pytest.mark.parametrize("case", ["opened", "overwritten", "crowded", "restored"])
@zooid_only
def test_a_revocation_with_another_acl_stays(folder, case):
    """Java writes the tree that `setAcl -R /` leaves under 0.1.1."""
    with Server(f"{folder}/server", "j", {"administrators": f"first:{HASH}", **ACCESS}) as server:
        client = server.client()
        client.create(PARENT)
        hashes = [f"{number:064x}" for number in range(1000 if case == "crowded" else 0)] + [HASH]
        client.pipeline([(wire.CREATE, wire.create(f"{PARENT}/{name}", b"format=1 revoked")) for name in hashes])
        if case == "overwritten":
            client.set(f"{PARENT}/{HASH}", b"")
        server.stop()
        server.kind, server.admin = "z", True
        server.start().wait_ready()
        if case == "restored":
            with Server(f"{folder}/empty", settings=ACCESS, admin=True) as empty:
                snapshot = empty.request("GET", "/commands/snapshot", Authorization=f"digest {SUPER}").body
            same(server.request("POST", "/commands/restore", snapshot, Authorization=f"digest {SUPER}").status, 200)
        succeeds("admin", "create", "alice", "--server", server.connect_string, *LOGIN)
        same(names("--config", server.config), ["alice"])
