"""Hundreds of tasks that want the same lock all get their turn, and harm no other lease."""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

import pytest
from conftest import TIMEOUT
from stores import on_stores

from leasehold import aio

pytestmark = pytest.mark.full

TASKS = 300
SLOTS = 5

# The lock of each task, and how much of it the task takes. The whole lock is `TASKS`.
LOCKS: dict[str, Callable[[aio.Client, str, int], tuple[AbstractAsyncContextManager[object], int]]] = {
    "semaphore": lambda client, name, _: (client.semaphore(name, SLOTS), TASKS // SLOTS),
    "readers": lambda client, name, task: (
        (client.rwlock(name).read(), 1) if task % 100 else (client.rwlock(name).write(), TASKS)
    ),
    "fair": lambda client, name, _: (client.lock(name, fair=True), TASKS),
    "multi": lambda client, name, task: (client.lock_all(name, f"{name}:{task % 7}"), TASKS),
}


async def contend(store: str, name: str, kind: str) -> list[BaseException | None]:
    """Returns how each task ended."""
    taken = 0

    async def work(task: int) -> None:
        nonlocal taken
        lock, share = LOCKS[kind](client, name, task)
        async with lock:
            taken += share
            assert taken <= TASKS
            await asyncio.sleep(0.01)
            taken -= share

    async with await aio.connect(store) as client, client.lock(f"{name}:unrelated", ttl="6s"):
        return await asyncio.wait_for(asyncio.gather(*map(work, range(TASKS)), return_exceptions=True), 2 * TIMEOUT)


@on_stores(default_tier=["sqlite", "redis", "etcd", "postgres"])
@pytest.mark.full
def test_a_semaphore_serves_every_task(store: str, name: str) -> None:
    assert asyncio.run(contend(store, name, "semaphore")) == [None] * TASKS


@on_stores(default_tier=["redis"])
@pytest.mark.parametrize("kind", ["readers", "fair", "multi"])
@pytest.mark.full
def test_other_locks_serve_every_task(store: str, name: str, kind: str) -> None:
    assert asyncio.run(contend(store, name, kind)) == [None] * TASKS


@on_stores(default_tier=["etcd"])
def test_concurrent_readers_and_tries_are_not_taken_for_an_outage(store: str, name: str) -> None:
    async def main() -> None:
        async with await aio.connect(store) as client:
            readers = await asyncio.gather(*(client.rwlock(name, wait="20s").read().acquire() for _ in range(50)))
            tries = await asyncio.gather(*(client.semaphore(f"{name}:s", SLOTS).try_acquire() for _ in range(100)))
            granted = [lease for lease in tries if lease is not None]
            assert len(granted) == SLOTS
            await asyncio.gather(*(lease.release() for lease in readers + granted))

    asyncio.run(main())
