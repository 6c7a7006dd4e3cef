"""The heavy clients of the noisy-neighbour benchmark. A load prepares its data, and returns the work to measure."""

import asyncio
import itertools
import struct
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from dataclasses import dataclass

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import require

from .connection import Batch, Connection, Request

COUNT_DESCENDANTS, ADD_WATCH, RECURSIVE = 104, 106, 1
LONG_SESSION_MS, SHORT_SESSION_MS = 600_000, 4000
CLIENTS_PER_ADDRESS = 50
MEMORY_MB, DISK_MB, DESCRIPTORS = 256, 300, 1024


class Clients:
    """The heavy connections to one ensemble."""

    def __init__(self, ensemble: Ensemble, scale: float) -> None:
        self.ensemble, self.leader, self._scale = ensemble, ensemble.leader(), scale
        self.connections: list[Connection] = []
        self.done = 0
        """The progress of a load whose unit is neither replies nor events."""
        self._numbers = itertools.count()
        # More handshakes at once would overflow a listen queue, and measure TCP's retransmission timer.
        self._handshakes = asyncio.Semaphore(40)

    def scaled(self, count: int) -> int:
        return max(round(count * self._scale), 1)

    async def connect(self, spread: bool = False, timeout_ms: int = LONG_SESSION_MS, session: bytes | None = None) -> Connection:
        """Connects to the leader or, with `spread`, to each member in turn."""
        number, members = next(self._numbers), self.ensemble.members
        member = members[number % len(members)] if spread else self.leader
        high, low = divmod(number // CLIENTS_PER_ADDRESS, 250)
        async with self._handshakes:
            _, connection = await asyncio.get_running_loop().create_connection(
                lambda: Connection(timeout_ms, session), *member.address, local_addr=(f"127.1.{high}.{low + 1}", 0)
            )
            self.connections.append(connection)
            await connection.until(lambda: connection.session)
        return connection

    async def many(self, count: int, spread: bool = False) -> list[Connection]:
        return await asyncio.gather(*(self.connect(spread) for _ in range(count)))

    async def prepare(self, requests: Iterable[Request], per_batch: int = 1) -> Connection:
        """Sends requests that must succeed, in a new session."""
        connection = await self.connect()
        await connection.run(batches(requests, per_batch), depth=4)
        require(not connection.errors, "the server refused the data of a load")
        return connection

    async def fill(self, nodes: int, flags: int = wire.PERSISTENT) -> Connection:
        creates = (create(item(number), flags=flags) for number in range(self.scaled(nodes)))
        return await self.prepare(map(multi, chunks(creates, 1000)))

    async def until_metric(self, name: str, at_most: int) -> None:
        while int((await asyncio.to_thread(self.leader.monitor)).get(name, at_most + 1)) > at_most:
            await asyncio.sleep(0.1)

    def progress(self, unit: str) -> int:
        if unit == "requests":
            return sum(one.replies - one.errors for one in self.connections)
        return sum(one.events for one in self.connections) if unit == "events" else self.done


Work = Sequence[Coroutine[None, None, object]]
Preparation = Callable[[Clients], Awaitable[Work]]


@dataclass(frozen=True)
class Load:
    title: str
    prepare: Preparation
    unit: str = "requests"
    is_finite: bool = False
    """Whether it runs to its end instead of for a fixed time."""


def item(number: int) -> str:
    return f"/app/item-{number:010}"


def create(path: str, data: bytes = b"", flags: int = wire.PERSISTENT) -> Request:
    return wire.CREATE, wire.create(path, data, flags=flags)


def put(size: int, path: str = "/app") -> Request:
    return wire.SET, wire.set_data(path, bytes(size))


def multi(parts: Iterable[Request]) -> Request:
    return wire.MULTI, wire.multi(parts)


def watch(path: str) -> Request:
    return wire.EXISTS, wire.buffer(path) + b"\1"


def watch_subtree(path: str) -> Request:
    return ADD_WATCH, wire.buffer(path) + struct.pack(">i", RECURSIVE)


def chunks(requests: Iterable[Request], size: int) -> Iterator[list[Request]]:
    rest = iter(requests)
    while chunk := list(itertools.islice(rest, size)):
        yield chunk


def batches(requests: Iterable[Request], size: int) -> Iterator[Batch]:
    return map(Batch, chunks(requests, size))


def repeat(
    request: Request, connections: int = 1, per_batch: int = 1, depth: int = 1, nodes: int = 0, spread: bool = False
) -> Preparation:
    """Each connection keeps up to `per_batch * depth` copies of a request in flight."""

    async def prepare(clients: Clients) -> Work:
        await clients.fill(nodes)
        batch = Batch([request] * per_batch)
        return [one.run(itertools.repeat(batch), depth) for one in await clients.many(connections, spread)]

    return prepare


def each(request: Callable[[int], Request], count: int, nodes: int = 0) -> Preparation:
    """One connection pipelines `count` different requests."""

    async def prepare(clients: Clients) -> Work:
        connection = await clients.fill(nodes)
        return [connection.run(list(batches(map(request, range(clients.scaled(count))), 250)), depth=4)]

    return prepare


def flood(request: Request, megabytes: int, per_batch: int) -> Preparation:
    async def prepare(clients: Clients) -> Work:
        batch = Batch([request] * per_batch)
        return [(await clients.connect()).run([batch] * clients.scaled((megabytes << 20) // len(batch.data)))]

    return prepare


def session_close(nodes: int, watchers: int = 0) -> Preparation:
    async def prepare(clients: Clients) -> Work:
        owner, watching = await clients.fill(nodes, wire.EPHEMERAL), await clients.many(watchers, spread=True)
        subscribe = Batch([(wire.SYNC, wire.buffer("/")), watch_subtree("/app")])
        await asyncio.gather(*(one.run([subscribe]) for one in watching))

        async def close() -> None:
            await owner.run([Batch([(wire.CLOSE, b"")])])
            clients.done = clients.scaled(nodes)

        async def receive(watcher: Connection) -> None:
            await watcher.until(lambda: watcher.events >= clients.scaled(nodes))

        return [close(), *map(receive, watching)]

    return prepare


async def dropped_watches(clients: Clients) -> Work:
    connection, count = await clients.connect(), clients.scaled(1_000_000)
    await connection.run(batches((watch(item(number)) for number in range(count)), 1000), depth=4)
    require(int(clients.leader.monitor()["zk_watch_count"]) == count, "the server refused watches")

    async def drop() -> None:
        connection.transport.abort()
        await clients.until_metric("zk_watch_count", 0)
        clients.done = count

    return [drop()]


async def deep_path(clients: Clients) -> Work:
    depth = clients.scaled(10_000)
    await clients.prepare((create("/d" * level) for level in range(1, depth + 1)), per_batch=20)
    await clients.prepare([watch_subtree("/app")])
    return await repeat(put(1, "/d" * depth), per_batch=50, depth=4)(clients)


async def connection_leak(clients: Clients) -> Work:
    async def leak() -> None:
        while True:
            try:
                await clients.connect()
                clients.done += 1
            except OSError:
                await asyncio.sleep(0.005)

    return [leak()]


async def exceeded_quota(clients: Clients) -> Work:
    top = "/zookeeper/quota/app"
    limits = create(top + "/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=1000")
    await clients.prepare([create(top), limits, create(top + "/zookeeper_stats", b"count=0,bytes=0")])
    return await repeat(LEAK, per_batch=100)(clients)


async def reconnects(clients: Clients) -> Work:
    async def reconnect(old: Connection) -> None:
        old.transport.abort()
        await clients.connect(spread=True, session=old.session)
        clients.done += 1

    return [reconnect(one) for one in await clients.many(clients.scaled(10_000), spread=True)]


async def expiries(clients: Clients) -> Work:
    count, node = clients.scaled(10_000), Batch([create("/app/member-", flags=wire.EPHEMERAL_SEQUENTIAL)])

    async def register() -> None:
        await (await clients.connect(spread=True, timeout_ms=SHORT_SESSION_MS)).run([node])

    async def ping() -> None:
        while True:
            await asyncio.sleep(1)
            for one in filter(lambda one: one.session, clients.connections):
                one.transport.write(struct.pack(">iii", 8, wire.PINGED, wire.PING))

    async def expire() -> None:
        pinging.cancel()
        for one in clients.connections:
            one.transport.abort()
        # The victims' locks remain.
        await clients.until_metric("zk_ephemerals_count", len(clients.ensemble.members))
        clients.done = count

    pinging = asyncio.create_task(ping())
    await asyncio.gather(*(register() for _ in range(count)))
    return [expire()]


def herd(request: Request, change: Request, nodes: int = 0) -> Preparation:
    """After each change, 3,000 clients repeat the request that sets their watch."""

    async def prepare(clients: Clients) -> Work:
        writer, watchers = await clients.fill(nodes), await clients.many(clients.scaled(3000), spread=True)
        read, write = Batch([request]), Batch([change])

        async def rewatch(watcher: Connection, events: int) -> None:
            await watcher.until(lambda: watcher.events >= events)
            await watcher.run([read])

        async def rounds() -> None:
            for events in itertools.count():
                await asyncio.gather(*(rewatch(one, events) for one in watchers))
                await writer.run([write])

        return [rounds()]

    return prepare


async def busy_subtree(clients: Clients) -> Work:
    subscribe = Batch([watch_subtree("/app")])
    work = await repeat(put(100, item(0)), per_batch=250, depth=4, nodes=1)(clients)
    await asyncio.gather(*(one.run([subscribe]) for one in await clients.many(clients.scaled(1000), spread=True)))
    return work


async def recursive_delete(clients: Clients) -> Work:
    """Like `deleteall` in zkCli, it lists the nodes, and keeps ten multis of 1,000 deletes in flight."""
    connection, count = await clients.fill(300_000), clients.scaled(300_000)
    requests = list(batches([LIST, *map(multi, chunks(map(delete, range(count)), 1000))], 1))

    async def delete_all() -> None:
        await connection.run(requests, depth=10)
        clients.done = count

    return [delete_all()]


async def stalled_readers(clients: Clients) -> Work:
    await clients.prepare([put(MB)])

    async def stall(reader: Connection) -> None:
        reader.transport.pause_reading()
        await reader.run([Batch([GET] * 100)])

    return [stall(one) for one in await clients.many(clients.scaled(500))]


async def rejoin(clients: Clients) -> Work:
    await clients.fill(2_000_000)
    follower, writer, batch = clients.ensemble.followers()[0], await clients.connect(), Batch([put(100)] * 10)
    follower.kill()
    follower.wipe()

    async def write_until_synced() -> None:
        clients.ensemble.start(follower)
        while await asyncio.to_thread(follower.mode) != "follower":
            await writer.run([batch] * 50)

    return [write_until_synced()]


def with_own_acl(number: int) -> Request:
    return wire.CREATE, wire.create(f"/app/acl-{number:010}", acl=[(31, "digest", f"user{number}:hash")])


def delete(number: int) -> Request:
    return wire.DELETE, wire.versioned(item(number))


MB = 1_000_000
GET: Request = wire.GET, wire.reading("/app")
LIST: Request = wire.CHILDREN, wire.reading("/app")
LIST_AND_WATCH: Request = wire.CHILDREN, wire.buffer("/app") + b"\1"
COUNT: Request = COUNT_DESCENDANTS, wire.buffer("/app")
LEAK = create("/app/leak-", bytes(1000), wire.SEQUENTIAL)

LOADS = {
    "none": Load("no heavy client", lambda _: asyncio.sleep(0, []), unit=""),
    "disk": Load(f"200 KB sets on a disk of {DISK_MB} MB", flood(put(200_000), 2 * DISK_MB, 1), is_finite=True),
    "memory": Load(f"a leak of 1 KB nodes in {MEMORY_MB} MB of memory", flood(LEAK, MEMORY_MB + 50, 100), is_finite=True),
    "close": Load("a session with 300,000 ephemeral nodes ends", session_close(300_000), "nodes", True),
    "close-1m": Load("a session with 1,000,000 ephemeral nodes ends", session_close(1_000_000), "nodes", True),
    "watches": Load("a connection with 1,000,000 watches closes", dropped_watches, "watches", True),
    "fanout": Load("300 recursive watchers see 100,000 nodes deleted at once", session_close(100_000, 300), "events", True),
    "list": Load("one client lists 200,000 children", repeat(LIST, nodes=200_000)),
    "list-50": Load("50 clients list 200,000 children", repeat(LIST, 50, nodes=200_000)),
    "gets": Load("50 clients pipeline 100-byte gets", repeat(GET, 50, per_batch=1000, depth=2)),
    "count": Load("4 clients pipeline counts of 200,000 nodes", repeat(COUNT, 4, 2500, 2, nodes=200_000)),
    "count-12": Load("12 such clients, on all members", repeat(COUNT, 12, 2500, 2, nodes=200_000, spread=True)),
    "large": Load("1 MB sets, one at a time", repeat(put(MB))),
    "large-pipelined": Load("pipelined 1 MB sets", repeat(put(MB), depth=40)),
    "large-20": Load("20 clients pipeline 1 MB sets", repeat(put(MB), 20, depth=40)),
    "multis": Load("1,000 multis of 1,000 sets in flight", repeat(multi([put(1)] * 1000), depth=1000)),
    "descriptors": Load(f"a connection leak with {DESCRIPTORS:,} file descriptors", connection_leak, "sessions"),
    "quota": Load("a leak beyond an unenforced hard quota", exceeded_quota),
    "deep": Load("sets at depth 10,000, beside a recursive watch", deep_path),
    "sets": Load("pipelined 100-byte sets", repeat(put(100), per_batch=250, depth=4)),
    "reconnects": Load("10,000 sessions reconnect", reconnects, "sessions", True),
    "expiries": Load("10,000 sessions expire", expiries, "sessions", True),
    "herd": Load("3,000 clients watch one changing node", herd(watch("/app"), put(100)), "events"),
    "herd-list": Load("3,000 watchers list 1,000 children after each change", herd(LIST_AND_WATCH, LEAK, 1000), "events"),
    "recursive": Load("1,000 recursive watchers of a busy subtree", busy_subtree, "events"),
    "deleteall": Load("a recursive delete of 300,000 nodes", recursive_delete, "nodes", True),
    "stalled": Load("500 clients do not read their 1 MB replies", stalled_readers, unit=""),
    "deletes": Load("300,000 pipelined deletes", each(delete, 300_000, nodes=300_000), is_finite=True),
    "acls": Load("300,000 creates with distinct ACLs", each(with_own_acl, 300_000), is_finite=True),
    "rejoin": Load("a follower fetches 2,000,000 nodes under writes", rejoin, is_finite=True),
}
