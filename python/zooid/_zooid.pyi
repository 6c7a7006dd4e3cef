"""Type stubs of the extension module.

`_awaiting.pyi`, the asyncio variant, is generated from this file. Each method returns a `Call` there, except local
methods, which are marked `# at once`.
"""

from collections.abc import Callable, Sequence
from typing import Any, Self, final

from . import client
from ._awaiting import AsyncBarrier as AsyncBarrier
from ._awaiting import AsyncCache as AsyncCache
from ._awaiting import AsyncCounter as AsyncCounter
from ._awaiting import AsyncDiscovery as AsyncDiscovery
from ._awaiting import AsyncEvents as AsyncEvents
from ._awaiting import AsyncHold as AsyncHold
from ._awaiting import AsyncHolds as AsyncHolds
from ._awaiting import AsyncItem as AsyncItem
from ._awaiting import AsyncLine as AsyncLine
from ._awaiting import AsyncPresence as AsyncPresence
from ._awaiting import AsyncProvider as AsyncProvider
from ._awaiting import AsyncQueue as AsyncQueue
from ._awaiting import AsyncRegistration as AsyncRegistration
from ._awaiting import AsyncSettings as AsyncSettings
from ._awaiting import Awaiting as Awaiting
from .errors import ZooidError
from .options import Login, Tls

#: Node data. A `str` is encoded as UTF-8, and None is stored as null.
type Data = bytes | bytearray | str | None
#: An ACL: one entry such as `world:anyone:cdrwa`, or a list of entries.
type Rights = str | Sequence[str]

def forked() -> None: ...
def end_all() -> None: ...
def default_settings() -> list[tuple[str, str]]: ...
def default_member_settings() -> list[tuple[str, str]]: ...
def serve(
    config: str | None = None,
    *,
    data_dir: str | None = None,
    client_port: int | None = None,
    governed: bool = False,
    log: str = "warn",
) -> None: ...

@final
class Wakeups:
    def fileno(self) -> int: ...
    def drain(self) -> list[int]: ...

@final
class Stat:
    """The metadata of a node."""

    @property
    def czxid(self) -> int:
        """The zxid of the transaction that created the node."""

    @property
    def mzxid(self) -> int:
        """The zxid of the last change to the data."""

    @property
    def pzxid(self) -> int:
        """The zxid of the last change to the child list."""

    @property
    def ctime(self) -> int:
        """The creation time, in Unix milliseconds."""

    @property
    def mtime(self) -> int:
        """The time of the last change to the data, in Unix milliseconds."""

    @property
    def version(self) -> int:
        """The number of changes to the data."""

    @property
    def cversion(self) -> int:
        """The number of changes to the child list."""

    @property
    def aversion(self) -> int:
        """The number of changes to the ACL."""

    @property
    def ephemeral_owner(self) -> int:
        """The ID of the owning session if the node is ephemeral, otherwise 0."""

    @property
    def data_length(self) -> int:
        """The size of the data in bytes."""

    @property
    def num_children(self) -> int:
        """The number of children."""

@final
class Event:
    """A watch event."""

    @property
    def kind(self) -> str:
        """`created`, `deleted`, `changed` (data), `children`, or `removed` (the watch has ended)."""

    @property
    def path(self) -> str:
        """The path of the node."""

    @property
    def zxid(self) -> int:
        """The zxid of the change, or -1 if the server did not send it."""

@final
class Op:
    """One operation of a `multi` transaction."""

    @staticmethod
    def create(
        path: str,
        data: Data = b"",
        *,
        acl: Rights = ...,
        ephemeral: bool = False,
        sequence: bool = False,
        container: bool = False,
        ttl: float | None = None,
    ) -> Op:
        """Create a node. The options are those of `Client.create`."""

    @staticmethod
    def delete(path: str, version: int | None = None) -> Op:
        """Delete a node."""

    @staticmethod
    def set(path: str, data: Data, version: int | None = None) -> Op:
        """Replace the data of a node."""

    @staticmethod
    def check(path: str, version: int | None = None) -> Op:
        """Fail the transaction if the node does not exist or has another version."""

@final
class Pending[T]:
    """The result of a request started with `Client.submit`."""

    def result(self, timeout: float | None = None) -> T:
        """Wait for the result. Raise `TimeoutError` after `timeout` seconds; the call can be repeated."""

    def done(self) -> bool:
        """Return whether the request has completed."""

    def cancel(self) -> None:
        """Stop waiting. The server may still apply a request that was already sent."""

@final
class Waiting:
    """A holder of a lock, or a client waiting for it."""

    @property
    def path(self) -> str:
        """The path of its lock node."""

    @property
    def data(self) -> bytes:
        """The `data` of its lock, or its name in an election."""

    @property
    def session_id(self) -> int:
        """The ID of its session."""

    @property
    def since(self) -> float:
        """When it joined the queue, in Unix seconds by the server's clock."""

@final
class Change:
    """A change to a cached node."""

    @property
    def path(self) -> str:
        """The path of the node."""

    @property
    def old(self) -> tuple[bytes | Any, Stat] | None:
        """The previous `(data, stat)`, or None if the node was created."""

    @property
    def new(self) -> tuple[bytes | Any, Stat] | None:
        """The current `(data, stat)`, or None if the node was deleted."""

class Instance:
    """A registered instance of a service."""

    @property
    def name(self) -> str:
        """The service name."""

    @property
    def id(self) -> str:
        """The instance ID, unique within the service."""

    @property
    def address(self) -> str | None:
        """The host name or IP address."""

    @property
    def port(self) -> int | None:
        """The plaintext port."""

    @property
    def ssl_port(self) -> int | None:
        """The TLS port."""

    @property
    def uri(self) -> str:
        """The URI built from the registered template, by default `http://ADDRESS:PORT`."""

    @property
    def payload(self) -> Any:
        """The decoded JSON payload."""

    @property
    def enabled(self) -> bool:
        """Whether the instance accepts requests."""

    @property
    def since(self) -> float:
        """The registration time, in Unix seconds."""

@final
class Choice(Instance):
    """An instance selected by a `Provider`.

    It counts as in use inside a `with` block. An `OSError` in the block, such as a timeout, counts as a failure.
    """

    def failed(self) -> None:
        """Report a failed request. After two failures, the provider skips the instance temporarily."""

    def done(self) -> None:
        """Report that the instance is no longer in use."""

    def __enter__(self) -> Self: ...
    def __exit__(self, kind: object, error: object, trace: object) -> None: ...

@final
class Hold:
    """An acquired lock, semaphore lease or leadership. It lasts until it is released or the session ends."""

    @property
    def fence(self) -> int:
        """The fencing token, which increases with each holder.

        The protected resource should reject tokens lower than the highest it has seen.
        """

    @property
    def path(self) -> str:
        """The path of the lock node."""

    @property
    def lost(self) -> str | None:
        """None while the lock is held, otherwise the reason why not. Set before another client can acquire it."""

    @property
    def safe_for(self) -> float:
        """The number of seconds for which no other client can acquire the lock, even if the connection fails."""

    def check(self) -> Op:  # at once
        """Return an operation that fails a `multi` if the lock node no longer exists."""

    def step_down(self) -> None:
        """Downgrade a write lock to a read lock, without letting another writer in."""

    @property
    def _released(self) -> bool: ...
    def wait_lost(self) -> str:
        """Wait until the lock is lost or released, and return the reason."""

    def release(self) -> None:
        """Release the lock. Does nothing if it is already released, or in a forked child."""

@final
class Holds:
    """Several locks acquired together."""

    @property
    def fences(self) -> dict[str, int]:
        """The fencing token of each lock, by lock path. See `Hold.fence`."""

    @property
    def lost(self) -> str | None:
        """None while all locks are held, otherwise the reason why one is not."""

    @property
    def safe_for(self) -> float:
        """The number of seconds for which no other client can acquire any of the locks."""

    def checks(self) -> list[Op]:  # at once
        """Return operations that fail a `multi` if any lock node no longer exists."""

    @property
    def _released(self) -> bool: ...
    def wait_lost(self) -> str:
        """Wait until a lock is lost or released, and return the reason."""

    def release(self) -> None:
        """Release all locks. Does nothing if they are already released, or in a forked child."""

class Line[T]:
    @property
    def path(self) -> str: ...
    def take(self, timeout: float | None = None) -> T | None: ...
    def line(self) -> list[Waiting]: ...

class Events[T]:
    def next(self) -> Pending[T | None]: ...  # at once

@final
class Counter:
    """A distributed counter."""

    def get(self) -> int:
        """Return the value, which starts at 0."""

    def add(self, amount: int = 1) -> int:
        """Add `amount` and return the new value. It is applied exactly once, even if a reply is lost."""

    def set(self, value: int) -> None:
        """Set the value."""

@final
class Queue:
    """A distributed work queue. An item is redelivered until a consumer marks it done."""

    def put(self, data: Data, *, priority: int | None = None, delay: float | None = None) -> None:
        """Add an item.

        In a priority queue, lower `priority` values come first. In a delay queue, the item becomes available after
        `delay` seconds.
        """

    def take(self, timeout: float | None = None) -> Item | Any:
        """Wait for an item and reserve it. Return None after `timeout` seconds."""

    def size(self) -> int:
        """Return the number of items that are waiting."""

@final
class Item:
    """A queue item, reserved until `done`, `give_back` or the end of the session.

    A `with` block calls `done` on success and `give_back` on an exception.
    """

    @property
    def data(self) -> bytes:
        """The data of the item."""

    def done(self) -> None:
        """Acknowledge the item and remove it from the queue."""

    def give_back(self) -> None:
        """Return the item to its position in the queue."""

    def __enter__(self) -> Self: ...
    def __exit__(self, kind: object, error: object, trace: object) -> None: ...

@final
class Barrier:
    """A barrier that blocks clients while it is closed."""

    def close(self) -> None:
        """Close the barrier, so that `wait` blocks."""

    def open(self) -> None:
        """Open the barrier and wake all waiting clients."""

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the barrier is open. Return False if `timeout` seconds pass first."""

@final
class Presence:
    """Membership of a group or of a double barrier. It lasts until `leave`, the end of `with`, or `Client.close`."""

    @property
    def path(self) -> str:
        """The path of the member's node."""

    def leave(self) -> None:
        """Leave. For a double barrier, wait until all members are leaving."""

    def __enter__(self) -> Self: ...
    def __exit__(self, kind: object, error: object, trace: object) -> None: ...

@final
class Cache:
    """A local copy of a subtree, kept up to date by watches."""

    def get(self, path: str | None = None) -> tuple[bytes | Any, Stat] | None:  # at once
        """Return the cached `(data, stat)` of a node, or None if it does not exist. The default is the cache's root."""

    def children(self, path: str | None = None) -> dict[str, tuple[bytes | Any, Stat]]:  # at once
        """Return the cached children of a node as `{path: (data, stat)}`."""

    def all(self) -> dict[str, tuple[bytes | Any, Stat]]:  # at once
        """Return all cached nodes as `{path: (data, stat)}`."""

    def changes(self) -> client.Events[Change]:  # at once
        """Iterate over all cached nodes, then over each change. Unread changes to one node are merged."""

    @property
    def freshness(self) -> str:
        """`current`, `stale` (disconnected), `refused` (denied by an ACL), or `closed`."""

@final
class Discovery:
    """A service registry, compatible with Curator and Spring Cloud."""

    def register(
        self,
        name: str,
        address: str | None = None,
        port: int | None = None,
        *,
        id: str | None = None,
        ssl_port: int | None = None,
        payload: Any = None,
        uri: str | None = None,
        enabled: bool = True,
        stays: bool = False,
        health: str | Sequence[str] | None = None,
        every: float = 5.0,
    ) -> Registration:
        """Register an instance until `unregister`, the end of `with`, or `Client.close`. It survives session expiry.

        `id`: an instance that restarts with the same ID replaces its old registration.
        `payload`: any JSON value. The `weighted` strategy reads its `weight` key.
        `uri`: a template such as `{scheme}://{address}:{port}/api`.
        `stays`: keep the registration after the client closes.
        `health`: `http://HOST/PATH`, `HOST:PORT`, or a command as a list. The instance is listed only while this check
        passes.
        `every`: the interval between health checks, in seconds.
        """

    def services(self) -> list[str]:
        """Return the names of all services."""

    def instances(self, name: str) -> list[Instance]:
        """Return all instances of a service, including disabled ones."""

    def provider(self, name: str, strategy: str = "round-robin") -> Provider:  # at once
        """Return a load balancer over the instances of a service.

        `strategy` is `round-robin`, `random`, `sticky`, `least-loaded` or `weighted`.
        """

@final
class Registration:
    """A service instance registered by this client."""

    @property
    def path(self) -> str:
        """The path of the instance's node."""

    @property
    def listed(self) -> bool:
        """Whether other clients can see the instance."""

    def update(  # at once
        self,
        *,
        address: str | None = None,
        port: int | None = None,
        payload: Any = None,
        enabled: bool | None = None,
    ) -> None:
        """Change the given fields in the background. Omitted fields keep their values."""

    def unregister(self) -> None:
        """Remove the registration. Does nothing if it is already removed."""

    def __enter__(self) -> Self: ...
    def __exit__(self, kind: object, error: object, trace: object) -> None: ...

@final
class Provider:
    """A client-side load balancer over the instances of one service."""

    def choose(self) -> Choice:
        """Select an enabled instance that Spring has not drained. Raise `NoInstanceError` if there is none."""

    def instances(self) -> list[Instance]:
        """Return all instances, including disabled ones."""

@final
class Settings:
    @property
    def fault(self) -> ZooidError | None: ...
    @property
    def freshness(self) -> str: ...
    def news(self) -> tuple[Any] | None: ...  # at once
    def read(self) -> tuple[Any]: ...
    def set(self, value: Any) -> None: ...
    def swap(self, old: Any, new: Any) -> tuple[Any] | None: ...
    def changes(self) -> client.Events[tuple[Any]]: ...  # at once

class Blocking:
    """The operations shared by the blocking and the asyncio client."""

    def __new__(
        cls,
        servers: str = "localhost:2181",
        *,
        session_timeout: float = 30.0,
        connect_timeout: float = 10.0,
        read_only: bool = False,
        tls: Tls | None = None,
        login: Login | None = None,
    ) -> Self: ...
    def _close(self) -> None: ...
    def _watch(self, path: str, recursive: bool = False) -> Events[Event]: ...
    def _data(self, path: str) -> Events[tuple[bytes | Any, Stat | Any]]: ...  # at once
    def _children(self, path: str) -> Events[list[str]]: ...  # at once
    def _child_pages(self, path: str) -> Events[list[str]]: ...
    def _states(self) -> Events[str]: ...  # at once
    def _settings(self, path: str) -> Settings: ...
    def _line(  # at once
        self, kind: str, *paths: str, names: str | None = ..., data: Data = ..., acl: Rights = ..., leases: int = ...
    ) -> Line[Any]: ...
    @property
    def state(self) -> str:
        """The session state.

        `connected`, `read-only` or `disconnected`; or, once the session has ended, `expired`, `auth-failed` or
        `closed`.
        """

    @property
    def session_id(self) -> int:
        """The session ID, as in `Stat.ephemeral_owner`."""

    @property
    def session_timeout(self) -> float:
        """The negotiated session timeout, in seconds."""

    @property
    def server(self) -> str | None:
        """The `address:port` of the connected server."""

    @property
    def trouble(self) -> str | None:
        """The reason why the client is disconnected, or None while it is connected."""

    def submit[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> Pending[T]:
        """Send a request without waiting for the reply: `client.submit(client.get, "/a").result()`."""

    def get(self, path: str) -> tuple[bytes | Any, Stat]:
        """Return the `(data, stat)` of a node. The data may be None."""

    def set(self, path: str, data: Data, version: int | None = None) -> Stat:
        """Replace the data of a node and return its new stat. If `version` is given, it must match."""

    def create(
        self,
        path: str,
        data: Data = b"",
        *,
        acl: Rights = ...,
        ephemeral: bool = False,
        sequence: bool = False,
        container: bool = False,
        ttl: float | None = None,
        parents: bool = False,
    ) -> str:
        """Create a node and return its path.

        `ephemeral`: delete the node when the session ends.
        `sequence`: append a ten-digit sequence number to the name.
        `container`: delete the node some time after its last child is deleted.
        `ttl`: delete the node after this many seconds without changes or children.
        `parents`: create missing ancestors.
        """

    def ensure_path(self, path: str, *, acl: Rights = ...) -> None:
        """Create a node and its ancestors if they do not exist."""

    def delete(self, path: str, version: int | None = None, *, recursive: bool = False) -> None:
        """Delete a node. If `version` is given, it must match.

        With `recursive`, delete the whole subtree without checking versions.
        """

    def exists(self, path: str) -> Stat | None:
        """Return the stat of a node, or None if it does not exist."""

    def children(self, path: str) -> list[str]:
        """Return the sorted child names of a node."""

    def children_with_data(self, path: str) -> dict[str, tuple[bytes | Any, Stat]]:
        """Return the children of a node as `{name: (data, stat)}`, sorted by name. Every child must be readable."""

    def count(self, path: str) -> int:
        """Return the number of descendants of a node."""

    def ephemerals(self, prefix: str = "/") -> list[str]:
        """Return the paths of this session's ephemeral nodes that start with `prefix`."""

    def get_acl(self, path: str) -> tuple[list[str], Stat]:
        """Return the `(acl, stat)` of a node. Entries have the form `world:anyone:cdrwa`."""

    def set_acl(self, path: str, acl: Rights, version: int | None = None) -> Stat:
        """Replace the ACL of a node and return its new stat. If `version` is given, it must match `aversion`."""

    def multi(self, ops: Sequence[Op]) -> list[Any]:
        """Apply operations atomically. Return a path for each create, a stat for each set, and None otherwise."""

    def sync(self, path: str = "/") -> None:
        """Wait until the connected server has caught up with the leader."""

    def add_auth(self, scheme: str, auth: Data) -> None:
        """Authenticate on this and all later connections: `add_auth("digest", "bob:password")`."""

    def counter(self, path: str, *, names: str = "curator") -> Counter:  # at once
        """Return the counter at `path`."""

    def queue(self, path: str, kind: str | None = None, *, names: str = "curator") -> Queue:  # at once
        """Return the queue at `path`. `kind` is `priority`, `delay`, or None for first in, first out."""

    def barrier(self, path: str, *, names: str = "curator") -> Barrier:  # at once
        """Return the barrier at `path`."""

    def double_barrier(self, path: str, members: int, *, names: str = "curator") -> Presence:
        """Enter a double barrier and wait until `members` clients have entered."""

    def join(self, path: str, id: str, data: Data = None, *, names: str = "curator") -> Presence:
        """Join a group until `leave`, the end of `with`, or `close`. The membership survives session expiry."""

    def members(self, path: str, *, names: str = "curator") -> dict[str, bytes]:
        """Return the members of a group as `{id: data}`."""

    def cache(self, path: str, depth: int | None = None) -> Cache:
        """Load a subtree into a local cache. `depth` 0 caches only the node, and 1 adds its children."""

    def discovery(self, path: str) -> Discovery:  # at once
        """Return the service registry at `path`."""
