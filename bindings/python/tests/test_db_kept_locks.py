"""A lock inside work with `db` lasts until the commit."""

import asyncio
import contextlib
import contextvars
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from databases import ASYNC_DRIVERS, KINDS, each, on
from databases import way as way
from test_db import refused
from test_db_joining import Failed, Shop

import leasehold

both = on("driver-sqlite", "async_session-sqlite")


def holders(shop):
    return shop.sim.client("b").list()


@pytest.mark.parametrize("has_db", [False, True])
@on(*ASYNC_DRIVERS, "driver-postgres", "django-mysql", "async_session-postgres", full=each(*KINDS))
async def test_calls_that_lock_one_account_lose_no_debit(way, has_db):
    client = way.client("memory:")

    async def caller(way, number):
        if way.server.dialect == "mysql" and not has_db:
            await way.execute("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
            await way.result(way.db.commit())

        async def work(lease):
            async with way.enter(client.lock("account", db=way.db if has_db else None)):
                debits = await way.execute("SELECT count(*) FROM effects")
                await way.execute(f"INSERT INTO effects VALUES ({debits})")
            await way.sleep(0.02)

        return await way.perform(client.idempotent(f"pay:{number}", db=way.db), work)

    assert await way.together(5, caller) == [None] * 5
    assert sorted(way.server.sql("SELECT id FROM effects")) == [(number,) for number in range(5)]


@pytest.mark.parametrize("fails", [False, True])
@both
async def test_exclusive_locks_are_kept_and_the_others_are_not(way, fails, caplog):
    shop = Shop(way)
    client = shop.client
    locks = [client.lock("a"), client.lock("b").if_free(), client.lock("c").fail_open(), client.lock_all("d", "e")]
    locks += [client.rwlock("f").write(), client.scope().lock("g"), client.rwlock("x").read(), client.semaphore("y", 2)]

    async def work(lease):
        for lock in locks:
            with contextlib.suppress(Failed):
                async with way.enter(lock):
                    raise Failed
        await way.result((await way.result(client.lock("z").acquire())).release())
        async with way.enter(client.lock("released")) as released:
            await way.result(released.release())
        assert holders(shop) == [*"abcdefg", "pay", "released", "z"]
        await (shop.fail() if fails else shop.book())

    with pytest.raises(Failed) if fails else contextlib.nullcontext():
        await shop.pay(work)
    assert (holders(shop), way.server.effects) == ([], 0 if fails else 1)
    assert not caplog.records


@on("django-postgres", "session-sqlite", "async_session-postgres")
async def test_a_lock_in_joined_work_lasts_until_the_callers_commit(way):
    shop = Shop(way)

    async def work(lease):
        async with way.enter(shop.client.lock("stock")) as inner:
            return inner.token

    async with way.transaction():
        token = await shop.pay(work)
        assert shop.held == ["pay", "stock"]
        assert await work(None) == token
        assert shop.held == ["pay", "stock"]
    assert shop.held == []


@pytest.mark.parametrize("is_joined", [False, True])
@on("django-sqlite", "async_session-postgres")
async def test_the_loss_of_a_kept_lock_rolls_back(way, is_joined):
    shop = Shop(way)
    leases = []

    def lose():
        shop.sim.break_lease(leases[0])
        shop.sim.advance("30s")

    async def work(lease):
        async with shop.lock("nested", "work"), way.enter(shop.client.lock("stock")) as inner:
            leases.append(inner)
            await shop.book()
        if not is_joined:
            lose()

    with pytest.raises(leasehold.LeaseLost):
        async with way.transaction() if is_joined else contextlib.nullcontext():
            await shop.pay(work)
            lose()
    assert (holders(shop), way.server.effects, shop.take_markers()) == ([], 0, (False, False))


@both
async def test_the_loss_of_a_joined_lock_after_its_block_rolls_back(way):
    shop = Shop(way)

    async def work(lease):
        async with shop.lock("nested", "work") as joined:
            await shop.book()
        shop.sim.break_lease(joined)
        shop.sim.advance("30s")

    with pytest.raises(leasehold.LeaseLost):
        await shop.pay(work)
    assert (holders(shop), way.server.effects, shop.take_markers()) == ([], 0, (False, False))


@both
async def test_a_loss_inside_the_block_is_raised_there_and_cannot_be_ignored(way):
    shop = Shop(way)

    async def work(lease):
        with pytest.raises(leasehold.LeaseLost):
            async with way.enter(shop.client.lock("stock")) as inner:
                shop.sim.break_lease(inner)
                shop.sim.advance("30s")
        await shop.book()

    with pytest.raises(leasehold.LeaseLost):
        await shop.pay(work)
    assert (shop.runs, way.server.effects) == (1, 0)


@both
async def test_a_transaction_takes_its_kept_locks_again_in_any_form(way):
    shop = Shop(way)
    client = shop.client

    async def work(lease):
        async with way.enter(client.lock_all("a", "b")) as first:
            pass
        async with way.enter(client.lock_all("b", "c")) as second, way.enter(client.lock("a").if_free()) as alone:
            assert (second.tokens["b"], alone.token) == (first.tokens["b"], first.tokens["a"])
            async with way.enter(client.lock("a").if_free()) as nested:
                assert nested is None
        async with way.enter(client.rwlock("c").read()) as shared, way.enter(client.rwlock("c").read()):
            assert shared.check() == second.tokens["c"]
        for scope in [client.scope(), client.scope()]:
            async with way.enter(scope.lock("a")), way.enter(scope.lock("a")):
                pass
        async with way.enter(client.lock("a", db=way.db)) as fenced:
            assert fenced.token == alone.token
        async with way.enter(client.lock("a")):
            pass
        acquired = await way.result(client.lock("a").acquire())
        assert acquired.token == alone.token
        await way.result(acquired.release())
        assert holders(shop) == ["a", "b", "c", "pay"]

    await shop.pay(work)
    assert holders(shop) == []


@on("async_session-sqlite")
async def test_tasks_side_by_side_in_one_transaction_exclude_each_other(way):
    shop = Shop(way)
    shop.client = way.client("memory:")
    steps = []

    async def block(**options):
        async with shop.client.lock("stock", db=way.db, **options):
            steps.append("in")
            await asyncio.sleep(0.01)
            steps.append("out")

    async def work(lease):
        await asyncio.gather(block(), block(), block())
        async with shop.client.lock("stock"):
            for wait, error in [(0, leasehold.Busy), ("10ms", leasehold.TimedOut)]:
                with pytest.raises(error):
                    await asyncio.create_task(block(wait=wait))
            cancelled = asyncio.create_task(block())
            await asyncio.sleep(0)
            cancelled.cancel()

    await shop.pay(work)
    assert (steps, await shop.client.list()) == (["in", "out"] * 3, [])


@on("driver-postgres")
async def test_threads_that_inherit_the_context_exclude_each_other_and_keep_the_lock(way):
    shop = Shop(way)
    steps = []

    def block():
        with shop.client.lock("stock", db=way.db):
            steps.append("in")
            os.sched_yield()
            steps.append("out")

    async def work(lease):
        with ThreadPoolExecutor(4) as pool:
            for future in [pool.submit(contextvars.copy_context().run, block) for _ in range(20)]:
                future.result()
        assert shop.held == ["pay", "stock"]

    await shop.pay(work)
    assert (steps, shop.held) == (["in", "out"] * 20, [])


@on("async_session-sqlite")
async def test_a_task_that_is_given_the_scope_shares_its_lock(way):
    shop = Shop(way)
    scope = shop.client.scope()

    async def block():
        async with scope.lock("stock", wait=0) as lease:
            return lease.token

    async def work(lease):
        async with scope.lock("stock") as first:
            assert await asyncio.gather(block(), block()) == [first.token] * 2
        assert shop.held == ["pay", "stock"]

    await shop.pay(work)
    assert shop.held == []


@on("async_session-sqlite")
async def test_a_task_that_outlives_the_work_holds_its_lock_for_its_own_block(way):
    shop = Shop(way)
    is_inside = asyncio.Event()
    may_leave = asyncio.Event()
    tasks = []

    async def background():
        async with shop.client.lock("stock") as lease:
            is_inside.set()
            await may_leave.wait()
            lease.check()
        async with shop.client.lock("stock"):
            pass
        return shop.held

    async def work(lease):
        tasks.append(asyncio.create_task(background()))
        await is_inside.wait()

    await shop.pay(work)
    assert shop.held == ["stock"]
    may_leave.set()
    assert await tasks[0] == []


@on("async_session-sqlite")
async def test_work_whose_coroutine_is_closed_releases_its_kept_locks(way):
    shop = Shop(way)

    async def work(lease):
        async with shop.client.lock("stock"):
            pass
        raise GeneratorExit

    with pytest.raises(GeneratorExit):
        await shop.pay(work)
    await way.until(lambda: shop.sim.advance("1ms") or not shop.held)
    with refused("remove the commit"):
        await way.db.commit()
    await way.db.invalidate()


@on("async_session-postgres")
async def test_nested_calls_with_their_own_sessions_wait_for_each_others_commit(way):
    shop = Shop(way)
    client = shop.client = way.client("memory:")

    async def charge(way, number):
        async def debit(lease):
            async with client.lock("account"):
                debits = await way.execute("SELECT count(*) FROM effects")
                await way.execute(f"INSERT INTO effects VALUES ({debits})")
            await way.sleep(0.02)

        await way.perform(client.idempotent(f"charge:{number}", db=way.db), debit)

    async def work(lease):
        assert await way.together(3, charge) == [None] * 3
        raise Failed

    with pytest.raises(Failed):
        await shop.report(work)
    assert (sorted(way.server.sql("SELECT id FROM effects")), await client.list()) == ([(0,), (1,), (2,)], [])


@on("driver-sqlite")
async def test_a_lock_inside_the_work_waits_only_two_ttls(way, client, other):
    def work():
        with client.lock("second", ttl="1s"):
            pass

    with other.lock("second"), pytest.raises(leasehold.TimedOut):
        client.idempotent("pay", db=way.db).run(work)
    assert client.list() == []


@pytest.mark.parametrize("method", ["__enter__", "acquire"])
@on("driver-sqlite")
async def test_that_limit_also_applies_inside_the_block_of_the_kept_lock(way, client, other, method):
    def work():
        with client.lock("first"):
            getattr(client.lock("second", ttl="1s"), method)()

    with other.lock("second"), pytest.raises(leasehold.TimedOut):
        client.idempotent("pay", db=way.db).run(work)
    assert client.list() == []


@on("async_session-sqlite")
async def test_a_timeout_after_taking_turns_reports_the_whole_wait(way):
    shop = Shop(way)
    shop.client = way.client("memory:")

    async def block():
        async with shop.client.lock("stock", db=way.db, wait="1s"):
            pass

    async def work(lease):
        async with shop.client.lock("stock"):
            with pytest.raises(leasehold.TimedOut) as raised:
                await asyncio.create_task(block())
        assert re.search(r"after \d+\.\ds", str(raised.value))

    await shop.pay(work)


@on("driver-sqlite")
async def test_a_scope_enters_its_kept_lock_inside_a_block_that_has_borrowed_it(way, client):
    scope = client.scope()

    def work():
        with scope.lock("stock") as first:
            pass
        with client.lock("stock"), scope.lock("stock", wait=0) as again:
            assert again.token == first.token

    client.idempotent("pay", db=way.db).run(work)
    assert client.list() == []


@pytest.mark.parametrize("wait", [None, 0])
@pytest.mark.parametrize("is_scoped", [False, True])
@on("driver-postgres")
async def test_the_same_lock_on_a_second_connection_is_refused_instead_of_waiting_for_itself(
    way, client, is_scoped, wait
):
    locks = client.scope() if is_scoped else client
    with contextlib.closing(way.server.connect()) as second, locks.lock("stock", db=way.db) as lease:
        with refused("the same db"), locks.lock("stock", db=second, wait=wait):
            pass
        lease.check()
    assert client.list() == []


@on("driver-postgres")
async def test_a_second_connection_is_also_refused_after_a_child_thread_has_joined_the_lock(way, client):
    def join():
        with client.lock("stock", db=way.db):
            pass

    with contextlib.closing(way.server.connect()) as second, client.lock("stock", db=way.db):
        with ThreadPoolExecutor() as pool:
            pool.submit(contextvars.copy_context().run, join).result()
        with refused("the same db"), client.lock("stock", db=second, wait="5s"):
            pass


@on("driver-sqlite")
async def test_a_forked_child_of_the_work_releases_its_own_locks(way, client):
    def work():
        if (child := os.fork()) == 0:
            status = 1
            try:
                with client.lock("stock"):
                    pass
                status = len(client.inspect("stock").holders)
            finally:
                os._exit(status)
        return os.waitpid(child, 0)[1]

    assert client.idempotent("pay", db=way.db).run(work) == 0
