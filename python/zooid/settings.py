"""Typed configuration values stored as JSON in a node."""

from __future__ import annotations

import copy
import dataclasses
import enum
import threading
import typing
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TYPE_CHECKING, Any, Union

from .errors import BadDataError, ZooidError

if TYPE_CHECKING:
    from ._zooid import AsyncSettings, Settings

__all__ = ["AsyncConfig", "Config"]


#: The decoded JSON type that represents each supported Python type.
_JSON: dict[Any, Any] = {
    **{kind: kind for kind in (dict, list, str, int, bool, type(None))},
    **{kind: list for kind in (tuple, set, frozenset)},
    float: (int, float),
}


def read(kind: Any, value: Any, place: str = "") -> Any:
    """Convert decoded JSON to `kind`: a dataclass, JSON type, container, union, literal or conversion function."""
    at = f"{place.lstrip('.')}: " if place else ""
    origin, parts = typing.get_origin(kind), typing.get_args(kind)
    if kind is Any:
        return value
    if origin is Union:
        faults = []
        for part in parts:
            try:
                return read(part, value, place)
            except (TypeError, ValueError) as fault:
                faults.append(str(fault))
        raise ValueError(faults[0])
    if origin is typing.Literal:
        if value not in parts:
            raise ValueError(f"{at}{value!r} is not one of {', '.join(map(repr, parts))}")
        return value
    if dataclasses.is_dataclass(kind) and isinstance(kind, type):
        return _fields(kind, value, place)
    wanted: Any = type(None) if kind is None else origin or kind
    if wanted not in _JSON:
        try:
            return kind(value)
        except (TypeError, ValueError) as fault:
            raise ValueError(f"{at}{fault}") from None
    if not isinstance(value, _JSON[wanted]) or (isinstance(value, bool) and wanted is not bool):
        raise TypeError(f"{at}expected {wanted.__name__}, not {value!r}")
    if isinstance(value, dict) and parts:
        return {name: read(parts[1], item, f"{place}.{name}") for name, item in value.items()}
    if isinstance(value, list) and parts:
        kinds = parts if wanted is tuple and parts[-1] is not ... else [parts[0]] * len(value)
        if len(kinds) != len(value):
            raise TypeError(f"{at}expected {len(kinds)} values, not {len(value)}")
        return wanted(read(part, item, f"{place}[{at}]") for at, (part, item) in enumerate(zip(kinds, value)))
    return value if value is None else wanted(value)


def _fields(kind: type, value: Any, place: str) -> Any:
    if not isinstance(value, dict):
        raise TypeError(f"{place.lstrip('.') or 'root'}: expected an object for {kind.__name__}, not {value!r}")
    types = typing.get_type_hints(kind)
    given = {}
    for field in dataclasses.fields(kind):
        if field.init and field.name in value:
            given[field.name] = read(types[field.name], value[field.name], f"{place}.{field.name}")
        elif field.init and field.default is field.default_factory is dataclasses.MISSING:
            raise TypeError(f"{f'{place}.{field.name}'.lstrip('.')} is missing")
    return kind(**given)


def write(value: Any) -> Any:
    """Convert a value to JSON types."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: write(getattr(value, field.name)) for field in dataclasses.fields(value) if field.init}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, dict):
        return {name: write(item) for name, item in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [write(item) for item in value]
    return value


def merge(held: Any, was: Any, new: Any) -> Any:
    """Return `new` plus the fields of the stored value `held` that are unknown to this program, so not in `was`."""
    if isinstance(held, dict) and isinstance(was, dict) and isinstance(new, dict):
        kept = {name: item for name, item in held.items() if name in new or name not in was}
        return {**kept, **{name: merge(held.get(name), was.get(name), item) for name, item in new.items()}}
    # Compare by repr, because 1 == True.
    return held if isinstance(new, list) and repr(was) == repr(new) else new


class _Values[T]:
    """Tracks the last valid value, for both clients."""

    def __init__(self, settings: Settings | AsyncSettings, kind: type[T] | Callable[[Any], T]) -> None:
        self._kind = kind
        self._local = settings
        self._good: tuple[Any, T] | None = None
        self._fault: ZooidError | None = None
        # Without it, a slow thread could store an older value over a newer one.
        self._lock = threading.RLock()
        self._look()

    def _read(self, json: Any) -> T:
        try:
            value: T = read(self._kind, json)
        except (TypeError, ValueError) as fault:
            raise BadDataError(f"invalid configuration value: {fault}") from None
        return value

    def _look(self) -> None:
        """Check each value that has arrived since the last call, in order."""
        with self._lock:
            arrived = list(iter(self._local.news, None))
            for news in arrived:
                try:
                    self._good, self._fault = (news[0], self._read(copy.deepcopy(news[0]))), None
                except BadDataError as fault:
                    self._fault = fault
                except Exception:
                    # Another error of a conversion function matters only for the current data.
                    if news is arrived[-1]:
                        raise

    def _since(self, seen: tuple[Any, T] | None) -> tuple[Any, T] | None:
        """Return the JSON and the value of the last valid data, unless that is `seen`."""
        self._look()
        good = self._good
        return None if good is seen else good

    @property
    def value(self) -> T:
        """The last valid value. If the node's current data is invalid, `fault` has the error."""
        self._look()
        if self._good is None:
            raise self.fault or BadDataError("the configuration node has no value")
        return self._good[1]

    @property
    def fault(self) -> ZooidError | None:
        """The error for the node's current data, or None if it is valid."""
        self._look()
        return self._local.fault or self._fault

    @property
    def freshness(self) -> str:
        """`current`, `stale` (disconnected), `refused` (denied by an ACL), or `closed`."""
        return self._local.freshness

    def _changed(self, change: Callable[[T], T], before: Any) -> Any:
        """Apply `change` to a copy of `before`, and return the JSON to store."""
        after = write(change(self._read(copy.deepcopy(before))))
        if dataclasses.is_dataclass(self._kind) or typing.get_origin(self._kind) is not None:
            return merge(before, write(self._read(copy.deepcopy(before))), after)
        return after


class Config[T](_Values[T]):
    """A shared configuration value."""

    def __init__(self, settings: Settings, kind: type[T] | Callable[[Any], T]) -> None:
        super().__init__(settings, kind)
        self._settings = settings

    def set(self, value: T) -> None:
        """Replace the stored value."""
        self._settings.set(write(value))

    def update(self, change: Callable[[T], T]) -> None:
        """Update the value atomically: `config.update(lambda now: replace(now, limit=2 * now.limit))`.

        After a concurrent write, `change` is called again with the new value. Unknown fields are preserved.
        """
        now: tuple[Any] | None = self._settings.read()
        while now is not None:
            now = self._settings.swap(now[0], self._changed(change, now[0]))

    def changes(self) -> Iterator[T]:
        """Iterate over `value`, now and after each valid change. Rapid changes may be coalesced."""
        updates, seen = self._settings.changes(), None
        while True:
            if (good := self._since(seen)) is not None:
                seen = good
                yield self._read(copy.deepcopy(good[0]))
            elif next(updates, None) is None:
                return


class AsyncConfig[T](_Values[T]):
    """A shared configuration value, for asyncio."""

    def __init__(self, settings: AsyncSettings, kind: type[T] | Callable[[Any], T]) -> None:
        super().__init__(settings, kind)
        self._settings = settings

    async def set(self, value: T) -> None:
        """Replace the stored value."""
        await self._settings.set(write(value))

    async def update(self, change: Callable[[T], T]) -> None:
        """Update the value atomically. See `Config.update`."""
        now: tuple[Any] | None = await self._settings.read()
        while now is not None:
            now = await self._settings.swap(now[0], self._changed(change, now[0]))

    async def changes(self) -> AsyncIterator[T]:
        """Iterate over `value`, now and after each valid change. Rapid changes may be coalesced."""
        updates, seen = self._settings.changes(), None
        while True:
            if (good := self._since(seen)) is not None:
                seen = good
                yield self._read(copy.deepcopy(good[0]))
                continue
            try:
                await updates.__anext__()
            except StopAsyncIteration:
                return
