"""What `zooid show` and `zooid log` say of the past, beside servers under load, as Apache ZooKeeper replays it."""

import base64
import json
import os
import random
import subprocess
from typing import Any

import pytest

from harness.expect import DEADLINE_S, eventually, note, require
from harness.plugin import full
from harness.server import ZOOID

from . import oracle
from .standalone import standalone
from .tool import Place, moments
from .writers import Load

WRITES = 2500
RIGHTS = {"r": 1, "w": 2, "c": 4, "d": 8, "a": 16}


def objects(*words: str) -> list[dict[str, Any]]:
    """The objects that a command of `zooid` prints, one a line."""
    done = subprocess.run([ZOOID, *words], capture_output=True, text=True, check=False,
                          stdin=subprocess.DEVNULL, timeout=DEADLINE_S)
    require(done.returncode == 0, lambda: f"zooid {' '.join(words)}: {done.stderr}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def held(node: dict[str, Any]) -> tuple[str, ...]:
    """A node in the words of the oracle: rights, first and last transaction, data."""
    rights = []
    for entry in node["acl"]:
        name, letters = entry.rsplit(":", 1)
        rights.append(f"{sum(RIGHTS[letter] for letter in letters)}:{name}")
    data = node["text"].encode().hex() if "text" in node else None
    if "base64" in node:
        data = base64.b64decode(node["base64"]).hex()
    return (node["path"], " ".join(rights), str(int(node["czxid"], 16)), str(int(node["mzxid"], 16)),
            "null" if data is None else data)


def wanted(text: str) -> set[tuple[str, ...]]:
    """The same from a text of the oracle."""
    found: set[tuple[str, ...]] = set()
    with open(text) as file:
        for line in file:
            if line.startswith("/") and not line.startswith("/zookeeper"):
                before, data = line.rstrip("\n").split(" data ")
                path, *rights, stat = before.split(" ")
                czxid, mzxid = stat.split(",")[:2]
                found.add((path, " ".join(rights), czxid, mzxid, data))
    return found


@pytest.mark.java
@pytest.mark.parametrize("kind", [full("j"), "z"])
def test_history_of_a_running_server(kind, trees, samples, seed, folder):
    """Its directory while it runs; then one from which old files are purged, together with a backup."""
    server = standalone(kind, os.path.join(folder, "server"))
    place = Place(os.path.join(folder, "backup"))
    server.start().wait_ready()
    load = Load(lambda: [server.port], seed, writers=2)
    try:
        eventually(lambda: load.count() >= WRITES, "writes go on")
        newest = objects("log", "--json", "-n", "50", "--data-dir", server.data)
        require(len(newest) == 50, lambda: f"{len(newest)} changes instead of 50")
        eventually(lambda: load.count() >= 2 * WRITES, "writes go on")
    finally:
        load.end()
        server.stop()
    place.run("backup", "--data-dir", server.data)
    merged = os.path.join(folder, "merged")
    history = oracle.merged([server.data], merged)
    known = {one.zxid for one in history}
    require(all(int(one["zxid"], 16) in known for one in newest), "changes that never were")
    stored = moments(place, history, samples, seed)
    chosen = sorted({*stored, *random.Random(seed).sample(sorted(known), samples)})
    texts = trees.history(merged, chosen)

    def compare(zxid: int, *words: str) -> None:
        nodes = objects("show", "-r", "--json", f"/@0x{zxid:x}", "--data-dir", server.data, *words)
        found = {held(node) for node in nodes if not node["path"].startswith("/zookeeper")}
        other = sorted(found ^ wanted(texts[zxid]))
        require(not other, lambda: f"0x{zxid:x} is another tree: {other[:4]}")

    for zxid in chosen:
        compare(zxid)
    inner = os.path.join(server.data, "version-2")
    for prefix in ("log.", "snapshot."):
        files = [name for name in os.listdir(inner) if name.startswith(prefix)]
        files.sort(key=lambda name: int(name.split(".")[1], 16))
        for name in files[:-1]:
            os.remove(os.path.join(inner, name))
    for zxid in stored:
        compare(zxid, "--backup", place.place)
    note(f"{len(chosen)} moments of {len(history)} transactions")


def cli(port: int, *words: str) -> str:
    """What a command of the shell prints."""
    done = subprocess.run([ZOOID, "cli", "--server", f"127.0.0.1:{port}", *words], capture_output=True,
                          text=True, check=False, stdin=subprocess.DEVNULL, timeout=DEADLINE_S)
    require(done.returncode == 0, lambda: f"zooid cli {' '.join(words)}: {done.stderr}")
    return done.stdout.strip()


@pytest.mark.parametrize("kind", [pytest.param("j", marks=[pytest.mark.java, pytest.mark.full]), "z"])
def test_undo(kind, folder):
    """Changes of a node are taken back, and none where somebody came between."""
    server = standalone(kind, os.path.join(folder, "server"))
    server.start().wait_ready()

    def undo(change: dict[str, Any], *more: str) -> tuple[int, str]:
        words = [ZOOID, "undo", change["zxid"], "--data-dir", server.data, "--server", f"127.0.0.1:{server.port}"]
        done = subprocess.run([*words, *more], capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
                              timeout=DEADLINE_S)
        return done.returncode, done.stdout + done.stderr

    try:
        cli(server.port, "create", "/a", "one")
        cli(server.port, "set", "/a", "two")
        cli(server.port, "set", "/a", "three")
        cli(server.port, "setAcl", "/a", "world:anyone:cdrwa,ip:127.0.0.1:r")
        cli(server.port, "delete", "/a")
        changes = objects("log", "/a", "--json", "--data-dir", server.data)
        kinds = [one["nodes"][0]["change"] for one in changes]
        require(kinds == ["deleted", "changed", "changed", "changed", "created"], str(changes))
        deleted, _, third, _, _ = changes
        for early in changes[1:]:
            code, said = undo(early)
            require(code == 1 and "/a was deleted later" in said, said)
        code, said = undo(deleted, "--dry-run")
        require(code == 0 and "+three" in said and "a" not in cli(server.port, "ls", "/").strip("[]").split(", "), said)
        code, said = undo(deleted)
        require(code == 0 and cli(server.port, "get", "/a") == "three", said)
        require("'ip" in cli(server.port, "getAcl", "/a"), "the ACL did not come back")
        # It is another node now.
        code, said = undo(third)
        require(code == 1 and "created again" in said, said)
        cli(server.port, "set", "/a", "four")
        cli(server.port, "setAcl", "/a", "world:anyone:cdrwa")
        acl, fourth = objects("log", "/a", "--json", "-n", "2", "--data-dir", server.data)
        code, said = undo(fourth)
        require(code == 1 and "has a newer ACL" in said, said)
        code, said = undo(acl)
        require(code == 0 and "'ip" in cli(server.port, "getAcl", "/a"), said)
        code, said = undo(acl)
        require(code == 1 and cli(server.port, "get", "/a") == "four", said)
    finally:
        server.stop()
