"""The steps that all blocking frameworks run alike."""

import contextlib
import contextvars
import copy
import functools
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import Any

import results

import leasehold

Step = dict[str, Any]
GUARDS = ("call", "job", "lock")
POOL_SIZE = 3
TTL = "2m"
WAIT = "5m"
POLL_SECONDS = 0.005
# PyMySQL would load the system's certificates for each connection, which takes longer than a program.
NO_TLS = {"ssl_disabled": True}
SETTINGS = {
    "postgres": "SELECT concat_ws(' ', current_setting('transaction_isolation'), current_setting('lock_timeout'),"
    " current_setting('statement_timeout'), current_setting('search_path'))",
    "mysql": "SELECT concat_ws(' ', @@innodb_lock_wait_timeout, @@lock_wait_timeout, @@sql_mode)",
    "sqlite": "PRAGMA busy_timeout",
}
"""A query for the settings that the work's own statements depend on."""
SELECT_VERSION = "SELECT version FROM accounts WHERE name = '{}'"
SELECT_SUM = "SELECT balance - 1 FROM accounts WHERE name = '{}'"
STORE_SUM = "UPDATE accounts SET balance = {}, version = version + 1 WHERE name = '{}'"
NEIGHBOUR_FAILED = "the neighbour has failed: "

user = contextvars.ContextVar("user", default="nobody")
_threads = ThreadPoolExecutor(2 * POOL_SIZE)
_limiter = ThreadPoolExecutor(1)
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


class PlannedTimeout(PlannedFailure, TimeoutError):
    pass


class PlannedStop(PlannedFailure, StopIteration):
    """A generator or a future cannot pass it on."""


class StaleVersion(Exception):
    def __init__(self) -> None:
        super().__init__("stale version")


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


class BaseCaller:
    """What blocking and asyncio callers share."""

    db: Any

    def __init__(self, request: Request, connect: Callable[..., Any]) -> None:
        self.request = request
        self.option = request.options.get
        self.client = connect(request.store, strict=True) if request.strict else connect(request.store)
        self.scope = self.client.scope()
        self.response: object = None
        self.events: list[str] = []

    def planned_failure(self) -> PlannedFailure:
        kinds = {None: PlannedFailure, "TimeoutError": PlannedTimeout, "StopIteration": PlannedStop}
        return kinds[self.option("exception")]()

    def declared_type(self) -> type | None:
        return results.DECLARED_TYPES.get(self.option("result"))

    def declare(self, work: Callable[..., Any]) -> Callable[..., Any]:
        """Gives the work the return annotation of the axis `result`."""
        if kind := self.declared_type():
            work.__annotations__["return"] = kind
        return work

    def guard(self, do: str, name: object, db: object, period: str | None = None) -> Any:
        """Returns a call, job or lock. In a decorator, `name` and `db` may be functions."""
        if do == "call":
            codec = results.Receipt if self.option("result") == "entity for a codec" else None
            return self.client.idempotent(name, db=db, ttl=TTL, wait=WAIT, codec=codec)
        if do == "job":
            return self.client.job(name, key=None if period else "k", period=period, db=db, ttl=TTL)
        return self.client.lock(name, db=db, ttl=TTL, wait=WAIT)

    def plain_guard(self, do: str, name: str, unrelated: bool) -> Any:
        """Returns a call or job without `db`."""
        options = {"db": False if unrelated else None, "ttl": TTL, "wait": WAIT}
        return self.client.job(name, key="k", **options) if do == "job" else self.client.idempotent(name, **options)

    def db_for(self, form: str) -> object:
        """Returns the `db` of a `take`."""
        return {"db": self.db, "unrelated": False}.get(form)

    def stranger(self) -> Any:
        """Returns the caller of another request, which has none of this one's habits and records the same events."""
        options = {axis: value for axis, value in self.request.options.items() if axis == "connection"}
        other = type(self)(replace(self.request, options=options))  # type: ignore[call-arg]
        other.events = self.events
        return other

    def decorate(self, work: Callable[..., Any], layers: list[Step]) -> Callable[[], Any]:
        """Stacks one or two calls and locks on a function that takes `outer`, `inner` and `db`, as the manual does."""
        names = [lambda outer: outer, lambda inner: inner]
        for layer, name in reversed(list(zip(layers, names, strict=False))):
            name = layer["name"] if layer["do"] == "job" else name
            work = self.guard(layer["do"], name, (lambda db: db) if layer["db"] else None, layer.get("period"))(work)
        return functools.partial(work, layers[0]["name"], layers[-1]["name"], self.db)

    def result_of(self, value: object) -> object:
        """A plain handler's result is read before a dependency or middleware commits."""
        return results.present(self.option("result"), value) if self.request.plain else value


def value_of_work(outcome: object) -> object:
    """Takes a job's value out of its outcome."""
    if isinstance(outcome, leasehold.Ran):
        return outcome.value
    return None if isinstance(outcome, leasehold.Skipped) else outcome


def layers_of(outer: Step) -> list[Step]:
    """Returns a call, job or lock, and the one that is directly inside it."""
    inner = outer["body"][0]
    return [outer, inner] if inner["do"] in GUARDS else [outer]


class Caller(BaseCaller, ABC):
    """Each kind of step is the method of that name."""

    def __init__(self, request: Request) -> None:
        super().__init__(request, _connect)

    @abstractmethod
    def serve(self, steps: list[Step]) -> None:
        """Gets a connection, runs the steps, and gives the connection back."""

    @abstractmethod
    def sql(self, statement: str) -> None:
        """Runs a statement on the caller's connection."""

    @abstractmethod
    def value_of(self, query: str) -> object:
        """Runs a query for one value on the caller's connection."""

    @abstractmethod
    def rival(self, statement: str) -> None:
        """Commits a statement on another connection."""

    @abstractmethod
    def plain_transaction(self) -> AbstractContextManager[object]:
        """Returns the framework's transaction, or a savepoint inside another."""

    def run(self, body: list[Step]) -> object:
        value = None
        for step in body:
            value = self._run_step(step) or value
        return value

    def _run_step(self, step: Step) -> object:
        if step["do"] in GUARDS and self.request.plain:
            with self.plain_transaction() if step["db"] else contextlib.nullcontext():
                return self.run(step["body"])
        if step["do"] in GUARDS and self.option("form") == "decorators":
            layers = layers_of(step)
            return value_of_work(self.decorate(self._work_of(layers[-1]["body"]), layers)())
        fields = dict(step)
        return getattr(self, fields.pop("do"))(**fields)

    def _work_of(self, body: list[Step]) -> Callable[..., Any]:
        def work(outer: str, inner: str, db: object) -> Any:
            return self.run(body)

        return self.declare(work)

    def respond(self, body: list[Step]) -> None:
        self.response = results.present(self.option("result"), self.run(body))

    def call(self, name: str, db: bool, body: list[Step]) -> object:
        return self.guard("call", name, self.db).run(self._work_of(body), name, name, self.db)

    def job(self, name: str, db: bool, period: str | None, body: list[Step]) -> object:
        return value_of_work(self.guard("job", name, self.db, period).run(self.run, body))

    def plain_call(self, name: str, unrelated: bool, body: list[Step]) -> None:
        self._run_without_db("call", name, unrelated, body)

    def plain_job(self, name: str, unrelated: bool, body: list[Step]) -> None:
        self._run_without_db("job", name, unrelated, body)

    def _run_without_db(self, do: str, name: str, unrelated: bool, body: list[Step]) -> None:
        def work() -> None:
            self.run(body)

        if self.request.plain:
            work()
        else:
            self.plain_guard(do, name, unrelated).run(work)

    def lock(self, name: str, db: bool, body: list[Step]) -> object:
        with self.guard("lock", name, self.db if db else None):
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
        raise self.planned_failure()

    def give(self, form: str, receipt: str, payment: str) -> object:
        return self.result_of(results.make(form, receipt, payment))

    def give_entity(self, form: str, receipt: str) -> object:
        return self.result_of(self.entity_of(form, receipt))

    def entity_of(self, form: str, receipt: str) -> object:
        raise NotImplementedError("only an ORM has entities")

    def duplicate(self, account: str) -> None:
        self.sql(f"INSERT INTO accounts VALUES ('{account}', 0, 0)")

    def load_versioned(self, account: str) -> None:
        self.version = self.value_of(SELECT_VERSION.format(account))
        self.sum = self.value_of(SELECT_SUM.format(account))

    def store_versioned(self, account: str) -> None:
        if self.value_of(f"{SELECT_VERSION.format(account)} FOR UPDATE") != self.version:
            raise StaleVersion
        self.sql(STORE_SUM.format(self.sum, account))

    def with_neighbour(self, steps: list[Step], body: list[Step]) -> None:
        self.neighbour_steps = steps
        self.run(body)

    def use_limiter(self) -> None:
        """The request that leaves the limiter submits the next one, and the pool copies its submitter's context."""
        context = contextvars.copy_context()
        try:
            _limiter.submit(context.run, lambda: self.stranger().serve(self.neighbour_steps)).result()
        except Exception as error:
            self.mark(NEIGHBOUR_FAILED + describe(error))

    def show_settings(self) -> None:
        self.mark(str(self.value_of(SETTINGS[self.request.dialect])))

    def set_user(self, name: str) -> None:
        user.set(name)

    def show_user(self) -> None:
        self.mark(user.get())

    def take(self, form: str, reentrant: bool, body: list[Step], **options: Any) -> object:
        lock = describe_lock(self.scope if reentrant else self.client, db=self.db_for(form), **options)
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

    def in_scope(self, body: list[Step]) -> None:
        with self.scope:
            self.run(body)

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
            contextvars.Context().run(caller.serve, steps)
        except Exception as error:
            return {"error": describe(error), "events": caller.events}
        return {"response": caller.response, "events": caller.events}

    return list(_threads.map(serve, request.callers))
