"""Locks, leases and leaderships."""

from __future__ import annotations

import asyncio
import threading

import pytest

from zooid import Client, HoldLostError, LockTimeout, NoNodeError, Op, aio
from zooid.testing import Server


def test_only_one_holds_a_lock(client: Client, zooid: Server) -> None:
    held: list[int] = []
    most = 0

    def work() -> None:
        nonlocal most
        with Client(zooid.address) as own:
            for _ in range(5):
                with own.lock("/lock") as hold:
                    held.append(hold.fence)
                    most = max(most, len(held) - len(done))
                    done.append(hold.fence)

    done: list[int] = []
    threads = [threading.Thread(target=work) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert most == 1
    assert len(done) == 20 and done == sorted(set(done))


def test_holders_and_waiters(client: Client, zooid: Server) -> None:
    with client.elect("/leader", "one") as hold, Client(zooid.address) as other:
        election = other.elect("/leader", "two", timeout=0.1)
        with pytest.raises(LockTimeout), election:
            pass
        (leader,) = election.waiting()
        assert (leader.data, leader.session_id, leader.path) == (b"one", client.session_id, hold.path)
        assert hold.lost is None and hold.safe_for > 0
    assert hold.lost == "it was released"


def test_kinds_of_locks(client: Client, zooid: Server) -> None:
    with Client(zooid.address) as other:
        with client.read_lock("/rw"), other.read_lock("/rw", timeout=60):
            assert other.write_lock("/rw").acquire(0) is None
        with client.write_lock("/rw"):
            assert other.read_lock("/rw").acquire(0) is None
        with client.semaphore("/s", 2), other.semaphore("/s", 2, timeout=60):
            assert client.semaphore("/s", 2).acquire(0) is None


def test_each_thread_gives_back_its_own(client: Client) -> None:
    leases = client.semaphore("/s", 2)
    inside, left = threading.Event(), threading.Event()
    lost: list[str | None] = []

    def work() -> None:
        with leases as hold:
            inside.set()
            left.wait(60)
            lost.append(hold.lost)

    other = threading.Thread(target=work)
    with leases:
        other.start()
        assert inside.wait(60)
    left.set()
    other.join(60)
    assert lost == [None]


def test_one_task_may_end_what_another_began(zooid: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid.address) as client:
            lock = client.lock("/lock")
            hold = await asyncio.create_task(lock.__aenter__())
            await asyncio.create_task(lock.__aexit__(None, None, None))
            assert hold.lost == "it was released"

    asyncio.run(main())


def test_a_write_is_refused_when_the_lock_is_gone(zooid: Server) -> None:
    client = zooid.client(session_timeout=4)
    client.create("/a")
    with pytest.raises(HoldLostError, match="its node was deleted"), client.lock("/lock") as hold:
        client.multi([hold.check(), Op.set("/a", "1")])
        client.delete(hold.path)
        with pytest.raises(NoNodeError):
            client.multi([hold.check(), Op.set("/a", "2")])
        assert hold.wait_lost() == "its node was deleted"
    assert client.get("/a")[0] == b"1"


def test_a_task_is_cancelled_when_it_loses_its_lock(zooid: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid.address, session_timeout=4) as client:
            with pytest.raises(HoldLostError, match="its node was deleted"):
                async with client.lock("/lock") as hold:
                    await client.delete(hold.path)
                    await asyncio.sleep(3600)
            async with client.lock("/lock"):
                pass
            assert await client.children("/lock") == []

    asyncio.run(main())


def test_waiting_for_the_loss_of_a_lock_does_not_keep_it_alive(zooid: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid.address) as client:
            for _ in range(20):
                hold = await client.write_lock("/lock").acquire()
                assert hold is not None
                waits = [hold.wait_lost() for _ in range(20)]
                await hold.step_down()
                await hold.release()
                assert set(await asyncio.gather(*waits)) == {"it was released"}

    asyncio.run(main())


def test_a_cancelled_wait_leaves_no_node(zooid: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid.address) as client, aio.Client(zooid.address) as other:
            async with client.lock("/lock"):
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(other.lock("/lock").acquire(), 0.1)
            async with client.lock("/lock"):
                pass
            async for names in client.follow_children("/lock"):
                if not names:
                    break

    asyncio.run(main())


def test_a_number_that_all_count_on(client: Client, zooid: Server) -> None:
    numbers = [client.counter("/n"), zooid.client().counter("/n")]
    assert [number.add() for number in numbers] == [1, 2]
    numbers[0].set(40)
    assert (numbers[1].add(2), numbers[0].get()) == (42, 42)


def test_an_item_goes_when_the_work_is_done(client: Client) -> None:
    queue = client.queue("/q")
    assert queue.take(0) is None
    queue.put("now")
    with queue.take(0) as item:
        assert item.data == b"now"
    queue.put("one")
    queue.put("two")
    with pytest.raises(ZeroDivisionError), queue.take() as item:
        raise ZeroDivisionError
    with queue.take() as item:
        assert item.data == b"one"
    assert (queue.size(), queue.take().data) == (1, b"two")
    urgent = client.queue("/urgent", "priority")
    urgent.put("later", priority=5)
    urgent.put("now", priority=1)
    with urgent.take() as item:
        assert item.data == b"now"
    with pytest.raises(ValueError, match="not both"):
        urgent.put("x", priority=1, delay=60)


@pytest.mark.parametrize("delay", [float("inf"), 1e18])
def test_a_delay_has_an_end(client: Client, delay: float) -> None:
    with pytest.raises(ValueError, match="is too long"):
        client.queue("/q", "delay").put("x", delay=delay)


def test_programs_wait_for_each_other(client: Client, zooid: Server) -> None:
    gate = client.barrier("/gate")
    gate.close()
    assert not gate.wait(0) and not gate.wait(0.01)
    gate.open()
    assert gate.wait(0) and gate.wait()

    def work() -> None:
        with Client(zooid.address) as own, own.double_barrier("/round", 2):
            own.counter("/met").add()

    other = threading.Thread(target=work)
    other.start()
    with client.double_barrier("/round", 2):
        client.counter("/met").add()
    other.join(60)
    assert client.counter("/met").get() == 2


def test_members_of_a_group(client: Client, zooid: Server) -> None:
    with client.join("/workers", "one", "10.0.0.1"):
        assert client.members("/workers") == {"one": b"10.0.0.1"}
    assert client.members("/workers") == {}


def test_the_same_in_a_loop(zooid: Server) -> None:
    async def main() -> None:
        async with aio.Client(zooid.address) as client:
            assert await client.counter("/n").add() == 1
            queue = client.queue("/q")
            await queue.put("x")
            async with await queue.take() as item:
                assert item.data == b"x"
            async with await client.join("/workers", "one"):
                assert await client.members("/workers") == {"one": b""}

    asyncio.run(main())


def test_locks_and_elections_have_both_names_by_default(client: Client) -> None:
    for path, recipe, curator in ("/both/lock", client.lock, "-lock-"), ("/both/leader", client.elect, "-latch-"):
        with recipe(path):
            names = client.children(path)
            assert len(names) == 2 and curator in names[0] and "__lock__" in names[1]
        assert client.children(path) == []
