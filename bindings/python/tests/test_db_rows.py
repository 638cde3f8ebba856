"""With `db`, the row decides whether a call is done. The marker in the lock store is only a hint."""

import contextlib
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy
from conftest import until
from databases import ASYNC_DRIVERS, EFFECT, KINDS, each, on, tenants
from databases import way as way
from test_db import Effect, refused
from test_db_joining import FRAMEWORKS, Failed, Shop

import leasehold

USUAL = ["driver-sqlite", "driver-postgres", "driver-mysql", "django-postgres", "django-mariadb", "session-mysql"]
USUAL += ["core-postgres", "async_session-postgres", *ASYNC_DRIVERS]
everywhere = on(*USUAL, full=[*each(*KINDS), "driver-postgres-psycopg2", "driver-postgres-pg8000"])


def restore_backup(server):
    for table in ["leasehold_done", "effects"]:
        server.sql(f"DELETE FROM {table}")


@everywhere
async def test_a_payment_that_a_restore_has_removed_is_booked_again(way):
    shop = Shop(way)
    assert [await shop.pay(), await shop.pay()] == [1, 1]
    restore_backup(way.server)
    assert [await shop.pay(), await shop.pay()] == [2, 2]
    assert (way.server.effects, shop.held) == (1, [])


@on("django-postgres", "session-mysql", "async_session-sqlite", full=each(*FRAMEWORKS))
async def test_a_joined_payment_that_a_restore_has_removed_is_booked_again(way):
    shop = Shop(way)
    await shop.pay()
    restore_backup(way.server)
    async with way.transaction():
        assert await shop.pay() == 2
    assert (await shop.pay(), way.server.effects) == (2, 1)


@on(*each("driver", "django", "session", "async_session", servers=["postgres"]))
async def test_tenants_with_one_key_book_and_forget_their_own_payments(way):
    shop = Shop(way)

    async def choose(tenant):
        await way.execute(f"SET search_path = {tenant}")
        await way.result(way.db.commit())

    async def pay(tenant):
        await choose(tenant)
        return await shop.pay()

    with tenants(way.server, "north", "south") as effects:
        assert [await pay(tenant) for tenant in ["north", "south", "north", "south"]] == [1, 2, 1, 2]
        await choose("north")
        assert await way.result(shop.client.idempotent("pay", db=way.db).forget())
        assert [await pay(tenant) for tenant in ["south", "north", "south", "north"]] == [2, 3, 2, 3]
        assert effects() == [2, 1]


@on("session-postgres")
async def test_a_repeat_reads_the_tenant_that_a_listener_of_the_session_chooses(way):
    shop = Shop(way)
    await shop.pay()

    @sqlalchemy.event.listens_for(way.db, "after_begin")
    def choose(session, transaction, connection):
        connection.exec_driver_sql("SET LOCAL search_path = north")

    with tenants(way.server, "north") as effects:
        assert ([await shop.pay(), await shop.pay()], effects()) == ([2, 2], [1])


@on("session-sqlite", "async_session-postgres")
async def test_a_repeat_leaves_the_session_as_it_was(way):
    shop = Shop(way)
    await shop.pay()
    session = getattr(way.db, "sync_session", way.db)
    session.expire_on_commit = False
    loaded = await way.result(way.db.get(Effect, 1))
    await way.result(way.db.commit())
    assert await shop.pay() == 1
    assert (sqlalchemy.inspect(loaded).expired, session.in_transaction()) == (False, False)
    assert way.engine.pool.checkedout() == 0


@on("driver-mysql")
async def test_a_repeat_does_not_end_an_open_transaction_of_mysql(way):
    shop = Shop(way)
    await shop.pay()
    await way.execute(EFFECT)
    with refused("commit or roll back first"):
        await shop.pay()
    way.db.commit()
    assert way.server.effects == 2


@everywhere
async def test_forget_needs_no_marker_and_allows_one_more_run(way):
    await Shop(way).pay()
    shop = Shop(way)
    key = shop.client.idempotent("pay", db=lambda: way.db)
    assert [await way.result(key.forget()), await way.result(key.forget())] == [True, False]
    assert ([await shop.pay(), await shop.pay()], way.server.effects) == ([1, 1], 2)


@on("driver-sqlite")
async def test_forget_without_a_connection_reaches_the_row_of_the_marker(way):
    shop = Shop(way)
    await shop.pay()
    assert shop.client.idempotent("pay", db=lambda connection: connection).forget()
    assert [await shop.pay(), await shop.pay()] == [2, 2]


@on("django-postgres", "session-postgres", "async_session-mysql")
async def test_a_joined_forget_counts_only_if_its_transaction_commits(way):
    shop = Shop(way)
    key = shop.client.idempotent("pay", db=way.db)
    await shop.pay()
    with pytest.raises(Failed):
        async with way.transaction():
            assert await way.result(key.forget())
            raise Failed
    assert await shop.pay() == 1
    await way.execute("SELECT 1")
    assert await way.result(key.forget())
    assert await shop.pay() == 2


@on(*ASYNC_DRIVERS, "driver-postgres", "django-mysql", "async_session-sqlite")
async def test_a_finished_call_is_replayed_while_the_store_is_down(way):
    await Shop(way).pay()
    shop = Shop(way)
    with contextlib.closing(socket.socket()) as unused:
        unused.bind(("127.0.0.1", 0))
        kind = leasehold.aio.Client if way.is_async else leasehold.Client
        shop.client = kind(f"redis://127.0.0.1:{unused.getsockname()[1]}", timeout="100ms")
        assert await shop.pay(wait=0) == 1
        with pytest.raises(leasehold.StoreError):
            await way.perform(shop.client.idempotent("other", wait=0, db=way.db), shop.book)
    assert (shop.runs, way.server.effects) == (0, 1)


@on("driver-postgres", "async_session-sqlite")
async def test_a_job_returns_if_the_store_dies_just_before_its_commit(way):
    shop = Shop(way)

    async def work(lease):
        shop.sim.cut_off()
        return await shop.book()

    has_returned = threading.Event()

    def pass_time():
        """Returns the simulated seconds from the commit until the job has returned."""
        with contextlib.closing(way.server.connect()) as db:
            until(lambda: has_returned.is_set() or db.execute("SELECT count(*) FROM effects").fetchone()[0])
        seconds = 0
        while not has_returned.wait(0.1):
            shop.sim.advance("200ms")
            seconds += 0.2
        return seconds

    with ThreadPoolExecutor() as pool:
        waited = pool.submit(pass_time)
        try:
            assert await shop.report(work) == leasehold.Ran(1)
        finally:
            has_returned.set()
    assert (way.server.effects, waited.result() < 25) == (1, True)


@on("driver-postgres", "async_session-postgres")
async def test_unrelated_keys_do_not_conflict_when_serializable(way):
    client = way.client("memory:")
    working = []

    async def caller(way, number):
        async def work(lease):
            await way.execute(EFFECT)
            working.append(number)
            await way.until(lambda: len(working) == 4)
            return number

        await way.execute("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        await way.result(way.db.commit())
        return await way.perform(client.idempotent(f"pay:{number}", db=way.db), work)

    assert (await way.together(4, caller), way.server.effects) == ([0, 1, 2, 3], 4)
