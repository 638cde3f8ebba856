"""The asyncio API."""

import asyncio
import contextlib
import functools
import gc
import random
import socket
import time
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, is_free, until
from stores import url_of

import leasehold


@pytest.fixture
def aio(url):
    return asyncio.run(leasehold.aio.connect(url))


def test_tasks_exclude_each_other(aio):
    lock, tokens = aio.lock("x"), []

    async def work():
        async with lock as lease:
            count = len(tokens)
            await asyncio.sleep(0)
            assert len(tokens) == count
            tokens.append(lease.token)

    async def main():
        await asyncio.gather(*(work() for _ in range(200)))

    asyncio.run(main())
    assert tokens == sorted(set(tokens))
    assert len(tokens) == 200


def test_every_kind_of_lock(aio):
    async def main():
        async with aio.rwlock("r").read(), aio.rwlock("r").read(), aio.rwlock("r").write().if_free() as writer:
            assert writer is None
        async with aio.semaphore("s", 1) as slot, aio.lock_all("a", "b") as both, aio.lock("f").fail_open():
            await slot.ensure("1s")
            assert (list(both.tokens), await aio.list()) == (["a", "b"], ["a", "b", "f", "s"])
            with pytest.raises(leasehold.TimedOut):
                await aio.semaphore("s", 1).acquire("10ms")
        with aio.scope() as scope:
            async with scope.lock("x") as outer, aio.scope().lock("x") as inner:
                assert outer.token == inner.token
        async with contextlib.aclosing(aiter(aio.election("leader"))) as terms:
            async for term in terms:
                assert await term.sleep("1ms")
                assert (await aio.inspect("leader")).holders[0].token == term.token
                break
        assert await aio.list() == []

    asyncio.run(main())


@pytest.mark.full
def test_renewal_continues_while_the_loop_is_blocked(aio, other):
    async def main():
        async with aio.lock("x", ttl="2s") as lease:
            time.sleep(6)
            assert other.inspect("x").holders[0].token == lease.check()

    asyncio.run(main())


@pytest.mark.full
def test_racing_cancellations_leave_nothing(aio, other):
    """Cancellations arrive before, with and after the grant. A leaked lease would be renewed forever."""
    rng, outcomes = random.Random(1), {True: 0, False: 0}

    async def hold(name):
        async with aio.lock(name):
            await asyncio.sleep(0)

    async def race(worker):
        delay = 0.001
        for round in range(200):
            name = f"lock:{(worker + round) % 40}"
            task = asyncio.create_task(aio.lock(name).acquire() if round % 2 else hold(name))
            await asyncio.sleep(rng.uniform(0, delay))
            task.cancel()
            await asyncio.wait([task])
            outcomes[task.cancelled()] += 1
            # Follows the time that an acquire takes, however slow the machine is.
            delay = min(delay * 1.2, 1) if task.cancelled() else delay / 2
            if not task.cancelled() and (lease := task.result()):
                await lease.release()

    async def main():
        await asyncio.gather(*map(race, range(50)))

    asyncio.run(main())
    assert sum(outcomes.values()) == 10_000
    assert min(outcomes.values()) > 100
    until(lambda: other.list() == [])


def test_one_client_serves_many_loops(aio):
    async def main():
        async with aio.lock("x") as lease:
            await asyncio.sleep(0)
            return lease.token

    with ThreadPoolExecutor(2) as pool:
        assert len(set(pool.map(lambda _: asyncio.run(main()), range(40)))) == 40


def test_a_wait_in_a_closed_loop_leaves_the_queue(aio, other):
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)

    async def queued():
        while not other.inspect("x").waiters:
            await asyncio.sleep(0.005)

    with other.lock("x"):
        abandoned = loop.create_task(aio.lock("x").acquire())
        loop.run_until_complete(queued())
        loop.close()
    asyncio.run(asyncio.run(aio.lock("x").acquire(TIMEOUT)).release())
    assert not abandoned.done()
    until(lambda: is_free(other, "x"))


def test_a_loop_without_add_reader_is_woken_without_a_task_and_dropped_when_closed():
    """The default loop of Windows is such a loop."""

    class Loop(asyncio.SelectorEventLoop):
        def add_reader(self, *_):
            raise NotImplementedError

    async def main():
        for _ in range(3):
            woken.clear()
            writer.send(b"x")
            await woken.wait()
        return len(asyncio.all_tasks())

    loop, woken, (reader, writer) = Loop(), asyncio.Event(), socket.socketpair()
    with reader, writer, contextlib.closing(loop):
        writer.send(b"x")
        callback = functools.partial(woken.set)
        leasehold._sys.add_reader(loop, reader.fileno(), callback)
        callback = weakref.ref(callback)
        assert loop.run_until_complete(main()) == 1
    gc.collect()
    assert callback() is None


def test_a_loss_can_cancel_the_block(leasehold_sim):
    async def main():
        lock = leasehold_sim.aio_client().lock("x", on_lost="cancel")
        async with lock as lease:
            await lease.release()
            await asyncio.sleep(0.01)
        with pytest.raises(leasehold.LeaseLost):
            async with lock as lease:
                leasehold_sim.break_lease(lease)
                leasehold_sim.advance("30s")
                await asyncio.sleep(TIMEOUT)
                pytest.fail("the block went on")
        assert await lease.lost.wait()
        await asyncio.sleep(0)

    asyncio.run(main())
    with pytest.raises(ValueError, match="on_lost"):
        leasehold_sim.aio_client().lock("x", on_lost="stop")


def test_a_dead_waiter_does_not_skip_a_job(python, name):
    async def job():
        return "ran"

    async def main():
        async with await leasehold.aio.connect(store) as client:
            return await client.job(name)(job)()

    store = url_of("redis")
    with leasehold.connect(store) as other, other.lock(name):
        waiter = python(f"leasehold.connect(URL).lock({name!r}, fair=True).acquire()", store)
        until(lambda: other.inspect(name).waiters)
        waiter.kill()
        waiter.wait()
    assert asyncio.run(main()) == leasehold.Ran("ran")
