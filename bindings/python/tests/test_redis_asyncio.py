"""The behaviour of `leasehold.redis.asyncio.CompatLock`."""

import asyncio

import pytest
import redis_servers
from conftest import TIMEOUT, until
from redis.exceptions import LockError, LockNotOwnedError
from redis_servers import HOST

import leasehold.redis
from leasehold.redis.asyncio import CompatLock, Redis

HOUR = 3600

r, server = redis_servers.r, redis_servers.server


@pytest.fixture
def run(server, r):
    async def with_client(main):
        async with Redis(host=HOST, port=server.port, socket_timeout=TIMEOUT) as client:
            await asyncio.wait_for(main(client), TIMEOUT)

    return lambda main: asyncio.run(with_client(main))


def test_it_has_the_meaning_of_the_blocking_class(run, r):
    async def main(client):
        async with client.lock("job", timeout=HOUR) as lock:
            assert type(lock) is CompatLock and await lock.owned() and await lock.locked() and lock.fencing_token
            assert await lock.extend(HOUR) and round(r.ttl("job") / HOUR) == 2
            assert await lock.reacquire() and round(r.ttl("job") / HOUR) == 1
            assert not r.lock("job").acquire(blocking=False)
            with pytest.raises(LockError, match="not free"):
                async with client.lock("job", blocking_timeout=0.01):
                    pass
        assert not await lock.locked() and lock.local.token is None
        for other in [r.lock("job"), leasehold.redis.CompatLock(r, "job", HOUR)]:
            assert other.acquire(token="task-7") and not await lock.acquire(blocking=False)
            await lock.do_release("task-7")
            assert not other.locked()

    run(main)


def test_tasks_that_share_an_object_exclude_each_other(run):
    async def main(client):
        lock = client.lock("job", timeout=HOUR)

        async def increment():
            async with lock:
                await client.set("count", int(await client.get("count") or 0) + 1)

        await asyncio.gather(*(increment() for _ in range(40)))
        assert await client.get("count") == b"40"

    run(main)


def test_a_block_that_lost_the_lock_does_not_release_the_next(run):
    async def main(client):
        lock, entered, done = client.lock("job", timeout=HOUR), asyncio.Event(), asyncio.Event()

        async def second():
            async with lock:
                entered.set()
                await done.wait()
                assert await lock.owned()

        with pytest.raises(LockNotOwnedError):
            async with lock:
                await client.delete("job")
                task = asyncio.create_task(second())
                await entered.wait()
        done.set()
        await task

    run(main)


@pytest.mark.parametrize("timeout", [None, HOUR, 100 * HOUR])
def test_a_cancellation_at_any_point_leaves_the_lock_free(run, r, timeout):
    async def main(client):
        async def use():
            async with client.lock("job", timeout=timeout):
                await asyncio.sleep(0)

        for delay in range(40):
            task = asyncio.create_task(use())
            await asyncio.sleep(delay * delay / 200_000)
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.exception() is None
        await use()

    run(main)
    until(lambda: not r.exists("job"))


def test_a_cancelled_release_can_be_repeated(run):
    async def main(client):
        lock = client.lock("job", timeout=HOUR)
        assert await lock.acquire()
        task = asyncio.create_task(lock.release())
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        if lock.local.token is not None:
            await lock.release()
        assert not await lock.locked() and lock.local.token is None

    run(main)
