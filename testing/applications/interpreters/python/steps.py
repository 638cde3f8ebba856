"""The steps that all blocking frameworks run alike."""

import functools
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
# PyMySQL would load the system's certificates for each connection, which takes longer than a program.
NO_TLS = {"ssl_disabled": True}

_threads = ThreadPoolExecutor(2 * POOL_SIZE)
_connect = functools.cache(leasehold.connect)


@dataclass(frozen=True)
class Request:
    store: str
    database: dict[str, Any]
    isolation: str
    callers: list[list[Step]]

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


class Caller(ABC):
    """Each kind of step is the method of that name."""

    db: Any

    def __init__(self, request: Request) -> None:
        self.request = request
        self.client = _connect(request.store)
        self.response: object = None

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


def run_in_threads(request: Request, new_caller: Callable[[Request], Caller]) -> list[dict[str, Any]]:
    def serve(steps: list[Step]) -> dict[str, Any]:
        caller = new_caller(request)
        try:
            caller.serve(steps)
        except Exception as error:
            return {"error": describe(error)}
        return {"response": caller.response}

    return list(_threads.map(serve, request.callers))
