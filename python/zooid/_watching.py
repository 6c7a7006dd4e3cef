"""The iterators of a client, defined once for the blocking and the asyncio client."""

from __future__ import annotations

from typing import Any, cast

# Each client supplies its own iterator types.


class Watching[WatchEvents, NodeValues, ChildNames, States]:
    """The client methods that return iterators."""

    def _iterate(self, source: str, *arguments: object) -> Any:
        """Return an iterator over the events of the extension method named `source`."""
        raise NotImplementedError

    def watch(self, path: str, *, recursive: bool = False) -> WatchEvents:
        """Iterate over the events of a node and its child list, or with `recursive` of its whole subtree.

        The node need not exist. Changes made while the client is disconnected are not reported: use `follow` to always
        see the latest value.
        """
        return cast(WatchEvents, self._iterate("_watch", path, recursive))

    def follow(self, path: str) -> NodeValues:
        """Iterate over a node's `(data, stat)`, now and after each change. Both are None while it does not exist."""
        return cast(NodeValues, self._iterate("_data", path))

    def follow_children(self, path: str) -> ChildNames:
        """Iterate over a node's sorted child names, now and after each change. A missing node has no children."""
        return cast(ChildNames, self._iterate("_children", path))

    def states(self) -> States:
        """Iterate over the changes of `state`, until the session ends."""
        return cast(States, self._iterate("_states"))
