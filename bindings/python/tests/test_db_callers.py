"""The caller's transaction stays the caller's, and a call never reports work that has not committed."""

import contextlib
import dataclasses
import logging

import django.db
import pytest
import sqlalchemy
from conftest import until
from databases import EFFECT, each, on, tenants
from databases import way as way
from sqlalchemy import orm
from test_db import Effect, refused
from test_db_joining import FRAMEWORKS, Failed, Shop

import leasehold

SESSIONS = ["session", "async_session"]


async def use(shop, kind, work=None):
    if kind == "lock":
        async with shop.lock() as lease:
            return await (work or shop.book)(lease)
    return await getattr(shop, kind)(work)


@pytest.mark.parametrize("kind", ["pay", "report", "lock"])
@pytest.mark.parametrize("statement", ["SET search_path = north", "SET LOCAL search_path = north"])
@on("session-postgres", full=["async_session-postgres"])
async def test_work_and_its_retry_stay_with_the_tenant_that_the_session_has_chosen(way, statement, kind):
    shop = Shop(way)
    with tenants(way.server, "north") as effects:
        # The pool would now give out another connection.
        sqlalchemy.event.listen(way.engine.pool, "checkin", lambda connection, record: record.invalidate())
        await way.execute(statement)
        with pytest.raises(Failed):
            await use(shop, kind, shop.fail)
        assert shop.held == []
        await use(shop, kind)
        assert (effects(), way.server.effects, shop.held) == ([1], 0, [])
        assert (way.db.in_transaction(), way.engine.pool.checkedout()) == (False, 0)
    assert shop.take_markers() == (kind == "pay", kind == "report")


@on("session-sqlite", "session-postgres", "session-mysql", "async_session-mariadb", full=each(*SESSIONS))
async def test_work_and_its_retry_keep_the_connection_of_the_session_with_its_options(way):
    shop = Shop(way)
    sqlalchemy.event.listen(way.engine.pool, "checkin", lambda connection, record: record.invalidate())
    await way.result(way.db.connection(execution_options={"schema_translate_map": {"tenant": None}}))
    table = sqlalchemy.Table("effects", sqlalchemy.MetaData(), sqlalchemy.Column("id"), schema="tenant")

    async def work(lease):
        await way.result(way.db.execute(table.insert().values(id=1)))
        shop.runs += 1
        if shop.runs == 1:
            raise Failed

    with pytest.raises(Failed):
        await shop.pay(work)
    await shop.pay(work)
    assert (way.server.effects, way.engine.pool.checkedout()) == (1, 0)


@on("session-postgres")
async def test_a_write_after_failed_work_is_still_refused_and_stays_the_callers(way):
    shop = Shop(way)
    await way.execute("SELECT pg_advisory_xact_lock(17)")
    with pytest.raises(Failed):
        await shop.pay(shop.fail)
    assert way.server.sql("SELECT pg_try_advisory_xact_lock(17)") == [(False,)]
    await way.execute(EFFECT)
    with refused("session.begin()"):
        await shop.pay()
    way.db.commit()
    assert (way.server.effects, way.engine.pool.checkedout()) == (1, 0)


@on("session-postgres", "async_session-postgres", "session-mysql", full=["async_session-mariadb"])
async def test_serializable_stops_one_of_two_withdrawals_that_have_read_before_the_call(way):
    client = way.client("memory:")
    way.server.sql("INSERT INTO effects VALUES (100)")
    have_read = []

    async def caller(way, number):
        await way.result(way.db.connection(execution_options={"isolation_level": "SERIALIZABLE"}))
        balance = await way.execute("SELECT id FROM effects")
        have_read.append(number)
        await way.until(lambda: len(have_read) == 2)

        async def withdraw(lease):
            await way.execute(f"UPDATE effects SET id = {balance - 80}")
            return "paid"

        return await way.perform(client.idempotent(f"withdraw:{number}", db=way.db), withdraw)

    results = await way.together(2, caller)
    results.remove("paid")
    assert isinstance(results[0], sqlalchemy.exc.DBAPIError), results
    assert way.server.sql("SELECT id FROM effects") == [(20,)]


@pytest.mark.parametrize("is_in_call", [False, True])
@on("session-mysql", "async_session-mariadb")
async def test_a_lock_on_mysql_sees_the_last_holder_although_the_session_has_read(way, is_in_call):
    shop = Shop(way)
    connection = await way.execute("SELECT CONNECTION_ID() + count(*) FROM effects")
    with contextlib.closing(way.server.connect()) as db, shop.sim.client("b").lock("stock", db=db):
        db.cursor().execute(EFFECT)

    async def work(lease):
        async with shop.lock():
            return [await way.execute("SELECT CONNECTION_ID()"), await way.execute("SELECT count(*) FROM effects")]

    assert await (shop.pay(work) if is_in_call else work(None)) == [connection, 1]


@on("session-postgres", "async_session-postgres")
async def test_a_failed_commit_of_the_automatic_transaction_raises_and_marks_nothing(way):
    shop = Shop(way)

    async def work(lease):
        await way.execute("CREATE TEMPORARY TABLE twice (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
        await way.execute("INSERT INTO twice VALUES (1), (1)")

    for kind in ["pay", "report", "lock"]:
        await way.execute("SELECT 1")
        with pytest.raises(sqlalchemy.exc.IntegrityError):
            await use(shop, kind, work)
    assert (shop.held, shop.take_markers(), way.engine.pool.checkedout()) == ([], (False, False), 0)


@pytest.mark.parametrize("kind", ["pay", "report", "lock"])
@on("django-postgres", "session-mysql", "async_session-sqlite", full=each(*FRAMEWORKS))
async def test_a_commit_raises_if_the_transaction_no_longer_has_the_work(way, kind):
    shop = Shop(way)
    with pytest.raises(leasehold.ConfigError):
        async with way.transaction():
            await use(shop, kind)
            await way.execute("ROLLBACK")
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 0, (False, False))
    await use(shop, kind)
    assert way.server.effects == 1


async def swallow_failed_save(way):
    """Leaves the framework's transaction in the state in which its block rolls back without an error."""
    if hasattr(way.db, "vendor"):
        with contextlib.suppress(django.db.Error), django.db.transaction.mark_for_rollback_on_error("shop"):
            await way.execute("INSERT INTO missing VALUES (1)")
    else:
        way.db.add(Payment())
        with contextlib.suppress(sqlalchemy.exc.DBAPIError):
            await way.result(way.db.flush())


@pytest.mark.parametrize("is_savepoint", [False, True])
@on("django-sqlite", "session-postgres", "async_session-sqlite")
async def test_a_block_that_would_roll_the_work_back_in_silence_raises(way, is_savepoint):
    shop = Shop(way)
    with refused("let that error through"):
        async with way.transaction(), way.savepoint() if is_savepoint else contextlib.nullcontext():
            await shop.pay()
            await swallow_failed_save(way)
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 0, (False, False))
    assert await shop.pay() == 2


@on("django-sqlite", "session-postgres")
async def test_a_rollback_that_the_caller_asks_for_raises_nothing(way):
    shop = Shop(way)
    async with way.transaction():
        await shop.report()
        await way.execute("SAVEPOINT mine")
        await shop.pay()
        await way.execute("ROLLBACK TO SAVEPOINT mine")
    async with way.transaction():
        await shop.pay()
        way.db.set_rollback(True) if hasattr(way.db, "vendor") else way.db.rollback()
    assert (way.server.effects, shop.take_markers()) == (1, (False, True))


@on("session-postgres", "django-postgres")
async def test_a_failed_save_in_joined_work_leaves_the_callers_transaction_usable(way, caplog):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        await swallow_failed_save(way)
        raise Failed

    async with way.transaction():
        with pytest.raises(Failed):
            await shop.pay(work)
        await shop.book()
    assert (way.server.effects, caplog.records) == (1, [])


@pytest.mark.parametrize("is_joined", [False, True])
@on("django-postgres", "django-mysql")
async def test_a_callback_of_django_takes_the_same_lock_and_makes_a_call(way, is_joined):
    shop = Shop(way)

    def callback():
        with shop.client.lock("stock", wait=0, db=way.db):
            way.db.cursor().execute(EFFECT)
        shop.client.idempotent("pay", db=way.db).run(lambda: way.db.cursor().execute(EFFECT) and None)

    async with way.transaction() if is_joined else contextlib.nullcontext(), shop.lock():
        way.db.on_commit(callback)
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 2, (True, False))


@pytest.mark.parametrize("before", ["nothing", "read", "begin"])
@on("session-postgres", "session-mysql")
async def test_a_listener_after_the_commit_takes_the_same_lock_but_only_with_a_new_session(way, before):
    shop = Shop(way)
    hints = []

    def listener(session):
        with pytest.raises(leasehold.ConfigError) as error:
            shop.client.idempotent("pay", db=session).run(pytest.fail)
        hints.append(error.value.hint)
        with orm.Session(way.engine) as other, shop.client.lock("stock", wait=0, db=other):
            other.add(Effect(id=1))

    if before == "read":
        await way.execute("SELECT 1")
    async with way.transaction() if before == "begin" else contextlib.nullcontext(), shop.lock():
        sqlalchemy.event.listen(way.db, "after_commit", listener)
    assert (hints, shop.held, way.server.effects) == (["give the call a new session"], [], 1)


@on("django-postgres", "session-mysql", "core-sqlite", "async_session-postgres")
async def test_a_commit_statement_in_the_work_is_refused(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        await way.execute("COMMIT")

    with refused("remove the commit"):
        await shop.pay(work)
    assert way.server.effects == 0


@on("session-postgres")
async def test_a_commit_of_the_sessions_connection_in_the_work_is_refused(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        way.db.connection().commit()

    with refused("remove the commit"):
        await shop.pay(work)
    with refused("remove the commit"), way.db.begin():
        await shop.pay(work)
    assert (way.server.effects, await shop.pay()) == (0, 3)


@pytest.mark.parametrize("fails", [False, True])
@on("driver-postgres-psycopg2", "driver-postgres", "driver-sqlite", "driver-mysql", full=["driver-mariadb"])
async def test_a_commit_of_a_bare_connection_in_the_work_is_reported(way, fails, caplog):
    shop = Shop(way)

    async def work(lease):
        if way.driver in ("psycopg2", "sqlite3"):
            with way.db:
                await shop.book()
        else:
            await shop.book()
            way.db.commit()
        await shop.book()
        if fails:
            raise Failed
        return "paid"

    with pytest.raises(Failed) if fails else contextlib.nullcontext():
        assert [await shop.pay(work), await shop.pay(work)] == ["paid", "paid"]
    [record] = until(lambda: caplog.records)
    # On MySQL, DDL has the same effect.
    assert record.levelno == (logging.WARNING if way.server.dialect == "mysql" and not fails else logging.ERROR)
    assert "commit" in record.message
    assert way.server.effects == (1 if fails else 2)


class Base(orm.MappedAsDataclass, orm.DeclarativeBase):
    pass


class Payment(Base):
    """Only one test creates its table."""

    __tablename__ = "flushed_payment"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, init=False)
    state: orm.Mapped[str] = orm.mapped_column(sqlalchemy.String(10), server_default="new", init=False)


@on("session-sqlite", "async_session-mysql")
async def test_a_result_has_what_the_flush_gives_it(way):
    client = Shop(way).client
    way.server.sql(str(sqlalchemy.schema.CreateTable(Payment.__table__).compile(dialect=way.engine.dialect)))
    key = client.idempotent("pay", codec=Payment, db=way.db)

    async def work(lease):
        way.db.add(payment := Payment())
        return payment

    try:
        await way.perform(key, work)
        assert dataclasses.asdict(await way.perform(key, work)) == {"id": 1, "state": "new"}
    finally:
        way.server.sql("DROP TABLE flushed_payment")


@on("django-sqlite")
async def test_calls_in_atomic_blocks_wait_for_the_write_lock_of_sqlite(way):
    client = way.client("memory:")
    inside = []

    async def caller(way, number):
        async def work(lease):
            await way.execute(EFFECT)
            await way.sleep(0.02)
            return number

        way.db.settings_dict["OPTIONS"]["timeout"] = 60
        async with way.transaction():
            inside.append(number)
            await way.until(lambda: len(inside) == 6)
            return await way.perform(client.idempotent(f"pay:{number}", db=way.db), work)

    assert (await way.together(6, caller), way.server.effects) == (list(range(6)), 6)


@on("django-sqlite")
async def test_an_atomic_block_that_has_read_and_cannot_wait_is_told_of_the_transaction_mode(way):
    with contextlib.closing(way.server.connect()) as writer, pytest.raises(leasehold.Busy, match="transaction_mode"):
        async with way.transaction():
            await way.execute("SELECT count(*) FROM effects")
            writer.execute(EFFECT)
            await Shop(way).pay()
