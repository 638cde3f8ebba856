"""Mistakes with Django and SQLAlchemy that `db` reports, and harmless code that it does not."""

import contextlib
import copy
import pickle

import django.db
import pytest
import sqlalchemy as sa
import sqlmodel
from conftest import output
from databases import EFFECT, on, tenants
from databases import way as way
from fastapi.encoders import jsonable_encoder
from test_db_orm import Bank, Customer, refused_with, reported

import leasehold

POSTGRES = ["django-postgres", "session-postgres", "async_session-postgres"]
COUNT = "SELECT count(*) FROM effects"


@pytest.fixture(autouse=True)
def alias_in_settings(monkeypatch):
    """Makes Django list the tests' connection, as it does those of a project."""
    monkeypatch.setitem(vars(django.db.connections), "settings", {"shop": {}})


def connect(way, *, is_strict=True, url="memory:"):
    return (leasehold.aio.Client if way.is_async else leasehold.Client)(url, strict=is_strict)


@contextlib.asynccontextmanager
async def second_connection(way):
    """Gives a function that runs a statement on another connection of the same framework, as to a replica."""
    if hasattr(way, "engine"):
        engine = sa.create_engine(way.server.url("psycopg"), poolclass=sa.NullPool, isolation_level="AUTOCOMMIT")
        with engine.connect() as connection:
            yield connection.exec_driver_sql
        return
    replica = type(django.db.connections["shop"])(copy.deepcopy(way.db.settings_dict), "replica")
    with contextlib.closing(replica):
        yield lambda statement: replica.cursor().execute(statement)


@pytest.mark.parametrize("is_strict", [False, True])
@on(*POSTGRES)
async def test_a_write_after_a_read_of_its_table_on_another_connection_is_reported(way, caplog, is_strict):
    async with second_connection(way) as read:
        with reported("LH0548", is_strict, caplog):
            async with way.enter(connect(way, is_strict=is_strict).lock("stock", db=way.db)):
                read(COUNT)
                await way.execute(EFFECT)
    assert way.server.effects == (0 if is_strict else 1)


@on("driver-sqlite")
async def test_the_replica_of_a_django_router_is_reported_unless_the_work_locks_its_row(way, python):
    script = f"""
        import django.conf, django.db
        class Router:
            def db_for_read(self, model, **hints):
                return "replica"
            def db_for_write(self, model, **hints):
                return "default"
        database = {{"ENGINE": "django.db.backends.sqlite3", "NAME": {way.server.login["database"]!r}}}
        databases = {{"default": database, "replica": dict(database)}}
        django.conf.settings.configure(DATABASES=databases, DATABASE_ROUTERS=[Router()])
        django.setup()
        class Effect(django.db.models.Model):
            class Meta:
                app_label = "shop"
                db_table = "effects"
        for effects in [Effect.objects, Effect.objects.select_for_update()]:
            try:
                with leasehold.connect(URL, strict=True).lock("stock", db=django.db.connection):
                    Effect.objects.create(id=effects.count())
                print("booked")
            except leasehold.ConfigError as error:
                print(error.code)
    """
    assert (output(python(script)), way.server.effects) == (["LH0548", "booked"], 1)


@on("session-postgres")
async def test_the_replica_of_a_routing_session_is_reported(way):
    bank = Bank(way)

    class RoutingSession(sa.orm.Session):
        def get_bind(self, mapper=None, clause=None, bind=None, **_):
            return bind or (bank.other_engine if isinstance(clause, sa.Select) else way.engine)

    with RoutingSession() as session, reported("LH0548", True, None), bank.client.lock("customer", db=session):
        session.get(Customer, 1).charged += 1
    assert bank.charged == 0


@on(*POSTGRES)
async def test_other_reads_on_another_connection_are_not_reported(way, caplog):
    client = connect(way)

    async def read_and_write(lease):
        read(COUNT)
        await way.execute(EFFECT)

    async with second_connection(way) as read:
        read(COUNT)
        async with way.enter(client.lock("stock", db=way.db)):
            read("SELECT count(*) FROM pg_class")
            await way.execute(COUNT)
            await way.execute(EFFECT)
            read(COUNT)
        # A call promises no current data.
        await way.perform(client.idempotent("pay", db=way.db), read_and_write)
    assert (way.server.effects, caplog.text) == (2, "")


@on(*POSTGRES)
async def test_strict_refuses_a_write_on_another_connection_even_if_the_work_catches_that(way):
    async def work(lease):
        await way.execute(EFFECT)
        with contextlib.suppress(leasehold.ConfigError):
            write(EFFECT)

    async with second_connection(way) as write:
        with reported("LH0561", True, None):
            await way.perform(connect(way).idempotent("pay", db=way.db), work)
    assert way.server.effects == 0


@on(*POSTGRES)
async def test_a_tenant_that_shares_the_table_does_not_get_another_s_result(way, caplog):
    async def pay(schema, key):
        async with way.transaction():
            await way.execute(f"SET LOCAL search_path = {schema}, public")
            await way.perform(connect(way, is_strict=False).idempotent(key, db=way.db), lambda _: way.execute(EFFECT))

    with tenants(way.server, "north", "south") as effects:
        way.server.sql("DROP TABLE north.leasehold_done, south.leasehold_done")
        for schema, key in [("north", "a"), ("south", "b"), ("north", "a")]:
            await pay(schema, key)
        with refused_with("LH0507"):
            await pay("south", "a")
        assert (effects(), caplog.text) == ([1, 1], "")


@pytest.mark.parametrize("has_marker", [False, True])
@on("session-postgres", "async_session-postgres", "core-postgres", "session-mysql", "session-sqlite")
async def test_nor_does_a_tenant_of_schema_translate_map(way, caplog, has_marker):
    first = connect(way)

    async def pay(client, schema):
        options = {"schema_translate_map": {None: schema}}
        if isinstance(way.db, sa.Connection):
            way.db.execution_options(**options)
        else:
            getattr(way.engine, "sync_engine", way.engine).update_execution_options(**options)
        await way.perform(client.idempotent("pay", db=way.db), lambda _: way.execute(EFFECT))

    await pay(first, "north")
    with refused_with("LH0507"):
        await pay(first if has_marker else connect(way), "south")
    await pay(first if has_marker else connect(way), "north")
    assert (way.server.effects, caplog.text) == (1, "")


@on("session-postgres", "async_session-postgres")
async def test_work_may_choose_its_translated_schema_only_if_its_key_names_that(way):
    client = connect(way, is_strict=False)
    insert = sa.Table("effects", sa.MetaData(), sa.Column("id")).insert().values(id=1)

    async def work(lease):
        await way.result(way.db.execute(insert, execution_options={"schema_translate_map": {None: "north"}}))

    with tenants(way.server, "north") as effects:
        with refused_with("LH0570"):
            await way.perform(client.idempotent("pay", db=way.db), work)
        await way.perform(client.idempotent("north:pay", db=way.db), work)
        assert effects() == [1]


@on(*POSTGRES)
async def test_work_that_changes_its_search_path_is_rolled_back(way):
    async def work(lease):
        await way.execute("SET LOCAL search_path = north, public")
        await way.execute(EFFECT)

    with tenants(way.server, "north") as effects:
        way.server.sql("DROP TABLE north.leasehold_done")
        with refused_with("LH0570"):
            await way.perform(connect(way, is_strict=False).idempotent("pay", db=way.db), work)
        assert effects() == [0]


@pytest.mark.parametrize("statement", ["TRUNCATE effects", "ALTER TABLE effects FORCE", "LOCK TABLES effects WRITE"])
@on("django-mysql", "session-mariadb", "async_core-mysql")
async def test_a_statement_at_which_mysql_would_commit_is_not_sent(way, statement):
    async def work(lease):
        await way.execute(EFFECT)
        await way.execute(statement)

    way.server.sql(EFFECT)
    with refused_with("LH0568"):
        await way.perform(connect(way, is_strict=False).idempotent("pay", db=way.db), work)
    assert way.server.effects == 1


@on("django-postgres", "session-postgres")
async def test_a_commit_after_the_body_of_a_function_is_not_sent(way):
    async def work(lease):
        await way.execute(EFFECT)
        await way.execute("CREATE FUNCTION pg_temp.one() RETURNS integer AS $$ SELECT 1; $$ LANGUAGE sql; COMMIT")

    with refused_with("LH0062"):
        await way.perform(connect(way, is_strict=False).idempotent("pay", db=way.db), work)
    assert way.server.effects == 0


@pytest.mark.parametrize("next_step", ["commit", "statement", "rollback"])
@on(*POSTGRES, full=["django-mysql", "session-mysql", "async_session-mariadb"])
async def test_the_end_of_the_callers_transaction_by_max_idle_is_reported(way, caplog, next_step):
    is_postgres = way.server.dialect == "postgres"
    sessions = "pg_stat_activity WHERE pid" if is_postgres else "information_schema.processlist WHERE id"
    call = connect(way).idempotent("pay", db=way.db, max_idle="1s")
    with pytest.raises((leasehold.ConfigError, sa.exc.DBAPIError, django.db.Error, KeyError)) as error:
        async with way.transaction():
            session = await way.execute("SELECT pg_backend_pid()" if is_postgres else "SELECT connection_id()")
            await way.perform(call, lambda _: way.execute(EFFECT))
            await way.until(lambda: not way.server.sql(f"SELECT 1 FROM {sessions} = {session}"))
            if next_step == "statement":
                await way.execute(COUNT)
            elif next_step == "rollback":
                raise KeyError
    await way.until(lambda: "LH0573" in caplog.text)
    assert next_step != "commit" or "max_idle" in str(error.value)
    assert way.server.effects == 0
    await way.perform(call, lambda _: way.execute(EFFECT))
    assert way.server.effects == 1


@on("session-postgres", "driver-postgres")
async def test_an_inner_lock_keeps_the_idle_limit_of_the_work_around_it(way):
    client = connect(way)

    async def work(lease):
        async with way.enter(client.lock("stock", db=way.db)):
            return await way.execute("SHOW idle_in_transaction_session_timeout")

    assert await way.perform(client.idempotent("pay", db=way.db, max_idle="10m"), work) == "10min"


@on(*POSTGRES)
async def test_shared_locks_end_before_the_commit_without_a_warning(way, caplog):
    client = connect(way)

    async def work(lease=None):
        async with way.enter(client.semaphore("gateway", 2)), way.enter(client.rwlock("prices").read()):
            await way.execute(EFFECT)

    await way.perform(client.idempotent("pay", db=way.db), work)
    async with way.transaction():
        await work()
    assert (way.server.effects, caplog.text) == (2, "")


@on("session-mysql", "async_session-mariadb")
async def test_a_second_lock_sees_a_holder_that_has_committed_since_the_first(way, url):
    client = connect(way, url=url)

    async def other_holder(own, number):
        async with own.enter(own.client(url).lock("to", db=own.db)):
            await own.execute(EFFECT)

    async def transfer(lease):
        async with way.enter(client.lock("from", db=way.db)):
            assert await way.together(1, other_holder) == [None]
            async with way.enter(client.lock("to", db=way.db)):
                return await way.execute(COUNT)

    async def transfer_after_a_read(lease):
        await way.execute(COUNT)
        return await transfer(lease)

    assert await way.perform(client.idempotent("first", db=way.db), transfer) == 1
    with pytest.raises(leasehold.LeaseholdError) as error:
        await way.perform(client.idempotent("second", db=way.db), transfer_after_a_read)
    assert error.value.code == "LH0063"


@pytest.mark.parametrize("is_joined", [False, True])
@on("django-postgres", "django-mysql")
async def test_work_that_marks_its_transaction_for_a_rollback_is_refused(way, is_joined):
    async def work(lease):
        await way.execute(EFFECT)
        django.db.transaction.set_rollback(True, "shop")

    async with way.transaction() if is_joined else contextlib.nullcontext():
        with pytest.raises(leasehold.ConfigError, match="marked for a rollback") as error:
            await way.perform(connect(way).idempotent("pay", db=way.db), work)
        assert isinstance(error.value, django.db.transaction.TransactionManagementError)
        assert pickle.loads(pickle.dumps(error.value)).code == "LH0062"
        await way.execute(EFFECT)
    assert way.server.effects == 1


@on("session-sqlite", "session-postgres", "async_session-mysql")
async def test_the_listeners_of_a_session_that_has_read_see_one_commit_after_the_work(way):
    events = []
    await way.execute(COUNT)
    sa.event.listen(getattr(way.db, "sync_session", way.db), "after_commit", lambda _: events.append("commit"))
    async with way.enter(connect(way).lock("stock", db=way.db)):
        events.append("work")
    assert events == ["work", "commit"]


class Payment(sqlmodel.SQLModel, table=True):
    __tablename__ = "orm_payment"
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    cents: int


@pytest.mark.parametrize("is_joined", [False, True])
@on("session-postgres", "async_session-postgres")
async def test_the_first_caller_gets_all_fields_of_a_sqlmodel(way, caplog, is_joined):
    way.server.sql("DROP TABLE IF EXISTS orm_payment; CREATE TABLE orm_payment (id serial PRIMARY KEY, cents integer)")
    call = connect(way).idempotent("pay", db=way.db)

    def pay() -> Payment:
        way.db.add(payment := Payment(cents=5))
        way.db.flush()
        way.db.refresh(payment)
        return payment

    async def pay_async() -> Payment:
        way.db.add(payment := Payment(cents=5))
        return payment

    for _ in range(2):
        async with way.transaction() if is_joined else contextlib.nullcontext():
            payment = await way.result(call.run(pay_async if way.is_async else pay))
            assert jsonable_encoder(payment) == {"id": 1, "cents": 5}
    assert caplog.text == ""
