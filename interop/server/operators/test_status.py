"""`zooid status`, `top` and `du` on servers of both kinds: the same questions have the same answers."""

import json
import os
import pty
import select
import shlex
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, free_port, require, same
from harness.plugin import zooid_only
from harness.server import ZOOID, Server

from .ensembles import ROLES, Kind, Kinds, http, prepare, standalone

pytestmark = pytest.mark.java


def ask(expected: int, *words: str) -> Any:
    """What a command says as JSON; its exit code must be the expected one."""
    command = [ZOOID, *words, "--json"]
    if words[0] != "du":
        command += ["--admin-port", "0"]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)
    require(done.returncode == expected, f"{' '.join(words)} ends with {done.returncode}: {done.stderr}{done.stdout}")
    return json.loads(done.stdout)


def address(server: Server) -> str:
    return f"127.0.0.1:{server.port}"


def ensemble(kind: Kind) -> str:
    """All members: they share a host, and their lists of members do not name the ports for clients."""
    return ",".join(address(member) for member in kind.ensemble.members)


@pytest.fixture(params=["java", "tested"])
def kind(request, kinds):
    return getattr(kinds, request.param)


def test_status(kind: Kind) -> None:
    alone = ask(0, "status", address(kind.lone))
    same([one["role"] for one in alone["members"]], ["standalone"], "roles")
    # Two voters are healthy, and cannot lose one of them.
    whole = ask(1, "status", ensemble(kind))
    told = {one["role"]: one for one in whole["members"]}
    same(sorted(told), ["follower", "leader", "observer"], "roles")
    same({role: one["may_stop"] for role, one in told.items()},
         {"leader": False, "follower": False, "observer": True}, "who may stop")
    require(all(one["data_bytes"] > 0 and one["lag"] is not None for one in told.values()), f"no sizes in {told}")
    same([one["about"] for one in whole["warnings"]], ["quorum"], "warnings")
    ask(1, "status", ensemble(kind), "--may-stop", str(kind.leader.sid))
    ask(0, "status", ensemble(kind), "--may-stop", str(kind.observer.sid))


def test_top(kind: Kind) -> None:
    told = ask(0, "top", ensemble(kind), "--once", "-i", "1")
    same(len(told["members"]), 3, "members")
    require(all(one["requests_per_second"] is not None for one in told["members"]), f"no rates in {told}")


@zooid_only
def test_top_names_the_busiest_path(kinds: Kinds) -> None:
    """A client that writes one path all the time."""
    server, path = kinds.tested.leader, "/flood"
    session = server.client()
    session.create(path, b"")
    replies = session.pipeline((wire.SET, wire.set_data(path, b"%d" % number)) for number in range(2000))
    same({reply.code for reply in replies}, {0}, "error codes")
    # The server forgets samples after 10 to 20 s. It samples every request of a new connection below 32 per second.
    steady, done = server.client(), threading.Event()
    steady.set(path, b"")

    def write() -> None:
        while not done.wait(0.05):
            steady.set(path, b"")
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            told = ask(0, "top", address(server), "--once", "-i", "1")
            same((told["paths"][0]["path"], told["paths"][0]["kind"]), (path, "write"), "the busiest path")
            require(path in terminal(address(server)), "the terminal does not show it")
        finally:
            done.set()
    writer.result()
    steady.close()
    session.delete(path)
    session.close()


def terminal(where: str) -> str:
    """What `top` draws until it shows paths. The key q ends it."""
    pid, master = pty.fork()
    if pid == 0:
        os.environ["TERM"] = "xterm"
        os.execv(ZOOID, ["zooid", "top", where, "-i", "1"])
    drawn = b""
    while b"busiest clients" not in drawn:
        require(select.select([master], [], [], DEADLINE_S)[0], f"top draws no more after {drawn!r}")
        drawn += os.read(master, 65536)
    os.write(master, b"q")
    while select.select([master], [], [], DEADLINE_S)[0]:
        try:
            last = os.read(master, 65536)
        except OSError:  # Its end is closed.
            break
        if not last:
            break
        drawn += last
    same(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), 0, "exit code")
    require(drawn.endswith(b"\x1b[?1049l"), f"it leaves the terminal as {drawn[-40:]!r}")
    return drawn.decode()


@pytest.mark.parametrize("role", ROLES)
def test_du(kinds: Kinds, role: str) -> None:
    java, tested = kinds.pair(role)
    answers = []
    for server in (java, tested):
        told = ask(0, "du", address(server), "--path", "/" + role)
        del told["source"]
        answers.append(told)
    same(answers[1], answers[0], "what is below the node of the role")


def certify(folder: str) -> str:
    """Creates one certificate for all addresses of the members, and returns its directory."""
    folder = os.path.join(folder, "tls")
    subprocess.run([ZOOID, "tls", "init", "--dir", folder, "--member", "server,127.0.0.1,127.0.0.2,127.0.0.3"],
                   check=True, stdout=subprocess.DEVNULL)
    return folder


def require_tls(server: Server, certificates: str) -> None:
    """Makes the server's only client port a TLS port."""
    ca, own = (os.path.join(certificates, name) for name in ("ca.pem", "server.pem"))
    server.settings.update({
        "clientPort": None, "clientPortAddress": None, "secureClientPort": server.port, "secureClientPortAddress": server.host,
        "ssl.keyStore.location": own, "ssl.trustStore.location": ca,
        "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"})
    server.tls = ssl.create_default_context(cafile=ca)
    server.tls.load_cert_chain(own)


def access(server: Server) -> list[str]:
    """The arguments with which a tool reaches such a server."""
    return [server.connect_string, "--tls-ca", str(server.settings["ssl.trustStore.location"]),
            "--cert", str(server.settings["ssl.keyStore.location"])]


@zooid_only
@pytest.mark.full
def test_lost_member_is_reported_over_tls(folder: str) -> None:
    """Three voters, of which one ends while somebody looks."""
    certificates, port = certify(folder), free_port()

    def setup(member: Server) -> None:
        member.host = member.peer_host = f"127.0.0.{member.sid}"
        member.port = port
        require_tls(prepare(member), certificates)
    ensemble = Ensemble("zzz", folder, setup=setup)
    ensemble.begin()
    first, second, leader = ensemble.members
    whole = ask(0, "status", *access(leader))
    same((whole["state"], len(whole["members"])), ("healthy", 3), "all are there")
    same(len(ask(0, "top", *access(leader), "--once", "-i", "1")["members"]), 3, "members in top")
    require(ask(0, "du", *access(leader))["subtrees"] is not None, "du reads over TLS")
    may_stop = http(second, "/stopz")
    same((may_stop.status, may_stop.text), (200, "the members 1, 3 make a quorum without it\n"), "a follower asks over TLS")
    with Terminal(ensemble.folder, "top", *access(leader), "-i", "1") as terminal:
        terminal.shows("3 of 3 members up")
        first.kill()
        terminal.shows("2 of 3 members up")
        rows = [line.split() for line in terminal.screen().splitlines()]
        same([row[2] for row in rows if row[:2] == ["1", access(first)[0]]], ["DOWN"], "the member that is gone")
    ensemble.wait_ready()
    told = ask(1, "status", *access(leader))
    same((told["serves"], told["survives_one_loss"]), (True, False), "after the loss")
    roles = {one["id"]: (one.get("role"), one.get("may_stop")) for one in told["members"]}
    same(roles, {1: (None, True), 2: (second.mode(), False), 3: (leader.mode(), False)}, "members after the loss")
    may_stop = http(second, "/stopz")
    same(may_stop.status, 503, "stopz after the loss")
    require("1 (127.0.0.1:" in may_stop.text and "refused" in may_stop.text, f"it says why: {may_stop.text}")
    for member in ensemble.members:
        member.kill()


@pytest.mark.full
def test_java_38_over_tls(folder: str) -> None:
    """The newest 3.8, which clients reach over TLS alone."""
    server = standalone(os.path.join(folder, "server"), "8")
    require_tls(server, certify(folder))
    server.start()
    eventually(lambda: server.mode() == "standalone", server.log_tail)
    told = ask(0, "status", *access(server))["members"]
    same([(one["role"], one["version"].split("-")[0][:4]) for one in told], [("standalone", "3.8.")], "status")
    same(len(ask(0, "top", *access(server), "--once", "-i", "1")["members"]), 1, "members in top")
    told = ask(0, "du", *access(server))
    require(told["nodes"] >= 3, f"du finds the nodes of a new server: {told}")
    server.kill()


class Terminal:
    """A command of Zooid in a terminal that somebody looks at."""

    def __init__(self, folder: str, *words: str) -> None:
        self._tmux = ["tmux", "-f", "/dev/null", "-S", os.path.join(folder, "tmux")]
        self._command = shlex.join([ZOOID, *words])

    def __enter__(self) -> "Terminal":
        subprocess.run([*self._tmux, "new-session", "-d", "-x", "100", "-y", "40", self._command], check=True)
        return self

    def __exit__(self, *_: object) -> None:
        subprocess.run([*self._tmux, "kill-server"], check=False)

    def screen(self) -> str:
        return subprocess.run([*self._tmux, "capture-pane", "-p"], check=True, capture_output=True, text=True).stdout

    def shows(self, text: str) -> None:
        eventually(lambda: text in self.screen(), lambda: f"{text!r} is on the screen: {self.screen()}")
