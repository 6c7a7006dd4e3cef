"""Records each write and its outcome, and derives the tree at every zxid from them.

Each write also creates a numbered entry. The entry shows whether a write without a reply was applied, and its czxid gives
the order of commits, so the expected history does not depend on the change stream or the log."""

import itertools
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from harness import wire

ROOT = "/soak"
ENTRIES = f"{ROOT}/ledger"
RETAINED_ENTRIES = 100
OK, ROLLED_BACK, CONNECTION_LOSS, OPERATION_TIMEOUT = 0, -2, -4, -7


class Change(NamedTuple):
    kind: str
    path: str
    data: str = ""
    version: int = -1

    def request(self) -> tuple[int, bytes]:
        if self.kind == "create":
            return wire.CREATE, wire.create(self.path, self.data.encode())
        if self.kind == "set":
            return wire.SET, wire.set_data(self.path, self.data.encode(), self.version)
        return wire.DELETE, wire.versioned(self.path, self.version)


class Node(NamedTuple):
    data: str
    version: int
    czxid: int
    mzxid: int


Tree = dict[str, Node]


@dataclass
class Write:
    entry: str
    changes: list[Change]
    code: int | None = None
    """`None` if the outcome is unknown."""
    answered_at: float = 0
    zxid: int = 0


def parse_node(reply: wire.Reply) -> Node:
    data, stat = reply.buffer() or b"", dict(zip(wire.STAT_FIELDS, reply.stat()))
    return Node(data.decode(), stat["version"], stat["czxid"], stat["mzxid"])


def read_tree(session: wire.Session) -> Tree:
    paths = [f"{parent}/{name}" for parent in (ROOT, ENTRIES) for name in session.call(wire.CHILDREN, wire.reading(parent)).names()]
    paths.append(ROOT)
    replies = session.pipeline((wire.GET, wire.reading(path)) for path in paths)
    return {path: parse_node(reply) for path, reply in zip(paths, replies) if reply.code == OK}


def differences(name: str, got: Mapping[str, object], want: Mapping[str, object]) -> Iterator[str]:
    for path in sorted(got.keys() | want.keys()):
        if got.get(path) != want.get(path):
            yield f"{path} is {got.get(path)} in {name}, and {want.get(path)} in the ledger"


class Ledger:
    def __init__(self) -> None:
        self.writes: list[Write] = []
        self.history: list[Write] = []
        """The writes that a member has shown, in the order of their commits."""
        self._numbers = itertools.count()

    def write(self, session: wire.Session, changes: Sequence[Change] = ()) -> Write:
        number = str(next(self._numbers))
        write = Write(f"{ENTRIES}/{number}", [*changes, Change("create", f"{ENTRIES}/{number}", number)])
        self.writes.append(write)
        requests = [change.request() for change in write.changes]
        try:
            reply = session.call(wire.MULTI, wire.multi(requests)) if changes else session.call(*requests[0])
            errors = wire.multi_errors(reply) if changes else []
            code = next((error for error in errors if error not in (OK, ROLLED_BACK)), ROLLED_BACK if errors else OK)
        except wire.Refused as refusal:
            code = refusal.code
        if code not in (CONNECTION_LOSS, OPERATION_TIMEOUT):
            write.answered_at, write.code = time.time(), code
        return write

    def has_succeeded(self, earlier: int) -> bool:
        """Whether a write was acknowledged that started after the first `earlier` ones."""
        return any(write.code == OK for write in self.writes[earlier:])

    def resolve(self, tree: Tree) -> None:
        """Extends the history by the writes whose entries are in `tree`."""
        applied = [write for write in self.writes if not write.zxid and write.entry in tree]
        for write in applied:
            write.zxid = tree[write.entry].czxid
        self.history += sorted(applied, key=lambda write: write.zxid)

    def tree_at(self, zxid: int) -> Tree:
        tree: Tree = {}
        for write in itertools.takewhile(lambda write: write.zxid <= zxid, self.history):
            for kind, path, data, _ in write.changes:
                if kind == "create":
                    tree[path] = Node(data, 0, write.zxid, write.zxid)
                elif kind == "set":
                    tree[path] = Node(data, tree[path].version + 1, tree[path].czxid, write.zxid)
                else:
                    del tree[path]
        return tree

    @property
    def last_zxid(self) -> int:
        return self.history[-1].zxid

    def values(self, path: str) -> list[tuple[int, int]]:
        """The zxid and the value of each write to a numeric node."""
        return [(write.zxid, int(change.data)) for write in self.history for change in write.changes if change.path == path]

    def prune(self, session: wire.Session) -> None:
        """Deletes old entries, so that a growing tree does not hide a leak."""
        entries = [path for path in self.tree_at(self.last_zxid) if path.startswith(ENTRIES + "/")]
        self.write(session, [Change("delete", path) for path in entries[:-RETAINED_ENTRIES]])
