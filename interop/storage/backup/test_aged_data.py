"""The backup and the history of a server whose versions and zxid counter wrap, and whose queue is old."""

import json
import os
import shutil
import subprocess

import pytest

from harness import aged
from harness.expect import DEADLINE_S, eventually, require, same
from harness.server import ZOOID, Server
from storage.disk.servers import SUPER, SUPER_DIGEST

from .tool import Place


def zooid(*words):
    done = subprocess.run([ZOOID, *words], capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL, timeout=DEADLINE_S)
    require(done.returncode == 0, lambda: f"zooid {' '.join(words)}: {done.stdout}{done.stderr}")
    return done.stdout


@pytest.fixture
def wrapped(folder):
    """A running server after the wrap, its continuous backup, and the writes."""
    place = Place(os.path.join(folder, "backup"))
    server = Server(os.path.join(folder, "server"), "z", {"backup.location": place.place, "backup.intervalInSeconds": 1},
                    properties=[SUPER_DIGEST])
    aged.write_aged(server.data)

    def restorable():
        listed = json.loads(place.run("backup", "list", "--json", code=None).out or "{}").get("timelines", [])
        return max((int(span["to_zxid"], 16) for line in listed for span in line["restorable"]), default=0)

    with server:
        eventually(restorable, lambda: f"the backup begins: {server.log_tail()}")
        rounds = aged.cross_the_wrap(server.client())
        eventually(lambda: restorable() >= rounds[-1].last_zxid, lambda: f"the backup has the writes: {server.log_tail()}")
        yield server, place, rounds


def test_backup_across_the_wrap(wrapped, folder):
    server, place, rounds = wrapped
    place.run("backup", "verify")
    for index in (1, 3, 4, aged.ROUNDS - 1):
        restored, written = Server(os.path.join(folder, f"restored-{index}"), "z"), rounds[index]
        place.restore(restored.data, written.last_zxid)
        with restored:
            client = restored.client()
            data, stat = client.read("/app/hot")
            same((data, stat["version"], stat["aversion"]), (written.data, written.hot_version, written.hot_version), "the node")
            same(aged.next_item(client, "/app/queue"), aged.NEXT_ITEM + index + 1, "the next number")

    zooid("cli", "--server", server.connect_string, "deleteall", "/app/queue")
    restore = ("restore", "--at", hex(rounds[-1].last_zxid), "--into", server.connect_string, "--path", "/app/queue")
    zooid("cli", "--server", server.connect_string, "create", "/app/queue")
    refused = place.run(*restore, "--dry-run", code=1)
    require("needs an administrator" in refused.said and "raised to" not in refused.said, refused.said)
    zooid("cli", "--server", server.connect_string, "delete", "/app/queue")
    refused = place.run(*restore, code=1)
    require("needs an administrator" in refused.said, refused.said)
    place.run(*restore, "--auth", f"digest:{SUPER}")
    same(aged.next_item(server.client(), "/app/queue"), aged.NEXT_ITEM + aged.ROUNDS, "the next number of the restored queue")


@pytest.mark.full
def test_history_across_the_wrap(wrapped):
    server, _, rounds = wrapped
    files = ("--data-dir", server.data)
    zooid("verify", server.data)

    def logged(*words):
        return [int(json.loads(line)["zxid"], 16) for line in zooid("log", "--json", "--reverse", *files, *words).splitlines()]

    same(logged("/app/hot", "--since", hex(aged.LAST_ZXID))[::2], [it.hot_zxid for it in rounds], "the writes of /app/hot")
    old = logged("-r", "/app/epochs", "--until", hex(aged.EPOCHS << 32 | 1))
    same(old, [epoch << 32 | 1 for epoch in range(1, aged.EPOCHS + 1)], "the writes of the earlier epochs")
    for written in rounds[2:7]:
        same(json.loads(zooid("show", "--json", f"/app/hot@{written.hot_zxid:#x}", *files))["text"], written.data.decode())

    client = server.client()
    zooid("cli", "--server", server.connect_string, "deleteall", "/app/queue")
    zooid("undo", hex(logged("/app/queue", "--since", hex(aged.LAST_ZXID))[-1]), *files, "--server", server.connect_string,
          "--auth", f"digest:{SUPER}")
    same(aged.next_item(client, "/app/queue"), aged.NEXT_ITEM + aged.ROUNDS, "the next number after the undo")


def test_undo_knows_its_ensemble_after_a_version_has_wrapped(folder):
    """The history is a copy, so only the parent is left as evidence. Its version is lower than in the history."""
    server = Server(folder, "z")
    aged.write_aged(server.data, aged.VERSIONED | {"/app/hot/child": aged.Node()}, epochs=1)
    with server:
        client = server.client()
        client.delete("/app/hot/child")
        deleted = server.zxid()
        copy = shutil.copytree(os.path.join(server.data, "version-2"), os.path.join(folder, "copy", "version-2"))
        for _ in range(aged.ROUNDS):
            client.set("/app/hot", b"later")
        zooid("undo", hex(deleted), "--data-dir", copy, "--server", server.connect_string)
        require(client.exists("/app/hot/child"), "the node is back")
