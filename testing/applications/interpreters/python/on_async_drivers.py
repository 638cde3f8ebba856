"""An asyncio application on asyncpg with its pool, or on psycopg with a pool of its own."""

import asyncio
import contextlib
import re
from abc import abstractmethod
from contextlib import AbstractAsyncContextManager
from typing import Any

import asyncpg
import psycopg
import psycopg.rows
from async_steps import AsyncCaller, run_in_tasks
from steps import POOL_SIZE, PlannedFailure, Request, Step

_asyncpg_pools: dict[str, asyncio.Future[Any]] = {}
_psycopg_pools: dict[str, asyncio.Queue[Any]] = {}
_PSYCOPG_ARGUMENTS: dict[str | None, dict[str, Any]] = {
    None: {},
    "autocommit": {"autocommit": True},
    "rows as dicts": {"row_factory": psycopg.rows.dict_row},
    "client-side binding": {"cursor_factory": psycopg.AsyncClientCursor},
    "raw cursors": {"cursor_factory": psycopg.AsyncRawCursor},
    "always prepared": {"prepare_threshold": 0},
    "short timeouts": {"options": "-c lock_timeout=50s -c statement_timeout=70s"},
}
"""The arguments for each value of the axis `connection`."""


class _Record(asyncpg.Record):
    def __getattr__(self, name: str) -> object:
        return self[name]


_ASYNCPG_ARGUMENTS: dict[str, dict[str, Any]] = {
    "own record class": {"record_class": _Record},
    "no statement cache": {"statement_cache_size": 0},
    "short timeouts": {"command_timeout": 70},
}


def _login(request: Request) -> dict[str, Any]:
    return {key: value for key, value in request.database.items() if key not in ("name", "dialect")}


async def _connect_psycopg(request: Request, kind: str | None = None) -> Any:
    login = _login(request)
    connection = await psycopg.AsyncConnection.connect(
        dbname=login.pop("database"), **login, **_PSYCOPG_ARGUMENTS[kind]
    )
    await connection.set_isolation_level(psycopg.IsolationLevel[request.isolation.upper().replace(" ", "_")])
    return connection


class DriverCaller(AsyncCaller):
    @abstractmethod
    async def execute(self, statement: str, *parameters: object) -> Any:
        """Runs a statement with numbered placeholders, and returns its rows."""

    async def sql(self, statement: str) -> None:
        await self.execute(statement)

    async def value_of(self, query: str) -> object:
        [(value,)] = await self.execute(query)
        return value

    def plain_transaction(self) -> AbstractAsyncContextManager[object]:
        transaction: AbstractAsyncContextManager[object] = self.db.transaction()
        return transaction

    async def tenant(self, name: str) -> None:
        async with self.db.transaction():
            await self.sql(f"SET search_path = {name}")

    async def book(self, payment: str, receipt: str, flush: bool) -> str:
        await self.execute("INSERT INTO bookings VALUES ($1, $2)", receipt, payment)
        return receipt

    async def debit(self, account: str, flush: bool) -> None:
        [(balance,)] = await self.execute("SELECT balance FROM accounts WHERE name = $1", account)
        await asyncio.sleep(0.001)
        await self.execute("UPDATE accounts SET balance = $1 WHERE name = $2", balance - 1, account)

    async def note(self, name: str) -> None:
        await self.execute("INSERT INTO notes VALUES ($1)", name)

    async def note_elsewhere(self, name: str) -> None:
        await self.rival(f"INSERT INTO notes VALUES ('{name}')")

    async def rival(self, statement: str) -> None:
        async with await _connect_psycopg(self.request) as other:
            await other.execute(statement)

    async def load_versioned(self, account: str) -> None:
        async with self.db.transaction():
            await super().load_versioned(account)

    async def savepoint(self, body: list[Step]) -> object:
        with contextlib.suppress(PlannedFailure):
            async with self.db.transaction():
                return await self.run(body)
        return None


class AsyncpgCaller(DriverCaller):
    async def serve(self, steps: list[Step]) -> None:
        name = self.request.pool_name
        settings = {"default_transaction_isolation": self.request.isolation}
        if kind := self.option("connection"):
            # A pool for each kind would use up the server's connections.
            self.db = await asyncpg.connect(
                **_login(self.request), server_settings=settings, **_ASYNCPG_ARGUMENTS[kind]
            )
            try:
                await self.run(steps)
            finally:
                await self.db.close()
            return
        if name not in _asyncpg_pools:
            pool = asyncpg.create_pool(**_login(self.request), min_size=0, max_size=POOL_SIZE, server_settings=settings)
            _asyncpg_pools[name] = asyncio.ensure_future(pool)
        pool = await _asyncpg_pools[name]
        async with pool.acquire() as self.db:
            await self.run(steps)

    async def execute(self, statement: str, *parameters: object) -> Any:
        return await self.db.fetch(statement, *parameters)


class PsycopgCaller(DriverCaller):
    async def serve(self, steps: list[Step]) -> None:
        if kind := self.option("connection"):
            async with await _connect_psycopg(self.request, kind) as self.db:
                await self.run(steps)
            return
        pool = _psycopg_pools[self.request.pool_name]
        self.db = await pool.get() or await _connect_psycopg(self.request)
        try:
            await self.run(steps)
            await self.db.commit()
        finally:
            if self.db.closed:
                pool.put_nowait(None)
            else:
                await self.db.rollback()
                await self.tenant("public")
                pool.put_nowait(self.db)

    async def execute(self, statement: str, *parameters: object) -> Any:
        if self.option("connection") != "raw cursors":
            statement = re.sub(r"\$\d", "%s", statement)
        cursor = await self.db.execute(statement, parameters)
        rows = await cursor.fetchall() if statement.startswith("SELECT") else []
        return [tuple(row.values()) if isinstance(row, dict) else row for row in rows]

    async def in_pipeline(self, body: list[Step]) -> None:
        async with self.db.pipeline():
            await self.run(body)


def run_asyncpg(request: Request) -> list[dict[str, Any]]:
    return run_in_tasks(request, AsyncpgCaller)


def run_psycopg(request: Request) -> list[dict[str, Any]]:
    if request.pool_name not in _psycopg_pools:
        _psycopg_pools[request.pool_name] = asyncio.Queue()
        for _ in range(POOL_SIZE):
            # Its first user connects.
            _psycopg_pools[request.pool_name].put_nowait(None)
    return run_in_tasks(request, PsycopgCaller)
