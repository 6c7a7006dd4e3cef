"""The blocking client."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any, Self

from . import _zooid
from ._watching import Watching
from ._zooid import Event, Pending, Stat
from .errors import ZooidError
from .recipes import Holding, Lock
from .settings import Config

if TYPE_CHECKING:
    from ._zooid import Hold, Holds


class Events[T]:
    """A blocking iterator over events. `next` also accepts a timeout."""

    def __init__(self, events: _zooid.Events[T]) -> None:
        self._events = events
        self._pending: list[Pending[T | None]] = []

    def __iter__(self) -> Iterator[T]:
        return self

    def __next__(self) -> T:
        return self.next()

    def next(self, timeout: float | None = None) -> T:
        """Wait for the next event. Raise TimeoutError after `timeout` seconds; no event is lost."""
        # The request outlives an interrupted wait, because it may already have consumed an event.
        if not self._pending:
            # Start and store it in one C call: a KeyboardInterrupt between the two steps would lose the event.
            self._pending.extend(islice(iter(self._events.next, None), 1))
        try:
            found = self._pending[0].result(timeout)
        except ZooidError:
            self._pending.clear()
            raise
        self._pending.clear()
        if found is None:
            raise StopIteration
        return found


class Client(
    _zooid.Blocking,
    Holding["Lock[Hold]", "Lock[Holds]"],
    Watching[Events[Event], Events[tuple[bytes | Any, Stat | Any]], Events[list[str]], Events[str]],
):
    """A blocking ZooKeeper client. Threads and greenlets can share it.

    It reconnects and fails over until it is closed. Calls wait while it is disconnected.
    """

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the session. This deletes its ephemeral nodes and releases its locks, memberships and queue items."""
        self._close()

    def _one(self, timeout: float | None, kind: str, path: str, **options: Any) -> Lock[Hold]:
        return Lock(self._line(kind, path, **options), timeout)

    def _several(self, timeout: float | None, paths: tuple[str, ...], **options: Any) -> Lock[Holds]:
        return Lock(self._line("all", *paths, **options), timeout)

    def _iterate(self, source: str, *arguments: object) -> Events[Any]:
        return Events(getattr(self, source)(*arguments))

    def iter_children(self, path: str) -> Iterator[str]:
        """Iterate over the sorted child names of a node, fetching them page by page.

        Every child that exists throughout the iteration appears exactly once.
        """
        for names in Events(self._child_pages(path)):
            yield from names

    def config[T](self, path: str, kind: type[T] | Callable[[Any], T]) -> Config[T]:
        """Return a typed view of the JSON in a node, kept up to date by a watch.

        `kind` is a dataclass, a type such as `dict[str, int]`, or a function that converts decoded JSON.
        """
        return Config(self._settings(path), kind)
