"""The steps that all asyncio frameworks run alike."""

import asyncio
import contextlib
import copy
import functools
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from steps import POLL_SECONDS, TTL, WAIT, PlannedFailure, Request, Step, describe, describe_lock, probe

import leasehold

_loop = asyncio.new_event_loop()
_connect = functools.cache(leasehold.aio.Client)


class AsyncCaller(ABC):
    """Each kind of step is the method of that name."""

    db: Any

    def __init__(self, request: Request) -> None:
        self.request = request
        self.client = _connect(request.store)
        self.scope = self.client.scope()
        self.response: object = None
        self.events: list[str] = []

    @abstractmethod
    async def serve(self, steps: list[Step]) -> None:
        """Gets a connection, runs the steps, and gives the connection back."""

    @abstractmethod
    async def sql(self, statement: str) -> None:
        """Runs a statement on the caller's connection."""

    async def run(self, body: list[Step]) -> object:
        value = None
        for step in body:
            fields = dict(step)
            value = await getattr(self, fields.pop("do"))(**fields) or value
        return value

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

    async def read(self) -> None:
        await self.sql("SELECT count(*) FROM settings")

    async def swallow_error(self) -> None:
        with contextlib.suppress(Exception):
            await self.sql("SELECT * FROM missing")

    async def commit(self) -> None:
        await self.sql("COMMIT")

    async def fail(self) -> None:
        raise PlannedFailure

    async def take(self, form: str, reentrant: bool, body: list[Step], **options: Any) -> object:
        lock = describe_lock(self.scope if reentrant else self.client, db=self.db if form == "db" else None, **options)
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
        except Exception as error:
            return {"error": describe(error), "events": caller.events}
        return {"response": caller.response, "events": caller.events}

    async def serve_all() -> list[dict[str, Any]]:
        return await asyncio.gather(*map(serve, request.callers))

    return _loop.run_until_complete(serve_all())
