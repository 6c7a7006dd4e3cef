"""`zooid cli` against a server: outputs, exit codes, pipes, watches, the terminal.

Where it claims the words of zkCli.sh, zkCli.sh runs beside it and both must say the same.
"""

import os
import pty
import re
import select
import signal
import socket
import subprocess
import tempfile
import time

import pytest

from harness.expect import DEADLINE_S, Failure, eventually, free_port, same
from harness.plugin import java_mark
from harness.server import KIND, ZOOID

from . import beside

pytestmark = java_mark(KIND)


def matches(pattern, text):
    if not re.search(pattern, text, re.S):
        raise Failure(f"{text!r} does not match {pattern!r}")


STAT = (
    r"cZxid = 0x[0-9a-f]+\nctime = (?P<ctime>[A-Z][a-z]{2} [A-Z][a-z]{2} \d\d \d\d:\d\d:\d\d \S+ \d{4})\n"
    r"mZxid = 0x[0-9a-f]+\nmtime = [^\n]+\npZxid = 0x[0-9a-f]+\ncversion = (?P<cversion>-?\d+)\n"
    r"dataVersion = (?P<version>\d+)\naclVersion = (?P<aversion>\d+)\n"
    r"ephemeralOwner = 0x(?P<owner>[0-9a-f]+)\ndataLength = (?P<length>\d+)\n"
    r"numChildren = (?P<children>\d+)\n"
)


def stat_of(text):
    found = re.fullmatch(STAT, text)
    if not found:
        raise Failure(f"{text!r} is not the state of a node")
    return found.groupdict()


def test_nodes(lab):
    lab.cli("create", "/a", "hello").ok(err="Created /a\n")
    lab.cli("get", "/a").ok("hello\n")
    lab.cli("ls", "/").ok("[a]\n")
    lab.cli("create", "/a/b").ok(err="Created /a/b\n")
    lab.cli("get", "/a/b").ok("null\n")
    lab.cli("create", "/a/c", "").ok(err="Created /a/c\n")
    lab.cli("get", "/a/c").ok("\n")
    lab.cli("create", "-s", "/a/s-", "two words").ok(err="Created /a/s-0000000002\n")
    lab.cli("get", "/a/s-0000000002").ok("two words\n")
    lab.cli("create", "-s", "/a/").ok(err="Created /a/0000000003\n")
    lab.cli("create", "-c", "/box").ok(err="Created /box\n")
    lab.cli("create", "-t", "600000", "/short", "x").ok(err="Created /short\n")
    lab.cli("create", "-e", "/gone", "x").ok(err="Created /gone\n")
    lab.cli("ls", "/").ok("[a, box, short]\n")
    lab.cli("set", "/a", "more").ok()
    lab.cli("set", "/a", "-1").ok()
    lab.cli("get", "/a").ok("-1\n")
    lab.cli("getAllChildrenNumber", "/").ok("7\n")
    lab.cli("sync", "/").ok("Sync is OK\n")
    lab.cli("delete", "/box").ok()
    lab.cli("deleteall", "/a").ok()
    lab.cli("ls", "-R", "/").ok("/\n/short\n")


def test_stat_output(lab):
    lab.cli("create", "/a", "hello").ok(err="Created /a\n")
    stat = stat_of(lab.cli("stat", "/a").out)
    same((stat["version"], stat["length"], stat["owner"]), ("0", "5", "0"))
    # The local time, in the words of the C library.
    born = time.mktime(time.strptime(re.sub(r" \S+ (\d{4})$", r" \1", stat["ctime"]), "%a %b %d %H:%M:%S %Y"))
    same(abs(time.time() - born) < 60, True)
    same(lab.cli("get", "-s", "/a").out.split("\n", 1)[0], "hello")
    same(stat_of(lab.cli("get", "-s", "/a").out.split("\n", 1)[1])["version"], "0")
    same(stat_of(lab.cli("set", "/a", "x", "-s").out)["version"], "1")
    same(stat_of(lab.cli("set", "-v", "1", "-s", "/a", "y").out)["version"], "2")
    same(stat_of(lab.cli("setAcl", "-s", "/a", "world:anyone:cdrwa").out)["aversion"], "1")
    lines = lab.cli("ls", "-s", "/a").out.split("\n", 1)
    same((lines[0], stat_of(lines[1])["children"]), ("[]", "0"))


def test_times_are_local(lab, monkeypatch):
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    lab.cli("create", "/a").ok(err="Created /a\n")
    matches(r"JST \d{4}$", stat_of(lab.cli("stat", "/a").out)["ctime"])


def test_errors_name_the_node(lab):
    lab.cli("create", "/a", "x").ok(err="Created /a\n")
    lab.cli("create", "/a/b").ok(err="Created /a/b\n")
    lab.cli("get", "/nope").fails("Node does not exist: /nope\n")
    lab.cli("stat", "/nope").fails("Node does not exist: /nope\n")
    lab.cli("ls", "-R", "/nope").fails("Node does not exist: /nope\n")
    lab.cli("deleteall", "/nope").fails("Node does not exist: /nope\n")
    lab.cli("create", "/a").fails("Node already exists: /a\n")
    lab.cli("delete", "/a").fails("Node not empty: /a\n")
    lab.cli("delete", "-v", "7", "/a/b").fails("version No is not valid : /a/b\n")
    lab.cli("get", "a").fails("Path must start with / character: a\n")
    lab.cli("get", "/a/").fails("Path must not end with / character: /a/\n")
    lab.cli("create", "-t", "0", "/t").fails("Arguments are not valid : /t\n")
    lab.cli("setAcl", "/a", "world:anyone:rq").fails("Unknown perm type: q\n")
    lab.cli("getAcl", "/a").ok("'world,'anyone\n: cdrwa\n")
    lab.cli("ls").fails("ls [-s] [-w] [-R] path\n")
    lab.cli("ls", "-q", "/").fails("unknown option -q\nusage: ls [-s] [-w] [-R] path\n")
    lab.cli("set", "-v", "x", "/a", "y").fails(
        "option -v: x is not a number\nusage: set path data [-s] [-v version] [-b]\n"
    )
    lab.cli("ls2", "/").fails("Command not found: ls2 (use `ls -s path`)\n", code=127)


def test_unreachable_server():
    port = free_port()
    process = subprocess.run(
        [ZOOID, "cli", "-server", f"127.0.0.1:{port}", "ls", "/"],
        capture_output=True,
        timeout=DEADLINE_S,
    )
    text = process.stderr.decode()
    same((process.returncode, process.stdout), (1, b""))
    matches(f"^Cannot connect to 127.0.0.1:{port}: connection refused.\n", text)
    matches("zooid serve.*clientPort", text)
    # Something listens, but does not speak.
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        address = "127.0.0.1:%d" % listener.getsockname()[1]
        process = subprocess.run(
            [ZOOID, "cli", "-server", address, "-timeout", "500", "ls", "/"],
            capture_output=True,
            timeout=DEADLINE_S,
        )
    same(process.returncode, 1)
    matches(f"^Cannot connect to {address}: no answer", process.stderr.decode())


def test_an_http_port_is_named():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(DEADLINE_S)
        words = [ZOOID, "cli", "-server", "127.0.0.1:%d" % listener.getsockname()[1], "ls", "/"]
        with subprocess.Popen(words, stderr=subprocess.PIPE) as process, listener.accept()[0] as connection:
            listener.close()
            connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            matches("this is an HTTP port", process.communicate(timeout=DEADLINE_S)[1].decode())


def test_authentication_and_acls(lab):
    commands = (
        "addauth digest bob:pw\n"
        "create /mine secret auth::cdrwa\n"
        "get /mine\n"
        "whoami\n"
    )
    result = lab.cli(stdin=commands)
    same((result.code, result.err), (0, "Created /mine\n"))
    same(result.out, "secret\nAuth scheme: User\ndigest: bob\nip: 127.0.0.1\n")
    lab.cli("get", "/mine").fails("Insufficient permission : /mine\n")
    lab.cli("setAcl", "/mine", "world:anyone:r").fails("Insufficient permission : /mine\n")
    result = lab.cli(stdin="addauth digest bob:pw\nsetAcl -R /mine world:anyone:cdrwa\n")
    result.ok()
    lab.cli("get", "/mine").ok("secret\n")
    lab.cli("addauth", "nosuch", "x").fails(
        "The server rejected authentication with the scheme nosuch and closed the session.\n"
    )


def test_commands_from_a_pipe(lab):
    result = lab.cli(
        stdin="create /a 1\n\n  set /a \"two words\"\nget /a\ncreate -e /e\ngetEphemerals\nls /nope\nhistory\n"
    )
    same(result.code, 0)
    same(result.err, "Created /a\nCreated /e\nNode does not exist: /nope\n")
    same(
        result.out,
        "two words\n[/e]\n0 - create /a 1\n1 -   set /a \"two words\"\n2 - get /a\n"
        "3 - create -e /e\n4 - getEphemerals\n5 - ls /nope\n6 - history\n",
    )
    same(lab.cli(stdin="get /a\nget /nope\n").code, 1)
    same(lab.cli(stdin="get /nope\nget /a").code, 0)
    same(lab.cli(stdin="quit\nget /nope\n").code, 0)
    same(lab.cli(stdin="get /nope\nquit\n").code, 1)
    # As an editor of Windows saves them.
    lab.cli(stdin="\ufeffget /a\r\n\r\n  \r\nget /a\r\n").ok("two words\ntwo words\n")


def test_legacy_syntax(lab):
    """`ls path watch` and its like are compared with zkCli.sh below."""
    lab.cli("create", "/a", "1").ok(err="Created /a\n")
    said = "The version 7 is ignored. Use 'set -v 7 path data' to check it.\n"
    lab.cli("set", "/a", "2", "7").ok(err=said)
    lab.cli("get", "/a").ok("2\n")
    lab.cli("set", "/a", "two", "words").fails("set path data [-s] [-v version] [-b]\n")


def test_ipv6_address_without_brackets():
    """The port is what follows the last colon."""
    with socket.socket(socket.AF_INET6) as listener:
        try:
            listener.bind(("::1", 0))
        except OSError:
            pytest.skip("this machine has no IPv6 loopback address")
        port = listener.getsockname()[1]
    process = subprocess.run([ZOOID, "cli", "-server", f"::1:{port}", "ls", "/"], capture_output=True, timeout=DEADLINE_S)
    matches(rf"^Cannot connect to \[::1\]:{port}: connection refused", process.stderr.decode())


def test_watches_in_a_pipe(lab):
    process = subprocess.Popen(
        lab.words(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    try:
        process.stdin.write(b"create /a 1\nget -w /a\nset /a 2\nls -w /a\nstat -w /a\ncreate /a/b\ndelete /a/b\ndelete /a\n")
        process.stdin.flush()
        wanted = ["NodeDataChanged path:/a", "NodeChildrenChanged path:/a", "NodeDeleted path:/a"]
        read_until(process.stdout.fileno(), lambda text: all(word in text for word in wanted))
    finally:
        process.stdin.close()
        process.wait(DEADLINE_S)


def test_watch_prints_until_interrupted(lab):
    for name, words, wanted in [
        (
            "/w",
            ["watch", "/w"],
            ["NodeCreated path:/w", "NodeCreated path:/w/c", "NodeDataChanged path:/w/c", "NodeDeleted path:/w/c"],
        ),
        (
            "/v",
            ["addWatch", "-m", "PERSISTENT", "/v"],
            ["NodeCreated path:/v", "NodeChildrenChanged path:/v", "NodeChildrenChanged path:/v"],
        ),
    ]:
        process = subprocess.Popen(lab.words(*words), stdout=subprocess.PIPE)
        try:
            eventually(lambda: lab.root + name in watched(lab), "the watch is there")
            lab.cli(stdin=f"create {name}\ncreate {name}/c\nset {name}/c x\ndelete {name}/c\n")
            text = read_until(process.stdout.fileno(), lambda text: text.count("\n") == len(wanted))
            lines = [re.sub(r" zxid: \d+$", "", line) for line in text.splitlines()]
            same(lines, [f"WatchedEvent state:SyncConnected type:{event}" for event in wanted])
            process.send_signal(signal.SIGINT)
            same(process.wait(DEADLINE_S), 0)
        finally:
            process.kill()
            process.wait()
    lab.cli("watch", "-m", "BOGUS", "/w").fails(
        "unknown mode BOGUS\nusage: watch [-m PERSISTENT|PERSISTENT_RECURSIVE] path\n"
    )


def watched(lab):
    """The paths with watches, as the server says."""
    with socket.create_connection(("127.0.0.1", lab.port)) as link:
        link.sendall(b"wchp")
        text = b""
        while chunk := link.recv(65536):
            text += chunk
    return text.decode().splitlines()


def test_closed_output_pipe(lab):
    # More than a pipe holds.
    lab.cli("create", "/0", "x" * 100_000).ok(err="Created /0\n")
    reader, writer = os.pipe()
    process = subprocess.Popen(lab.words("get", "/0"), stdout=writer, stderr=subprocess.PIPE)
    os.close(writer)
    os.read(reader, 10)
    os.close(reader)
    same(process.stderr.read(), b"")
    process.stderr.close()
    same(process.wait(DEADLINE_S), 0)


def test_data_is_not_altered(lab):
    # Through another client there could be any bytes; the command line takes text.
    lab.cli("create", "/a", "grün\n€").ok(err="Created /a\n")
    lab.cli("get", "/a").ok("grün\n€\n")


@pytest.mark.full
def test_large_subtrees(lab):
    lines = ["create /t"]
    for a in range(30):
        lines.append(f"create /t/{a:02}")
        lines += [f"create /t/{a:02}/{b:02}" for b in range(30)]
    same(lab.cli(stdin="\n".join(lines)).code, 0)
    lines = lab.cli("ls", "-R", "/t").out.splitlines()
    same((len(lines), lines[0], lines[1], lines[31]), (931, "/t", "/t/00", "/t/00/00"))
    lab.cli("setAcl", "-R", "/t", "world:anyone:cdrw").ok()
    lab.cli("getAcl", "/t/29/29").ok("'world,'anyone\n: cdrw\n")
    lab.cli("deleteall", "/t", "-b", "100").ok()
    lab.cli("ls", "/").ok("[]\n")


@pytest.mark.java
@pytest.mark.full
def test_output_matches_zkcli(lab):
    """Each command runs by both, below a node of its own; what they say and return is the same."""
    lab.root = ""
    same(beside.compare(lab), [])


@pytest.mark.java
def test_session_output_matches_zkcli(lab):
    lab.root = ""
    beside.compare_session(lab)


@pytest.mark.java
@pytest.mark.full
def test_exit_codes_match_zkcli(lab):
    """The program itself, whose exit codes scripts look at."""
    for command, code in [("get /nope", 1), ("bogus", 127)]:
        mine, its = lab.cli(*command.split()), lab.zkcli(*command.split())
        same((mine.code, its.code), (code, code), command)
        same(mine.out, its.out, command)


class Terminal:
    """The shell on a terminal of its own."""

    def __init__(self, words):
        self.process, self.fd = pty.fork()
        if self.process == 0:
            os.environ["TERM"] = "xterm"
            # Under nohup, or in the background of a script, these would be ignored here too.
            for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
                signal.signal(number, signal.SIG_DFL)
            os.execv(words[0], words)
        self.text = ""

    def type(self, keys):
        os.write(self.fd, keys.encode())

    def expect(self, pattern):
        """Reads until the new text matches, and gives the match."""

        def plain(text):
            return re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]|\r", "", text)

        end = time.monotonic() + DEADLINE_S
        while not (found := re.search(pattern, plain(self.text), re.S)):
            if time.monotonic() > end:
                raise Failure(f"{pattern!r} did not come, but {plain(self.text)!r}")
            if select.select([self.fd], [], [], 0.1)[0]:
                try:
                    self.text += os.read(self.fd, 65536).decode(errors="replace")
                except OSError as error:
                    raise Failure(f"ended before {pattern!r}: {plain(self.text)!r}") from error
        self.text = ""
        return found

    def end(self):
        """The exit code."""
        deadline = time.monotonic() + DEADLINE_S
        while time.monotonic() < deadline:
            # A terminal that nobody reads would keep the shell from writing.
            if select.select([self.fd], [], [], 0.05)[0]:
                try:
                    os.read(self.fd, 65536)
                except OSError:
                    pass
            pid, status = os.waitpid(self.process, os.WNOHANG)
            if pid:
                self.process = None
                return os.waitstatus_to_exitcode(status)
        raise Failure("the shell did not end")

    def close(self):
        if self.process:
            os.kill(self.process, signal.SIGKILL)
            os.waitpid(self.process, 0)
        os.close(self.fd)


def test_interactive_session(lab):
    lab.cli(stdin="create /alpha 1\ncreate /alpha/beta 2\ncreate /alpha/bravo 3\n")
    terminal = Terminal(lab.words())
    try:
        terminal.expect(r"Connecting to .*Welcome.*\[zk: \S+\(CONNECTED\) 0\] ")
        terminal.type("get /al\tbe\t\r")
        terminal.expect(r"get /alpha/beta\n2\n\[zk: \S+\(CONNECTED\) 1\] ")
        terminal.type("getAll\t/\r")
        terminal.expect(r"getAllChildrenNumber /\n3\n.* 2\] ")
        # The last command but one, by the arrow key.
        terminal.type("\x1b[A\x1b[A\r")
        terminal.expect(r"\n2\n.* 3\] ")
        terminal.type("get -w /alpha\r")
        terminal.expect(r"\n1\n.* 4\] ")
        lab.cli("set", "/alpha", "4").ok()
        terminal.expect(r"WATCHER::\n\nWatchedEvent state:SyncConnected type:NodeDataChanged path:/alpha zxid: \d+\n")
        terminal.type("watch /alpha\r")
        terminal.expect(r" 5\] ")
        lab.cli("create", "/alpha/new").ok(err="Created /alpha/new\n")
        terminal.expect(r"type:NodeCreated path:/alpha/new")
        # An event leaves what is being typed where it was.
        terminal.type("get /al")
        terminal.expect(r"get /al$")
        lab.cli("delete", "/alpha/new").ok()
        terminal.expect(r"type:NodeDeleted path:/alpha/new zxid: \d+\n\[zk: \S+ 5\] get /al$")
        terminal.type("pha\r")
        terminal.expect(r"\n4\n.* 6\] ")
        terminal.type("get /nope\r")
        terminal.expect(r"Node does not exist: /nope\n.* 7\] ")
        # Ctrl-C gives up the line, Ctrl-D the shell.
        terminal.type("delete /alpha\x03")
        terminal.expect(r"\n.* 7\] ")
        terminal.type("help\r")
        terminal.expect(r"Commands .*whoami.* 8\] ")
        terminal.type("\x04")
        same(terminal.end(), 0)
    finally:
        terminal.close()


def test_a_question_reaches_the_terminal(lab):
    """Also where the output goes to a file."""
    lab.cli(stdin="create /a\ncreate /a/b\n")
    terminal = Terminal(["/bin/sh", "-c", '"$@" >/dev/null', "sh", *lab.words("rm", "-r", "/a")])
    try:
        terminal.expect(r"Delete 2 nodes[^\n]*\[y/N\]")
        terminal.type("y\r")
        same(terminal.end(), 0)
    finally:
        terminal.close()
    lab.cli("ls", "/").ok("[]\n")


def test_a_closed_terminal_stops_its_server():
    with tempfile.TemporaryDirectory() as data:
        terminal = Terminal([ZOOID, "serve", "--client-port", str(free_port()), "--data-dir", data])
        pid = terminal.process
        try:
            terminal.expect("serving clients")
        except Failure:
            terminal.close()
            raise
        os.close(terminal.fd)
        eventually(lambda: os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT), "the server ends")
        same(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), 0)


def test_interactive_session_survives_a_restart(lab):
    lab.cli("create", "/a", "1").ok(err="Created /a\n")
    terminal = Terminal(lab.words())
    try:
        terminal.expect(r"\(CONNECTED\) 0\] ")
        lab.server.kill()
        terminal.expect(r"state:Disconnected")
        terminal.type("\r")
        terminal.expect(r"\(CONNECTING\) 0\] ")
        # The interrupt key leaves a command that waits.
        terminal.type("get /a\r")
        terminal.expect(r"get /a\n")
        terminal.type("\x03")
        terminal.expect(r"no connection to 127.0.0.1:\d+: [^\n]+\ninterrupted\n.*\(CONNECTING\) 1\] ")
        lab.server.start().wait_ready()
        terminal.expect(r"state:SyncConnected")
        terminal.type("get /a\r")
        terminal.expect(r"\n1\n.*\(CONNECTED\) 2\] ")
        terminal.type("quit\r")
        same(terminal.end(), 0)
    finally:
        terminal.close()


def read_until(fd, enough):
    text = ""
    end = time.monotonic() + DEADLINE_S
    while not enough(text):
        left = end - time.monotonic()
        if left <= 0 or not select.select([fd], [], [], left)[0]:
            raise Failure(f"only {text!r} came")
        chunk = os.read(fd, 65536)
        if not chunk:
            raise Failure(f"only {text!r} came before the end")
        text += chunk.decode()
    return text
