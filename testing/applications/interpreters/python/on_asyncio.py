"""An asyncio application with a SQLAlchemy session for each request."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

import on_fastapi
import sqlalchemy_habits as habits
from async_steps import AsyncCaller, run_in_tasks
from on_sqlalchemy import engine_arguments, pool_names
from sqlalchemy import insert, text
from sqlalchemy.ext.asyncio import (
    AsyncEngine,
    AsyncSession,
    async_scoped_session,
    async_sessionmaker,
    create_async_engine,
)
from sqlalchemy_habits import Booking, Note
from steps import PlannedFailure, Request, Step

_DRIVERS = {"sqlite": "sqlite+aiosqlite", "postgres": "postgresql+asyncpg", "mysql": "mysql+aiomysql"}
_engines: dict[str, AsyncEngine] = {}


class SessionCaller(AsyncCaller):
    session: AsyncSession
    earlier: Any = None
    is_in_block = False
    """Whether the caller, or the plain twin of a call, has begun the session's transaction."""

    async def serve(self, steps: list[Step]) -> None:
        engine = _engines[self.request.pool_name]
        binding = self.option("binding")
        arguments = habits.SESSION_ARGUMENTS.get(self.option("session"), {})
        async with contextlib.AsyncExitStack() as cleanup:
            if binding == "get_bind":
                routing = {"sync_session_class": habits.RoutingSession, "info": {"engine": engine.sync_engine}}
                self.db = self.session = AsyncSession(**routing, **arguments)
            elif binding == "scoped_session":
                self.db = async_scoped_session(async_sessionmaker(engine, **arguments), asyncio.current_task)
                self.session = self.db()
            else:
                bind = await cleanup.enter_async_context(engine.connect()) if binding == "connection" else engine
                self.db = self.session = AsyncSession(bind, **arguments)
            async with self.session:
                await self.run(steps)
                if self.session.in_transaction():
                    await self.session.commit()

    @contextlib.asynccontextmanager
    async def plain_transaction(self) -> AsyncIterator[None]:
        if self.is_in_block:
            await self.session.run_sync(habits.begin_on_sqlite)
            async with self.session.begin_nested():
                yield
            return
        # A session that has read continues in that transaction.
        if not self.session.in_transaction():
            await self.session.begin()
        try:
            with self._in_block():
                await self.session.run_sync(habits.begin_on_sqlite)
                yield
            await self.session.commit()
        except BaseException:
            await self.session.rollback()
            raise

    @contextlib.contextmanager
    def _in_block(self) -> Iterator[None]:
        self.is_in_block = True
        try:
            yield
        finally:
            self.is_in_block = False

    async def sql(self, statement: str) -> None:
        await self.session.execute(text(statement))

    async def value_of(self, query: str) -> object:
        return await self.session.scalar(text(query))

    async def book(self, payment: str, receipt: str, flush: bool) -> str:
        self.session.add(Booking(receipt=receipt, payment=payment))
        if flush:
            await self.session.flush()
        return receipt

    async def debit(self, account: str, flush: bool) -> None:
        how = self.option("update")
        if how == "in SQL":
            return await self.session.run_sync(habits.debit_in_sql, account)
        loaded, attribute = await self.session.run_sync(habits.load_for_debit, how, account, self.earlier)
        amount = getattr(loaded, attribute)
        await asyncio.sleep(0.001)
        setattr(loaded, attribute, amount - 1)
        if flush:
            await self.session.flush()

    async def note(self, name: str) -> None:
        self.session.add(Note(name=name))
        await self.session.flush()

    async def note_elsewhere(self, name: str) -> None:
        async with _engines[pool_names(self.request)[1]].begin() as other:
            await other.execute(insert(Note).values(name=name))

    async def rival(self, statement: str) -> None:
        async with _engines[pool_names(self.request)[1]].begin() as other:
            await other.execute(text(statement))

    async def load_versioned(self, account: str) -> None:
        self.versioned = await self.session.get_one(habits.VersionedAccount, account)
        self.sum = self.versioned.balance - 1

    async def store_versioned(self, account: str) -> None:
        self.versioned.balance = self.sum

    async def tenant(self, name: str) -> None:
        await self.session.run_sync(habits.choose_tenant, self.option("tenant"), name)

    async def hide_tables(self) -> None:
        await self.sql("SET LOCAL search_path = pg_catalog")

    async def transaction(self, read_only: bool, body: list[Step]) -> None:
        async def handle() -> None:
            if read_only:
                await self.sql("SET TRANSACTION READ ONLY")
            with self._in_block():
                await self.run(body)

        if scope := self.option("FastAPI scope"):
            await on_fastapi.post(f"/async/{scope}", self.session.begin, handle, self.events)
            return
        async with self.session.begin():
            await handle()

    async def savepoint(self, body: list[Step]) -> object:
        with contextlib.suppress(PlannedFailure):
            async with self.session.begin_nested():
                return await self.run(body)
        return None

    async def choose_isolation(self, level: str) -> None:
        await self.session.connection(execution_options={"isolation_level": level})

    async def show_isolation(self) -> None:
        await self.mark(await (await self.session.connection()).get_isolation_level())

    async def look_up(self, account: str) -> None:
        self.earlier = await self.session.run_sync(habits.look_up, self.request.options["earlier read"], account)

    async def charge(self, attribute: str, receipt: str) -> None:
        self.session.add(Note(name=f"{receipt}-charged-{habits.amount_of(self.earlier, attribute)}"))

    async def show_earlier(self, attribute: str) -> None:
        await self.mark(f"{attribute} {habits.amount_of(self.earlier, attribute)}")

    async def change_earlier(self) -> None:
        self.earlier.version = 7

    async def listen(self, receipt: str) -> None:
        habits.listen(self.session.sync_session, self.request.options["listener"], receipt, self.events)

    async def duplicate(self, account: str) -> None:
        self.session.add(habits.VersionedAccount(name=account, balance=0))

    async def entity_of(self, form: str, receipt: str) -> object:
        return await self.session.run_sync(habits.entity_of, form, receipt)

    def declared_type(self) -> type | None:
        return habits.entity_class(self.option("result")) or super().declared_type()


def run(request: Request) -> list[dict[str, Any]]:
    for name in pool_names(request):
        if name not in _engines:
            _engines[name] = create_async_engine(**engine_arguments(request, _DRIVERS[request.dialect]))
    return run_in_tasks(request, SessionCaller)
