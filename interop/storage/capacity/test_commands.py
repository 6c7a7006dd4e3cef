"""Commands that run in a member's container answer for a subtree, refuse the whole tree, and never get the member killed."""

import contextlib
import subprocess
from pathlib import Path

import pytest
from harness import wire
from harness.expect import eventually
from harness.server import REPO, ZOOID, Server
from tools.bench.large_trees.dataset import APP_VALUES, Dataset, Shape
from tools.bench.large_trees.shapes import SNAPSHOT_ZXID

from .cgroup import MemoryLimit, own_cgroup
from .test_memory import DEFAULTS, MIB

NODES = 400_000
LIMIT_MIB = 176
"""Room for one tree, but not for two."""
REFUSAL = "not enough free memory"


class Container:
    def __init__(self, group):
        self.group = group

    def run(self, *arguments):
        done = subprocess.run([*self.group.prefix, ZOOID, *arguments], capture_output=True, text=True, timeout=120, check=False)
        return done.returncode, done.stdout + done.stderr

    def output(self, *arguments):
        code, text = self.run(*arguments)
        assert code == 0, text
        return text


@pytest.fixture
def container():
    if not (parent := own_cgroup()):
        pytest.skip("this cgroup cannot limit its children")
    with contextlib.ExitStack() as stack:
        group = MemoryLimit(parent, LIMIT_MIB * MIB)
        stack.callback(group.remove)
        yield Container(group)


def large_server(folder, container):
    server = Server(f"{folder}/server", "z", DEFAULTS)
    server.prefix = container.group.prefix
    Dataset.generate(Path(folder, "dataset"), Shape(NODES), seed=1).install(server.data)
    return server


@pytest.mark.root
def test_commands_beside_a_member(folder, container):
    with large_server(folder, container) as server:
        files, backup, into = ("--data-dir", server.data), ("--backup", f"{folder}/backup"), ("--server", server.connect_string)
        first, last = hex(SNAPSHOT_ZXID + 1), APP_VALUES[-1]
        container.output("backup", *backup, *files)
        client = server.client()
        client.delete("/app/config")
        deletion = container.output("log", "/app/config", "-n", "1", "--oneline", *files).split()[0]
        assert f"-{last}" in container.output("show", deletion, *files)
        assert container.output("show", f"/app@{first}", *files) == APP_VALUES[1]
        assert "numChildren = 4" in container.output("show", "/", "--stat", *files)
        assert "D\t/app/config" in container.output("diff", "/app", "--at", first, "--name-status", *files)
        assert "1 nodes below /app" in container.output("du", "/app", "--file", server.data)
        container.output("restore", "--path", "/zookeeper/quota", "--dry-run", *files, *into)
        for repair in (
            ("undo", deletion, *files),
            ("restore", "--path", "/app", *backup),
            ("restore", "--path", "/app", "--at", hex(int(deletion, 16) - 1), *files),
        ):
            container.output(*repair, *into)
            assert client.get("/app/config") == last.encode()
            client.delete("/app/config")

        for expected, command in (
            (1, ("log", *files)),
            (1, ("du", "--file", server.data)),
            (1, ("diff", "/clickhouse", "--at", first, *files)),
            (2, ("verify", server.data)),
            (2, ("backup", "verify", *backup)),
        ):
            code, text = container.run(*command)
            assert code == expected and REFUSAL in text and "another host" in text and "--ignore-free-memory" in text, text
        assert client.call(wire.EXISTS, wire.buffer("/app") + b"\0").code == 0


@pytest.mark.root
@pytest.mark.full
def test_the_page_cache_counts_as_free_and_the_refusal_can_be_overridden(folder, container):
    data = large_server(folder, container).data
    fill = f"dd if=/dev/zero of={folder}/cached bs=1M count={LIMIT_MIB} conv=fsync status=none"
    subprocess.run([*container.group.prefix, *fill.split()], check=True, timeout=120)
    assert "nodes below /" in container.output("du", "--file", data)

    # This tree fits, but only with the reserve.
    limit = container.group.path / ("memory.max" if container.group.is_v2 else "memory.limit_in_bytes")
    limit.write_text(str(108 * MIB))
    code, text = container.run("du", "--file", data)
    assert code == 1 and REFUSAL in text, text
    assert "nodes below /" in container.output("du", "--file", data, "--ignore-free-memory")


@pytest.mark.root
def test_one_tree_after_another_needs_memory_for_one(folder, container):
    backup = ("--backup", f"{folder}/backup")
    # The caller's thread replays the first tree from the log, and the loader's threads build the second.
    with Server(f"{folder}/server", "z", DEFAULTS | {"snapCount": 10 * NODES}) as server:
        fill = ["bench", "fill", "--keys", "100000", "--size", "800", "--server", server.connect_string]
        subprocess.run([ZOOID, *fill], check=True, capture_output=True, timeout=120)
        container.output("backup", *backup, "--data-dir", server.data)
    server.settings["snapCount"] = 2
    with server:
        client = server.client()
        for _ in range(3):
            client.set("/", b"changed")
        eventually(lambda: len(list(Path(server.data).glob("version-2/snapshot.*"))) > 1, "a snapshot of the tree")
        container.output("backup", *backup, "--data-dir", server.data)
    assert "intact" in container.output("backup", "verify", *backup)


def test_du_reads_ttl_nodes_without_the_setting():
    data = Path(REPO, "testdata/java-3.9.5/standalone-all/data")
    done = subprocess.run([ZOOID, "du", "--file", data], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0 and "nodes below /" in done.stdout, done.stderr
