"""Blocks of one lock object or scope that frameworks enter and leave on other threads, tasks and contexts."""

import asyncio
import contextlib
import contextvars
import itertools
import queue
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated

import fastapi
import pytest
from conftest import TIMEOUT, call_asgi, is_free

import leasehold


class Wrapper:
    """A user's context manager that delegates to a lock."""

    def __init__(self, lock):
        self.lock = lock

    def __enter__(self):
        return self.lock.__enter__()

    def __exit__(self, *error):
        return self.lock.__exit__(*error)


def in_generator(lock):
    def block():
        with lock as lease:
            yield lease

    generator = block()
    return next(generator), generator.close


def in_stack(lock):
    stack = contextlib.ExitStack()
    return stack.enter_context(lock), stack.close


def in_moved_stack(lock):
    with contextlib.ExitStack() as stack:
        return stack.enter_context(lock), stack.pop_all().close


def pushed(lock):
    stack = contextlib.ExitStack()
    lease = lock.__enter__()
    stack.push(lock)
    return lease, stack.close


def in_test_case(lock):
    case = unittest.TestCase()
    return case.enterContext(lock), case.doCleanups


def by_hand(lock):
    return lock.__enter__(), lambda: lock.__exit__(None, None, None)


def tokens(client, name):
    return {holder.token for holder in client.inspect(name).holders}


HAS_ENTER_CONTEXT = hasattr(unittest.TestCase, "enterContext")


@pytest.mark.parametrize(
    ("wrap", "enter"),
    [
        *itertools.product([lambda lock: lock, Wrapper], [in_generator, in_stack, in_moved_stack]),
        *itertools.product([lambda lock: lock], [pushed, in_test_case] if HAS_ENTER_CONTEXT else [pushed]),
    ],
)
@pytest.mark.parametrize("on_thread", [False, True])
def test_each_block_releases_its_own_permit(client, wrap, enter, on_thread):
    slots = wrap(client.semaphore("s", 3))
    with ThreadPoolExecutor(1) as pool:
        for order in itertools.permutations(range(3)):
            blocks = dict(enumerate(enter(slots) for _ in range(3)))
            for index in order:
                _, leave = blocks.pop(index)
                pool.submit(leave).result() if on_thread else leave()
                assert tokens(client, "s") == {lease.check() for lease, _ in blocks.values()}


@pytest.mark.parametrize("holder_enters", [in_generator, in_stack, in_moved_stack, by_hand])
@pytest.mark.parametrize("rejected_enters", [in_generator, in_stack, in_moved_stack, by_hand])
def test_a_rejected_block_does_not_release_the_holder(client, holder_enters, rejected_enters):
    gate = client.lock("x").if_free()
    with ThreadPoolExecutor(1) as pool:
        lease, leave = holder_enters(gate)
        nothing, leave_rejected = pool.submit(rejected_enters, gate).result()
    assert nothing is None
    leave_rejected()
    assert tokens(client, "x") == {lease.check()}
    leave()
    assert is_free(client, "x")


def test_blocks_that_one_function_pushes_on_several_stacks(client):
    slots = client.semaphore("s", 3)
    for order in itertools.permutations(range(3)):
        blocks = {}
        for index in range(3):
            blocks[index] = (slots.__enter__(), stack := contextlib.ExitStack())
            stack.push(slots)
        for index in order:
            blocks.pop(index)[1].close()
            assert tokens(client, "s") == {lease.check() for lease, _ in blocks.values()}


def test_async_blocks_that_are_moved_pushed_or_entered_by_a_test(url, client):
    slots = leasehold.aio.Client(url).semaphore("s", 4)

    class Case(unittest.IsolatedAsyncioTestCase):
        async def runTest(self):
            if HAS_ENTER_CONTEXT:
                await self.enterAsyncContext(slots)
            before = tokens(client, "s")
            async with contextlib.AsyncExitStack() as stack:
                await stack.enter_async_context(slots)
                moved = stack.pop_all()
                lease = await slots.__aenter__()
                stack.push_async_exit(slots)
                await moved.aclose()
                assert tokens(client, "s") == {*before, lease.check()}
            assert tokens(client, "s") == before

    async def main():
        async with slots as kept:
            result = await asyncio.to_thread(Case().run)
            assert result.wasSuccessful(), result.errors + result.failures
            assert tokens(client, "s") == {kept.check()}

    asyncio.run(main())


def test_the_loop_of_a_worker_thread_is_not_taken_for_a_block(client, caplog):
    slots, calls, results = client.semaphore("s", 2), queue.Queue(), queue.Queue()

    def work():
        for method, count in iter(calls.get, None):
            results.put(method(*[None] * count))

    def call(method, count):
        calls.put((method, count))
        return results.get(timeout=TIMEOUT)

    threading.Thread(target=work, daemon=True).start()
    for _ in range(20):
        leases = [call(slots.__enter__, 0), call(slots.__enter__, 0)]
        call(slots.__exit__, 3)
        assert [lease.state for lease in leases] == ["held", "held"]
        call(slots.__exit__, 3)
        assert is_free(client, "s")
    calls.put(None)
    assert caplog.text.count("matches no `__enter__`") == 1


def test_an_unmatched_exit_does_not_wait_for_later_blocks(client):
    slots = client.semaphore("s", 3)
    (_, leave_first), (_, leave_unmatched) = in_stack(slots), by_hand(slots)
    leave_unmatched()
    with slots as later:
        leave_first()
        assert tokens(client, "s") == {later.check()}


def test_an_unmatched_exit_reports_a_loss(leasehold_sim):
    slots = leasehold_sim.client().semaphore("s", 2, ttl="30s")
    (lost, leave), (kept, _) = by_hand(slots), by_hand(slots)
    leasehold_sim.break_lease(lost)
    leasehold_sim.advance("31s")
    with pytest.raises(leasehold.LeaseLost):
        leave()
    kept.release()


def test_async_blocks_that_other_tasks_leave(url, client):
    async def main():
        slots = (await leasehold.aio.connect(url)).semaphore("s", 3)

        async def block():
            async with slots as lease:
                yield lease

        for order in itertools.permutations(range(3)):
            generator, stacks = block(), [contextlib.AsyncExitStack() for _ in range(2)]
            blocks = {index: (await stack.enter_async_context(slots), stack) for index, stack in enumerate(stacks)}
            blocks[2] = (await anext(generator), generator)
            for index in order:
                await asyncio.ensure_future(blocks.pop(index)[1].aclose())
                assert tokens(client, "s") == {lease.check() for lease, _ in blocks.values()}

    asyncio.run(main())


@pytest.mark.parametrize("is_async", [False, True])
def test_rejected_fastapi_requests_leave_the_holder_alone(url, client, is_async):
    async def main():
        gate = (await leasehold.aio.connect(url) if is_async else client).lock("x").if_free()
        app, entered, finish = fastapi.FastAPI(), asyncio.Event(), asyncio.Event()

        def blocking():
            with gate as lease:
                yield lease

        async def awaiting():
            async with gate as lease:
                yield lease

        @app.post("/")
        async def work(lease: Annotated[object, fastapi.Depends(awaiting if is_async else blocking)]):
            if lease is None:
                raise fastapi.HTTPException(409)
            if not entered.is_set():
                entered.set()
                await finish.wait()
            return lease.state

        holder = asyncio.create_task(call_asgi(app, "/"))
        await entered.wait()
        for _ in range(3):
            assert {status for status, _ in await asyncio.gather(*(call_asgi(app, "/") for _ in range(4)))} == {409}
        finish.set()
        assert await holder == (200, "held")

    asyncio.run(main())
    assert is_free(client, "x")


def test_tasks_that_outlive_a_scope_exclude_each_other(url):
    async def main():
        client = await leasehold.aio.connect(url)

        async def try_lock():
            with client.scope() as scope:
                return await scope.lock("account").try_acquire()

        with client.scope() as outer:
            tasks = [asyncio.create_task(try_lock()) for _ in range(3)]
        with outer:  # A new block does not revive the old one.
            [lease] = filter(None, await asyncio.gather(*tasks))
        await lease.release()

    asyncio.run(main())


@pytest.mark.parametrize("enter", [in_generator, in_stack, by_hand])
def test_a_scope_that_is_left_in_another_context_ends_in_its_own(client, enter):
    context = contextvars.Context()
    scope, leave = context.run(enter, client.scope())
    assert context.run(client.scope) is scope
    leave()
    assert context.run(client.scope) is not scope


def test_a_scope_stays_current_in_the_block_that_is_still_open(client):
    scope, first, second = client.scope(), contextvars.Context(), contextvars.Context()
    (_, leave_first), (_, leave_second) = first.run(in_generator, scope), second.run(in_generator, scope)
    leave_first()
    assert first.run(client.scope) is not scope
    assert second.run(client.scope) is scope
    leave_second()
