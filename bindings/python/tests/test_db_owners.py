"""A connection has one user at a time, and work that writes with another connection is noticed."""

import asyncio
import contextlib
import contextvars
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated

import django.db
import fastapi
import pytest
import sqlalchemy
from conftest import call_asgi
from databases import ASYNC_DRIVERS, EFFECT, AsyncOrm, Session, drive, each, on
from databases import way as way
from sqlalchemy import orm
from test_db import Effect, refused
from test_db_joining import Failed, Shop

import leasehold

WITH_INSERT = "WITH one AS (SELECT 1) INSERT INTO effects SELECT * FROM one"
AFTER_COMMENT = f"/* route='pay' */ {EFFECT}"


@on(*each("driver"), "driver-postgres-psycopg2", "session-postgres", "core-postgres")
async def test_another_thread_is_refused_and_the_owner_is_unharmed(way):
    shop = Shop(way)
    client = shop.client
    others = [
        lambda: client.idempotent("other", db=way.db).run(pytest.fail),
        lambda: client.idempotent("pay", db=way.db).run(pytest.fail),
        lambda: client.idempotent("pay", db=way.db).forget(),
        lambda: client.job("report", db=way.db).run(pytest.fail),
        lambda: client.lock("stock", db=way.db).__enter__(),
        lambda: leasehold.sweep(way.db),
    ]

    async def work(lease):
        await shop.book()
        with ThreadPoolExecutor(1) as pool:
            for other in others:
                with refused("its own connection"):
                    pool.submit(other).result()
        return await shop.book()

    assert (await shop.pay(work), way.server.effects, shop.held) == (2, 2, [])


@on("driver-sqlite", "driver-postgres", full=["driver-mysql", "session-postgres"])
async def test_threads_that_race_for_one_connection_book_exactly_what_they_are_told(way):
    client = way.client("memory:")
    if way.driver == "sqlite3":
        way.db = way.cleanup.enter_context(
            contextlib.closing(sqlite3.connect(**way.server.login, check_same_thread=False))
        )
        way.db.execute("PRAGMA synchronous = OFF")

    def pay(order):
        async def book():
            await way.execute(f"INSERT INTO effects VALUES ({order})")

        try:
            client.idempotent(f"pay:{order}", db=way.db).run(lambda: drive(book()))
        except leasehold.ConfigError as error:
            assert "its own connection" in error.hint
            time.sleep(0.001)
            return None
        return (order,)

    with ThreadPoolExecutor(6) as pool:
        paid = list(filter(None, pool.map(pay, range(300))))
    assert paid and sorted(way.server.sql("SELECT id FROM effects")) == paid


@pytest.mark.parametrize("is_joined", [False, True])
@on("async_session-postgres")
async def test_a_second_task_with_the_same_session_is_refused(way, is_joined):
    shop = Shop(way)
    other = shop.client.idempotent("other", db=way.db)
    is_working = asyncio.Event()

    async def second():
        await is_working.wait()
        with refused("its own connection"):
            await other.run(shop.book)

    async def work(lease):
        is_working.set()
        await task
        return await shop.book()

    task = asyncio.create_task(second())
    async with way.transaction() if is_joined else contextlib.nullcontext():
        assert await shop.pay(work) == 1
    assert way.server.effects == 1
    assert await asyncio.create_task(other.run(shop.book)) == 2


@on(*ASYNC_DRIVERS, "async_session-postgres", "async_core-sqlite")
async def test_tasks_of_the_work_take_turns_on_its_connection(way):
    shop = Shop(way)

    async def charge(number):
        key = shop.client.idempotent(f"charge:{number}", db=way.db)
        return await key.run(shop.fail if number == 1 else shop.book)

    async def work(lease):
        first, failed, last = await asyncio.gather(*map(charge, range(3)), return_exceptions=True)
        assert (type(failed), way.server.effects) == (Failed, 0)
        return [first, last]

    assert (await shop.pay(work), way.server.effects) == ([1, 3], 2)


@on("async_session-postgres")
async def test_failed_work_waits_for_the_calls_of_its_tasks_and_undoes_them(way):
    shop = Shop(way)

    async def work(lease):
        keys = [shop.client.idempotent(f"charge:{number}", db=way.db) for number in range(3)]
        await asyncio.gather(keys[0].run(shop.fail), keys[1].run(shop.book), keys[2].run(shop.book))

    with pytest.raises(Failed):
        await shop.pay(work)
    assert (way.server.effects, shop.sim.client().list(), way.engine.pool.checkedout()) == (0, [], 0)


@on("driver-postgres")
async def test_threads_that_inherit_the_context_take_turns_on_the_connection(way):
    shop = Shop(way)

    def charge(number):
        with contextlib.suppress(Failed), shop.client.lock(f"account:{number}", db=way.db):
            way.db.execute(f"INSERT INTO effects VALUES ({number})")
            if number % 2:
                raise Failed

    async def work(lease):
        with ThreadPoolExecutor(4) as pool:
            for future in [pool.submit(contextvars.copy_context().run, charge, number) for number in range(8)]:
                future.result()

    await shop.pay(work)
    assert sorted(way.server.sql("SELECT id FROM effects")) == [(0,), (2,), (4,), (6,)]


@pytest.mark.parametrize("opens", ["read", "begin", "lock"])
@on("session-postgres")
async def test_fastapi_hands_a_session_from_thread_to_thread(way, client, opens):
    app = fastapi.FastAPI()

    def open_session():
        blocks = {"read": contextlib.nullcontext, "begin": way.db.begin, "lock": lambda: client.lock("a", db=way.db)}
        with blocks[opens]():
            way.db.get(Effect, 1)
            yield way.db

    @app.post("/pay")
    def pay(session: Annotated[orm.Session, fastapi.Depends(open_session)]):
        return client.idempotent("pay", db=session).run(lambda: session.add(Effect(id=1)) or "paid")

    assert asyncio.run(call_asgi(app, "/pay")) == (200, "paid")
    assert (way.server.effects, client.list()) == (1, [])


@on("session-postgres", "async_session-postgres", "driver-postgres")
async def test_a_write_with_another_session_warns_once_with_its_place(way, caplog):
    shop = Shop(way)
    kind = AsyncOrm if way.is_async else Session

    async def test():
        async def work(lease):
            await other.execute("SELECT count(*) FROM effects")
            await other.result(other.db.commit())
            if shop.runs:
                insert = sqlalchemy.insert(Effect).values(id=2)
                await other.db.execute(insert) if way.is_async else other.db.execute(insert)
                await other.result(other.db.commit())
            await shop.book()

        for number in range(3):
            await way.perform(shop.client.idempotent(f"pay:{number}", db=way.db), work)
            assert len(caplog.records) == min(number, 1)

    other = kind(way.server, None)
    await other._run(test) if way.is_async else other.run(test)
    assert f"at {__file__}:" in caplog.messages[0] and "LH0561" in caplog.messages[0]


@pytest.mark.parametrize(
    ("statement", "warns"),
    [(WITH_INSERT, True), (AFTER_COMMENT, True), ("WITH one AS (SELECT 'INSERT INTO') SELECT * FROM one", False)],
)
@on("driver-postgres")
async def test_a_write_with_another_session_is_noticed_whatever_its_first_word(way, caplog, statement, warns):
    other = Session(way.server, None)

    async def work(lease):
        other.db.execute(sqlalchemy.text(statement))

    other.run(lambda: Shop(way).pay(work))
    assert ("another connection" in caplog.text) == warns


@pytest.mark.parametrize("statement", [EFFECT, WITH_INSERT, AFTER_COMMENT])
@on("django-sqlite")
async def test_a_write_with_another_alias_of_django_warns_unless_a_nested_call_covers_it(
    way, caplog, tmp_path, statement
):
    shop = Shop(way)
    settings = way.db.settings_dict | {"NAME": str(tmp_path / "other.db")}
    other = django.db.connections["other"] = django.db.ConnectionHandler({"default": {}, "other": settings})["other"]
    way.cleanup.callback(django.db.connections.__delitem__, "other")
    way.cleanup.callback(other.close)

    def write():
        other.cursor().execute(statement)

    async def covered(lease):
        other.cursor().execute("CREATE TABLE effects (id integer)")
        other.connection.executescript(leasehold.done_table("sqlite"))
        way.db.on_commit(write)
        shop.client.idempotent("other", db=other).run(write)

    async def uncovered(lease):
        write()

    await shop.report(covered)
    assert not caplog.records
    await shop.pay(uncovered)
    assert f"at {__file__}:" in caplog.messages[0] and "LH0561" in caplog.messages[0]
