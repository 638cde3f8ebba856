"""The databases and the kinds of connection that `db` supports, behind one async interface for the tests."""

import asyncio
import contextlib
import functools
import inspect
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote, urlsplit

import asyncpg
import django.conf
import django.db
import django.db.transaction
import pg8000
import psycopg
import psycopg2
import pymysql
import pytest
import sqlalchemy
import sqlalchemy.orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from stores import urls_by_name
from support import TIMEOUT

import leasehold

SERVERS = ["sqlite", "postgres", "mysql", "mariadb"]
# PyMySQL would load the system's certificates for each connection, which takes longer than most tests.
NO_TLS = {"ssl_disabled": True}
CONNECT = {
    "sqlite3": sqlite3.connect,
    "psycopg": lambda database, **login: psycopg.connect(dbname=database, **login),
    "psycopg2": psycopg2.connect,
    "pg8000": pg8000.connect,
    "pymysql": lambda **login: pymysql.connect(**login, **NO_TLS),
}
USUAL_DRIVER = {"sqlite": "sqlite3", "postgres": "psycopg", "mysql": "pymysql"}
SCHEMES = {"sqlite": "sqlite", "postgres": "postgresql", "mysql": "mysql"}
EFFECT = "INSERT INTO effects VALUES (1)"


class Server:
    """A database with empty tables, and a connection of its own that shows what is committed."""

    def __init__(self, name, tmp_path, reserve):
        self.dialect = name.replace("mariadb", "mysql")
        self.login = {"database": str(tmp_path / "shop.db")}
        if name != "sqlite":
            url = urlsplit(urls_by_name()[name])
            reserve(url.port)
            self.login = {"host": url.hostname, "port": url.port, "database": url.path[1:]}
            self.login |= {"user": url.username, "password": unquote(url.password)}
        self._connection = self.connect()
        tables = [leasehold.done_table(self.dialect), leasehold.fence_table(self.dialect)]
        for statement in [*tables, "CREATE TABLE IF NOT EXISTS effects (id integer)"]:
            self.sql(statement)
        for table in ["leasehold_done", "leasehold_fence", "effects"]:
            self.sql(f"DELETE FROM {table}")

    def connect(self, driver=None):
        return CONNECT[driver or USUAL_DRIVER[self.dialect]](**self.login)

    def url(self, driver):
        login = dict(self.login)
        scheme = SCHEMES[self.dialect] + ("" if driver == "sqlite3" else f"+{driver}")
        return sqlalchemy.URL.create(scheme, login.pop("user", None), **login)

    def sql(self, statement):
        with contextlib.closing(self._connection.cursor()) as cursor:
            cursor.execute(statement)
            rows = [tuple(row) for row in cursor.fetchall()] if cursor.description else None
        self._connection.commit()
        return rows

    @property
    def effects(self):
        return self.sql("SELECT count(*) FROM effects")[0][0]

    def close(self):
        self._connection.close()


@contextlib.contextmanager
def tenants(server, *names):
    """Gives each name a schema of PostgreSQL with all the tables."""
    tables = ["leasehold_done", "leasehold_fence", "effects"]
    with contextlib.ExitStack() as stack:
        for name in names:
            server.sql(f"DROP SCHEMA IF EXISTS {name} CASCADE; CREATE SCHEMA {name}")
            stack.callback(server.sql, f"DROP SCHEMA {name} CASCADE")
            server.sql("; ".join(f"CREATE TABLE {name}.{table} (LIKE {table} INCLUDING ALL)" for table in tables))
        yield lambda: [server.sql(f"SELECT count(*) FROM {name}.effects")[0][0] for name in names]


def drive(coroutine):
    """Runs a coroutine that never waits."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("the coroutine has waited")


class Blocking:
    """A kind of connection for the blocking API. `db` is the option's value."""

    is_async = False

    def __init__(self, server, driver):
        self.server = server
        self.driver = driver or USUAL_DRIVER[server.dialect]
        self.cleanup = contextlib.ExitStack()

    def run(self, test):
        with self.cleanup:
            self.db = self.open()
            drive(test())

    async def together(self, count, caller):
        """Runs `caller(way, number)` in several threads, each with its own connection. An exception is a result."""

        def run(number):
            way = type(self)(self.server, self.driver)
            with way.cleanup:
                way.db = way.open()
                return drive(caller(way, number))

        with ThreadPoolExecutor(count) as pool:
            futures = [pool.submit(run, number) for number in range(count)]
        return [future.exception() or future.result() for future in futures]

    async def sleep(self, seconds):
        time.sleep(seconds)

    async def until(self, condition):
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            assert time.monotonic() < deadline, "the condition never became true"
            await self.sleep(0.005)

    def client(self, source, host="a", **options):
        """Returns a client of a `Sim` or a URL."""
        return source.client(host) if not isinstance(source, str) else leasehold.connect(source, **options)

    async def result(self, value):
        return value

    async def perform(self, runner, work):
        return runner.run_with_lease(lambda lease: drive(work(lease)))

    @contextlib.asynccontextmanager
    async def enter(self, manager):
        with manager as value:
            yield value

    async def sweep(self):
        return leasehold.sweep(self.db)

    async def execute(self, statement):
        with contextlib.closing(self.db.cursor()) as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None


class Driver(Blocking):
    def open(self):
        return self.cleanup.enter_context(contextlib.closing(self.server.connect(self.driver)))


class Django(Blocking):
    def open(self):
        pymysql.install_as_MySQLdb()
        if not django.conf.settings.configured:
            django.conf.settings.configure(LOGGING_CONFIG=None)
            django.setup()
        settings = {key.upper().replace("DATABASE", "NAME"): value for key, value in self.server.login.items()}
        backend = SCHEMES[self.server.dialect].replace("sqlite", "sqlite3")
        settings["ENGINE"] = f"django.db.backends.{backend}"
        settings["OPTIONS"] = dict(NO_TLS) if backend == "mysql" else {}
        django.db.connections["shop"] = django.db.ConnectionHandler({"default": {}, "shop": settings})["shop"]
        self.cleanup.callback(django.db.connections.__delitem__, "shop")
        self.cleanup.callback(django.db.connections["shop"].close)
        # The type of `django.db.connection`.
        return django.utils.connection.ConnectionProxy(django.db.connections, "shop")

    def transaction(self):
        return self.enter(django.db.transaction.atomic("shop"))

    savepoint = transaction


class Session(Blocking):
    def open(self):
        # A second connection would be one that the work does not write with, or one that was not given back.
        limits = {"pool_size": 1, "max_overflow": 0}
        arguments = NO_TLS if self.driver == "pymysql" else {}
        self.engine = sqlalchemy.create_engine(self.server.url(self.driver), connect_args=arguments, **limits)
        self.cleanup.callback(self.engine.dispose)
        return self.cleanup.enter_context(self.connect())

    def connect(self):
        return sqlalchemy.orm.Session(self.engine)

    async def execute(self, statement):
        result = await self.result(self.db.execute(sqlalchemy.text(statement)))
        return result.scalar() if result.returns_rows else None

    def transaction(self):
        return self.enter(self.db.begin())

    def savepoint(self):
        return self.enter(self.db.begin_nested())


class Core(Session):
    def connect(self):
        return self.engine.connect()


class AsyncOrm(Session):
    is_async = True

    def __init__(self, server, driver):
        usual = {"sqlite": "aiosqlite", "postgres": "asyncpg", "mysql": "aiomysql"}
        super().__init__(server, driver or usual[server.dialect])

    def run(self, test):
        asyncio.run(self._run(test))

    async def _run(self, test):
        self.engine = create_async_engine(self.server.url(self.driver), pool_size=1, max_overflow=0)
        try:
            async with self.connect() as self.db:
                return await test()
        finally:
            await self.engine.dispose()

    async def together(self, count, caller):
        ways = [type(self)(self.server, self.driver) for _ in range(count)]
        runs = (way._run(functools.partial(caller, way, number)) for number, way in enumerate(ways))
        return await asyncio.gather(*runs, return_exceptions=True)

    async def sleep(self, seconds):
        await asyncio.sleep(seconds)

    def connect(self):
        return AsyncSession(self.engine)

    def client(self, source, host="a", **options):
        return source.aio_client(host) if not isinstance(source, str) else leasehold.aio.Client(source, **options)

    async def result(self, value):
        return await value

    async def perform(self, runner, work):
        return await runner.run_with_lease(work)

    def enter(self, manager):
        return manager

    async def sweep(self):
        return await leasehold.aio.sweep(self.db)


class AsyncCore(AsyncOrm):
    def connect(self):
        return self.engine.connect()


class Asyncpg(AsyncOrm):
    """A connection from a pool, which is a proxy."""

    async def _run(self, test):
        async with (
            asyncpg.create_pool(**self.server.login, min_size=1, max_size=1, ssl=False) as self.pool,
            self.pool.acquire() as self.db,
        ):
            return await test()

    async def execute(self, statement):
        return await self.db.fetchval(statement)

    def transaction(self):
        return self.db.transaction()

    savepoint = transaction


class AsyncPsycopg(Asyncpg):
    async def _run(self, test):
        login = dict(self.server.login)
        self.db = await psycopg.AsyncConnection.connect(dbname=login.pop("database"), **login)
        try:
            return await test()
        finally:
            await self.db.close()

    async def execute(self, statement):
        cursor = await self.db.execute(statement)
        return (await cursor.fetchone())[0] if cursor.description else None


POSTGRES_KINDS = {"asyncpg": Asyncpg, "async_psycopg": AsyncPsycopg}
ASYNC_DRIVERS = [f"{kind}-postgres" for kind in POSTGRES_KINDS]
KINDS = {"driver": Driver, "django": Django, "session": Session, "core": Core}
KINDS |= {"async_session": AsyncOrm, "async_core": AsyncCore}


def on(*ways, full=()):
    """Runs an `async def` test for each `KIND-SERVER` or `KIND-SERVER-DRIVER`, which it gets as `way`."""
    cases = [*ways, *(pytest.param(way, marks=pytest.mark.full) for way in full if way not in ways)]

    def decorate(test):
        def run(**fixtures):
            fixtures["way"].run(lambda: test(**fixtures))

        run.__signature__ = inspect.signature(test)
        return pytest.mark.parametrize("way", cases, indirect=True)(run)

    return decorate


def each(*kinds, servers=SERVERS):
    return [f"{kind}-{server}" for kind in kinds for server in servers]


@pytest.fixture
def way(request, tmp_path, reserve):
    kind, server, driver = [*request.param.split("-"), None][:3]
    with contextlib.closing(Server(server, tmp_path, reserve)) as server:
        yield (KINDS | POSTGRES_KINDS)[kind](server, driver)
