"""Writes a generated tree as a ZooKeeper snapshot with a short transaction log, and installs it in data directories."""

from __future__ import annotations

import itertools
import os
import struct
import time
import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import wire
from harness.expect import require

from .shapes import SNAPSHOT_ZXID, NodeGenerator, Records

SYSTEM_PATHS = ("", "/zookeeper", "/zookeeper/quota", "/zookeeper/config")
APP_VALUES = [f"version {number}" for number in range(6)]
"""The values of /app and /app/config: the first is in the snapshot, and the log sets the others."""
APP_PATHS = ("/app", "/app/config")
PROBE_PATH = "/probe"
CONTAINERS_PATH = "/locks"
FORMAT_VERSION = DIGEST_VERSION = 2
CHUNK_BYTES = 1 << 20
MAX_SHRINKAGE_BYTES = 100
"""The benchmark's own writes may shorten a few values."""


@dataclass(frozen=True)
class Shape:
    nodes: int
    """The size of the tree without the directories and the containers."""
    directories: Sequence[str] = ()
    children: int = 0
    """The size of each directory."""
    containers: int = 0


@dataclass(frozen=True)
class Dataset:
    snapshot: Path
    snapshot_bytes: int
    log: bytes
    nodes: int
    payload_bytes: int

    @staticmethod
    def generate(folder: Path, shape: Shape, seed: int) -> Dataset:
        now_ms = int(time.time() * 1000)
        folder.mkdir()
        snapshot = folder / f"snapshot.{SNAPSHOT_ZXID:x}"
        nodes, payload_bytes = write_snapshot(snapshot, tree(shape, NodeGenerator(seed, now_ms)))
        return Dataset(snapshot, snapshot.stat().st_size, encode_log(now_ms), nodes, payload_bytes)

    def require_whole(self, snapshots: Iterable[Path]) -> int:
        """Checks that the largest of these snapshots can hold the tree, and returns its size."""
        size, expected = max((file.stat().st_size for file in snapshots), default=0), self.snapshot_bytes
        require(size > expected - MAX_SHRINKAGE_BYTES, f"the new snapshot has {size:,} bytes, but the tree needs {expected:,}")
        return size

    def install(self, data_dir: str, *, with_log: bool = True, is_member: bool = False) -> None:
        """Hard-links the snapshot. Java needs the log: without it, it would overwrite the shared file at startup."""
        files = Path(data_dir, "version-2")
        files.mkdir(parents=True)
        os.link(self.snapshot, files / self.snapshot.name)
        if with_log:
            (files / f"log.{SNAPSHOT_ZXID + 1:x}").write_bytes(self.log)
        if is_member:
            for name in ("currentEpoch", "acceptedEpoch"):
                (files / name).write_text(str(SNAPSHOT_ZXID >> 32))


def tree(shape: Shape, generator: NodeGenerator) -> Iterator[Records]:
    small = [generator.node(path) for path in (*SYSTEM_PATHS, PROBE_PATH)]
    app = [generator.node(path, APP_VALUES[0], children) for path, children in zip(APP_PATHS, (1, 0))]
    yield from small
    yield from generator.clickhouse(shape.nodes - len(small) - len(app))
    for path in shape.directories:
        yield from generator.directory(path, shape.children)
    if shape.containers:
        yield from generator.containers(CONTAINERS_PATH, shape.containers)
    # /app is last, so that a tool gains nothing from stopping early.
    yield from app


def write_snapshot(path: Path, subtrees: Iterable[Records]) -> tuple[int, int]:
    """Returns the number of nodes, and the total length of their paths and values."""
    checksum, nodes, payload_bytes = zlib.adler32(b""), 0, 0
    with open(path, "wb", buffering=CHUNK_BYTES) as file:

        def write(data: bytes) -> None:
            nonlocal checksum
            checksum = zlib.adler32(data, checksum)
            file.write(data)

        # There are no sessions and no stored ACLs.
        write(b"ZKSN" + struct.pack(">iqii", FORMAT_VERSION, -1, 0, 0))
        for records in subtrees:
            write(records.encoded)
            nodes += records.nodes
            payload_bytes += records.payload_bytes
        # The tree's digest would need a CRC of every node. With the zxid 0, a server computes it but does not compare it.
        digest = struct.pack(">qiq", 0, DIGEST_VERSION, 0)
        for section in wire.buffer("/"), digest, struct.pack(">q", SNAPSHOT_ZXID):
            write(section)
            write(struct.pack(">q", checksum) + wire.buffer("/"))
        file.flush()
        os.fsync(file.fileno())
    return nodes, payload_bytes


def encode_log(now_ms: int) -> bytes:
    log = b"ZKLG" + struct.pack(">iq", FORMAT_VERSION, 0)
    for number, ((version, value), path) in enumerate(itertools.product(enumerate(APP_VALUES[1:], 1), APP_PATHS), 1):
        header = struct.pack(">qiqqi", 1, number, SNAPSHOT_ZXID + number, now_ms + number, wire.SET)
        transaction = header + wire.set_data(path, value.encode(), version)
        log += struct.pack(">q", zlib.adler32(transaction)) + wire.buffer(transaction) + b"B"
    return log
