"""The steps that all asyncio frameworks run alike."""

import asyncio
import contextlib
import copy
import functools
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Any

import results
from steps import (
    GUARDS,
    NEIGHBOUR_FAILED,
    POLL_SECONDS,
    SELECT_SUM,
    SELECT_VERSION,
    SETTINGS,
    STORE_SUM,
    BaseCaller,
    Request,
    StaleVersion,
    Step,
    describe,
    describe_lock,
    layers_of,
    probe,
    user,
    value_of_work,
)

import leasehold

_loop = asyncio.new_event_loop()
_connect = functools.cache(leasehold.aio.Client)


class AsyncCaller(BaseCaller, ABC):
    """Each kind of step is the method of that name."""

    def __init__(self, request: Request) -> None:
        super().__init__(request, _connect)

    @abstractmethod
    async def serve(self, steps: list[Step]) -> None:
        """Gets a connection, runs the steps, and gives the connection back."""

    @abstractmethod
    async def sql(self, statement: str) -> None:
        """Runs a statement on the caller's connection."""

    @abstractmethod
    async def value_of(self, query: str) -> object:
        """Runs a query for one value on the caller's connection."""

    @abstractmethod
    async def rival(self, statement: str) -> None:
        """Commits a statement on another connection."""

    @abstractmethod
    def plain_transaction(self) -> AbstractAsyncContextManager[object]:
        """Returns the framework's transaction, or a savepoint inside another."""

    async def run(self, body: list[Step]) -> object:
        value = None
        for step in body:
            value = await self._run_step(step) or value
        return value

    async def _run_step(self, step: Step) -> object:
        if step["do"] in GUARDS and self.request.plain:
            async with self.plain_transaction() if step["db"] else contextlib.nullcontext():
                return await self.run(step["body"])
        if step["do"] in GUARDS and self.option("form") == "decorators":
            layers = layers_of(step)
            return value_of_work(await self.decorate(self._work_of(layers[-1]["body"]), layers)())
        fields = dict(step)
        return await getattr(self, fields.pop("do"))(**fields)

    def _work_of(self, body: list[Step]) -> Callable[..., Any]:
        async def work(outer: str, inner: str, db: object) -> Any:
            return await self.run(body)

        return self.declare(work)

    async def respond(self, body: list[Step]) -> None:
        self.response = results.present(self.option("result"), await self.run(body))

    async def call(self, name: str, db: bool, body: list[Step]) -> object:
        return await self.guard("call", name, self.db).run(self._work_of(body), name, name, self.db)

    async def job(self, name: str, db: bool, period: str | None, body: list[Step]) -> object:
        return value_of_work(await self.guard("job", name, self.db, period).run(self.run, body))

    async def plain_call(self, name: str, unrelated: bool, body: list[Step]) -> None:
        await self._run_without_db("call", name, unrelated, body)

    async def plain_job(self, name: str, unrelated: bool, body: list[Step]) -> None:
        await self._run_without_db("job", name, unrelated, body)

    async def _run_without_db(self, do: str, name: str, unrelated: bool, body: list[Step]) -> None:
        async def work() -> None:
            await self.run(body)

        await (work() if self.request.plain else self.plain_guard(do, name, unrelated).run(work))

    async def lock(self, name: str, db: bool, body: list[Step]) -> object:
        async with self.guard("lock", name, self.db if db else None):
            return await self.run(body)

    async def read(self) -> None:
        await self.sql("SELECT count(*) FROM settings")

    async def swallow_error(self) -> None:
        with contextlib.suppress(Exception):
            await self.sql("SELECT * FROM missing")

    async def commit(self) -> None:
        await self.sql("COMMIT")

    async def fail(self) -> None:
        raise self.planned_failure()

    async def give(self, form: str, receipt: str, payment: str) -> object:
        return self.result_of(results.make(form, receipt, payment))

    async def give_entity(self, form: str, receipt: str) -> object:
        return self.result_of(await self.entity_of(form, receipt))

    async def entity_of(self, form: str, receipt: str) -> object:
        raise NotImplementedError("only an ORM has entities")

    async def duplicate(self, account: str) -> None:
        await self.sql(f"INSERT INTO accounts VALUES ('{account}', 0, 0)")

    async def load_versioned(self, account: str) -> None:
        self.version = await self.value_of(SELECT_VERSION.format(account))
        self.sum = await self.value_of(SELECT_SUM.format(account))

    async def store_versioned(self, account: str) -> None:
        if await self.value_of(f"{SELECT_VERSION.format(account)} FOR UPDATE") != self.version:
            raise StaleVersion
        await self.sql(STORE_SUM.format(self.sum, account))

    async def with_neighbour(self, steps: list[Step], body: list[Step]) -> None:
        self.neighbour_steps = steps
        await self.run(body)

    async def use_limiter(self) -> None:
        """The request that leaves the limiter creates the task of the next one, which copies its context."""

        async def serve_neighbour() -> None:
            await self.stranger().serve(self.neighbour_steps)

        try:
            await asyncio.create_task(serve_neighbour())
        except Exception as error:
            await self.mark(NEIGHBOUR_FAILED + describe(error))

    async def show_settings(self) -> None:
        await self.mark(str(await self.value_of(SETTINGS[self.request.dialect])))

    async def set_user(self, name: str) -> None:
        user.set(name)

    async def show_user(self) -> None:
        await self.mark(user.get())

    async def cancel(self) -> None:
        task = asyncio.current_task()
        assert task
        task.cancel()
        await asyncio.Event().wait()

    async def in_task(self, body: list[Step]) -> object:
        return await asyncio.create_task(self.run(body))

    async def take(self, form: str, reentrant: bool, body: list[Step], **options: Any) -> object:
        lock = describe_lock(self.scope if reentrant else self.client, db=self.db_for(form), **options)
        is_try = options["wait"] == 0
        if form != "acquire":
            async with lock.if_free() if is_try else lock as lease:
                return await (self.mark("busy") if lease is None else self.run(body))
        lease = await (lock.try_acquire() if is_try else lock.acquire())
        if lease is None:
            return await self.mark("busy")
        try:
            return await self.run(body)
        finally:
            await lease.release()

    async def in_scope(self, body: list[Step]) -> None:
        with self.scope:
            await self.run(body)

    async def catch(self, body: list[Step]) -> None:
        try:
            await self.run(body)
        except Exception as error:
            self.events.append(f"error {describe(error)}")

    async def elsewhere(self, body: list[Step]) -> None:
        await copy.copy(self).serve(body)

    async def together(self, branches: list[list[Step]]) -> None:
        await asyncio.gather(*map(self.run, branches))

    async def probe(self, name: str) -> None:
        self.events.append(await _loop.run_in_executor(None, probe, self.request, name))

    async def mark(self, name: str) -> None:
        self.events.append(name)

    async def wait_for(self, name: str) -> None:
        while name not in self.events:
            await asyncio.sleep(POLL_SECONDS)

    async def sleep(self, millis: int) -> None:
        await asyncio.sleep(millis / 1000)


def run_in_tasks(request: Request, new_caller: Callable[[Request], AsyncCaller]) -> list[dict[str, Any]]:
    async def serve(steps: list[Step]) -> dict[str, Any]:
        caller = new_caller(request)
        try:
            await caller.serve(steps)
        except (Exception, asyncio.CancelledError) as error:
            return {"error": describe(error), "events": caller.events}
        return {"response": caller.response, "events": caller.events}

    async def serve_all() -> list[dict[str, Any]]:
        return await asyncio.gather(*map(serve, request.callers))

    return _loop.run_until_complete(serve_all())
