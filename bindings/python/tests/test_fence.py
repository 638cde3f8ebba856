"""Fencing on the connections of drivers and frameworks."""

import asyncio
import contextlib
import os
import sqlite3
import uuid
from urllib.parse import unquote, urlsplit

import aiomysql
import aiosqlite
import asyncmy
import asyncpg
import django.conf
import django.db
import pg8000
import psycopg
import psycopg2
import pymysql
import pytest
import sqlalchemy
import sqlalchemy.ext.asyncio
import sqlalchemy.orm

import leasehold

DRIVERS = {
    "sqlite3": ("sqlite", sqlite3.connect),
    "psycopg": ("postgres", lambda database, **login: psycopg.connect(dbname=database, **login)),
    "psycopg2": ("postgres", psycopg2.connect),
    "pg8000": ("postgres", pg8000.connect),
    "pymysql": ("mysql", pymysql.connect),
}
ENGINES = {"sqlite": "sqlite", "postgres": "postgresql+psycopg", "mysql": "mysql+pymysql"}


@pytest.fixture
def resource():
    return f"payment:'%s?é:{uuid.uuid4()}"


@pytest.fixture
def login(tmp_path, reserve):
    """Returns the arguments of `connect` for a database that has the fence table."""

    def login(dialect):
        arguments = {"database": str(tmp_path / "shop.db")}
        if dialect != "sqlite":
            url = urlsplit(next(url for url in os.environ["LEASEHOLD_TEST_URLS"].split() if url.startswith(dialect)))
            arguments = {"host": url.hostname, "port": url.port, "database": url.path[1:]}
            arguments |= {"user": url.username, "password": unquote(url.password or "")}
            reserve(url.port)
        connect = next(connect for kind, connect in DRIVERS.values() if kind == dialect)
        with contextlib.closing(connect(**arguments)) as connection:
            if dialect == "postgres":
                # Two test processes that create the table at once would conflict.
                connection.cursor().execute("SELECT pg_advisory_xact_lock(1)")
            connection.cursor().execute(leasehold.fence_table(dialect))
            connection.commit()
        return arguments

    return login


@pytest.fixture(params=DRIVERS)
def connection(request, login):
    dialect, connect = DRIVERS[request.param]
    with contextlib.closing(connect(**login(dialect))) as connection:
        yield connection


@pytest.fixture(params=ENGINES)
def engine(request, login):
    arguments = login(request.param)
    username = arguments.pop("user", None)
    engine = sqlalchemy.create_engine(sqlalchemy.URL.create(ENGINES[request.param], username, **arguments))
    yield engine
    engine.dispose()


@pytest.fixture
def django_connection(engine):
    """A connection of Django to the engine's database, under the alias `shop`."""
    pymysql.install_as_MySQLdb()
    if not django.conf.settings.configured:
        django.conf.settings.configure(LOGGING_CONFIG=None)
        django.setup()
    url = engine.url
    settings = {"ENGINE": f"django.db.backends.{engine.name.replace('sqlite', 'sqlite3')}", "NAME": url.database}
    settings |= {"HOST": url.host, "PORT": url.port, "USER": url.username, "PASSWORD": url.password}
    connection = django.db.ConnectionHandler({"default": {}, "shop": settings})["shop"]
    django.db.connections["shop"] = connection
    yield connection
    connection.close()
    del django.db.connections["shop"]


@pytest.mark.parametrize("name", ["shop:stock", "stock"], ids=["of Rust", "of older clients"])
def test_a_lease_in_a_namespace_shares_the_fence_of_other_holders(login, name):
    with (
        contextlib.closing(sqlite3.connect(**login("sqlite"))) as connection,
        leasehold.connect("memory:", namespace="shop") as client,
        client.lock("stock") as lease,
    ):
        leasehold.fence(connection, lease)
        recorded = connection.execute("SELECT token FROM leasehold_fence WHERE resource = ?", [name]).fetchall()
        assert recorded == [(lease.token,)]
        leasehold.fence(connection, name, lease.token + 1)
        with pytest.raises(leasehold.StaleToken, match=f"written to {name}"):
            leasehold.fence(connection, lease)


def test_only_a_lower_committed_token_is_stale(connection, resource):
    leasehold.fence(connection, resource, 9)
    connection.rollback()
    for token in [5, 5, 2**53 - 1]:
        leasehold.fence(connection, resource, token)
        connection.commit()
    with pytest.raises(leasehold.StaleToken) as stale:
        leasehold.fence(connection, resource, 6)
    leasehold.fence(connection, resource.upper(), 1)
    assert stale.value.code == "LH0061"


def test_autocommit_needs_an_open_transaction(connection, resource):
    if isinstance(connection, sqlite3.Connection):
        connection.isolation_level = None
    elif callable(connection.autocommit):
        connection.autocommit(True)
    else:
        connection.autocommit = True
    with pytest.raises(ValueError, match="autocommit"):
        leasehold.fence(connection, resource, 5)
    connection.cursor().execute("BEGIN")
    leasehold.fence(connection, resource, 5)


def test_psycopg_with_a_pipeline_and_a_row_factory(login, resource):
    with DRIVERS["psycopg"][1](**login("postgres"), row_factory=psycopg.rows.dict_row) as db, db.pipeline():
        leasehold.fence(db, resource, 5)
        with pytest.raises(leasehold.StaleToken):
            leasehold.fence(db, resource, 4)


def test_django(django_connection, resource):
    # The type of `django.db.connection`.
    connection = django.utils.connection.ConnectionProxy(django.db.connections, "shop")
    with pytest.raises(ValueError, match="autocommit"):
        leasehold.fence(connection, resource, 1)
    with django.db.transaction.atomic("shop"):
        leasehold.fence(connection, resource, 5)
    with pytest.raises(leasehold.StaleToken), django.db.transaction.atomic("shop"):
        leasehold.fence(connection, resource, 4)


def test_sqlalchemy(engine, resource):
    sessions = sqlalchemy.orm.sessionmaker(engine)
    for token, connect in enumerate([engine.connect, sessions, lambda: sqlalchemy.orm.scoped_session(sessions)], 2):
        with contextlib.closing(connect()) as connection:
            leasehold.fence(connection, resource, 9)
            connection.rollback()
            leasehold.fence(connection, resource, token)
            connection.commit()
        with engine.begin() as connection, pytest.raises(leasehold.StaleToken):
            leasehold.fence(connection, resource, token - 1)
    autocommit = engine.execution_options(isolation_level="AUTOCOMMIT")
    with autocommit.begin() as connection, pytest.raises(ValueError, match="autocommit"):
        leasehold.fence(connection, resource, 5)
    with pytest.raises(TypeError):
        leasehold.fence(engine, resource, 5)


def test_an_async_connection_is_refused(login, resource):
    arguments = login("postgres")

    async def main():
        async with await psycopg.AsyncConnection.connect(dbname=arguments.pop("database"), **arguments) as db:
            for connection in [db, sqlalchemy.ext.asyncio.AsyncSession()]:
                with pytest.raises(TypeError, match="blocking"):
                    leasehold.fence(connection, resource, 5)

    with contextlib.closing(psycopg2.connect(**arguments, async_=True)) as db, pytest.raises(TypeError):
        leasehold.fence(db, resource, 5)
    asyncio.run(main())


ASYNC_DRIVERS = {
    "aiosqlite": ("sqlite", lambda database: aiosqlite.connect(database, isolation_level=None)),
    "asyncpg": ("postgres", asyncpg.connect),
    "psycopg": (
        "postgres",
        lambda database, **login: psycopg.AsyncConnection.connect(dbname=database, autocommit=True, **login),
    ),
    "aiomysql": ("mysql", lambda database, **login: aiomysql.connect(db=database, autocommit=True, **login)),
    "asyncmy": ("mysql", lambda **login: asyncmy.connect(autocommit=True, **login)),
}


@pytest.mark.parametrize("driver", ASYNC_DRIVERS)
def test_async_drivers(login, resource, driver):
    dialect, connect = ASYNC_DRIVERS[driver]

    async def check(db):
        async def in_transaction(token, end):
            execute = db.query if dialect == "mysql" else db.execute
            await execute("BEGIN")
            try:
                await leasehold.aio.fence(db, resource, token)
            finally:
                await execute(end)

        with pytest.raises(ValueError, match="autocommit"):
            await leasehold.aio.fence(db, resource, 1)
        await in_transaction(9, "ROLLBACK")
        await in_transaction(5, "COMMIT")
        await in_transaction(5, "COMMIT")
        with pytest.raises(leasehold.StaleToken):
            await in_transaction(4, "ROLLBACK")
        with pytest.raises(TypeError, match=r"leasehold\.aio\.fence"):
            leasehold.fence(db, resource, 5)

    async def main():
        db = await connect(**login(dialect))
        try:
            await check(db)
        finally:
            await (db.ensure_closed() if dialect == "mysql" else db.close())

    asyncio.run(main())


@pytest.mark.parametrize("driver", ASYNC_DRIVERS)
def test_async_sqlalchemy(login, resource, driver):
    dialect = ASYNC_DRIVERS[driver][0]
    arguments, scheme = login(dialect), f"{ENGINES[dialect].partition('+')[0]}+{driver}"
    url = sqlalchemy.URL.create(scheme, arguments.pop("user", None), **arguments)
    engine = sqlalchemy.ext.asyncio.create_async_engine(url)
    sessions = sqlalchemy.ext.asyncio.async_sessionmaker(engine)

    async def main():
        scoped = sqlalchemy.ext.asyncio.async_scoped_session(sessions, asyncio.current_task)
        for token, connection in enumerate([await engine.connect(), sessions(), scoped], 2):
            await leasehold.aio.fence(connection, resource, 9)
            await connection.rollback()
            await leasehold.aio.fence(connection, resource, token)
            await connection.commit()
            with pytest.raises(leasehold.StaleToken):
                await leasehold.aio.fence(connection, resource, token - 1)
            await connection.close()
        async with engine.execution_options(isolation_level="AUTOCOMMIT").begin() as connection:
            with pytest.raises(ValueError, match="autocommit"):
                await leasehold.aio.fence(connection, resource, 5)
        with pytest.raises(TypeError):
            await leasehold.aio.fence(engine, resource, 5)
        await engine.dispose()

    asyncio.run(main())


def test_the_async_fence_takes_a_pooled_connection_but_no_pool_or_blocking_one(login, resource):
    async def main():
        async with asyncpg.create_pool(**login("postgres"), min_size=1) as pool, pool.acquire() as db, db.transaction():
            await leasehold.aio.fence(db, resource, 5)
            with DRIVERS["psycopg"][1](**login("postgres")) as blocking:
                for wrong in [pool, blocking, None]:
                    with pytest.raises(TypeError, match="expected an async connection"):
                        await leasehold.aio.fence(wrong, resource, 5)

    asyncio.run(main())


def test_bad_arguments():
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        for arguments in [(connection.cursor(), "x", 1), (None, "x", 1), (connection, "x", "1")]:
            with pytest.raises(TypeError):
                leasehold.fence(*arguments)
        with pytest.raises(ValueError):
            leasehold.fence(connection, "x", 2**63)
    with pytest.raises(ValueError):
        leasehold.fence_table("oracle")
