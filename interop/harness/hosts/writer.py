"""A client that writes throughout a test, in one session."""

import itertools
import threading
from typing import Any

from harness.expect import DEADLINE_S, eventually, require, same

PARENT = "/test-writes"
WRITE_INTERVAL_S = 0.05


class Writer:
    """Creates numbered nodes with a kazoo client. A lost connection is the only error that it tolerates."""

    def __init__(self, client: Any) -> None:
        self.client = client
        self.session_id: int = client.client_id[0]
        self.acknowledged: list[str] = []
        self._error: Exception | None = None
        self._stopping = threading.Event()
        client.create(f"{PARENT}/session", ephemeral=True, makepath=True)
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        from kazoo.exceptions import ConnectionLoss

        names = map(str, itertools.count())
        while not self._stopping.wait(WRITE_INTERVAL_S):
            name = next(names)
            try:
                self.client.create(f"{PARENT}/{name}")
                self.acknowledged.append(name)
            except ConnectionLoss:
                pass
            except Exception as error:
                self._error = error
                return

    def wait_for_progress(self) -> None:
        """Waits until a write that starts after this call is acknowledged."""
        target = len(self.acknowledged) + 2
        eventually(lambda: self._error or len(self.acknowledged) >= target, "the writer makes progress")
        require(self._error is None, f"the writer failed: {self._error!r}")

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join(DEADLINE_S)

    def verify(self, reader: Any, member: str) -> None:
        """Checks that the member of `reader` has every acknowledged write, and the writer's first session."""
        expected = set(self.acknowledged)
        reader.retry(reader.sync, PARENT)
        same(expected - set(reader.retry(reader.get_children, PARENT)), set(), f"the writes that {member} lost")
        stat = reader.retry(reader.exists, f"{PARENT}/session")
        same(stat and stat.ephemeralOwner, self.session_id, f"the writer's session on {member}")
