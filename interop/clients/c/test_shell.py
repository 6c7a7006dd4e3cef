"""Types commands into the C client's shell, and waits for their output."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from clients.servers import standalone
from harness.expect import eventually
from harness.process import Process
from harness.server import INTEROP_OUT

LIB = Path(INTEROP_OUT, "c/root/usr/lib")
TIMEOUT_S = 15


class Shell(Process):
    def __init__(self, server, *options):
        super().__init__(tempfile.mkdtemp(dir=server.folder, prefix="shell-"))
        env = os.environ | {"LD_LIBRARY_PATH": str(next(LIB.rglob("libzookeeper_mt.so")).parent)}
        command = [LIB / "zookeeper/bin/cli_mt", "-h", server.connect_string, *options]
        self.launch(command, env=env, stdin=subprocess.PIPE, bufsize=0)
        self.offset = 0
        if not options:
            self.expect("SESSION_EVENT state = CONNECTED_STATE")

    def expect(self, *patterns):
        """Waits until each pattern matches a line that was printed since the last command."""
        eventually(
            lambda: all(re.search(pattern, self.log(self.offset), re.MULTILINE) for pattern in patterns),
            lambda: f"{patterns} in {self.log(self.offset)[-1000:]!r}",
            TIMEOUT_S,
        )

    def __call__(self, command, *patterns):
        self.offset = self.log_size()
        self.child.stdin.write(command.encode() + b"\n")
        self.expect(*patterns)


def event(kind, path):
    return f"{kind}_EVENT state = CONNECTED_STATE for path {path}$"


@pytest.fixture
def server(folder):
    with standalone(folder) as server:
        yield server


@pytest.fixture
def shell(server):
    """A shell that has created a node of each mode."""
    shell = Shell(server)
    shell("create /cli", r"\[/cli\]: rc = 0", "name = /cli$")
    shell("create +s /cli/s-", "name = /cli/s-0000000000$")
    shell("create +e /cli/e", "name = /cli/e$")
    shell("create +es /cli/es-", "name = /cli/es-0000000002$")
    shell("create +c /cli/c", "mode: 4", "name = /cli/c$")
    shell("create +t=60000 /cli/t", "mode: 5", "name = /cli/t$")
    shell("create +st=60000 /cli/st-", "mode: 6", "name = /cli/st-0000000005$")
    shell("create2 /cli/two", "name = /cli/two$", "czxid=[0-9a-f]+$", "version=0.aversion=0", "ephemeralOwner = 0$")
    shell("create2 +e /cli/e2", "ephemeralOwner = [1-9a-f][0-9a-f]+$")
    return shell


def test_shell_connects(server):
    Shell(server).expect("Got a new session id: 0x[0-9a-f]+")


def test_shell_creates(shell):
    shell("create /cli", r"\[/cli\]: rc = -110")
    shell("create /cli/none/x", "rc = -101")
    shell("create /cli/e/x", "rc = -108")


def test_shell_reads(shell):
    shell("get /cli", "^/cli: rc = 0$", "value_len = 3", "^new", "version=0")
    shell("get /none", "^/none: rc = -101$")
    shell("ls /cli", "^/cli: rc = 0$", "^\ts-0000000000$", "^\te$", "^\tes-0000000002$", "^\tst-0000000005$")
    shell("ls2 /cli", "^\ttwo$", "ephemeralOwner = 0$")
    shell("ls /", "^\tzookeeper$")
    shell("exists /none", "Error -101 for /none")
    shell("aget /cli", "^/cli: rc = 0$", "value_len = 3")


def test_shell_writes(shell):
    shell("set /cli some words of data", "^/cli: rc = 0 Stat:$", "version=1")
    shell("get /cli", "value_len = 18", "^some words of data")
    shell("set /none x", "^/none: rc = -101")
    shell("delete /cli", "^/cli: rc = -111$")
    shell("delete /cli/two", "^/cli/two: rc = 0$")
    shell("delete /cli/two", "^/cli/two: rc = -101$")
    shell("sync /cli", r"\[/cli\]: rc = 0")


def test_shell_watches(shell):
    shell("wexists /cli/w", "Error -101")
    shell("create /cli/w", event("CREATED", "/cli/w"))
    shell("get /cli/w", "rc = 0")
    shell("set /cli/w x", event("CHANGED", "/cli/w"))
    shell("ls /cli/w", "rc = 0")
    shell("create /cli/w/x", event("CHILD", "/cli/w"))
    shell("exists /cli/w/x")
    shell("delete /cli/w/x", event("DELETED", "/cli/w/x"))


def test_shell_sees_watches_of_another(server, shell):
    other = Shell(server)
    other("get /cli", "rc = 0")
    other("ls /cli", "rc = 0")
    shell("set /cli seen", "rc = 0")
    other.expect(event("CHANGED", "/cli"))
    shell("create /cli/seen", "rc = 0")
    other.expect(event("CHILD", "/cli"))


def test_shell_overdoses(shell):
    shell("create /od", "rc = 0")
    shell("od", "Recvd 200 responses for 200 requests sent")


def test_shell_configures(shell):
    shell("config", "^/zookeeper/config: rc = 0$", "value_len = 0", "aversion=ffffffff")
    shell("reconfig -add server.9=127.0.0.1:1:2;3", "rc = -123$")
    shell("reconfig -remove 9", "rc = -123$")


def test_shell_authenticates(server, shell):
    shell("addauth digest ann:secret")
    shell("get /cli", "rc = 0")
    Shell(server)("addauth nonsense x", "AUTH_FAILED_STATE", "Authentication failure")


def test_shell_quit_ends_ephemerals(server, shell):
    other = Shell(server)
    other("ls /cli", "^\te$")
    shell("quit")
    assert shell.child.wait(TIMEOUT_S) == 0
    other.expect(event("CHILD", "/cli"))
    other("ls /cli", "rc = 0", "^\tc$")
    listing = other.offset
    other("get /cli/e", "rc = -101")
    assert "\n\te" not in other.log(listing)


def test_shell_runs_one_command(server, shell):
    once = Shell(server, "-c", "get /cli")
    assert once.child.wait(TIMEOUT_S) == 0
    once.expect("/cli: rc = 0")
