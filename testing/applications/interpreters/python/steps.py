"""The steps that all blocking frameworks run alike."""

import contextvars
import copy
import functools
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import leasehold

Step = dict[str, Any]
POOL_SIZE = 3
TTL = "2m"
WAIT = "5m"
POLL_SECONDS = 0.005
# PyMySQL would load the system's certificates for each connection, which takes longer than a program.
NO_TLS = {"ssl_disabled": True}

_threads = ThreadPoolExecutor(2 * POOL_SIZE)
_connect = functools.cache(leasehold.connect)
# A second client stands for another process.
_connect_prober = functools.cache(leasehold.connect)


@dataclass(frozen=True)
class Request:
    store: str
    database: dict[str, Any]
    isolation: str
    callers: list[list[Step]]
    plain: bool
    strict: bool
    options: dict[str, str]

    @property
    def dialect(self) -> str:
        return str(self.database["dialect"])

    @property
    def pool_name(self) -> str:
        return f"{self.database['name']} {self.isolation}"


class PlannedFailure(Exception):
    def __init__(self) -> None:
        super().__init__("planned failure")


def describe(error: BaseException | None) -> str:
    if error is None:
        return ""
    return f"{type(error).__name__} {getattr(error, 'code', None) or ''}: {error} {describe(error.__cause__)}"


def describe_lock(locks: Any, names: list[str], kind: str, ttl: int, wait: int | None, db: object) -> Any:
    """Returns the lock of a `take`. `locks` is a client or a scope, blocking or for asyncio."""
    options = {"ttl": f"{ttl}ms", "wait": None if wait is None else f"{wait}ms", "db": db}
    match kind:
        case "read":
            return locks.rwlock(names[0], **options).read()
        case "write":
            return locks.rwlock(names[0], **options).write()
        case "semaphore":
            return locks.semaphore(names[0], 1, **options)
        case "all":
            return locks.lock_all(*names, **options)
    return locks.lock(names[0], **options)


def probe(request: Request, name: str) -> str:
    lease = _connect_prober(request.store).lock(name).try_acquire()
    if lease is None:
        return "held"
    lease.release()
    return "free"


class Caller(ABC):
    """Each kind of step is the method of that name."""

    db: Any

    def __init__(self, request: Request) -> None:
        self.request = request
        self.client = _connect(request.store)
        self.scope = self.client.scope()
        self.response: object = None
        self.events: list[str] = []

    @abstractmethod
    def serve(self, steps: list[Step]) -> None:
        """Gets a connection, runs the steps, and gives the connection back."""

    @abstractmethod
    def sql(self, statement: str) -> None:
        """Runs a statement on the caller's connection."""

    def run(self, body: list[Step]) -> object:
        value = None
        for step in body:
            fields = dict(step)
            value = getattr(self, fields.pop("do"))(**fields) or value
        return value

    def respond(self, body: list[Step]) -> None:
        self.response = self.run(body)

    def call(self, name: str, db: bool, body: list[Step]) -> object:
        return self.client.idempotent(name, db=self.db, ttl=TTL, wait=WAIT).run(self.run, body)

    def job(self, name: str, db: bool, body: list[Step]) -> object:
        outcome = self.client.job(name, key="k", db=self.db, ttl=TTL).run(self.run, body)
        return outcome.value if isinstance(outcome, leasehold.Ran) else None

    def lock(self, name: str, db: bool, body: list[Step]) -> object:
        with self.client.lock(name, db=self.db if db else None, ttl=TTL, wait=WAIT):
            return self.run(body)

    def read(self) -> None:
        self.sql("SELECT count(*) FROM settings")

    def hide_tables(self) -> None:
        self.sql("SET LOCAL search_path = pg_catalog")

    def swallow_error(self) -> None:
        try:
            self.sql("SELECT * FROM missing")
        except Exception:
            return

    def commit(self) -> None:
        self.sql("COMMIT")

    def fail(self) -> None:
        raise PlannedFailure

    def take(self, form: str, reentrant: bool, body: list[Step], **options: Any) -> object:
        lock = describe_lock(self.scope if reentrant else self.client, db=self.db if form == "db" else None, **options)
        is_try = options["wait"] == 0
        if form != "acquire":
            with lock.if_free() if is_try else lock as lease:
                return self.mark("busy") if lease is None else self.run(body)
        lease = lock.try_acquire() if is_try else lock.acquire()
        if lease is None:
            return self.mark("busy")
        try:
            return self.run(body)
        finally:
            lease.release()

    def catch(self, body: list[Step]) -> None:
        try:
            self.run(body)
        except Exception as error:
            self.events.append(f"error {describe(error)}")

    def elsewhere(self, body: list[Step]) -> None:
        copy.copy(self).serve(body)

    def together(self, branches: list[list[Step]]) -> None:
        with ThreadPoolExecutor(len(branches)) as threads:
            for branch in [threads.submit(contextvars.copy_context().run, self.run, body) for body in branches]:
                branch.result()

    def probe(self, name: str) -> None:
        # The other process is not inside this caller's work.
        self.events.append(contextvars.Context().run(probe, self.request, name))

    def mark(self, name: str) -> None:
        self.events.append(name)

    def wait_for(self, name: str) -> None:
        while name not in self.events:
            time.sleep(POLL_SECONDS)

    def sleep(self, millis: int) -> None:
        time.sleep(millis / 1000)


def run_in_threads(request: Request, new_caller: Callable[[Request], Caller]) -> list[dict[str, Any]]:
    def serve(steps: list[Step]) -> dict[str, Any]:
        caller = new_caller(request)
        try:
            caller.serve(steps)
        except Exception as error:
            return {"error": describe(error), "events": caller.events}
        return {"response": caller.response, "events": caller.events}

    return list(_threads.map(serve, request.callers))
