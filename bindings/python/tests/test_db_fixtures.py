"""`db` in a user's tests, which run inside a transaction that is rolled back."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated

import django.test
import fastapi
import pytest
from databases import Django, each, on
from databases import way as way
from fastapi.testclient import TestClient
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession
from test_db import Effect, refused
from test_db_joining import Failed, Shop

import leasehold

COUNT = "SELECT count(*) FROM effects"
SESSIONS = ["session-postgres", "session-sqlite", "async_session-postgres", "async_session-mysql"]
sessions = on(*SESSIONS, full=each("session", "async_session"))
frameworks = on(*SESSIONS, "django-postgres", "django-sqlite", full=each("session", "async_session", "django"))
# The second is SQLAlchemy's default.
modes = pytest.mark.parametrize("mode", ["create_savepoint", "conditional_savepoint"])


@contextlib.contextmanager
def django_test_case():
    class Case(django.test.TestCase):
        @classmethod
        def _databases_names(cls, include_mirrors=True):
            return ["shop"]

    with contextlib.ExitStack() as stack:
        for _ in ["class", "test"]:
            stack.callback(Case._rollback_atomics, Case._enter_atomics())
        yield


@contextlib.asynccontextmanager
async def users_test(way, mode="create_savepoint"):
    """Surrounds one test as its framework's manual does."""
    if isinstance(way, Django):
        with django_test_case():
            yield
        return
    async with way.enter(way.engine.connect()) as connection:
        transaction = await way.result(connection.begin())
        kind = AsyncSession if way.is_async else orm.Session
        async with way.enter(kind(bind=connection, join_transaction_mode=mode)) as way.db:
            yield transaction
        if transaction.is_active:
            await way.result(transaction.rollback())


@modes
@frameworks
async def test_each_test_starts_afresh(way, mode, caplog):
    shop = Shop(way)
    for _ in range(2):
        async with users_test(way, mode):
            await shop.do_all()
            assert (shop.held, await way.execute(COUNT)) == ([], 3)
            assert await shop.pay() == shop.runs - 2
    assert (shop.runs, way.server.effects, shop.take_markers()) == (6, 0, (False, False))
    assert not caplog.records


@pytest.mark.parametrize("options", [{}, {"retries": 1, "retry_delay": "1h"}, {"standby": "1h"}], ids=str)
@on("session-sqlite", "django-sqlite")
async def test_a_job_runs_once_in_each_test_and_uses_no_retry(way, options):
    shop = Shop(way)
    for number in range(1, 5):
        async with users_test(way):
            job = shop.client.job("report", period="daily", db=way.db, **options)
            assert await way.perform(job, shop.book) == leasehold.Ran(number)
            assert (await way.perform(job, shop.book)).reason == "done"


@modes
@frameworks
async def test_a_failure_undoes_only_its_own_work_and_the_nested_work(way, mode):
    shop = Shop(way)

    async def work(lease):
        async with shop.lock():
            await shop.report()
        assert shop.held == ["pay", "report", "stock"]
        if shop.runs < 4:
            raise Failed

    async with users_test(way, mode):
        async with shop.lock():
            await shop.book()
        for _ in range(2):
            with pytest.raises(Failed):
                await shop.pay(work)
            assert (shop.held, await way.execute(COUNT)) == ([], 1)
        await shop.pay(work)
        assert (shop.held, await way.execute(COUNT)) == ([], 2)
        assert await way.result(shop.client.idempotent("pay", db=way.db).forget())
        assert await shop.pay() == 5
    assert (way.server.effects, shop.take_markers()) == (0, (False, False))


@sessions
async def test_the_session_commits_and_rolls_back_as_in_production(way):
    shop = Shop(way)
    async with users_test(way):
        await shop.pay()
        await way.result(way.db.close())
        with pytest.raises(Failed):
            await shop.report(shop.fail)
        with pytest.raises(Failed):
            async with way.transaction():
                await shop.report()
                assert shop.held == []
                raise Failed
        assert await way.execute(COUNT) == 1
    assert way.server.effects == 0


@modes
@on("session-postgres", "async_session-mysql")
async def test_what_production_refuses_is_refused(way, mode):
    shop = Shop(way)

    async def commit(lease):
        await shop.book()
        await way.result(way.db.commit())

    async with users_test(way, mode):
        with refused("flush()"):
            await shop.pay(commit)
        await shop.book()
        with refused("commit first"):
            await shop.pay()
        await way.result(way.db.commit())
        await shop.pay()
        assert await way.execute(COUNT) == 2


@on("session-postgres")
async def test_the_row_and_the_fence_exclude_others_until_the_outer_commit(way, client):
    with contextlib.closing(way.server.connect()) as other:
        async with users_test(way) as transaction:
            with client.lock("stock", db=way.db):
                client.idempotent("pay", db=way.db).run(lambda: "paid")
            with pytest.raises(leasehold.Busy, match="open transaction"):
                client.idempotent("pay", wait=0, db=other).run(pytest.fail)
            with pytest.raises(leasehold.Busy, match="open transaction"), client.lock("stock", wait=0, db=other):
                pass
            transaction.commit()
        assert client.idempotent("pay", db=other).run(lambda: "twice") == "paid"


@modes
@on("session-postgres")
async def test_sessions_on_one_connection_nest_and_have_one_owner(way, mode):
    shop = Shop(way)

    def charge(order):
        with orm.Session(way.db.bind, join_transaction_mode=mode) as session:
            shop.client.idempotent(f"charge:{order}", db=session).run(session.add, Effect(id=order))

    async def work(lease):
        for order in [1, 2, 1]:
            charge(order)
        with ThreadPoolExecutor(1) as pool, refused("its own connection"):
            pool.submit(charge, 3).result()

    async with users_test(way, mode):
        await shop.report(work)
        assert (await way.execute(COUNT), shop.client.list()) == (2, [])


@modes
@on("session-postgres", "session-sqlite")
async def test_fastapi_uses_the_connection_of_a_test_on_its_threads(way, client, mode):
    app = fastapi.FastAPI()

    def open_session():
        with orm.Session(way.db.bind, join_transaction_mode=mode) as session:
            yield session

    @app.post("/pay")
    def pay(session: Annotated[orm.Session, fastapi.Depends(open_session)]):
        return client.idempotent("pay", db=session).run(lambda: session.add(Effect(id=1)) or "paid")

    for _ in range(2):
        async with users_test(way, mode):
            for _ in range(2):
                assert TestClient(app).post("/pay").json() == "paid"
                assert await way.execute(COUNT) == 1
            assert client.idempotent("pay", db=way.db).run(str) == "paid"
    assert (way.server.effects, client.list()) == (0, [])


@on("django-sqlite")
async def test_a_test_case_of_django_captures_only_the_users_callbacks(way):
    shop = Shop(way)
    async with users_test(way):
        with django.test.TestCase.captureOnCommitCallbacks(using="shop", execute=True) as callbacks:
            async with way.transaction(), shop.lock():
                way.db.on_commit(dict)
    assert callbacks == [dict]
