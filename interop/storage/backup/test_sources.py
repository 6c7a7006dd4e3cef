"""Backups that `zooid backup` takes of servers of each kind while clients write, in a directory; and damage to them."""

import os
import shutil

import pytest

from harness.expect import eventually, note, require
from harness.plugin import full
from storage.disk.servers import compare, serve, tree

from . import oracle
from .standalone import NO_CONTAINER_REAPING, standalone
from .tool import Place, compare_moments, moments
from .writers import Load

pytestmark = pytest.mark.java

BACKUPS = 2
"""One after the other, to the same place."""
WRITES = 500
"""Between two of them."""


@pytest.mark.parametrize("kind", ["j", full("8"), "z"])
def test_backup_of_a_running_server(kind, trees, samples, seed, folder):
    """The data directory beside the running server, several times."""
    server = standalone(kind, os.path.join(folder, "server"))
    place = Place(os.path.join(folder, "backup"))
    server.start().wait_ready()
    load = Load(lambda: [server.port], seed, writers=2)
    try:
        for _ in range(BACKUPS):
            end = load.count() + WRITES
            eventually(lambda end=end: load.count() >= end, "writes go on")
            place.run("backup", "--data-dir", server.data)
    finally:
        load.end()
        server.stop()
    place.run("backup", "--data-dir", server.data)
    merged = os.path.join(folder, "merged")
    history = oracle.merged([server.data], merged)
    chosen = moments(place, history, samples, seed)
    require(chosen[-1] == history[-1].zxid, f"the backup ends with 0x{chosen[-1]:x}, the log with 0x{history[-1].zxid:x}")
    first = place.run("restore", "--at", hex(chosen[0]), "--data-dir", os.path.join(folder, "first"), code=None)
    if kind != "z" and "contains part of it" in first.err:
        # Java was applying the next transaction as its snapshot ended: see test_fuzzy_snapshot.py.
        chosen = sorted({int(first.err.split()[-1], 16), *chosen[1:]})
    compare_moments(trees, place, merged, chosen, folder)
    note(f"{len(chosen)} moments of {len(history)} transactions")


def test_backup_of_java_over_http(trees, seed, folder):
    """What Apache ZooKeeper 3.9 sends over its admin port, while nobody writes."""
    server = standalone("j", os.path.join(folder, "server"))
    server.properties = [NO_CONTAINER_REAPING]
    place = Place(os.path.join(folder, "backup"))
    server.start().wait_ready()
    with Load(lambda: [server.port], seed, writers=1) as load:
        eventually(lambda: load.count() >= WRITES, "writes go on")
    place.run("backup", f"127.0.0.1:{server.port}", "--admin-port", str(server.admin_port))
    server.stop()
    merged = os.path.join(folder, "merged")
    last = oracle.merged([server.data], merged)[-1].zxid
    compare_moments(trees, place, merged, [last], folder)
    note(f"0x{last:x}")


def test_both_servers_start_on_a_restored_directory(seed, folder):
    """Clients see the same nodes on a server of Apache ZooKeeper, and on Zooid, that start on what was restored."""
    source = os.path.join(folder, "source")
    place = Place(os.path.join(folder, "backup"))
    server = serve("z", source, properties=NO_CONTAINER_REAPING)
    with Load(lambda: [server.port], seed, writers=1) as load:
        eventually(lambda: load.count() >= WRITES, "writes go on")
    before = tree(server)
    server.stop()
    place.run("backup", "--data-dir", os.path.join(source, "data"))
    for kind in "jz":
        place.run("restore", "--data-dir", os.path.join(folder, kind, "data"))
        server = serve(kind, os.path.join(folder, kind), properties=NO_CONTAINER_REAPING)
        compare(before, tree(server), f"before and on {server!r}")
        server.stop()
    note(f"{len(before)} nodes")


def test_damaged_backup(trees, seed, folder):
    """A rotten, a missing and a foreign piece are named, and what came before can be restored."""
    server = standalone("z", os.path.join(folder, "server"))
    whole = Place(os.path.join(folder, "backup"))
    server.start().wait_ready()
    load = Load(lambda: [server.port], seed, writers=1)
    try:
        ends = []
        for _ in range(BACKUPS):
            end = load.count() + WRITES
            eventually(lambda end=end: load.count() >= end, "writes go on")
            whole.run("backup", "--data-dir", server.data)
            ends.append(int(whole.listed()[-1]["restorable"][-1]["to_zxid"], 16))
    finally:
        load.end()
        server.stop()
    merged = os.path.join(folder, "merged")
    oracle.merged([server.data], merged)
    whole.run("backup", "verify")

    pieces = sorted(os.path.join(at, name) for at, _, names in os.walk(whole.place) for name in names
                    if name.startswith("log."))
    require(len(pieces) >= BACKUPS, f"one piece for each backup: {pieces}")
    victim = os.path.relpath(pieces[-1], whole.place)

    def rot(path: str) -> None:
        with open(path, "r+b") as file:
            file.seek(os.path.getsize(path) // 2)
            byte = file.read(1)[0]
            file.seek(-1, os.SEEK_CUR)
            file.write(bytes([byte ^ 0x10]))

    def swap(path: str) -> None:
        """The content of another one under this name."""
        shutil.copyfile(pieces[0], path)

    for name, harm in (("rotten", rot), ("foreign", swap), ("cut", lambda path: os.truncate(path, os.path.getsize(path) // 2)),
                       ("missing", os.remove)):
        place = Place(os.path.join(folder, name))
        shutil.copytree(whole.place, place.place)
        harm(os.path.join(place.place, victim))
        if name != "missing":
            told = place.run("backup", "verify", code=1)
            require(os.path.basename(victim) in told.out + told.err, lambda told=told: f"{name}: not named: {told.said}")
            into = os.path.join(folder, f"refused-{name}")
            told = place.run("restore", "--at", "latest", "--data-dir", into, code=None)
            require(told.code != 0, f"{name}: restored in spite of it: {told.said}")
            require(os.path.basename(victim) in told.err, lambda told=told: f"{name}: not named: {told.said}")
            # What was refused leaves room for the next try.
            place.restore(into, ends[-2])
        compare_moments(trees, place, merged, [ends[-2]], os.path.join(folder, f"before-{name}"))
    with open(os.path.join(whole.place, os.path.dirname(victim), "notes.txt"), "w") as file:
        file.write("what an operator left\n")
    require("notes.txt" in whole.run("backup", "list").out, "a foreign file is not named")
    compare_moments(trees, whole, merged, [ends[-1]], folder)
