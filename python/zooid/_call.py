"""The object that a call on the asyncio client returns."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Generator
from types import TracebackType
from typing import Any


class _Future[T](asyncio.Future[T]):
    """A future that also works in `async with` and that does not leak its result when its task is cancelled."""

    def __await__(self) -> Generator[Any, None, T]:
        try:
            return (yield from super().__await__())
        except asyncio.CancelledError:
            self._abandon()
            raise

    def _abandon(self) -> None:
        """Cancel the call, or release what it acquired.

        A task can be cancelled after this future completes but before the task resumes. It never sees the result then.
        """
        if not self.cancel() and not self.cancelled() and self.exception() is None:
            discard = getattr(self.result(), "_discard", None)
            if discard is not None:
                discard()

    async def __aenter__(self) -> T:
        result: Any = await self
        if not hasattr(result, "__exit__"):
            raise TypeError(f"the call returned {result!r}, which cannot be used in `async with`")
        # The result's own __aenter__ only returns it, and awaiting that would add a point of cancellation.
        return self.result()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        result: Any = self.result()
        if hasattr(result, "__aexit__"):
            await result.__aexit__(kind, error, trace)
        else:
            result.__exit__(kind, error, trace)


class Call[T](_Future[T], Coroutine[Any, Any, T]):
    """A request that is already in flight. It is a future, a coroutine and an asynchronous context manager."""

    def send(self, _: object, /) -> Any:
        """Advance like a coroutine that only awaits this future."""
        if self.done():
            raise StopIteration(self.result())
        self._asyncio_future_blocking = True
        return self

    def throw(self, kind: Any, error: Any = None, trace: TracebackType | None = None, /) -> Any:
        """Abandon the call and raise the exception, as a coroutine without handlers does."""
        self._abandon()
        raise kind if error is None else error

    def close(self) -> None:
        """Cancel the call unless it has completed."""
        self.cancel()

    def __hash__(self) -> int:
        # asyncio.create_task() accepts only coroutines and asyncio.wait() rejects them, by the same test, which is
        # cached per class. Only wait() first puts its arguments in a set, so hashing turns this into a plain future.
        self.__class__ = _Future  # type: ignore[assignment]
        return hash(self)
