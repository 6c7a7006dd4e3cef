"""Members that both the tests and the commands of `zooid migrate` can start and stop."""

import json
import os
import socket
import subprocess
from pathlib import Path

from harness import wire
from harness.control import KINDS, Control
from harness.ensemble import SETTINGS as ENSEMBLE_SETTINGS
from harness.expect import eventually, require
from harness.server import ZOOID, Server

# A paused Java member must stay a follower while `zooid migrate check` times out on it.
SETTINGS = {**ENSEMBLE_SETTINGS, "syncLimit": 15, "snapCount": None}


def ask(host, port, word):
    """The answer to a word. Java closes before it has read what is behind one, which resets the connection."""
    answer = b""
    with socket.create_connection((host, port), timeout=2) as to:
        to.sendall(word.encode())
        try:
            while chunk := to.recv(65536):
                answer += chunk
        except ConnectionResetError:
            pass
    return answer.decode(errors="replace")


class ScriptedMember:
    """An observer has its own host, allows only `srvr` and runs the admin server. With `named`, the member's `server.N`
    line has its client address."""

    def __init__(self, sid, folder, observer, named):
        self.sid = sid
        self.folder = os.path.join(folder, "member-%d" % sid)
        self.host = "127.0.0.%d" % sid if observer else "127.0.0.1"
        self.server = Server(self.folder, settings=SETTINGS, sid=sid, observer=observer, host=self.host, admin=observer)
        self.server.client_port_in_line = named
        self.port, self.admin_port, self.address = self.server.port, self.server.admin_port, self.server.connect_string
        self.data, self.config = self.server.data, self.server.config
        self.kill, self.pause, self.resume = self.server.kill, self.server.pause, self.server.resume
        self.words = "srvr" if observer else "*"

    def __repr__(self):
        return "server %d" % self.sid

    def configure(self, lines):
        """Without lines, the server is standalone."""
        self.server.settings = SETTINGS | {
            "4lw.commands.whitelist": self.words, "admin.serverAddress": self.host, "admin.serverPort": self.admin_port}
        if lines and self.server.client_port_in_line:
            self.server.settings |= {"clientPort": None, "clientPortAddress": None}
        self.server.configure(lines)

    def start(self, kind):
        """Returns before the member serves, as a service manager does."""
        self.server.kind = KINDS[kind]
        self.server.start_as_configured()

    def stop(self):
        if self.server.process:
            self.server.stop()

    def srvr(self):
        """Lines of `srvr` by their names, empty when it does not serve."""
        try:
            text = ask(self.host, self.port, "srvr zooid")
        except OSError:
            return {}
        return {name: value for name, _, value in (line.partition(": ") for line in text.splitlines())}

    def mode(self):
        return self.srvr().get("Mode")

    def monitor(self):
        """What `mntr` says, by name; empty where it is not allowed."""
        try:
            text = ask(self.host, self.port, "mntr")
        except OSError:
            return {}
        return {name: value for name, _, value in (line.partition("\t") for line in text.splitlines())}

    def kind(self):
        return "zooid" if "Zooid version" in self.srvr() else "java"

    def session(self, timeout_ms=60_000, session=(0, bytes(16))):
        """A session, as soon as a server gives one."""
        def opened():
            try:
                return wire.Client(self.port, timeout_ms, session=session, timeout_s=30)
            except (wire.Gone, OSError):
                return None
        return eventually(opened, "server %d takes a client: %s" % (self.sid, self.mode()))


class ScriptedEnsemble:
    """Voters, followed by observers."""

    def __init__(self, folder, voters, observers=0, named=False):
        self.folder = folder
        self.members = [ScriptedMember(at + 1, folder, at >= voters, named) for at in range(voters + observers)]
        self.addresses = ",".join(member.address for member in self.members)
        self.lines = [member.server.line() for member in self.members]
        for member in self.members:
            member.configure(self.lines)

    def begin(self, kinds, first):
        """Starts those in `first` alone, of which the highest then leads, then the others."""
        for member in first:
            os.makedirs(member.server.data, exist_ok=True)
            Path(member.server.data, "initialize").touch()
        for group in (first, [one for one in self.members if one not in first]):
            for member in group:
                member.start(kinds[member.sid - 1])
            self.await_roles(group if group is first else self.members)

    def await_roles(self, members):
        def there():
            modes = [member.mode() for member in members]
            if None in modes or modes.count("leader") != 1:
                return False
            # The leader may count one a moment after it serves.
            told = members[modes.index("leader")].monitor()
            return "zk_server_state" not in told or all(
                told.get("zk_synced_%ss" % role) == str(modes.count(role)) for role in ("follower", "observer"))
        eventually(there, lambda: "roles: %s" % {member.sid: member.mode() for member in members})

    def leader(self):
        return next(member for member in self.members if member.mode() == "leader")

    def close(self):
        for member in self.members:
            member.kill()


class MemberControl(Control):
    def __init__(self, ensemble):
        super().__init__()
        self.members = {str(member.sid): member for member in ensemble.members}

    def do_start_member(self, sid, kind):
        self.members[sid].start(kind)

    def do_stop_member(self, sid):
        self.members[sid].stop()


class Ran:
    """What `zooid migrate` said and how it ended."""

    def __init__(self, code, out, err):
        self.code, self.out, self.err = code, out, err

    def json(self):
        return json.loads(self.out)

    def events(self, name=None):
        found = [json.loads(line) for line in self.out.splitlines()]
        return [event for event in found if name is None or event["event"] == name]

    def __repr__(self):
        return "exit %d, said %s / %s" % (self.code, self.out[-3000:], self.err[-3000:])


def migrate(folder, *words, deadline_s=400):
    """Runs it to its end."""
    paths = [os.path.join(folder, name) for name in ("migrate.out", "migrate.err")]
    with open(paths[0], "w") as out, open(paths[1], "w") as err:
        process = subprocess.Popen([ZOOID, "migrate", *words], stdin=subprocess.DEVNULL, stdout=out, stderr=err)
        try:
            code = process.wait(deadline_s)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            code = -1
    texts = []
    for path in paths:
        with open(path) as file:
            texts.append(file.read())
    ran = Ran(code, *texts)
    require(code != -1, lambda: "`zooid migrate %s` hangs: %r" % (" ".join(words), ran))
    return ran
