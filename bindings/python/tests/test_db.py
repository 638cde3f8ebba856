"""`db` in transactions of its own: decorators, drivers' settings, sessions, cancellation and refusals."""

import asyncio
import contextlib
import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pymysql
import pytest
import sqlalchemy
from conftest import TIMEOUT, is_free
from databases import ASYNC_DRIVERS, CONNECT, EFFECT, each, on
from databases import way as way
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker
from test_db_joining import Failed, Shop

import leasehold
from leasehold.testing import Sim

DRIVERS = [*each("driver"), "driver-postgres-psycopg2", "driver-postgres-pg8000"]
SESSIONS = ["session-postgres", "session-mysql", "async_session-sqlite", "async_session-mariadb"]


class Base(orm.DeclarativeBase):
    pass


class Effect(Base):
    __tablename__ = "effects"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, autoincrement=False)


class Fence(Base):
    """Any table with a column to change."""

    __tablename__ = "leasehold_fence"
    resource: orm.Mapped[str] = orm.mapped_column(primary_key=True)
    token: orm.Mapped[int]


@contextlib.contextmanager
def refused(fix):
    with pytest.raises(leasehold.ConfigError) as error:
        yield
    assert error.value.code == "LH0062"
    assert fix in error.value.hint


@on("driver-sqlite")
async def test_decorators_take_the_connection_from_a_parameter(way, client):
    def book(order, connection):
        connection.execute(EFFECT)
        assert way.server.effects == booked

    decorators = [
        client.lock(lambda order: f"order:{order}", db=lambda connection: connection),
        client.lock_all("a", lambda order: f"order:{order}", db=lambda connection: connection),
        client.rwlock("catalogue", db=lambda connection: connection).write(),
        client.job(lambda order: f"ship:{order}", db=lambda connection: connection),
        client.idempotent(lambda order: f"pay:{order}", db=lambda connection: connection),
    ]
    for booked, decorator in enumerate(decorators):
        decorator(book)(17, connection=way.db)
        assert way.server.effects == booked + 1
    booked += 1
    assert client.job("ship", db=lambda connection: connection).run(book, 17, way.db) == leasehold.Ran(None)
    assert client.list() == []


@on("async_session-sqlite")
async def test_async_decorators_take_the_session_from_a_parameter_or_its_scope(way):
    client = way.client(Sim())
    scoped = async_scoped_session(async_sessionmaker(way.engine), asyncio.current_task)

    async def book(order, session):
        session.add(Effect(id=order))

    decorators = [client.lock, client.lock_all, client.job, client.idempotent]
    for order, decorator in enumerate(decorators):
        await decorator(lambda order: f"order:{order}", db=lambda session: session)(book)(order, way.db)
        await decorator(f"scoped:{order}", db=scoped)(book)(order + 10, scoped)
    assert (way.server.effects, await client.list()) == (8, [])


@on(*ASYNC_DRIVERS, "django-postgres", "async_session-postgres")
async def test_if_free_begins_only_with_the_lock(way):
    shop = Shop(way)
    optional = shop.client.lock("stock", db=way.db).if_free()
    with shop.sim.client("b").lock("stock"):
        async with way.enter(optional) as lease:
            assert lease is None
    async with way.enter(optional):
        await shop.book()
        assert way.server.effects == 0
    assert (shop.held, way.server.effects) == ([], 1)


@on("session-postgres")
async def test_threads_share_a_lock_with_a_scoped_session(way, client):
    scoped = orm.scoped_session(orm.sessionmaker(way.engine))
    lock = client.lock("stock", db=scoped)

    def add(number):
        with contextlib.suppress(ZeroDivisionError), lock:
            scoped.add(Effect(id=number))
            scoped.flush()
            return 1 / (number % 2)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(add, range(8)))
    assert sorted(way.server.sql("SELECT id FROM effects")) == [(1,), (3,), (5,), (7,)]


@on("driver-sqlite", "async_session-sqlite")
async def test_a_schedule_commits_each_firing_that_succeeds(way, url):
    stop = asyncio.Event() if way.is_async else threading.Event()
    runs = []

    def count():
        runs.append(1)
        if len(runs) == 1:
            raise ZeroDivisionError
        stop.set()

    async def poll_async():
        await way.execute(EFFECT)
        count()

    def poll():
        way.db.execute(EFFECT)
        count()

    async with way.enter(way.client(url)) as client:
        job = client.job("poll", period="* * * * * *", db=lambda: way.db)
        await way.result(job.schedule(poll_async if way.is_async else poll, stop=stop))
    assert (len(runs), way.server.effects) == (2, 1)


@on("driver-sqlite")
async def test_a_job_commits_after_an_exit_with_zero_and_retries_a_failure(way, client):
    def work(run):
        way.db.execute(EFFECT)
        if run.attempt == 1:
            raise ZeroDivisionError
        sys.exit(0)

    job = client.job("report", key="k", retries=1, retry_delay="1ms", db=way.db)
    with pytest.raises(SystemExit):
        job.run_with_lease(work)
    assert (way.server.effects, job.run_with_lease(work).reason) == (1, "done")


@on(*DRIVERS)
async def test_a_connection_in_autocommit_mode_gets_a_transaction_and_keeps_its_mode(way):
    shop = Shop(way)
    if way.server.dialect == "sqlite":
        way.db.isolation_level = None
    elif way.server.dialect == "mysql":
        way.db.autocommit(True)
    else:
        way.db.autocommit = True
    with pytest.raises(Failed):
        await shop.pay(shop.fail)
    await shop.pay()
    await shop.book()
    assert way.server.effects == 2


@on("driver-mysql", "driver-mariadb")
async def test_the_loser_of_a_deadlock_is_not_told_that_it_may_have_committed(way, client, caplog):
    way.server.sql("INSERT INTO leasehold_fence VALUES ('0', 1), ('1', 1)")
    both_locked = threading.Barrier(2, timeout=TIMEOUT)

    def pay(own):
        with CONNECT["pymysql"](**way.server.login, autocommit=True) as connection:

            @client.idempotent(lambda: f"pay:{own}", db=connection)
            def lock_rows():
                lock_row = "SELECT token FROM leasehold_fence WHERE resource = %s FOR UPDATE"
                connection.cursor().execute(lock_row, [str(own)])
                both_locked.wait()
                connection.cursor().execute(lock_row, [str(1 - own)])

            lock_rows()

    with ThreadPoolExecutor(2) as threads:
        calls = [threads.submit(pay, own) for own in (0, 1)]
    (error,) = [call.exception() for call in calls if call.exception()]
    assert error.args[0] == pymysql.constants.ER.LOCK_DEADLOCK
    assert not hasattr(error, "__notes__")
    assert "LH0567" not in caplog.text


@on("driver-postgres", "driver-mysql", "driver-sqlite")
async def test_the_row_factory_and_the_isolation_level_stay_the_users(way):
    shop = Shop(way)
    if way.server.dialect == "postgres":
        way.db.row_factory = psycopg.rows.dict_row
        way.db.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
        async with shop.lock():
            assert way.db.execute("SHOW transaction_isolation").fetchone() == {"transaction_isolation": "serializable"}
    elif way.server.dialect == "mysql":
        way.db.cursorclass = pymysql.cursors.DictCursor
    else:
        way.db.row_factory = lambda cursor, row: object()

    async def work(lease):
        return "é%s?:p1😀"

    assert [await Shop(way).pay(work), await Shop(way).pay()] == ["é%s?:p1😀"] * 2


@on(*DRIVERS, "core-postgres", "async_core-sqlite")
async def test_an_open_transaction_whose_end_is_not_reported_is_refused_and_left_open(way):
    shop = Shop(way)
    await shop.book()
    with refused("commit or roll back first"):
        await shop.pay()
    assert (shop.runs, shop.held, way.server.effects) == (1, [], 0)
    await way.result(way.db.commit())
    assert (await shop.pay(), way.server.effects) == (2, 2)


@on("driver-postgres")
async def test_another_thread_cannot_join_a_bare_connection(way, client):
    with client.lock("stock", db=way.db), ThreadPoolExecutor() as pool, refused("its own connection"):
        pool.submit(client.idempotent("pay", db=way.db).run, int).result()


@on(*SESSIONS, full=each("session", "async_session"))
async def test_an_automatic_transaction_is_committed_only_if_it_has_written_nothing(way):
    shop = Shop(way)
    await way.execute("SELECT count(*) FROM effects")
    await shop.pay()
    await way.execute(EFFECT)
    with refused("session.begin()"):
        await shop.report()
    await way.result(way.db.rollback())
    way.db.add(Effect(id=2))
    with refused("session.begin()"):
        await shop.report()
    assert (shop.held, way.server.effects, way.engine.pool.checkedout()) == ([], 1, 0)


@pytest.mark.parametrize("is_joined", [False, True])
@on("session-postgres", "async_session-postgres")
async def test_loaded_objects_are_reloaded_after_the_fence(way, is_joined):
    shop = Shop(way)
    way.server.sql("INSERT INTO leasehold_fence VALUES ('balance', 1)")
    async with way.transaction() if is_joined else contextlib.nullcontext():
        row = await way.result(way.db.get(Fence, "balance"))
        way.server.sql("UPDATE leasehold_fence SET token = 5")
        async with shop.lock():
            row.token += 1
    assert way.server.sql("SELECT token FROM leasehold_fence WHERE resource = 'balance'") == [(6,)]


@pytest.mark.parametrize("resource", ["shop:stock", "stock"], ids=["of Rust", "of the fence function"])
@on("driver-sqlite")
async def test_a_namespace_keeps_the_fence_of_other_holders(way, resource):
    way.server.sql(f"INSERT INTO leasehold_fence VALUES ('{resource}', 9007199254740991)")
    with leasehold.connect("memory:", namespace="shop") as client:
        with pytest.raises(leasehold.StaleToken), client.lock("stock", db=way.db):
            way.db.execute(EFFECT)
        with pytest.raises(leasehold.StaleToken):
            client.job("stock", db=way.db).run(way.db.execute, EFFECT)
    assert way.server.effects == 0


@on(*SESSIONS, "core-postgres", "core-sqlite", "async_core-mysql")
async def test_a_commit_inside_the_work_is_refused(way):
    shop = Shop(way)

    async def work(lease):
        async with way.savepoint():
            await shop.book()
        await way.result(way.db.commit())

    with refused("flush()"):
        await shop.pay(work)
    if "Session" in type(way.db).__name__:
        async with way.transaction():
            with refused("flush()"):
                await shop.pay(work)
    await shop.pay()
    assert way.server.effects == 1


@on("session-sqlite", "session-mysql")
async def test_a_savepoint_that_the_work_leaves_open_commits_with_it(way):
    shop = Shop(way)

    async def work(lease):
        way.db.begin_nested()
        await shop.book()

    await shop.pay(work)
    async with way.transaction():
        await shop.report(work)
    assert way.server.effects == 2


@on("session-sqlite")
async def test_a_listener_that_raises_after_the_commit_is_only_logged(way, caplog):
    shop = Shop(way)
    sqlalchemy.event.listen(way.db, "after_commit", lambda session: 1 / 0)
    assert (await shop.pay(), shop.take_markers(), way.db.in_transaction()) == (1, (True, False), False)
    assert "after the commit" in caplog.text


@on(*SESSIONS)
async def test_work_that_rolls_back_its_session_fails(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        await way.result(way.db.rollback())

    with refused("begin_nested()"):
        await shop.pay(work)
    with refused("begin_nested()"):
        async with way.transaction():
            await shop.pay(work)
    assert (shop.held, way.server.effects, way.engine.pool.checkedout()) == ([], 0, 0)


@on(*ASYNC_DRIVERS, *each("driver", "django", "session", "core", "async_session", servers=["postgres"]))
async def test_a_commit_that_fails_raises_the_drivers_error_and_marks_nothing(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        await way.execute("CREATE TEMPORARY TABLE twice (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
        await way.execute("INSERT INTO twice VALUES (1), (1)")

    with pytest.raises(Exception, match="duplicate key") as error:
        await shop.pay(work)
    assert not isinstance(error.value, leasehold.LeaseholdError)
    assert (await shop.pay(), way.server.effects) == (2, 1)


@on(*ASYNC_DRIVERS, "django-postgres", "session-postgres", "driver-postgres-pg8000", "async_session-mysql")
async def test_an_open_transaction_of_an_earlier_holder_makes_the_lock_busy(way, url, client):
    with contextlib.closing(way.server.connect()) as frozen:
        leasehold.fence(frozen, "stock", 1)
        async with way.enter(way.client(url)) as locks:
            with pytest.raises(leasehold.Busy, match="open transaction"):
                async with way.enter(locks.lock("stock", wait="1s", db=way.db)):
                    pass
            assert is_free(client, "stock")
            frozen.rollback()
            async with way.enter(locks.lock("stock", db=way.db)):
                pass


@pytest.mark.parametrize("goes_on", [False, pytest.param(True, marks=pytest.mark.full)])
@on("django-postgres", full=each("django", "session", servers=["postgres", "mysql"]))
async def test_max_idle_ends_a_frozen_transaction_and_the_next_call_reconnects(way, client, goes_on):
    with contextlib.closing(way.server.connect()) as successor:
        with pytest.raises(Exception, match="max_idle") as error, client.lock("stock", db=way.db, max_idle="5s"):
            await way.execute(EFFECT)
            leasehold.fence(successor, "stock", 2**53 - 1)
            if goes_on:
                await way.execute(EFFECT)
        successor.rollback()
    assert isinstance(error.value, leasehold.ConfigError) != goes_on
    with client.lock("stock", db=way.db):
        await way.execute(EFFECT)
    assert way.server.effects == 1


@pytest.mark.parametrize("kind", ["pay", "report", "lock"])
@pytest.mark.parametrize("moment", ["work", "statement", "open"])
@on("async_session-postgres", full=["async_session-postgres-psycopg", "async_core-postgres"])
async def test_a_cancellation_rolls_back_and_releases(way, kind, moment):
    shop = Shop(way)
    has_begun = asyncio.Event()

    async def work(lease):
        await shop.book()
        has_begun.set()
        await (
            way.execute("SELECT count(*) FROM effects, pg_advisory_xact_lock(76)")
            if moment == "statement"
            else asyncio.Future()
        )

    async def lock(work):
        async with shop.lock() as lease:
            await work(lease)

    call = lock if kind == "lock" else getattr(shop, kind)
    with contextlib.closing(way.server.connect()) as blocker:
        blocker.execute("LOCK leasehold_done, leasehold_fence" if moment == "open" else "SELECT pg_advisory_lock(76)")
        task = asyncio.create_task(call(work))
        if moment == "work":
            await asyncio.wait_for(has_begun.wait(), TIMEOUT)
        while moment != "work" and not task.done() and not way.server.sql("SELECT 1 FROM pg_locks WHERE NOT granted"):
            await asyncio.sleep(0.01)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert (shop.held, way.server.effects) == ([], 0)
    await call(shop.book)
    assert way.server.effects == 1


@on("async_session-sqlite")
async def test_a_loss_cancels_the_work_and_rolls_back(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        shop.sim.break_lease(lease)
        shop.sim.advance("30s")
        await asyncio.Future()

    with pytest.raises(leasehold.LeaseLost):
        await shop.report(work)
    with pytest.raises(leasehold.LeaseLost):
        async with shop.client.lock("stock", db=way.db, on_lost="cancel") as lease:
            await work(lease)
    assert (way.server.effects, way.db.in_transaction()) == (0, False)


@on("django-sqlite")
async def test_django_without_autocommit_is_refused(way):
    way.db.set_autocommit(False)
    with refused("AUTOCOMMIT"):
        await Shop(way).pay()
    async with way.transaction():
        with refused("AUTOCOMMIT"):
            await Shop(way).pay()


@on("session-postgres", "session-mysql", "session-sqlite")
async def test_sessions_that_would_not_commit_with_the_work_are_refused(way, client):
    def pay(db):
        client.idempotent("pay", db=db).run(pytest.fail)

    with orm.Session(way.engine.execution_options(isolation_level="AUTOCOMMIT")) as session:
        with refused("another engine"):
            pay(session)
        with session.begin(), refused("another engine"):
            pay(session)
    with refused("`bind`"):
        pay(orm.Session())
    async with way.transaction():
        with refused("outside any transaction"):
            leasehold.sweep(way.db)
        with refused("outside any transaction"):
            client.job("poll", period="daily", db=way.db).schedule(pytest.fail)
    assert client.list() == []


def test_wrong_connections_and_combinations_are_refused_before_any_work(client):
    engine = sqlalchemy.create_engine("sqlite://")
    locks = Sim().aio_client()
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        lock = client.lock("a", db=db)
        mistakes = [
            ("pass what the work writes with", lambda: client.lock("a", db=engine)),
            ("pass what the work writes with", lambda: client.job("a", db=orm.sessionmaker(engine))),
            ("pass what the work writes with", lambda: client.idempotent("a", db=db.cursor())),
            ("pass what the work writes with", lambda: client.idempotent("a", db=lambda: None).run(pytest.fail)),
            ("pass what the work writes with", lambda: client.job("a", db=True)),
            ("leasehold.aio", lambda: client.lock("a", db=AsyncSession())),
            ("leasehold.connect()", lambda: locks.lock("a", db=db)),
            ("AsyncSession", lambda: locks.job("a", db="postgres://localhost")),
            ("one holder", lambda: client.semaphore("a", 2, db=db)),
            ("one holder", lambda: locks.rwlock("a", db=AsyncSession()).read()),
            ("remove one", lock.fail_open),
            ("`with` statement", lock.acquire),
            ("`with` statement", lock.try_acquire),
            ("after", lambda: client.job("a", key="k", after="start", db=db).run(pytest.fail)),
            ("pass `db` too", lambda: client.lock("a", max_idle="1m")),
            ("the connection itself", lambda: client.lock("a", db=lambda session: session).__enter__()),
        ]
        for fix, mistake in mistakes:
            with refused(fix):
                mistake()
        with pytest.raises(ValueError, match="invalid duration"):
            client.lock("a", db=db, max_idle="soon")
    with pytest.raises(ValueError, match="dialect"):
        leasehold.done_table("oracle")
    assert client.list() == []
