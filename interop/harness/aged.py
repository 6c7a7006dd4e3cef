"""Generates the data directory of a server that has run for years, and writes to it until its counters wrap."""

from __future__ import annotations

import os
import struct
import time
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, replace

from . import wire
from .expect import require, same

Acl = tuple[tuple[int, str, str], ...]

MAX_INT = 2**31 - 1
EPOCHS = 300
LAST_ZXID = EPOCHS << 32 | 0xFFFF_FFF0
"""A standalone server carries into the next epoch after 15 more transactions."""
NEXT_ITEM = MAX_INT - 1000
"""The number of the next sequential child of `/app/queue`."""
ROUNDS = 12
"""The number of writes that `cross_the_wrap` makes to each node."""


@dataclass(frozen=True)
class Node:
    data: bytes = b""
    version: int = 0
    aversion: int = 0
    creates: int = 0
    """The number of children that it has ever had."""
    zxid: int = 5
    acl: Acl = tuple(wire.OPEN)


BUILT_IN = {path: Node(zxid=0) for path in ("/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota")}
VERSIONED = {
    "/app": Node(creates=4),
    "/app/hot": Node(b"old", version=MAX_INT - 5, aversion=MAX_INT - 5),
    # It has wrapped before, and is about to skip -1, which requests use for "any version".
    "/app/hotter": Node(b"old", version=-6),
}
QUEUE = {
    "/app/queue": Node(creates=NEXT_ITEM),
    **{f"/app/queue/item-{number:010}": Node(b"job") for number in range(NEXT_ITEM - 3, NEXT_ITEM)},
}


def wrapped(number: int) -> int:
    return (number + 2**31) % 2**32 - 2**31


def version_after(version: int, writes: int) -> int:
    for _ in range(writes):
        version = 0 if version == -2 else wrapped(version + 1)
    return version


def time_ms(zxid: int) -> int:
    """The epochs are a second apart, and the last one began a minute ago."""
    return STARTED_MS - 60_000 - 1000 * (EPOCHS - (zxid >> 32))


STARTED_MS = int(time.time() * 1000)


def write_snapshot(data_dir: str, zxid: int, nodes: Mapping[str, Node]) -> None:
    """Writes a snapshot with the built-in nodes and these, whose parents must come first."""
    nodes = {**BUILT_IN, **nodes}
    acls = {acl: index for index, acl in enumerate(dict.fromkeys(node.acl for node in nodes.values()), 1)}
    body = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, len(acls))
    body += b"".join(struct.pack(">q", index) + wire.acl_list(acl) for acl, index in acls.items())  # type: ignore[no-untyped-call]
    for path, node in nodes.items():
        at, at_ms = node.zxid, time_ms(node.zxid) if node.zxid else 0
        body += wire.buffer(path.removesuffix("/")) + wire.buffer(node.data)
        body += struct.pack(">qqqqqiiiqq", acls[node.acl], at, at, at_ms, at_ms, node.version, node.creates, node.aversion, 0, at)
    body += wire.buffer("/")
    write_file(data_dir, f"snapshot.{zxid:x}", body + struct.pack(">q", zlib.adler32(body)) + wire.buffer("/"))


def write_file(data_dir: str, name: str, content: bytes) -> None:
    os.makedirs(os.path.join(data_dir, "version-2"), exist_ok=True)
    with open(os.path.join(data_dir, "version-2", name), "wb") as file:
        file.write(content)


def write_aged(data_dir: str, nodes: Mapping[str, Node] = VERSIONED | QUEUE, epochs: int = EPOCHS) -> None:
    """Writes an old snapshot, a log with one transaction in each epoch, and a snapshot just below the end of the last
    epoch. A member has these files after it has received that snapshot from its leader."""
    nodes = {**nodes, "/app/epochs": Node()}
    write_snapshot(data_dir, 0x10, nodes)
    log = b"ZKLG" + struct.pack(">iq", 2, 0)
    first = EPOCHS - epochs + 1
    for count, epoch in enumerate(range(first, EPOCHS + 1), 1):
        zxid, path = epoch << 32 | 1, f"/app/epochs/{epoch}"
        txn = struct.pack(">qiqqi", 1, count, zxid, time_ms(zxid), wire.CREATE)
        txn += wire.create(path)[:-4] + struct.pack(">?i", False, count)
        log += struct.pack(">q", zlib.adler32(txn)) + wire.buffer(txn) + b"B"
        nodes[path] = Node(zxid=zxid)
    write_file(data_dir, f"log.{first << 32 | 1:x}", log)
    nodes["/app/epochs"] = replace(nodes["/app/epochs"], creates=epochs)
    write_snapshot(data_dir, LAST_ZXID, nodes)


@dataclass(frozen=True)
class Round:
    """What one round of `cross_the_wrap` has written."""

    data: bytes
    hot_zxid: int
    hot_version: int
    item: str
    last_zxid: int


def cross_the_wrap(client: wire.Session) -> list[Round]:
    """Writes to a standalone server until both versions, the ACL version and the zxid counter have wrapped."""
    rounds = []
    for number in range(ROUNDS):
        data = b"round %d" % number
        version = wrapped(VERSIONED["/app/hot"].version + number)
        zxid = client.call(wire.SET, wire.set_data("/app/hot", data, version)).zxid
        client.call(wire.SET, wire.set_data("/app/hotter", data, version_after(VERSIONED["/app/hotter"].version, number)))
        acl = [*wire.OPEN, (1, "ip", f"10.0.0.{number}")]
        client.call(wire.SET_ACL, wire.set_acl("/app/hot", acl, version))  # type: ignore[no-untyped-call]
        reply = client.call(wire.CREATE, wire.create("/app/queue/item-", data, flags=wire.SEQUENTIAL))
        rounds.append(Round(data, zxid, wrapped(version + 1), reply.text(), reply.zxid))
    same(rounds[-1].item, f"/app/queue/item-{NEXT_ITEM + ROUNDS - 1}", "the last item")
    require(rounds[0].last_zxid >> 32 == EPOCHS < rounds[-1].last_zxid >> 32, f"the zxid counter wraps: {rounds}")
    return rounds


def next_item(client: wire.Session, parent: str) -> int:
    """Creates a sequential child, and returns its number."""
    return int(client.create(f"{parent}/item-", flags=wire.SEQUENTIAL)[-10:])
