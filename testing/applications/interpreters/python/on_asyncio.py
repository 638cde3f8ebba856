"""An asyncio application with a SQLAlchemy session for each request."""

import asyncio
import contextlib
import functools
from typing import Any

from on_sqlalchemy import Account, Booking, Note, engine_arguments, pool_names
from sqlalchemy import insert, text
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, create_async_engine
from steps import TTL, WAIT, PlannedFailure, Request, Step, describe

import leasehold

_DRIVERS = {"sqlite": "sqlite+aiosqlite", "postgres": "postgresql+asyncpg", "mysql": "mysql+aiomysql"}
_engines: dict[str, AsyncEngine] = {}
_loop = asyncio.new_event_loop()
_connect = functools.cache(leasehold.aio.Client)


class Caller:
    """Each kind of step is the method of that name."""

    def __init__(self, request: Request, db: AsyncSession) -> None:
        self.request = request
        self.db = db
        self.client = _connect(request.store)
        self.response: object = None

    async def run(self, body: list[Step]) -> object:
        value = None
        for step in body:
            fields = dict(step)
            value = await getattr(self, fields.pop("do"))(**fields) or value
        return value

    async def sql(self, statement: str) -> None:
        await self.db.execute(text(statement))

    async def respond(self, body: list[Step]) -> None:
        self.response = await self.run(body)

    async def call(self, name: str, db: bool, body: list[Step]) -> object:
        return await self.client.idempotent(name, db=self.db, ttl=TTL, wait=WAIT).run(self.run, body)

    async def job(self, name: str, db: bool, body: list[Step]) -> object:
        outcome = await self.client.job(name, key="k", db=self.db, ttl=TTL).run(self.run, body)
        return outcome.value if isinstance(outcome, leasehold.Ran) else None

    async def lock(self, name: str, db: bool, body: list[Step]) -> object:
        async with self.client.lock(name, db=self.db if db else None, ttl=TTL, wait=WAIT):
            return await self.run(body)

    async def book(self, payment: str, receipt: str, flush: bool) -> str:
        self.db.add(Booking(receipt=receipt, payment=payment))
        if flush:
            await self.db.flush()
        return receipt

    async def debit(self, account: str, flush: bool) -> None:
        loaded = await self.db.get_one(Account, account)
        await asyncio.sleep(0.001)
        loaded.balance -= 1
        if flush:
            await self.db.flush()

    async def read(self) -> None:
        await self.sql("SELECT count(*) FROM settings")

    async def note(self, name: str) -> None:
        self.db.add(Note(name=name))
        await self.db.flush()

    async def note_elsewhere(self, name: str) -> None:
        async with _engines[pool_names(self.request)[1]].begin() as other:
            await other.execute(insert(Note).values(name=name))

    async def tenant(self, name: str) -> None:
        await self.sql(f"SET LOCAL search_path = {name}")

    async def hide_tables(self) -> None:
        await self.tenant("pg_catalog")

    async def transaction(self, read_only: bool, body: list[Step]) -> None:
        async with self.db.begin():
            if read_only:
                await self.sql("SET TRANSACTION READ ONLY")
            await self.run(body)

    async def savepoint(self, body: list[Step]) -> object:
        with contextlib.suppress(PlannedFailure):
            async with self.db.begin_nested():
                return await self.run(body)
        return None

    async def swallow_error(self) -> None:
        with contextlib.suppress(Exception):
            await self.sql("SELECT * FROM missing")

    async def commit(self) -> None:
        await self.sql("COMMIT")

    async def fail(self) -> None:
        raise PlannedFailure


async def _serve(request: Request, steps: list[Step]) -> dict[str, Any]:
    try:
        async with AsyncSession(_engines[request.pool_name]) as session:
            caller = Caller(request, session)
            await caller.run(steps)
            await session.commit()
    except Exception as error:
        return {"error": describe(error)}
    return {"response": caller.response}


async def _serve_all(request: Request) -> list[dict[str, Any]]:
    return await asyncio.gather(*(_serve(request, steps) for steps in request.callers))


def run(request: Request) -> list[dict[str, Any]]:
    for name in pool_names(request):
        if name not in _engines:
            _engines[name] = create_async_engine(**engine_arguments(request, _DRIVERS[request.dialect]))
    return _loop.run_until_complete(_serve_all(request))
