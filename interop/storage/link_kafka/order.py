"""Nodes whose values are numbers that rise, and whether a target has got them in the order of the source."""

import itertools
from collections import defaultdict
from collections.abc import Callable

from harness import wire
from harness.expect import require, same
from storage.backup.writers import PipelinedWriter
from storage.changes.follower import Follower, changes

TOP = "/counted"
END = TOP + "/the-end"
NODES = 200
MULTI = 50
"""Sets in one transaction."""


def prepare(client: wire.Client) -> None:
    client.create(TOP)
    for number in range(NODES):
        client.create(f"{TOP}/n{number}")
    client.close()


class Counter(PipelinedWriter):
    """Sets nodes to the next number, written with 100 digits."""

    def __init__(self, ports: Callable[[], list[int]], seed: int, pause_s: float) -> None:
        super().__init__(TOP[1:], ports, f"{seed} counter", pause_s)
        self.numbers = itertools.count()
        self.sets = 0

    def request(self) -> tuple[int, bytes]:
        paths = (f"{TOP}/n{self.random.randrange(NODES)}" for _ in range(MULTI))
        return wire.MULTI, wire.multi([(wire.SET, wire.set_data(path, b"%0100d" % next(self.numbers))) for path in paths])

    def pipeline(self, client: wire.Client, requests: list[tuple[int, bytes]]) -> None:
        super().pipeline(client, requests)
        self.sets += MULTI * sum(op == wire.MULTI for op, _ in requests)

    def count(self) -> int:
        """Sets that were acknowledged so far."""
        self.check()
        return self.sets


def values(follower: Follower) -> dict[str, list[int]]:
    """What each node of an ensemble has held, one after the other."""
    follower.reaches(END)
    found = defaultdict(list)
    for change in changes(follower.path):
        if change.get("data"):
            found[change["path"]].append(int(change["data"]))
    return found


def judge(source: dict[str, list[int]], target: dict[str, list[int]], may_skip: bool) -> str:
    """Where compaction is faster than the link, values may be left out, and the newest one may come early and once more."""
    require(source, "the source has counted")
    same(target.keys(), source.keys(), "the nodes that were set")
    for path, wanted in source.items():
        found = [value for value, _ in itertools.groupby(target[path])] if may_skip else target[path]
        rest = iter(wanted)
        late = next((value for value in found if value not in rest), None)
        require(late is None, f"{path} has got {late} after a later value, or twice")
        require(may_skip or len(found) == len(wanted), f"{path} has got {len(found)} of {len(wanted)} values")
    return f"{sum(map(len, target.values()))} of {sum(map(len, source.values()))} values"
