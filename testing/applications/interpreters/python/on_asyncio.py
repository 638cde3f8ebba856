"""An asyncio application with a SQLAlchemy session for each request."""

import asyncio
import contextlib
from typing import Any

from async_steps import AsyncCaller, run_in_tasks
from on_sqlalchemy import Account, Booking, Note, engine_arguments, pool_names
from sqlalchemy import insert, text
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, create_async_engine
from steps import PlannedFailure, Request, Step

_DRIVERS = {"sqlite": "sqlite+aiosqlite", "postgres": "postgresql+asyncpg", "mysql": "mysql+aiomysql"}
_engines: dict[str, AsyncEngine] = {}


class SessionCaller(AsyncCaller):
    async def serve(self, steps: list[Step]) -> None:
        async with AsyncSession(_engines[self.request.pool_name]) as self.db:
            await self.run(steps)
            await self.db.commit()

    async def sql(self, statement: str) -> None:
        await self.db.execute(text(statement))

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


def run(request: Request) -> list[dict[str, Any]]:
    for name in pool_names(request):
        if name not in _engines:
            _engines[name] = create_async_engine(**engine_arguments(request, _DRIVERS[request.dialect]))
    return run_in_tasks(request, SessionCaller)
