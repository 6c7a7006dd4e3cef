"""Every command explains a refused session or write in the same way."""

import select
import socket
import socketserver
import subprocess
import threading

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, free_port
from harness.plugin import java_mark
from harness.server import KIND, ZOOID, Server

pytestmark = java_mark(KIND)

COMMANDS = ["ls /", "du", "lock --list /a", "queue put /q item"]


def run(address, command):
    return subprocess.run([ZOOID, "--server", address, *command.split()], capture_output=True, text=True, timeout=DEADLINE_S)


def require_diagnosis(address, *phrases, commands=COMMANDS):
    started = [subprocess.Popen([ZOOID, "--server", address, *command.split()], stderr=subprocess.PIPE, text=True)
               for command in commands]
    for process in started:
        text = process.communicate(timeout=DEADLINE_S)[1]
        assert process.returncode != 0 and all(phrase in text for phrase in phrases), (process.args, text)


def test_no_leader(folder):
    with Ensemble(KIND * 3, folder) as ensemble:
        survivor, *others = ensemble.members
        for member in others:
            member.kill()
        eventually(lambda: "not currently serving" in survivor.word("srvr"), "the quorum is lost")
        require_diagnosis(ensemble.connect_string, "no leader", "`zooid status`", "Nothing listens there")
        require_diagnosis(survivor.connect_string, "no leader", commands=["bench get"])


@pytest.mark.parametrize("has_ended", [False, True])
@pytest.mark.parametrize("command", ["ls /", "du"])
def test_a_command_outlasts_an_election(folder, command, has_ended):
    class ElectingMember(socketserver.BaseRequestHandler):
        """Closes connections until it has been asked why, and then forwards them."""

        def handle(self):
            if was_asked.is_set():
                with socket.create_connection(("127.0.0.1", server.port)) as upstream:
                    other = {upstream: self.request, self.request: upstream}
                    while data := (source := select.select(other, [], [], DEADLINE_S)[0][0]).recv(65536):
                        other[source].sendall(data)
            elif self.request.recv(65536).startswith(b"srvr"):
                was_asked.set()
                self.request.sendall(state.encode())

    was_asked = threading.Event()
    with Server(folder, "z") as server, socketserver.ThreadingTCPServer(("127.0.0.1", 0), ElectingMember) as member:
        state = "This ZooKeeper instance is not currently serving requests\n"
        if has_ended:
            state = server.word("srvr").replace("standalone", "follower")
        threading.Thread(target=member.serve_forever).start()
        try:
            done = run(f"127.0.0.1:{member.server_address[1]}", command)
        finally:
            member.shutdown()
    assert done.returncode == 0 and "zookeeper" in done.stdout, done


def test_http_port(folder):
    port = free_port()
    with Server(folder, "z", {"admin.enableServer": "true", "admin.serverPort": port}):
        require_diagnosis(f"127.0.0.1:{port}", "this is an HTTP port", "clientPort")


def test_an_alarm_is_told_from_a_quota(folder):
    with Server(folder, "z", {"maxTreeBytes": 2 << 20, "4lw.commands.whitelist": None}) as server:
        address, client = server.connect_string, server.client()
        client.create("/capped")
        for command in ("cli setquota -B 1 /capped", "cli listquota /capped"):
            assert "not enforced: run `zooid limit set quotas`" in run(address, command).stderr
        subprocess.run([ZOOID, "limit", "set", "quotas", "--config", server.config], check=True, timeout=DEADLINE_S)
        assert "not enforced" not in run(address, "cli listquota /capped").stderr
        assert run(address, "set /capped long").stderr == "Quota has exceeded : /capped\n"

        client.create("/app")
        with pytest.raises(wire.Refused):
            for number in range(100):
                client.create(f"/app/{number}", bytes(100_000))
        writes = ["create /more", "set --create /more x", "cli cp /0 /more"]
        require_diagnosis(f"{address}/app", "Quota has exceeded : /more", "The memory alarm is raised", commands=writes)
        require_diagnosis(address, "capacity alarm", commands=["queue put /q item"])
