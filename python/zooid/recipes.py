"""Locks, semaphores and leader election for the blocking and the asyncio client."""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
from contextlib import suppress
from typing import TYPE_CHECKING

from .errors import HoldLostError, LockTimeout

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType
    from typing import Any

    from ._zooid import AsyncHold, AsyncHolds, AsyncLine, Data, Hold, Holds, Line, Rights, Waiting

__all__ = ["AsyncLock", "Holding", "Lock"]


class Holding[One, Several]:
    """The client methods that return locks."""

    def _one(self, timeout: float | None, kind: str, path: str, **options: Any) -> One:
        raise NotImplementedError

    def _several(self, timeout: float | None, paths: tuple[str, ...], **options: Any) -> Several:
        raise NotImplementedError

    def lock(
        self,
        path: str,
        *,
        timeout: float | None = None,
        names: str | None = None,
        data: Data = None,
        acl: Rights = "world:anyone:cdrwa",
    ) -> One:
        """Return an exclusive lock: `with client.lock("/locks/report") as hold:`.

        `timeout`: the seconds after which `with` and `acquire()` raise LockTimeout.
        `names`: the node naming scheme to interoperate with: `curator`, `kazoo`, or by default `both`.
        `data`: shown to other clients by `waiting()`.
        """
        return self._one(timeout, "lock", path, names=names, data=data, acl=acl)

    def locks(
        self,
        *paths: str,
        timeout: float | None = None,
        names: str | None = None,
        data: Data = None,
        acl: Rights = "world:anyone:cdrwa",
    ) -> Several:
        """Return a lock over several paths. They are acquired in sorted order, which prevents deadlocks."""
        return self._several(timeout, paths, names=names, data=data, acl=acl)

    def read_lock(
        self,
        path: str,
        *,
        timeout: float | None = None,
        names: str | None = None,
        data: Data = None,
        acl: Rights = "world:anyone:cdrwa",
    ) -> One:
        """Return the shared side of a read-write lock."""
        return self._one(timeout, "read", path, names=names, data=data, acl=acl)

    def write_lock(
        self,
        path: str,
        *,
        timeout: float | None = None,
        names: str | None = None,
        data: Data = None,
        acl: Rights = "world:anyone:cdrwa",
    ) -> One:
        """Return the exclusive side of a read-write lock. `Hold.step_down` downgrades it."""
        return self._one(timeout, "write", path, names=names, data=data, acl=acl)

    def semaphore(
        self,
        path: str,
        leases: int,
        *,
        timeout: float | None = None,
        names: str = "curator",
        data: Data = None,
        acl: Rights = "world:anyone:cdrwa",
    ) -> One:
        """Return a semaphore. All clients must pass the same number of `leases`."""
        return self._one(timeout, "lease", path, names=names, data=data, acl=acl, leases=leases)

    def elect(
        self,
        path: str,
        name: str = "",
        *,
        timeout: float | None = None,
        names: str | None = None,
        acl: Rights = "world:anyone:cdrwa",
    ) -> One:
        """Return a leader election: `with client.elect("/app/leader", "host-1") as hold:`.

        `waiting()` lists the leader first, with its `name` as the data.
        """
        return self._one(timeout, "leader", path, names=names, data=name, acl=acl)


class _Acquisition[K: Hold | Holds | AsyncHold | AsyncHolds]:
    """One successful `acquire` or `with`."""

    def __init__(self, hold: K, owner: object, scoped: bool) -> None:
        self.hold = hold
        #: The thread, greenlet or task that acquired it.
        self.owner = owner
        #: Whether a `with` statement acquired it.
        self.scoped = scoped
        #: Set for `async with`.
        self.watcher: _LossWatcher | None = None


class _LockBase[K: Hold | Holds | AsyncHold | AsyncHolds]:
    """The behaviour that both lock classes share: all of it except waiting."""

    def __init__(self, line: Line[K] | AsyncLine[K], timeout: float | None) -> None:
        self._path = line.path
        self._timeout = timeout
        # No mutex: each change is one list operation, and a forked child could inherit a mutex locked.
        self._acquisitions: list[_Acquisition[K]] = []

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._path} {'locked' if self.locked() else 'unlocked'}>"

    def locked(self) -> bool:
        """Return whether this object holds the lock. A lock that was lost is not held."""
        return any(one.hold.lost is None for one in list(self._acquisitions))

    def _caller(self) -> object:
        raise NotImplementedError

    def _wait_limit(
        self, positional: tuple[float | None, ...], timeout: float | None, blocking: bool
    ) -> tuple[float | None, bool]:
        """Interpret the arguments of `acquire`. Return the timeout, and whether its expiry raises LockTimeout."""
        if positional and isinstance(positional[0], bool):
            blocking, positional = positional[0], positional[1:]
        if len(positional) + (timeout is not None) > 1:
            raise TypeError("acquire() takes (timeout) or (blocking, timeout)")
        if positional:
            timeout = positional[0]
        if not blocking:
            if timeout not in (None, -1):
                raise ValueError("can't specify a timeout for a non-blocking call")
            return 0, False
        if timeout is None:
            # Code that passes no timeout may not check the result, and must not continue without the lock.
            return self._timeout, True
        return None if timeout == -1 else timeout, False

    def _timed_out(self) -> LockTimeout:
        error = LockTimeout(f"could not acquire {self._path} within {self._timeout} s")
        error.path = self._path
        return error

    def _push(self, hold: K, *, scoped: bool) -> _Acquisition[K]:
        self._forget_released()
        acquisition = _Acquisition(hold, self._caller(), scoped)
        self._acquisitions.append(acquisition)
        return acquisition

    def _acquired(self, hold: K | None, must_succeed: bool) -> K | None:
        if hold is not None:
            self._push(hold, scoped=False)
        elif must_succeed:
            raise self._timed_out()
        return hold

    def _forget_released(self) -> None:
        """Drop what `hold.release()` has released. A `with` block still needs its entry when it ends."""
        for one in list(self._acquisitions):
            if one.hold._released and not one.scoped:
                with suppress(ValueError):
                    self._acquisitions.remove(one)

    def _pop(self, *, scoped: bool) -> _Acquisition[K]:
        """Remove the acquisition to release: the caller's latest, else another caller's, as with `threading.Lock`."""
        self._forget_released()
        caller = self._caller()
        while candidates := self._acquisitions[::-1]:
            best = max(candidates, key=lambda one: (one.owner == caller, one.scoped == scoped))
            # Another thread may have removed it first.
            with suppress(ValueError):
                self._acquisitions.remove(best)
                return best
        raise RuntimeError(f"cannot release: {self._path} is not held by this lock object")


def _timeout_first[Method: Callable[..., object]](acquire: Method) -> Method:
    """Make `help` and `inspect` show the documented form, `acquire(timeout=None, *, blocking=True)`.

    The method cannot be declared that way, because Python would then reject `acquire(True, timeout=5)`.
    """
    signature = inspect.signature(acquire)
    receiver, _, timeout, blocking = signature.parameters.values()
    timeout = timeout.replace(kind=inspect.Parameter.POSITIONAL_OR_KEYWORD)
    vars(acquire)["__signature__"] = signature.replace(parameters=[receiver, timeout, blocking])
    return acquire


def _hold_lost(hold: object, reason: str) -> HoldLostError:
    return HoldLostError(f"{hold!r} was lost before the `with` block ended: {reason}")


class Lock[H: Hold | Holds](_LockBase[H]):
    """A distributed lock, semaphore or election with the interface of `threading.Lock`. It is not reentrant.

    It stays held until `release()`, the end of the `with` block, or the end of the session.
    """

    def __init__(self, line: Line[H], timeout: float | None) -> None:
        super().__init__(line, timeout)
        self._line = line

    def _caller(self) -> object:
        greenlet = sys.modules.get("greenlet")
        # Without monkey-patching, the greenlets of a thread share its ID.
        if greenlet is not None and (current := greenlet.getcurrent()).parent is not None:
            return current
        return threading.get_ident()

    def __enter__(self) -> H:
        hold = self._line.take(self._timeout)
        if hold is None:
            raise self._timed_out()
        return self._push(hold, scoped=True).hold

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        hold = self._pop(scoped=True).hold
        lost = hold.lost
        hold.release()
        if lost is not None and kind is None:
            raise _hold_lost(hold, lost)

    @_timeout_first
    def acquire(self, *positional: float | None, timeout: float | None = None, blocking: bool = True) -> H | None:
        """Wait for the lock and return the hold, or None if `timeout` seconds pass first.

        The forms of `threading.Lock` work too: `acquire(False)`, `acquire(True, timeout=5)`, `acquire(timeout=-1)`.
        Without arguments, the lock's own timeout applies and raises LockTimeout.
        """
        limit, must_succeed = self._wait_limit(positional, timeout, blocking)
        return self._acquired(self._line.take(limit), must_succeed)

    def release(self) -> None:
        """Release the lock. Raise RuntimeError if this object has not acquired it."""
        self._pop(scoped=False).hold.release()

    def waiting(self) -> list[Waiting]:
        """Return the holders and the waiters, in queue order."""
        return self._line.line()


class AsyncLock[A: AsyncHold | AsyncHolds](_LockBase[A]):
    """The lock of the asyncio client, with the interface of `asyncio.Lock`.

    If the lock is lost inside `async with`, the task is cancelled before another client can acquire it, and the block
    raises HoldLostError.
    """

    def __init__(self, line: AsyncLine[A], timeout: float | None) -> None:
        super().__init__(line, timeout)
        self._line = line

    def _caller(self) -> object:
        return asyncio.current_task()

    async def __aenter__(self) -> A:
        hold = await self._line.take(self._timeout)
        if hold is None:
            raise self._timed_out()
        self._push(hold, scoped=True).watcher = _LossWatcher(hold)
        return hold

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        acquisition = self._pop(scoped=True)
        hold, lost = acquisition.hold, acquisition.hold.lost
        was_cancelled = acquisition.watcher is not None and acquisition.watcher.end()
        await hold.release()
        if lost is not None and (kind is None or (was_cancelled and kind is asyncio.CancelledError)):
            raise _hold_lost(hold, lost)

    @_timeout_first
    async def acquire(self, *positional: float | None, timeout: float | None = None, blocking: bool = True) -> A | None:
        """Wait for the lock. The arguments and the result are those of the blocking client's `acquire`."""
        limit, must_succeed = self._wait_limit(positional, timeout, blocking)
        return self._acquired(await self._line.take(limit), must_succeed)

    def release(self) -> asyncio.Future[None]:
        """Start releasing the lock. Awaiting the result is optional, and waits for the server."""
        acquisition = self._pop(scoped=False)
        if acquisition.watcher is not None:
            acquisition.watcher.end()
        return acquisition.hold.release()

    async def waiting(self) -> list[Waiting]:
        """Return the holders and the waiters, in queue order."""
        return await self._line.line()


class _LossWatcher:
    """Cancels the current task if the hold is lost."""

    def __init__(self, hold: AsyncHold | AsyncHolds) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.task = task
        self._cancelled = False
        self._lost = hold.wait_lost()
        self._lost.add_done_callback(self._cancel)

    def _cancel(self, lost: asyncio.Future[str]) -> None:
        if not lost.cancelled():
            self._cancelled = True
            self.task.cancel()

    def end(self) -> bool:
        """Stop watching the hold. Return whether its loss cancelled the task."""
        self._lost.remove_done_callback(self._cancel)
        self._lost.cancel()
        if self._cancelled:
            self.task.uncancel()
        return self._cancelled
