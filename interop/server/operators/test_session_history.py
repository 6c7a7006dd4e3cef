"""`zooid session show` names the cause of each end of a kazoo client's session, and no other."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path

import pytest

from harness import wire
from harness.access_rules import public_password
from harness.expect import DEADLINE_S, eventually, require, same
from harness.plugin import full, on, zooid_only
from harness.server import Server

from .test_limits import connect, prepare, says, succeeds
from .test_transfer_leader import zooid

SECRET = "0123456789abcdef" * 2
SETTINGS = {"administrators": f"oncall:{sha256(SECRET.encode()).hexdigest()}", "tickTime": 500}
BEARER = {"Authorization": f"Bearer {SECRET}"}

# It evaluates each line of its input, and exits when it loses its connection.
CLIENT = """
import os, sys
from kazoo.client import KazooClient
client = KazooClient(sys.argv[1], timeout=6, auth_data=[("digest", sys.argv[2])])
client.start(30)
client.exists("/")
client.add_listener(lambda state: os._exit(0))
print(client.client_id[0], flush=True)
for line in sys.stdin:
    eval(line)
"""


class Application:
    def __init__(self, member, login):
        command = [sys.executable, "-c", CLIENT, member.connect_string, login]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.id = int(self.process.stdout.readline())

    def run(self, line):
        print(line, file=self.process.stdin, flush=True)


@pytest.fixture
def start():
    with ExitStack() as running:
        def start(member, login="app:hunter2"):
            application = Application(member, login)
            running.enter_context(application.process)
            running.callback(application.process.kill)
            return application
        yield start


@pytest.fixture
def admin(ensemble, folder):
    token = Path(folder, "oncall.token")
    token.write_text(SECRET)
    token.chmod(0o600)
    return ["--server", ensemble.connect_string, "--admin-file", token]


def show(session, admin):
    return json.loads(zooid("session", "show", "--json", *admin, session).stdout)


def ended(session, admin):
    return eventually(lambda: (history := show(session, admin))["state"] == "ended" and history, lambda: show(session, admin))


def has_cause(session, admin, cause, words):
    history = ended(session, admin)
    same(history["cause"], cause, f"the cause in {history}")
    says(history["summary"], words)
    return history


def await_expiry(member, session):
    """Needs no answer from the other members."""
    eventually(lambda: f"session expired session={session:#x}" in member.log(), "the expiry")


@zooid_only
@on("zzz", settings=SETTINGS, setup=prepare)
def test_causes_that_concern_one_client(ensemble, admin, start):
    member, other = ensemble.followers()
    names = ["silent", "killed", "oversized", "unauthenticated", "blocked", "leaving", "evicted", "healthy"]
    clients = {name: start(member, f"{name}:hunter2") for name in names}
    clients["silent"].process.send_signal(signal.SIGSTOP)
    clients["killed"].process.kill()
    clients["oversized"].run("client.set_async('/', bytes(2 << 20))")
    clients["unauthenticated"].run("client.add_auth_async('unknown', 'x')")
    clients["leaving"].run("client.stop()")
    succeeds("limit", "set", "digest:blocked", "--block", *admin)
    succeeds("session", "close", clients["evicted"].id, *admin)
    expected = {
        "silent": ("client_silent", f"server.{member.sid} heard nothing on its open connection"),
        "killed": ("client_disconnected", "did not return"),
        "oversized": ("closed_by_server", "jute.maxbuffer"),
        "unauthenticated": ("closed_by_server", "authentication failed"),
        "blocked": ("closed_by_server", "a rule blocks the client"),
        "leaving": ("closed_by_client", "The client closed"),
        "evicted": ("closed_by_administrator", "oncall from 127.0.0.1"),
    }
    for name, (cause, words) in expected.items():
        history = has_cause(clients[name].id, admin, cause, words)
        same((history["client"]["users"], history["client"]["member"], history["unknown"]), ([f"digest:{name}"], member.sid, []))
        if name not in ("leaving", "evicted"):
            await_expiry(member, clients[name].id)
            line, = [line for line in member.log().splitlines() if f"session expired session={clients[name].id:#x}" in line]
            says(line, f'client={history["client"]["address"]} users="digest:{name}"')
    same((show(clients["healthy"].id, admin)["state"]), "live")

    def listed(*words):
        return {int(one["session"], 16) for one in json.loads(succeeds("session", "list", "--json", *words, *admin))}

    expired = {clients[name].id for name in names[:5]}
    same(listed("--expired") & {one.id for one in clients.values()}, expired)
    same(listed("--ended", "digest:leaving"), {clients["leaving"].id})
    require(expired <= listed("--ended", "ip:127.0.0.1"), "the sessions of an address")
    same((listed("--ended", "ip:127.0.0.2"), listed("--ended", "digest:healthy"), len(listed("--ended", "-n", 2))), (set(), set(), 2))

    # Another member asks for an administrator, and tells nobody else.
    route = f"/v1/sessions/{clients['silent'].id:#x}/history"
    same(other.request("GET", route, **BEARER).json, show(clients["silent"].id, admin))
    same(other.request("GET", route).status, 401)

    # A client that wakes up is told of the expiry, which is no further cause.
    same(other.client(session=(clients["silent"].id, public_password(clients["silent"].id))).id, 0)
    eventually(lambda: "tried to resume" in succeeds("session", "show", hex(clients["silent"].id), *admin), "the late attempt")
    has_cause(clients["silent"].id, admin, *expected["silent"])
    require(b"hunter2" not in Path(member.data, "zooid.sessions").read_bytes(), "a password is stored")
    succeeds("limit", "rm", "digest:blocked", *admin)


@zooid_only
@on("zzz", settings=SETTINGS, setup=prepare)
@pytest.mark.parametrize("fault", ["kill", full("stop"), "pause"])
def test_a_member_that_fails(ensemble, admin, start, fault):
    leader, member = ensemble.leader(), ensemble.followers()[0]
    application = start(member)
    session = application.id
    application.run(f"client.create('/by-{fault}')")
    reader = leader.client()
    eventually(lambda: reader.exists("/by-" + fault), "the write")
    reader.close()
    # A crash loses the last half second of records.
    eventually(lambda: f"{session:#x}" in Path(member.data, "zooid.sessions").read_text(), "the record")
    getattr(member, fault)()
    await_expiry(leader, session)
    if fault == "pause":
        member.resume()
    else:
        history = has_cause(session, admin, None, "unknown reason")
        says(" ".join(history["unknown"]), f"server.{member.sid}")
        says(succeeds("log", "-n", 1, "/by-" + fault, "--config", leader.config), f"some clients are unknown: server.{member.sid}")
        ensemble.start(member)
    ensemble.wait_ready()
    cause, words = {
        "kill": ("member_down", "crashed or was killed"), "stop": ("member_down", "was shut down"), "pause": ("member_stalled", "stalled for"),
    }[fault]
    has_cause(session, admin, cause, f"server.{member.sid} {words}")
    says(succeeds("log", "-n", 1, "/by-" + fault, "--config", leader.config), "(digest:app)")


@zooid_only
@pytest.mark.full
@on("zzz", settings=SETTINGS, setup=prepare)
def test_a_member_without_a_quorum(ensemble, admin, start):
    member, *others = ensemble.members
    application = start(member)
    session = application.id
    for other in others:
        other.kill()
    application.process.wait(DEADLINE_S)
    same(show(session, admin)["state"], "unknown")
    ensemble.start(*others)
    ensemble.wait_ready()
    history = has_cause(session, admin, "member_without_quorum", f"server.{member.sid}")
    same(history["client"]["users"], ["digest:app"])


@zooid_only
@pytest.mark.full
@on("zzj", settings=SETTINGS, setup=prepare)
def test_beside_java(ensemble, admin, start):
    own, _, java = ensemble.members
    of_zooid, of_java = start(own), start(java)
    of_zooid.process.kill()
    of_java.process.kill()
    has_cause(of_zooid.id, admin, "client_disconnected", "did not return")
    history = has_cause(of_java.id, admin, None, "no member that answered has a record of its client")
    says(" ".join(history["unknown"]), "Apache ZooKeeper")


@zooid_only
def test_names_stay_text_and_the_files_are_dispensable(folder):
    with Server(folder) as server:
        local, file = ["--config", server.config], Path(server.data, "zooid.sessions")
        hostile, careless = connect(server), connect(server)
        hostile.auth("digest", "\x1b[2J\nroot\u202e:x")
        careless.auth("digest", "only-a-password")
        hostile.close()
        careless.close()
        same(server.stop(), 0)
        same(os.stat(file).st_mode & 0o77, 0)
        require(b"only-a-password" not in file.read_bytes(), "a password is stored")
        with file.open("ab") as damaged:
            damaged.write(b'{"connection":{"sess\0\0')
        server.start().wait_ready()
        for words in (["show", hex(hostile.id)], ["show", hostile.id], ["show", f"{hostile.id:x}", "--json"], ["list", "--ended"]):
            text = succeeds("session", *words, *local)
            require("127.0.0.7:" in text and "[2J" in text and not set(text) & {"\x1b", "\u202e"} and "\nroot" not in text, text)
        file.unlink()
        done = zooid("session", "show", hex(hostile.id), *local)
        same(done.returncode, 1)
        says(done.stdout, "it has no records from before")
        later = connect(server)
        later.close()
        says(succeeds("session", "show", hex(later.id), *local), "The client closed the session")


@zooid_only
@pytest.mark.full
def test_a_client_that_a_connection_limit_keeps_out(folder):
    with Server(folder, settings={"maxClientCnxns": 1, "tickTime": 500}) as server:
        client = connect(server, timeout_ms=6000)
        client.drop()

        def take_the_place():
            try:
                return connect(server)
            except wire.Gone:
                return None

        leak = eventually(take_the_place, "the only connection of the address")
        same(take_the_place(), None)
        has_cause(client.id, ["--config", server.config], "closed_by_server", "maxClientCnxns")
        leak.close()
