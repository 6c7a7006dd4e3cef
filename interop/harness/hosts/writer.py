"""Clients that write throughout a test."""

import itertools
from typing import Any

from harness.expect import same
from harness.writer import Writer

PARENT = "/test-writes"
WRITE_INTERVAL_S = 0.05
MEMBER_WRITES = "/member-writes"
MEMBER_WRITE_INTERVAL_S = 0.2


class SessionWriter(Writer[str]):
    """Creates numbered nodes with a kazoo client, and starts at once. A lost connection is the only error that it tolerates."""

    def __init__(self, client: Any) -> None:
        from kazoo.exceptions import ConnectionLoss

        super().__init__(PARENT, WRITE_INTERVAL_S, tolerated=(ConnectionLoss,))
        self.client = client
        self.session_id: int = client.client_id[0]
        self._names = map(str, itertools.count())
        # A member closes a login that is in flight when it first saves its settings, soon after the election.
        client.retry(client.exists, "/")
        client.create(f"{PARENT}/session", ephemeral=True, makepath=True)
        self.start()

    def write(self) -> None:
        name = next(self._names)
        self.client.create(f"{PARENT}/{name}")
        self.acknowledge(name)

    def wait_for_progress(self) -> None:
        """Waits until a write that starts after this call is acknowledged."""
        self.wait_for(2)

    def verify(self, reader: Any, member: str) -> None:
        """Checks that the member of `reader` has every acknowledged write, and the writer's first session."""
        expected = set(self.acknowledged)
        reader.retry(reader.sync, PARENT)
        same(expected - set(reader.retry(reader.get_children, PARENT)), set(), f"the writes that {member} lost")
        stat = reader.retry(reader.exists, f"{PARENT}/session")
        same(stat and stat.ephemeralOwner, self.session_id, f"the writer's session on {member}")


class MemberWriter(Writer[tuple[str, int]]):
    """Creates numbered nodes through one member, and records their names and zxids. It starts at once.

    It tolerates what a fault of that member causes: a lost connection, an expired session and a capacity alarm."""

    def __init__(self, client: Any, member: str) -> None:
        from kazoo.exceptions import ConnectionLoss, QuotaExceededError, SessionExpiredError

        super().__init__(member, MEMBER_WRITE_INTERVAL_S, tolerated=(ConnectionLoss, QuotaExceededError, SessionExpiredError))
        self.client = client
        self._names = (f"{member}-{number}" for number in itertools.count())
        client.retry(client.ensure_path, MEMBER_WRITES)
        self.start()

    def write(self) -> None:
        name = next(self._names)
        # kazoo queues the request for as long as the member is away.
        reply = self.client.create_async(f"{MEMBER_WRITES}/{name}", include_data=True)
        while not reply.wait(MEMBER_WRITE_INTERVAL_S):
            if self.stopping.is_set():
                return
        self.acknowledge((name, reply.get()[1].czxid))
