"""Locks, calls and jobs without `db`, inside an open transaction."""

import asyncio
import contextlib
import gc
import os
from typing import Annotated

import fastapi
import pytest
import sqlalchemy as sa
from conftest import output
from databases import EFFECT, each, on
from databases import way as way
from fastapi.testclient import TestClient
from test_db import Effect
from test_db_fixtures import users_test
from test_db_frameworks import COUNT
from test_db_frameworks import alias_in_settings as alias_in_settings
from test_db_joining import Failed, Shop
from test_db_orm import Bank, Customer, refused_with

import leasehold

KINDS = ["django", "session", "async_session", "core", "async_core"]
frameworks = on(*each(*KINDS, servers=["postgres"]), full=each(*KINDS, servers=["sqlite"]))
sessions = on("session-postgres", "async_session-postgres")
automatic = on(*each(*KINDS[1:], servers=["postgres"]))
MYSQL = ["session-mysql", "async_session-mariadb", "core-mariadb", "async_core-mysql"]


def lock(shop, name="stock", **options):
    return shop.way.enter(shop.client.lock(name, **options))


async def run(shop, kind, work=None, **options):
    runner = (
        shop.client.idempotent("pay", **options) if kind == "call" else shop.client.job("report", key="k", **options)
    )
    return await shop.way.perform(runner, work or shop.book)


@pytest.mark.parametrize("fails", [False, True])
@frameworks
async def test_a_lock_is_held_until_its_transaction_ends(way, fails, caplog):
    shop = Shop(way)
    with contextlib.suppress(Failed):
        async with way.transaction():
            async with lock(shop) as first:
                await shop.book()
            assert shop.held == ["stock"]
            async with lock(shop) as second:
                assert second.token == first.token
            assert shop.held == ["stock"]
            if fails:
                raise Failed
    assert (shop.held, way.server.effects, caplog.text) == ([], 0 if fails else 1, "")


@on(*each(*KINDS, servers=["postgres"]))
async def test_transactions_that_lock_one_account_lose_no_debit(way):
    client = way.client("memory:")

    async def caller(way, number):
        async with way.transaction():
            async with way.enter(client.lock("account")):
                await way.execute(f"INSERT INTO effects VALUES ({await way.execute(COUNT)})")
            await way.sleep(0.02)

    assert await way.together(4, caller) == [None] * 4
    assert sorted(way.server.sql("SELECT id FROM effects")) == [(number,) for number in range(4)]


@on("django-postgres", "session-postgres", "async_session-postgres")
async def test_locks_with_and_without_db_share_the_lease_of_their_transaction(way):
    shop = Shop(way)
    async with way.transaction():
        for first, second, name in [({}, {"db": way.db}, "stock"), ({"db": way.db}, {}, "report")]:
            async with lock(shop, name, **first) as lease:
                pass
            async with lock(shop, name, **second) as again:
                assert again.token == lease.token
        assert shop.held == ["report", "stock"]
    assert shop.held == []


@frameworks
async def test_a_broken_lock_rolls_its_transaction_back(way):
    shop = Shop(way)
    with pytest.raises(leasehold.LeaseLost):
        async with way.transaction():
            async with lock(shop) as lease, lock(shop, "report"):
                await shop.book()
            shop.sim.break_lease(lease)
    assert (way.server.effects, shop.held) == (0, [])
    assert await way.execute(COUNT) == 0


@on("driver-postgres", "django-postgres", "async_session-postgres")
async def test_a_broken_lock_rolls_work_with_db_back(way):
    shop = Shop(way)

    async def work(_):
        async with lock(shop) as lease:
            await shop.book()
        shop.sim.break_lease(lease)

    with pytest.raises(leasehold.LeaseLost):
        await shop.pay(work)
    assert (way.server.effects, shop.held) == (0, [])


@pytest.mark.parametrize("method", ["block", "acquire"])
@on("django-sqlite", "async_session-sqlite")
async def test_a_lock_in_a_transaction_waits_two_ttls(way, url, other, method):
    busy = way.client(url).lock("stock", ttl="1s")
    lease = await asyncio.to_thread(other.lock("stock").acquire) if way.is_async else other.lock("stock").acquire()
    with pytest.raises(leasehold.TimedOut):
        async with way.transaction():
            await way.result(busy.acquire()) if method == "acquire" else await way.enter(busy).__aenter__()
    lease.release()


@frameworks
async def test_an_unrelated_lock_and_shared_locks_end_with_their_blocks(way):
    shop = Shop(way)
    async with way.transaction():
        for each_lock in [
            shop.client.lock("stock", db=False),
            shop.client.lock_all("stock", "pay", db=False),
            shop.client.rwlock("stock").read(),
            shop.client.semaphore("stock", 2),
        ]:
            async with way.enter(each_lock):
                await shop.book()
            assert shop.held == []


@pytest.mark.parametrize("ending", ["commit", "rollback", "close"])
@automatic
async def test_a_transaction_that_began_by_itself_keeps_a_lock_only_once_it_has_written(way, ending):
    shop = Shop(way)
    await way.execute(COUNT)
    async with lock(shop):
        await way.execute(COUNT)
    assert shop.held == []
    for _ in range(2):
        async with lock(shop):
            await shop.book()
        assert shop.held == ["stock"]
    await way.result(getattr(way.db, ending)())
    assert (shop.held, way.server.effects) == ([], 2 if ending == "commit" else 0)


@automatic
async def test_a_lock_around_the_commit_ends_with_its_block(way):
    shop = Shop(way)
    await shop.book()
    async with lock(shop):
        await way.result(way.db.commit())
        await way.execute(COUNT)
    assert shop.held == []


@sessions
async def test_a_change_that_is_not_flushed_keeps_a_lock(way):
    shop = Shop(way)
    async with lock(shop):
        way.db.add(Effect(id=1))
    assert shop.held == ["stock"]
    await way.result(way.db.commit())
    assert shop.held == []


@sessions
async def test_failed_work_with_db_leaves_a_session_that_has_only_read(way):
    shop = Shop(way)
    await way.execute(COUNT)
    with pytest.raises(Failed):
        await shop.pay(shop.fail)
    async with lock(shop):
        assert await run(shop, "call", lambda _: way.execute(COUNT)) == 0
    assert shop.held == []


@on("session-sqlite")
async def test_a_session_that_is_dropped_releases_its_locks(way, client):
    session = sa.orm.Session(way.engine)
    with client.lock("stock") as lease:
        session.add(Effect(id=1))
    assert lease.state == "held"
    del session
    gc.collect()
    await way.until(lambda: not client.list())


@on("django-sqlite", "session-sqlite")
async def test_a_lease_that_was_taken_over_is_kept(way, client, other):
    ticket = other.lock("stock").acquire().export()
    async with way.transaction():
        with client.take_over(ticket):
            pass
        assert client.list() == ["stock"]
    assert client.list() == []


@on("django-sqlite", "session-sqlite")
async def test_a_forked_child_is_in_no_transaction(way, client):
    async with way.transaction():
        with client.lock("parent"):
            pass
        if (child := os.fork()) == 0:
            status = 1
            try:
                with client.lock("stock"):
                    client.idempotent("mail").run(int)
                status = len(client.inspect("stock").holders)
            finally:
                os._exit(status)
        assert (os.waitpid(child, 0)[1], client.list()) == (0, ["parent"])


@on("django-sqlite", "session-sqlite")
async def test_a_callback_after_the_commit_is_in_no_transaction(way):
    shop = Shop(way)
    results = []

    def callback(*_):
        results.append(shop.held)
        with shop.client.lock("stock", wait=0):
            results.append(shop.client.idempotent("mail").run(lambda: "sent"))

    async with way.transaction(), lock(shop):
        sa.event.listen(way.db, "after_commit", callback) if hasattr(way, "engine") else way.db.on_commit(callback)
    assert (results, shop.held) == ([[], "sent"], [])


@on("django-sqlite", "session-postgres", "async_session-postgres")
async def test_the_transaction_of_a_test_does_not_count(way):
    shop = Shop(way)
    async with users_test(way):
        await shop.book()
        if hasattr(way, "engine"):
            await way.result(way.db.commit())
        async with lock(shop):
            assert await run(shop, "call", lambda _: way.execute(COUNT)) == 1
        assert shop.held == []
        if hasattr(way, "engine"):
            await way.result(way.db.commit())
        async with way.transaction(), lock(shop):
            with refused_with("LH0542"):
                await run(shop, "job")
        assert shop.held == []


@on("async_session-postgres")
async def test_the_transaction_of_another_task_does_not_count(way):
    shop = Shop(way)
    has_begun = asyncio.Event()

    async def stranger():
        await has_begun.wait()
        async with lock(shop):
            return await run(shop, "call", lambda _: asyncio.sleep(0, "sent"))

    task = asyncio.create_task(stranger())
    async with way.transaction():
        has_begun.set()
        assert (await task, shop.held) == ("sent", [])


@on("async_session-postgres")
async def test_a_task_of_the_transaction_leaves_its_lock_to_it_and_borrows_none(way):
    shop = Shop(way)
    shop.client = way.client("memory:")

    async def book():
        async with lock(shop, ttl="1s"):
            await shop.book()

    async with way.transaction():
        await asyncio.create_task(book())
        await book()
        with pytest.raises(leasehold.TimedOut):
            await asyncio.create_task(book())
    assert (way.server.effects, await shop.client.list()) == (2, [])


@pytest.mark.parametrize("kind", ["call", "job"])
@frameworks
async def test_a_call_or_job_is_refused_before_its_work_unless_it_is_unrelated(way, kind, caplog):
    shop = Shop(way)
    async with way.transaction():
        with refused_with("LH0542") as error:
            await run(shop, kind)
        assert (shop.runs, shop.take_markers()) == (0, (False, False))
        await run(shop, kind, db=False)
    assert str(error.value).index("`db=False`") < str(error.value).index("as `db`")
    assert (way.server.effects, caplog.text) == (1, "")


@pytest.mark.parametrize("kind", ["call", "job"])
@on("driver-sqlite", "asyncpg-postgres", "django-sqlite")
async def test_that_refusal_does_not_fail_the_work_with_db_around_it(way, kind):
    shop = Shop(way)
    async with shop.lock():
        with refused_with("LH0542"):
            await run(shop, kind)
        await run(shop, kind, db=False)
    assert (shop.runs, way.server.effects) == (1, 1)


@automatic
async def test_a_transaction_that_began_by_itself_refuses_a_call_only_once_it_has_written(way):
    shop = Shop(way)

    async def book_and_commit(lease):
        await shop.book()
        await way.result(way.db.commit())

    await way.execute(COUNT)
    await run(shop, "call", book_and_commit)
    await shop.book()
    with refused_with("LH0542"):
        await run(shop, "job")


@pytest.mark.parametrize("how", ["statement", "postgresql_readonly", "isolation_level"])
@sessions
async def test_a_transaction_that_can_roll_nothing_back_refuses_no_call(way, how):
    shop = Shop(way)
    async with way.transaction():
        if how == "statement":
            await way.execute("SET TRANSACTION READ ONLY")
        else:
            await way.result(way.db.connection(execution_options={how: how != "isolation_level" or "AUTOCOMMIT"}))
        assert await run(shop, "call", lambda _: way.execute(COUNT)) == 0


@on("session-postgres")
async def test_the_transaction_of_a_fastapi_dependency_keeps_a_lock_and_refuses_the_write_of_a_call(way, client):
    app = fastapi.FastAPI()

    def open_session():
        with way.db.begin():
            yield way.db

    dependency = Annotated[sa.orm.Session, fastapi.Depends(open_session, scope="function")]

    @app.post("/lock")
    def book(session: dependency):
        for _ in range(2):
            with client.lock("stock", wait=0):
                session.execute(sa.text(EFFECT))
        return client.list()

    @app.post("/call")
    def pay(session: dependency):
        return client.idempotent("pay").run(session.add, Effect(id=7))

    assert (TestClient(app).post("/lock").json(), client.list()) == (["stock"], [])
    with refused_with("LH0542"):
        TestClient(app).post("/call")
    assert (way.server.effects, client.idempotent("pay").forget()) == (2, False)


@on("async_session-postgres")
async def test_a_task_of_the_transaction_may_make_a_call_that_does_not_write_in_it(way):
    shop = Shop(way)
    async with way.transaction():
        assert await asyncio.create_task(run(shop, "call", lambda _: asyncio.sleep(0, "sent"))) == "sent"
        with refused_with("LH0542"):
            await asyncio.create_task(run(shop, "job"))
    assert (way.server.effects, shop.take_markers()) == (0, (True, False))


@on(*MYSQL)
async def test_a_lock_is_refused_once_mysql_has_a_snapshot(way):
    shop = Shop(way)
    async with way.transaction():
        for _ in range(2):
            async with lock(shop):
                await way.execute(COUNT)
                await shop.book()
        with refused_with("LH0543"):
            async with lock(shop, "report"):
                pytest.fail("the block has run")
        async with lock(shop, "pay", db=False):
            pass
    assert way.server.effects == 2
    await way.until(lambda: shop.sim.advance("1ms") or not shop.held)


@pytest.mark.parametrize("level", ["read committed", "repeatable read"])
@on("django-mysql", "django-mariadb", "session-mysql", "async_session-mariadb")
async def test_only_repeatable_read_has_such_a_snapshot(way, level):
    shop = Shop(way)
    await way.execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
    await way.result(way.db.commit())
    async with way.transaction():
        await way.execute(COUNT)
        with refused_with("LH0543") if level == "repeatable read" else contextlib.nullcontext():
            async with lock(shop):
                await shop.book()
    assert way.server.effects == (level == "read committed")


@on("driver-mysql", "session-mariadb")
async def test_work_with_db_on_mysql_refuses_a_lock_without_db_and_goes_on(way):
    shop = Shop(way)

    async def work(lease):
        with refused_with("LH0543"):
            async with lock(shop):
                pytest.fail("the block has run")
        return await shop.book()

    assert (await shop.pay(work), way.server.effects) == (1, 1)


@on(*MYSQL)
async def test_a_transaction_that_had_only_read_may_not_write_what_it_reads_from_its_snapshot(way):
    shop = Shop(way)
    await way.execute(COUNT)
    async with lock(shop):
        await way.execute(COUNT)
        with refused_with("LH0543"):
            await shop.book()
        await way.result(way.db.rollback())
        await way.execute(COUNT)
        await shop.book()
        await way.result(way.db.commit())
    assert (way.server.effects, shop.held) == (1, [])


@pytest.mark.parametrize("has_rival", [False, True])
@sessions
async def test_an_object_from_before_the_lock_may_not_overwrite_a_newer_value(way, has_rival):
    bank = Bank(way, is_strict=False)
    with refused_with("LH0547") if has_rival else contextlib.nullcontext():
        async with way.transaction():
            customer = await way.result(way.db.get(Customer, 1))
            if has_rival:
                bank.as_other_caller("UPDATE orm_customer SET charged = 50")
            for _ in range(2):
                async with way.enter(bank.client.lock("customer")):
                    customer.charged += 1
                    await way.result(way.db.flush())
    assert bank.charged == (50 if has_rival else 2)


@on("driver-sqlite")
async def test_atomic_requests_keep_a_lock_and_refuse_a_call(way, python):
    script = f"""
        import django.conf, django.db, django.http, django.test, django.urls
        database = {{"ENGINE": "django.db.backends.sqlite3", "NAME": {way.server.login["database"]!r}}}
        django.conf.settings.configure(
            DATABASES={{"default": database | {{"ATOMIC_REQUESTS": True}}}},
            ROOT_URLCONF=__name__, ALLOWED_HOSTS=["testserver"], LOGGING_CONFIG=None,
        )
        django.setup()
        client = leasehold.connect(URL)
        def view(request):
            with client.lock("stock"):
                django.db.connection.cursor().execute({EFFECT!r})
            try:
                client.idempotent("pay").run(print, "paid")
            except leasehold.ConfigError as error:
                print(error.code, *client.list())
            return django.http.HttpResponse()
        urlpatterns = [django.urls.path("", view)]
        print(django.test.Client().post("/").status_code, client.list())
    """
    assert (output(python(script)), way.server.effects) == (["LH0542", "stock", "200", "[]"], 1)
