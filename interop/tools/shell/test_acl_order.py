"""No tool writes data under an ACL that lets more clients read it than its own ACL does."""

import json
import os
import subprocess

import pytest

from harness import wire
from harness.expect import DEADLINE_S, require, same
from harness.server import ZOOID, Server

READ, WRITE, ALL = 1, 2, 31
OPEN, NO_ADMIN = [(ALL, "world", "anyone")], [(READ | WRITE, "world", "anyone")]
PRIVATE, PRIVATE_READ_ONLY = [(ALL, "ip", "127.0.0.1")], [(READ, "ip", "127.0.0.1")]


def zooid(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([ZOOID, *words], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=DEADLINE_S)


@pytest.mark.parametrize("tool", ["import", "restore"])
@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param((b"public", NO_ADMIN), (b"secret", PRIVATE), id="denied"),
        pytest.param((b"public", OPEN), (b"secret", PRIVATE_READ_ONLY), id="restricted"),
        pytest.param((b"secret", PRIVATE), (b"public", OPEN), id="opened"),
    ],
)
def test_a_secret_is_never_world_readable(tool, old, new, folder):
    with Server(folder, "z", {"forceSync": "no"}, admin=True) as server:
        client, file = server.client(), os.path.join(folder, "export.json")
        shell = ("cli", "--server", server.connect_string)
        client.create("/app")
        zxid = client.call(wire.CREATE, wire.create("/app/key", *new)).zxid
        with open(file, "w") as export:
            export.write(zooid(*shell, "export", "/app").stdout)
        wanted = server.request("GET", "/v1/acl/app/key").json["acl"]
        client.delete("/app/key")
        client.create("/app/key", *old)
        if tool == "import":
            done = zooid(*shell, "import", "-f", file)
        else:
            done = zooid("restore", "--data-dir", server.data, "--at", hex(zxid), "--into", server.connect_string,
                         "--path", "/app")
        if old[1] == NO_ADMIN:
            same((done.returncode, client.get("/app/key")), (1, old[0]), done.stderr)
            require("/app/key" in done.stdout + done.stderr, "the node is not reported")
            return
        same((done.returncode, client.get("/app/key")), (0, new[0]), done.stderr)
        same(server.request("GET", "/v1/acl/app/key").json["acl"], wanted)
        changes = zooid("changes", "--server", f"{server.host}:{server.admin_port}", "--from", hex(zxid),
                        "--no-follow", "--json")
        node = {}
        for change in map(json.loads, changes.stdout.splitlines()):
            if change.get("path") == "/app/key" and change["kind"] != "delete":
                node |= change
                is_public = any(one["scheme"] == "world" and "r" in one["permissions"] for one in node["acl"])
                require(not is_public or node["data"] != "secret", changes.stdout)
        same(node.get("acl"), wanted, changes.stderr)
