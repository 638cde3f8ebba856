"""What a fence does besides comparing tokens: at the commit, in later transactions, and while it waits."""

import asyncio
import contextlib
import gc
import pickle
import re
import sqlite3
import uuid
from concurrent.futures import ThreadPoolExecutor

import django.db
import pytest
import sqlalchemy
import tenacity
from conftest import TIMEOUT, until
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from test_fence import DRIVERS, ENGINES
from test_fence import django_connection as django_connection
from test_fence import engine as engine
from test_fence import login as login

import leasehold
from leasehold import LeaseLost, LeaseLostAfterCommit, StaleToken
from leasehold.testing import Sim

SUFFIX = uuid.uuid4().hex[:8]


class Base(orm.DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = f"entry_{SUFFIX}"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    account_id: orm.Mapped[int] = orm.mapped_column(sqlalchemy.ForeignKey(f"account_{SUFFIX}.id"))


class Account(Base):
    __tablename__ = f"account_{SUFFIX}"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]
    entries: orm.Mapped[list[Entry]] = orm.relationship(cascade="all")


DEPOSIT = f"UPDATE {Account.__tablename__} SET balance = balance + 1 WHERE id = 1"


@pytest.fixture
def bank(engine):
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session, session.begin():
        for table in [Entry, Account]:
            session.execute(sqlalchemy.delete(table))
        session.add_all([Account(id=1, balance=0), Account(id=2, balance=0)])
    return engine


@pytest.fixture
def sim():
    return Sim()


def freeze(sim):
    sim.pause_renewals()
    sim.advance("31s")
    sim.heal()


def balance(engine):
    with orm.Session(engine) as session:
        return session.get(Account, 1).balance


def deposit_as_successor(sim, engine, name):
    with sim.client("b").lock(name, db=False, wait=0) as lease, engine.begin() as connection:
        leasehold.fence(connection, lease)
        connection.exec_driver_sql(DEPOSIT)


def async_engine(engine):
    driver = {"sqlite": "aiosqlite", "postgresql": "asyncpg", "mysql": "aiomysql"}[engine.name]
    return create_async_engine(engine.url.set(drivername=f"{engine.name}+{driver}"), poolclass=sqlalchemy.NullPool)


def test_django_rolls_back_after_a_loss_so_that_a_retry_books_once(sim, bank, django_connection, name):
    client = sim.client()

    @client.idempotent("payment")
    def pay(before_commit):
        with client.lock(name) as lease, django.db.transaction.atomic("shop"):
            leasehold.fence(django_connection, lease.name, lease.token)
            django_connection.cursor().execute(DEPOSIT)
            before_commit()

    with pytest.raises(LeaseLost) as lost:
        pay(lambda: freeze(sim))
    assert (type(lost.value), balance(bank)) == (LeaseLost, 0)
    pay(int)
    assert balance(bank) == 1


def test_django_reports_a_loss_after_its_commit(sim, bank, django_connection, name):
    with pytest.raises(LeaseLostAfterCommit, match="after commit") as lost, sim.client().lock(name) as lease:
        with django.db.transaction.atomic("shop"):
            leasehold.fence(django_connection, lease)
            django_connection.cursor().execute(DEPOSIT)
        freeze(sim)
        with django.db.transaction.atomic("shop"):
            # It has no fence, so it is not checked.
            django_connection.cursor().execute(DEPOSIT)
    copy = pickle.loads(pickle.dumps(lost.value))
    assert (copy.reason, "`db`" in copy.hint, balance(bank)) == ("expired", True, 2)


def test_a_transaction_that_outlasts_the_release_still_commits(sim, bank, django_connection, name):
    with django.db.transaction.atomic("shop"), sim.client().lock(name) as lease:
        leasehold.fence(django_connection, lease)
        django_connection.cursor().execute(DEPOSIT)
    with bank.begin() as connection, sim.client().lock(name) as lease:
        leasehold.fence(connection, lease)
        connection.exec_driver_sql(DEPOSIT)
    assert balance(bank) == 2


@pytest.mark.parametrize("kind", ["session", "connection"])
@pytest.mark.parametrize("suffix", ["", ":rows"])
def test_sqlalchemy_rolls_back_after_a_loss(sim, bank, name, kind, suffix):
    begin = orm.sessionmaker(bank).begin if kind == "session" else bank.begin
    with pytest.raises(LeaseLost) as lost, sim.client().lock(name) as lease, begin() as db:
        leasehold.fence(db, name + suffix, lease.token)
        db.execute(sqlalchemy.text(DEPOSIT))
        freeze(sim)
    assert (type(lost.value), balance(bank)) == (LeaseLost, 0)


def test_a_refused_commit_leaves_no_open_transaction_in_the_pool(sim, bank, name):
    with pytest.raises(LeaseLost), sim.client().lock(name) as lease, bank.connect() as connection:
        leasehold.fence(connection, lease)
        connection.exec_driver_sql(DEPOSIT)
        freeze(sim)
        connection.commit()
    assert balance(bank) == 0


def test_a_leader_s_commit_is_checked(sim, bank, name):
    term = sim.client().election(name).campaign()
    with pytest.raises(LeaseLost), bank.begin() as connection:
        leasehold.fence(connection, name, term.token)
        connection.exec_driver_sql(DEPOSIT)
        freeze(sim)
    assert balance(bank) == 0


def test_an_async_session_reloads_and_rolls_back_after_a_loss(sim, bank, name):
    async def main():
        async with AsyncSession(async_engine(bank), expire_on_commit=False) as session:
            account = await session.get(Account, 1, options=[orm.selectinload(Account.entries)])
            await session.commit()
            with bank.begin() as connection:
                connection.exec_driver_sql(DEPOSIT)
                connection.execute(sqlalchemy.insert(Entry).values(id=7, account_id=1))
            async with sim.aio_client().lock(name) as lease:
                await leasehold.aio.fence(session, lease)
                assert (account.balance, [entry.id for entry in account.entries]) == (1, [7])
                account.balance += 1
                await session.commit()
                account.balance += 1
                await session.flush()
                freeze(sim)
                await session.commit()

    with pytest.raises(LeaseLostAfterCommit):
        asyncio.run(main())
    assert balance(bank) == 2


def test_an_outer_job_knows_of_a_commit_under_an_inner_lock(sim, bank, name):
    def job():
        with sim.client().lock(name) as lease, bank.begin() as connection:
            leasehold.fence(connection, lease)
        freeze(sim)

    with pytest.raises(LeaseLostAfterCommit):
        sim.client().job("outer").run(job)


def test_a_driver_s_own_connection_may_have_committed(sim, login, name):
    with contextlib.closing(sqlite3.connect(**login("sqlite"))) as db:
        with pytest.raises(LeaseLost) as lost, sim.client().lock(name) as lease, db:
            leasehold.fence(db, lease)
            freeze(sim)
            lease.check()
        assert type(lost.value) is LeaseLost
        with pytest.raises(LeaseLostAfterCommit), sim.client().lock(name) as lease, db:
            leasehold.fence(db, lease)
            freeze(sim)


def test_a_session_reloads_what_it_read_before_the_lock(sim, bank, name):
    with orm.Session(bank, autoflush=False) as session:
        account = session.get(Account, 1)
        changed = session.get(Account, 2)
        changed.balance = 50
        deposit_as_successor(sim, bank, name)
        with sim.client().lock(name) as lease:
            leasehold.fence(session, lease.name, lease.token)
            session.get(Account, 1).balance += 1
            session.commit()
        assert (account.balance, changed.balance) == (2, 50)


def test_a_reload_notices_a_deleted_row_and_keeps_a_changed_child(sim, bank, name):
    with orm.Session(bank, expire_on_commit=False) as session:
        parent = session.get(Account, 1)
        parent.entries.append(Entry(id=1))
        gone = Account(id=3, balance=0)
        session.add(gone)
        session.commit()
        with bank.begin() as connection:
            connection.execute(sqlalchemy.delete(Account).where(Account.id == 3))
        child = parent.entries[0]
        child.account_id = 2
        leasehold.fence(session, name, 5)
        assert (child.account_id, session.get(Account, 3)) == (2, None)


@pytest.mark.parametrize("connect", [orm.Session, sqlalchemy.Engine.connect], ids=["session", "connection"])
@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_each_transaction_is_fenced_until_the_release(sim, bank, name, connect, end):
    def job(lease):
        leasehold.fence(db, lease)
        getattr(db, end)()
        freeze(sim)
        deposit_as_successor(sim, bank, name)
        for statement in ["SELECT 1", DEPOSIT]:
            with pytest.raises(StaleToken):
                db.execute(sqlalchemy.text(statement))
        db.rollback()
        kept.append(lease)

    kept = []
    with connect(bank) as db:
        with pytest.raises(LeaseLost):
            sim.client().job(name).run_with_lease(job)
        db.execute(sqlalchemy.text(DEPOSIT))
        db.commit()
    assert balance(bank) == 2


def test_a_later_write_is_fenced_before_the_holder_knows_of_a_loss(sim, bank, name):
    with sim.client().lock(name) as lease, orm.Session(bank) as session:
        leasehold.fence(session, lease)
        session.commit()
        with bank.begin() as connection:
            leasehold.fence(connection, name, lease.token + 1)
        session.get(Account, 1).balance += 1
        with pytest.raises(StaleToken):
            session.commit()
    assert balance(bank) == 0


def test_a_read_after_the_commit_does_not_hold_up_the_next_holder(sim, bank, name):
    with ThreadPoolExecutor() as pool, orm.Session(bank) as session:
        with sim.client().lock(name) as lease:
            leasehold.fence(session, lease)
            session.commit()
            assert session.get(Account, 1).balance == 0
        pool.submit(deposit_as_successor, sim, bank, name).result(TIMEOUT)
    assert balance(bank) == 1


def test_a_token_from_another_process_fences_one_transaction(bank, name):
    with orm.Session(bank) as session:
        leasehold.fence(session, name, 5)
        session.commit()
        with bank.begin() as connection:
            leasehold.fence(connection, name, 6)
        session.execute(sqlalchemy.text(DEPOSIT))
        session.commit()
    assert balance(bank) == 1


def test_a_fence_does_not_keep_the_lease_of_a_dropped_block(client, bank, name):
    with orm.Session(bank) as session:
        leasehold.fence(session, client.lock(name).__enter__())
        session.commit()
        gc.collect()
        client.lock(name).acquire(TIMEOUT).release()


def test_a_lease_fences_all_its_names(client, engine, name):
    async def fence_async(leases):
        async with async_engine(engine).begin() as connection:
            await leasehold.aio.fence(connection, leases)

    for is_async in [False, True]:
        with client.lock_all(f"{name}:b", f"{name}:a") as leases:
            if is_async:
                asyncio.run(fence_async(leases))
            else:
                with engine.begin() as connection:
                    leasehold.fence(connection, leases)
        for each, token in leases.tokens.items():
            with engine.begin() as connection, pytest.raises(StaleToken):
                leasehold.fence(connection, each, token - 1)
    for arguments in [(leases, 1), (name,)]:
        with pytest.raises(TypeError, match="a lease alone"):
            leasehold.fence(None, *arguments)


@pytest.mark.parametrize("engine", ["postgres", "mysql"], indirect=True)
def test_a_waiting_fence_names_the_session_that_blocks_it(sim, engine, django_connection, login, name, caplog):
    dialect = next(dialect for dialect, scheme in ENGINES.items() if scheme.startswith(engine.name))
    arguments = login(dialect)

    def with_django():
        django.db.connections["shop"] = connection = django_connection.copy()
        with contextlib.closing(connection), django.db.transaction.atomic("shop"):
            leasehold.fence(connection, leases["django"])

    def with_sqlalchemy():
        with engine.begin() as connection:
            leasehold.fence(connection, leases["sqlalchemy"])

    async def with_asyncio():
        async with async_engine(engine).begin() as connection:
            await leasehold.aio.fence(connection, leases["asyncio"])

    def with_driver(driver):
        with contextlib.closing(DRIVERS[driver][1](**arguments)) as connection:
            leasehold.fence(connection, leases[driver])

    waiters = {"django": with_django, "sqlalchemy": with_sqlalchemy, "asyncio": lambda: asyncio.run(with_asyncio())}
    waiters |= {each: lambda each=each: with_driver(each) for each in DRIVERS if DRIVERS[each][0] == dialect}
    leases = {kind: sim.client().lock(f"{name}:{kind}", ttl="1s").acquire() for kind in waiters}
    with ThreadPoolExecutor(len(waiters)) as pool, engine.begin() as holder:
        session = holder.exec_driver_sql("SELECT " + ("connection_id()" if dialect == "mysql" else "pg_backend_pid()"))
        session = session.scalar()
        for lease in leases.values():
            leasehold.fence(holder, lease)
        futures = [pool.submit(waiter) for waiter in waiters.values()]
        for kind in waiters:
            named = rf"{name}:{kind} waits, and these database sessions block a fence: .*\b{session}\b"
            # MySQL shows lock waits only to privileged users.
            is_named = dialect == "postgres" and kind != "pg8000"
            expected = named if is_named else f"blocks the fence of {name}:{kind}, run: SELECT"
            until(lambda expected=expected: re.search(expected, caplog.text))
            assert f"{name}:{kind} has waited for 1 s" in caplog.text
    # Neither the slow holder nor those that waited were ended.
    assert [future.result() for future in futures] == [None] * len(waiters)
    for lease in leases.values():
        lease.release()


@pytest.mark.parametrize("kind", ["statement", "connection", "autocommit", "committed"])
def test_a_key_is_done_only_if_sqlalchemy_commits(client, bank, caplog, kind):
    engine = bank.execution_options(isolation_level="AUTOCOMMIT") if kind == "autocommit" else bank

    def pay():
        db.execute(sqlalchemy.text(DEPOSIT))
        if kind == "committed":
            db.commit()

    with orm.Session(engine) if kind == "statement" else engine.connect() as db:
        client.idempotent("k").run(pay)
    assert (client.idempotent("k").forget(), caplog.text) == (kind in ("autocommit", "committed"), "")


def test_a_key_waits_for_its_transaction_if_sqlalchemy_was_imported_after_the_client(python):
    script = """
        client = leasehold.connect(URL)
        import sqlalchemy.orm
        with sqlalchemy.orm.Session(sqlalchemy.create_engine("sqlite://")) as session, session.begin():
            session.execute(sqlalchemy.text("CREATE TABLE paid (id int)"))
            client.idempotent("k").run(lambda: session.execute(sqlalchemy.text("INSERT INTO paid VALUES (1)")).rowcount)
            print(len(client.inspect("k").holders))
        print(client.idempotent("k").forget())
    """
    assert python(script).communicate(timeout=TIMEOUT)[0].split() == ["1", "True"]


RETRY = {"stop": tenacity.stop_after_attempt(5), "retry": tenacity.retry_always}


@pytest.mark.parametrize("method", ["job", "lock", "idempotent"])
def test_tenacity_does_not_start_again_after_a_loss(sim, method):
    announced = []
    tries = []

    @getattr(sim.client(), method)("x")
    @tenacity.retry(**RETRY, before=lambda state: announced.append(state.attempt_number))
    def work():
        tries.append(len(tries) + 1)
        if len(tries) == 2:
            freeze(sim)
        raise OSError

    with pytest.raises(LeaseLost):
        work()
    assert tries == announced == [1, 2]


def test_tenacity_does_not_outlast_the_cancellation_of_a_job(sim):
    tries = []

    @sim.aio_client().job("x", at_most="10s")
    @tenacity.retry(**RETRY)
    async def work():
        tries.append(1)
        sim.advance("11s")
        try:
            await asyncio.sleep(TIMEOUT if len(tries) == 1 else 0)
        except asyncio.CancelledError:
            raise OSError from None

    with pytest.raises(LeaseLost):
        asyncio.run(work())
    assert tries == [1]
