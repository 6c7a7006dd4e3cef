"""Objects follow the conventions of the standard library: locks, coroutines, context managers, pickle, imports."""

from __future__ import annotations

import asyncio
import copy
import inspect
import pickle
import subprocess
import sys
import threading
from typing import Any

import pytest

import zooid as library
from zooid import Client, Instance, LockTimeout, NoNodeError, Op, aio, recipes, settings
from zooid.testing import Server


def test_a_lock_works_like_threading_lock(client: Client, zooid_server: Server) -> None:
    lock, rival = client.lock("/lock"), zooid_server.client().lock("/lock")
    assert not lock.locked()
    assert lock.acquire(blocking=False) and lock.locked()
    assert not rival.acquire(False) and not rival.acquire(blocking=False)
    assert not rival.acquire(True, 0.01) and not rival.acquire(blocking=True, timeout=0.01) and not rival.acquire(0.01)
    releaser = threading.Thread(target=lock.release)
    releaser.start()
    assert rival.acquire(timeout=-1)
    releaser.join()
    assert not lock.locked()
    with pytest.raises(RuntimeError, match="/lock is not held"):
        lock.release()
    with pytest.raises(ValueError, match="non-blocking"):
        lock.acquire(False, 1)


def test_acquire_takes_blocking_by_position_and_timeout_by_name(client: Client, zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as other:
            assert await other.lock("/lock").acquire(True, timeout=0.01) is None

    assert client.lock("/lock").acquire(True, timeout=60)
    rival = client.lock("/lock")
    assert rival.acquire(True, timeout=0.01) is None and rival.acquire(False, timeout=None) is None
    asyncio.run(main())
    for arguments in [(1,), (True, 1)]:
        with pytest.raises(TypeError, match="blocking, timeout"):
            rival.acquire(*arguments, timeout=1)
    assert inspect.signature(rival.acquire).bind(5).arguments == {"timeout": 5}


def test_acquire_true_is_not_a_one_second_timeout(client: Client) -> None:
    hold = client.lock("/lock").acquire()
    assert hold is not None
    threading.Timer(1.2, hold.release).start()
    assert client.lock("/lock").acquire(True)


def test_releasing_the_hold_releases_the_lock(client: Client) -> None:
    lock = client.lock("/lock")
    hold = lock.acquire()
    assert hold is not None
    hold.release()
    assert not lock.locked()
    with pytest.raises(RuntimeError, match="not held"):
        lock.release()


def test_a_lock_can_be_released_and_acquired_inside_with(client: Client) -> None:
    lock = client.lock("/lock")
    with lock:
        lock.release()
        assert client.ephemerals() == []
        lock.acquire()
    assert client.ephemerals() == []


def test_with_releases_its_own_lease(client: Client) -> None:
    semaphore = client.semaphore("/semaphore", 2)
    with semaphore as scoped:
        extra = semaphore.acquire()
    assert extra is not None and extra.lost is None and scoped.lost is not None


def test_acquire_uses_the_timeout_of_the_lock(client: Client, zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as other:
            with pytest.raises(LockTimeout, match="/lock"):
                await asyncio.wait_for(other.lock("/lock", timeout=0.01).acquire(), 10)

    with client.lock("/lock"):
        asyncio.run(main())
        with pytest.raises(LockTimeout, match="/lock within 0.01 s") as raised:
            client.lock("/lock", timeout=0.01).acquire()
        assert raised.value.path == "/lock"
        assert client.lock("/lock", timeout=3600).acquire(0) is None


def test_a_lock_works_like_asyncio_lock(zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as client:
            lock = client.lock("/lock")
            assert await lock.acquire() and lock.locked()
            lock.release()
            assert not lock.locked()
            async with lock:
                await lock.release()
                assert await client.ephemerals() == []
                assert await lock.acquire(blocking=False)
            assert await client.ephemerals() == []

    asyncio.run(main())


def test_a_call_is_a_coroutine(zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as client:
            assert await asyncio.create_task(client.create("/a", "x")) == "/a"
            data, stat = await asyncio.create_task(client.get("/a"))
            assert (data, stat.version) == (b"x", 0)
            with pytest.raises(NoNodeError):
                await asyncio.create_task(client.get("/missing"))
            async with asyncio.TaskGroup() as group:
                count = group.create_task(client.counter("/n").add(2))
            assert count.result() == 2
            call = client.queue("/empty").take()
            task = asyncio.create_task(call)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert call.cancelled()

    asyncio.run(main())


def test_a_call_is_still_a_future(zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as client:
            # asyncio caches which types are coroutines.
            await asyncio.create_task(client.sync())
            client.create("/a", "not awaited")
            calls = [client.get("/a") for _ in range(3)]
            assert all(isinstance(call, asyncio.Future) for call in calls)
            done, pending = await asyncio.wait(calls)
            assert (done, pending) == (set(calls), set())
            assert (await calls[0])[0] == calls[0].result()[0] == b"not awaited"
            assert list(await asyncio.gather(client.exists("/b"), client.count("/a"))) == [None, 0]
            assert [await call for call in asyncio.as_completed([client.count("/a")])] == [0]
            assert await asyncio.wait_for(asyncio.shield(client.count("/a")), 60) == 0

    asyncio.run(main())


def test_async_with_needs_no_await(zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as client:
            services, queue = client.discovery("/services"), client.queue("/queue")
            await queue.put("x")
            async with client.join("/group", "one") as member, client.double_barrier("/round", 1):
                assert member.path == "/group/one"
                async with services.register("web", id="a"), services.provider("web").choose() as instance:
                    assert instance.id == "a"
            with pytest.raises(ZeroDivisionError):
                async with queue.take():
                    raise ZeroDivisionError
            async with queue.take(60) as item:
                assert item.data == b"x"
            assert (await queue.size(), await client.members("/group"), await services.instances("web")) == (0, {}, [])
            with pytest.raises(TypeError, match="returned None"):
                async with queue.take(0):
                    pass

    asyncio.run(main())


def test_plain_with_does_not_swallow_errors_in_asyncio(zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as client:
            await client.queue("/queue").put("x")
            calls: list[Any] = [
                client.join("/group", "one"),
                client.discovery("/services").register("web"),
                client.queue("/queue").take(),
            ]
            for call in calls:
                with pytest.raises(ZeroDivisionError), await call:
                    raise ZeroDivisionError

    asyncio.run(main())


def test_an_asyncio_iterator_takes_a_timeout(zooid_server: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid_server.address) as client:
            values = client.follow("/a")
            assert await values.next(60) == (None, None)
            with pytest.raises(TimeoutError):
                await values.next(0.01)
            await client.create("/a", "x")
            assert (await values.next(60))[0] == b"x"

    asyncio.run(main())


@pytest.mark.parametrize(
    ("blocking", "asynchronous"),
    [
        (Client, aio.Client),
        (library.Events, aio.Events),
        (recipes.Lock, recipes.AsyncLock),
        (settings.Config, settings.AsyncConfig),
    ],
    ids=["Client", "Events", "Lock", "Config"],
)
def test_both_clients_have_one_interface(blocking: type, asynchronous: type) -> None:
    def interface(cls: type) -> dict[str, object]:
        members = {name: member for name, member in inspect.getmembers(cls) if not name.startswith("_")}
        return {
            name: list(inspect.signature(member).parameters.values()) if inspect.isfunction(member) else member
            for name, member in members.items()
        }

    assert interface(blocking) == interface(asynchronous)


def test_results_can_be_pickled_and_copied(client: Client) -> None:
    events, changes = client.watch("/a"), client.cache("/a").changes()
    client.create("/a", "x", ephemeral=True)
    services = client.discovery("/services")
    with client.lock("/lock", data="me"), services.register("web", "::1", 80, payload={"a": [1]}, uri="{port}"):
        results = [
            client.get("/a"),
            client.get_acl("/a"),
            next(events),
            next(changes),
            client.lock("/lock").waiting(),
            services.instances("web"),
            services.provider("web").choose(),
        ]
    for result in results:
        for clone in (pickle.loads(pickle.dumps(result)), copy.deepcopy(result)):
            assert clone == result and repr(clone) == repr(result)
    instance = pickle.loads(pickle.dumps(results[-1]))
    assert type(instance) is Instance and instance.payload == {"a": [1]}
    assert len({results[2], copy.copy(results[2]), instance, results[-1]}) == 2


def test_operations_can_be_pickled(client: Client) -> None:
    operations = [
        Op.create("/a", b"\xff", acl=["world:anyone:cdrw", "ip:::1:r"]),
        Op.create("/a/n-", None, ephemeral=True, sequence=True),
        Op.create("/b", container=True),
        Op.set("/b", "new", version=0),
        Op.check("/b", version=1),
        Op.create("/c"),
        Op.delete("/c", version=0),
    ]
    client.multi(pickle.loads(pickle.dumps(operations)))
    assert [client.get(path)[0] for path in ("/a", "/a/n-0000000000", "/b")] == [b"\xff", None, b"new"]
    assert client.get_acl("/a")[0] == ["world:anyone:cdrw", "ip:::1:r"]
    assert client.ephemerals() == ["/a/n-0000000000"] and client.exists("/c") is None
    for stale in (Op.set("/b", "", 7), Op.check("/b", 7), Op.delete("/b", 7)):
        with pytest.raises(library.BadVersionError):
            client.multi([copy.deepcopy(stale)])
    variants = [Op.create("/d", ttl=1.5), Op.create("/d", ttl=2), Op.create("/d", container=True), Op.create("/d")]
    pickled = [pickle.dumps(operation) for operation in variants]
    assert [pickle.dumps(pickle.loads(one)) for one in pickled] == pickled and len(set(pickled)) == len(variants)


def test_errors_can_be_pickled(client: Client) -> None:
    with pytest.raises(NoNodeError) as raised:
        client.get("/missing")
    clone = pickle.loads(pickle.dumps(raised.value))
    assert (type(clone), str(clone), clone.path, clone.code) == (NoNodeError, str(raised.value), "/missing", -101)


def test_handles_cannot_be_pickled(client: Client) -> None:
    for handle in (client, client.lock("/lock"), client.lock("/lock").acquire(), client.queue("/queue")):
        with pytest.raises(TypeError, match="cannot pickle"):
            pickle.dumps(handle)


def test_submodules_need_no_import() -> None:
    program = "import zooid; print(zooid.testing.Server.__name__, zooid.aio.Client.__name__, hasattr(zooid, 'x'))"
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert ended.stdout == "Server Client False\n", ended.stderr


def test_the_fixture_zooid_does_not_hide_the_module(zooid: Any) -> None:
    with zooid.Client(zooid.address) as client, pytest.raises(zooid.NoNodeError):
        client.get("/missing")
