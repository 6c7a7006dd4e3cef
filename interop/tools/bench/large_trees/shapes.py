"""Generates the nodes of the benchmark's trees: ClickHouse's replicated tables, large directories and empty containers."""

from __future__ import annotations

import itertools
import random
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field

from harness.wire import buffer

SNAPSHOT_ZXID = 1 << 32 | 500_000_000
CONTAINER_OWNER = -(2**63)
PERSISTED_STAT = struct.Struct(">5q3i2q")
"""The ACL reference, czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral owner and pzxid."""
OPEN_ACL = -1
MAX_AGE_MS = 3_600_000

SHARDS = 16
TABLE_SIZES = (100, 150, 200, 300, 400, 600, 800, 1000, 1500, 2000, 3000, 4000, 6000, 10_000, 20_000, 50_000)
"""The node counts of the templates. Together they exceed a compressor's window, so repeating them does not shrink a backup."""
MIN_TABLE_SIZE = min(TABLE_SIZES)
TABLE_PLACEHOLDER = "/clickhouse/tables/??/????????-????-????"
"""Has the length of every table's path, so a substitution leaves the length prefixes valid."""
REPLICA_FIELDS = ("host", "is_lost", "log_pointer", "metadata_version", "min_unprocessed_insert_time", "mutation_pointer")
CONTAINERS_PER_PARENT = 1000


@dataclass(frozen=True)
class Records:
    """Consecutive nodes in the snapshot format."""

    encoded: bytes
    nodes: int
    payload_bytes: int
    """The total length of the paths and values."""


@dataclass
class Node:
    data: str = ""
    children: dict[str, Node] = field(default_factory=dict)

    def count(self) -> int:
        return 1 + sum(child.count() for child in self.children.values())


class NodeGenerator:
    """Yields subtrees depth first, as servers write them. The seed determines everything but the timestamps."""

    def __init__(self, seed: int, now_ms: int) -> None:
        self._random, self._now_ms = random.Random(seed), now_ms

    def node(self, path: str, data: str = "", children: int = 0, owner: int = 0) -> Records:
        age_ms = self._random.randrange(MAX_AGE_MS)
        zxid, time_ms = SNAPSHOT_ZXID - 100 * age_ms, self._now_ms - age_ms
        stat = PERSISTED_STAT.pack(OPEN_ACL, zxid, zxid, time_ms, time_ms, 0, children, 0, owner, zxid)
        return Records(buffer(path) + buffer(data) + stat, 1, len(path) + len(data))

    def directory(self, path: str, children: int) -> Iterator[Records]:
        """A directory whose children have random names."""
        yield self.node(path, children=children)
        for _ in range(children):
            yield self.node(f"{path}/{self._hex(24)}")

    def containers(self, path: str, count: int) -> Iterator[Records]:
        """Containers that have lost their only child, as after Curator locks on unique paths."""
        starts = range(0, count, CONTAINERS_PER_PARENT)
        yield self.node(path, children=len(starts))
        for start in starts:
            numbers = range(start, min(start + CONTAINERS_PER_PARENT, count))
            yield self.node(f"{path}/{start}", children=len(numbers))
            for number in numbers:
                yield self.node(f"{path}/{start}/order-{number:012}", children=1, owner=CONTAINER_OWNER)

    def clickhouse(self, nodes: int) -> Iterator[Records]:
        """The subtree /clickhouse, with exactly `nodes` nodes. Tables of equal size are copies of one template."""
        sizes, left = [], nodes - 2 - SHARDS
        for size in itertools.cycle(TABLE_SIZES):
            if left < size + MIN_TABLE_SIZE:
                break
            sizes.append(size)
            left -= size
        sizes.append(left)
        templates = {size: self._template(size) for size in sorted(set(sizes))}
        yield self.node("/clickhouse", children=1)
        yield self.node("/clickhouse/tables", children=SHARDS)
        for shard in range(SHARDS):
            tables = sizes[shard * len(sizes) // SHARDS : (shard + 1) * len(sizes) // SHARDS]
            yield self.node(f"/clickhouse/tables/{shard:02}", children=len(tables))
            for size in tables:
                path = f"/clickhouse/tables/{shard:02}/{self._hex(8)}-{self._hex(4)}-{self._hex(4)}"
                template = templates[size]
                yield Records(template.encoded.replace(TABLE_PLACEHOLDER.encode(), path.encode()), size, template.payload_bytes)

    def _template(self, size: int) -> Records:
        nodes = list(self._walk(TABLE_PLACEHOLDER, self._table(size)))
        return Records(b"".join(node.encoded for node in nodes), len(nodes), sum(node.payload_bytes for node in nodes))

    def _walk(self, path: str, node: Node) -> Iterator[Records]:
        yield self.node(path, node.data, len(node.children))
        # Servers write siblings in the order of a hash table.
        for name in self._random.sample(list(node.children), len(node.children)):
            yield from self._walk(f"{path}/{name}", node.children[name])

    def _table(self, size: int) -> Node:
        """About 60% of the nodes are the replicas' parts, 15% log entries, and the rest deduplication blocks."""
        columns = "".join(f"`column_{self._hex(6)}` Nullable(String)\n" for _ in range(self._random.randrange(10, 120)))
        schema = {"columns": Node(columns), "metadata": Node("metadata format version: 1\nprimary key: " + self._hex(200))}
        replica_count = self._random.choice((2, 3))
        parts = {self._part_name(number): Node(self._hex(88)) for number in range(size * 6 // 10 // replica_count - 15)}
        fields = {name: Node(str(self._random.randrange(10**6))) for name in REPLICA_FIELDS}
        replica = Node(children={**schema, **fields, "queue": Node(), "parts": Node(children=parts)})
        table = Node(children={**schema, "mutations": Node(), "quorum": Node(), "blocks": (blocks := Node())})
        table.children["replicas"] = Node(children={f"replica-{number}": replica for number in range(replica_count)})
        table.children["log"] = Node(children={f"log-{number:010}": Node(self._log_entry(number)) for number in range(size * 15 // 100)})
        for number in range(size - table.count()):
            blocks.children[self._block_id()] = Node(self._part_name(number))
        return table

    def _log_entry(self, number: int) -> str:
        header = f"format version: 4\ncreate_time: 2026-01-01 00:00:00\nsource replica: replica-0\nblock_id: {self._block_id()}\n"
        sources = self._random.choice((0, 0, 0, 0, 6, 30))
        action = "merge\n" + "".join(self._part_name(number + it) + "\n" for it in range(sources)) + "into" if sources else "get"
        return f"{header}{action}\n{self._part_name(number)}\npart_type: Compact\n"

    def _part_name(self, number: int) -> str:
        return f"2026{number % 12 + 1:02}_{number}_{number + self._random.randrange(50)}_{self._random.randrange(5)}"

    def _block_id(self) -> str:
        return f"202601_{self._random.getrandbits(64)}_{self._random.getrandbits(64)}"

    def _hex(self, digits: int) -> str:
        return self._random.randbytes(digits // 2).hex()
