"""The asyncio client.

    async with zooid.aio.Client("localhost:2181") as client:
        data, stat = await client.get("/app/config")

A call sends its request immediately and returns an awaitable `Call`, so many requests can be in flight:

    answers = await asyncio.gather(*(client.get(path) for path in paths))
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import TYPE_CHECKING, Any, Self

from . import _zooid
from ._call import Call
from ._watching import Watching
from ._zooid import Event, Stat
from .errors import ZooidError
from .options import Login, Tls
from .recipes import AsyncLock, Holding
from .settings import AsyncConfig

if TYPE_CHECKING:
    from ._zooid import AsyncEvents, AsyncHold, AsyncHolds

__all__ = ["AsyncLock", "Call", "Client", "Events"]


async def _result[T](future: asyncio.Future[T], deadline: float | None) -> T:
    """Wait for `future`. Neither a timeout nor the caller's cancellation cancels it."""
    if not future.done():
        await asyncio.wait([future], timeout=None if deadline is None else deadline - future.get_loop().time())
    if not future.done():
        raise TimeoutError("no event arrived before the timeout")
    return future.result()


class Events[T]:
    """An asynchronous iterator over events. Cancelling `next` loses no event."""

    def __init__(self, events: AsyncEvents[T] | Callable[[], AsyncEvents[T] | Awaitable[AsyncEvents[T]]]) -> None:
        """`events` is the source, or a function that opens it and is called again if that fails."""
        self._begin = events if callable(events) else lambda: events
        self._events: AsyncEvents[T] | Awaitable[AsyncEvents[T]] | None = self._begin()
        self._pending: asyncio.Future[T | None] | None = None

    def __aiter__(self) -> AsyncIterator[T]:
        return self

    async def __anext__(self) -> T:
        return await self.next()

    async def next(self, timeout: float | None = None) -> T:
        """Wait for the next event. Raise TimeoutError after `timeout` seconds; no event is lost."""
        deadline = None if timeout is None else asyncio.get_running_loop().time() + timeout
        events = self._events
        if events is None:
            events = self._events = self._begin()
        if isinstance(events, Awaitable):
            self._events = starting = events if asyncio.isfuture(events) else asyncio.ensure_future(events)
            try:
                begun = await _result(starting, deadline)
            except ZooidError:
                self._events = None
                raise
            events = self._events = begun
        # The request outlives a cancelled or timed-out wait, because it may already have consumed an event.
        if self._pending is None:
            self._pending = events.next()
        try:
            found = await _result(self._pending, deadline)
        except ZooidError:
            self._pending = None
            raise
        self._pending = None
        if found is None:
            raise StopAsyncIteration
        return found


class Client(
    _zooid.Awaiting,
    Holding["AsyncLock[AsyncHold]", "AsyncLock[AsyncHolds]"],
    Watching[Events[Event], Events[tuple[bytes | Any, Stat | Any]], Events[list[str]], Events[str]],
):
    """An asyncio ZooKeeper client, bound to the event loop in which it is created.

    It reconnects and fails over until it is closed. Calls wait while it is disconnected.
    """

    def __new__(
        cls,
        servers: str = "localhost:2181",
        *,
        session_timeout: float = 30.0,
        connect_timeout: float = 10.0,
        read_only: bool = False,
        tls: Tls | None = None,
        login: Login | None = None,
    ) -> Self:
        return super().__new__(
            cls,
            servers,
            session_timeout=session_timeout,
            connect_timeout=connect_timeout,
            read_only=read_only,
            tls=tls,
            login=login,
            event_loop=asyncio.get_running_loop(),
        )

    def __await__(self) -> Generator[Any, None, Self]:
        return self._connected().__await__()

    async def _connected(self) -> Self:
        try:
            await self._connecting
        except BaseException:
            await self.close()
            raise
        return self

    async def __aenter__(self) -> Self:
        return await self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End the session. This deletes its ephemeral nodes and releases its locks, memberships and queue items."""
        await self._close()

    def _one(self, timeout: float | None, kind: str, path: str, **options: Any) -> AsyncLock[AsyncHold]:
        return AsyncLock(self._line(kind, path, **options), timeout)

    def _several(self, timeout: float | None, paths: tuple[str, ...], **options: Any) -> AsyncLock[AsyncHolds]:
        return AsyncLock(self._line("all", *paths, **options), timeout)

    def _iterate(self, source: str, *arguments: object) -> Events[Any]:
        return Events(lambda: getattr(self, source)(*arguments))

    async def iter_children(self, path: str) -> AsyncIterator[str]:
        """Iterate over the sorted child names of a node, fetching them page by page.

        Every child that exists throughout the iteration appears exactly once.
        """
        pages: Events[list[str]] = Events(await self._child_pages(path))
        async for names in pages:
            for name in names:
                yield name

    async def config[T](self, path: str, kind: type[T] | Callable[[Any], T]) -> AsyncConfig[T]:
        """Return a typed view of the JSON in a node, kept up to date by a watch.

        `kind` is a dataclass, a type such as `dict[str, int]`, or a function that converts decoded JSON.
        """
        return AsyncConfig(await self._settings(path), kind)
