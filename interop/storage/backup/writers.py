"""Clients that write without a pause, survive every server, and remember what was acknowledged, and when."""

import random
import time
from collections.abc import Callable
from typing import NamedTuple, Self

from harness import wire
from harness.writer import Writer

SESSION_MS = 10_000
NAMES = 60
"""Nodes of one writer: the tree stays small, however many transactions there are."""
WINDOW = 16
"""Requests under way."""


class Acknowledged(NamedTuple):
    """A write that a client was told of."""

    zxid: int
    at: float
    """Seconds since 1970, when the reply came."""


class PipelinedWriter(Writer[Acknowledged]):
    """One session after the other, on one of the servers that answer. Each kind of transaction comes up."""

    def __init__(self, name: str, ports: Callable[[], list[int]], seed: str, pause_s: float = 0) -> None:
        # `IndexError` means that no server is running.
        super().__init__(name, tolerated=(wire.Gone, IndexError), retry_interval_s=0.05)
        self.top = "/" + name
        self.ports = ports
        self.pause_s = pause_s
        self.random = random.Random(seed)

    def write(self) -> None:
        self.session(wire.Client(self.random.choice(self.ports()), SESSION_MS, timeout_s=10))

    def session(self, client: wire.Client) -> None:
        """Until the server goes; at times the session ends, and its nodes with it."""
        try:
            self.pipeline(client, [(wire.CREATE, wire.create(self.top))])
            client.auth("digest", "writer:secret")
            while not self.stopping.wait(self.pause_s) and self.random.random() > 0.01:
                self.pipeline(client, [self.request() for _ in range(WINDOW)])
            client.send(wire.CLOSE)
            self.note(client.receive())
        finally:
            client.drop()

    def pipeline(self, client: wire.Client, requests: list[tuple[int, bytes]]) -> None:
        for request in requests:
            client.send(*request)
        for _ in requests:
            self.note(client.receive())

    def note(self, reply: wire.Reply) -> None:
        # Others are in the log as well, but change nothing.
        if reply.code == 0:
            self.acknowledge(Acknowledged(reply.zxid, time.time()))

    def request(self) -> tuple[int, bytes]:
        """Which nodes there are is left to chance: the server refuses some."""
        roll = self.random
        path = f"{self.top}/n{roll.randrange(NAMES)}"
        data = roll.randbytes(roll.choice((0, 1, 20, 200)))
        return roll.choice((
            lambda: (wire.CREATE, wire.create(path, data)),
            lambda: (wire.CREATE2, wire.create(path, data)),
            lambda: (wire.CREATE, wire.create(path + "/e", data, flags=wire.EPHEMERAL)),
            lambda: (wire.CONTAINER, wire.create(path, data, flags=wire.AS_CONTAINER)),
            lambda: (wire.SET, wire.set_data(path, data)),
            lambda: (wire.SET, wire.set_data(self.top, data)),
            lambda: (wire.SET_ACL, wire.set_acl(path, roll.choice((wire.OPEN, [(31, "auth", "")])))),
            lambda: (wire.DELETE, wire.versioned(path)),
            lambda: (wire.DELETE, wire.versioned(path + "/e")),
            lambda: (wire.MULTI, wire.multi([(wire.SET, wire.set_data(path, data)),
                                             (wire.CREATE, wire.create(path + "/m", data)),
                                             (wire.DELETE, wire.versioned(path + "/m"))])),
        ))()


class Load:
    """Some writers, each with nodes of its own."""

    def __init__(self, ports: Callable[[], list[int]], seed: int, writers: int = 3, pause_s: float = 0) -> None:
        self.writers = [PipelinedWriter(f"writer{at}", ports, f"{seed} {at}", pause_s) for at in range(writers)]
        for writer in self.writers:
            writer.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def count(self) -> int:
        """Writes that were acknowledged so far."""
        for writer in self.writers:
            writer.check()
        return sum(len(writer.acknowledged) for writer in self.writers)

    def end(self) -> list[Acknowledged]:
        """All that was acknowledged, in order."""
        for writer in self.writers:
            writer.stopping.set()
        for writer in self.writers:
            writer.join()
        return sorted(one for writer in self.writers for one in writer.acknowledged)
