"""`db` on bare connections of asyncpg and async psycopg. The tests of the other drivers run on them too."""

import asyncio
import contextlib

import psycopg
import pytest
from conftest import output
from databases import ASYNC_DRIVERS, on
from databases import way as way
from test_db import refused
from test_db_joining import Failed, Shop

import leasehold

both = on(*ASYNC_DRIVERS)


async def perform(shop, kind, work):
    if kind != "lock":
        return await getattr(shop, kind)(work)
    async with shop.lock() as lease:
        return await work(lease)


@on("driver-postgres")
async def test_neither_sqlalchemy_nor_greenlet_is_needed(way, python):
    script = f"""
        assert "sqlalchemy" not in sys.modules and "greenlet" not in sys.modules
        sys.modules.update(sqlalchemy=None, greenlet=None)
        import asyncio, asyncpg, psycopg

        @leasehold.aio.Client(URL).idempotent(lambda order: f"pay:{{order}}", db=lambda db: db)
        async def pay(db, order):
            await db.execute("INSERT INTO effects VALUES (1)")
            return order

        async def main(database, **login):
            first = await asyncpg.connect(database=database, **login)
            second = await psycopg.AsyncConnection.connect(dbname=database, **login)
            print(await pay(first, 1), await pay(second, 1), await pay(second, 2), await pay(first, 2))

        asyncio.run(main(**{way.server.login!r}))
    """
    assert (output(python(script)), way.server.effects) == (["1", "1", "2", "2"], 2)


@both
async def test_a_transaction_of_the_driver_in_the_work_is_a_savepoint(way):
    shop = Shop(way)

    async def work(lease):
        async with way.db.transaction():
            await shop.book()
        with pytest.raises(Failed):
            async with way.db.transaction():
                await shop.report()
                raise Failed
        assert way.server.effects == 0

    await shop.pay(work)
    assert (way.server.effects, shop.held, shop.take_markers()) == (1, [], (True, False))


@both
async def test_an_open_transaction_is_refused_and_left_open(way):
    shop = Shop(way)
    async with way.db.transaction():
        await shop.book()
        with refused("commit or roll back first"):
            await shop.pay()
    assert (shop.runs, way.server.effects) == (1, 1)


@both
async def test_a_transaction_that_begins_during_the_wait_is_refused_and_left_open(way):
    shop = Shop(way)
    other = shop.sim.aio_client("b")
    lease = await other.lock("stock").acquire()
    task = asyncio.create_task(perform(shop, "lock", shop.book))
    await way.until(lambda: shop.sim.client().inspect("stock").waiters)
    async with way.db.transaction():
        await shop.book()
        await lease.release()
        with refused("commit or roll back first"):
            await task
    assert (shop.held, way.server.effects) == ([], 1)


@both
async def test_a_second_task_is_refused_and_the_owner_is_unharmed(way):
    shop = Shop(way)
    is_working = asyncio.Event()

    async def second():
        await is_working.wait()
        for kind in ["pay", "report", "lock"]:
            with refused("its own connection"):
                await perform(shop, kind, shop.book)

    async def work(lease):
        is_working.set()
        await task
        return await shop.book()

    task = asyncio.create_task(second())
    assert (await shop.pay(work), way.server.effects) == (1, 1)


@pytest.mark.parametrize("kind", ["pay", "report", "lock"])
@pytest.mark.parametrize("moment", ["work", "statement", "open"])
@both
async def test_a_cancellation_rolls_back_and_releases(way, kind, moment):
    shop = Shop(way)
    is_sleeping = asyncio.Event()

    async def work(lease):
        await shop.book()
        if moment == "statement":
            await way.execute("SELECT pg_advisory_xact_lock(76)")
        is_sleeping.set()
        await asyncio.Future()

    with contextlib.closing(way.server.connect()) as blocker:
        blocker.execute("LOCK leasehold_done, leasehold_fence" if moment == "open" else "SELECT pg_advisory_lock(76)")
        blocked = f"SELECT 1 FROM pg_stat_activity WHERE {blocker.info.backend_pid} = ANY(pg_blocking_pids(pid))"
        task = asyncio.create_task(perform(shop, kind, work))
        await way.until(lambda: is_sleeping.is_set() or way.server.sql(blocked))
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert (shop.held, way.server.effects) == ([], 0)
    if moment == "open":
        with refused("another connection"):
            await shop.pay()
    else:
        await perform(shop, kind, shop.book)
        assert way.server.effects == 1


@both
async def test_work_whose_coroutine_is_closed_cannot_be_committed(way):
    shop = Shop(way)
    sleep = asyncio.Future()

    async def work(lease):
        await shop.book()
        await sleep

    call = shop.pay(work)
    while (awaited := call.send(None)) is not sleep:
        await asyncio.sleep(0) if awaited is None else await asyncio.wait([awaited])
    call.close()
    with refused("another connection"):
        await shop.pay()
    await way.until(lambda: not shop.held)
    assert way.server.effects == 0


@both
async def test_a_connection_that_dies_in_the_work_fails_the_call(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        with contextlib.suppress(Exception):
            await way.execute("SELECT pg_terminate_backend(pg_backend_pid())")

    with pytest.raises(Exception, match="connection"):
        await shop.pay(work)
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 0, (False, False))


@pytest.mark.parametrize("autocommit", [False, True])
@on("async_psycopg-postgres")
async def test_psycopg_keeps_its_settings_and_refuses_a_commit_in_the_work(way, autocommit):
    shop = Shop(way)
    await way.db.set_autocommit(autocommit)
    await way.db.set_isolation_level(psycopg.IsolationLevel.SERIALIZABLE)
    way.db.row_factory = psycopg.rows.dict_row

    async def commit(lease):
        await shop.book()
        await way.db.commit()

    async def isolation(lease):
        cursor = await way.db.execute("SHOW transaction_isolation")
        return await cursor.fetchone()

    with pytest.raises(psycopg.ProgrammingError, match="commit"):
        await shop.pay(commit)
    assert await shop.pay(isolation) == await shop.pay() == {"transaction_isolation": "serializable"}
    assert (way.server.effects, way.db.autocommit, way.db.info.transaction_status.name) == (0, autocommit, "IDLE")


@on("asyncpg-postgres")
async def test_a_pool_a_released_connection_and_a_blocking_client_are_refused(way):
    shop = Shop(way)
    with refused("not its pool"):
        shop.client.idempotent("pay", db=way.pool)
    with refused("leasehold.aio"):
        leasehold.sweep(way.db)
    await way.pool.release(way.db)
    with refused("another connection"):
        await shop.pay()
