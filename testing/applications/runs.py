"""One run of a program: its names, its requests and its rows. Both oracles use it."""

import contextlib
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field

import programs
import redis
from axes.common import versioned_name
from databases import Database, Row, table
from frameworks import Framework
from interpreter import Interpreter, Outcome
from programs import SHARING_TENANTS, Attempt, Caller
from shapes import Shape

INVOICES = ((5, 0), (100, 1), (200, 1))
"""The cents of each account's invoices, and whether they are paid."""


@dataclass(frozen=True)
class Application:
    """A framework's interpreter, with the servers of one program."""

    framework: Framework
    interpreter: Interpreter
    database: Database
    store: redis.Redis
    store_url: str
    transcript: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Round:
    """The result of one request of each caller."""

    results: list[tuple[Attempt, Outcome]]
    log: list[str]
    rows: set[Row]

    @property
    def bookings(self) -> set[tuple[str, str, str]]:
        """The tenant, the payment and the receipt of each."""
        return {(row.tenant, row.values[1], row.values[0]) for row in self.rows if row.table == "bookings"}


class Run:
    def __init__(self, application: Application, shape: Shape, callers: slice) -> None:
        self._application = application
        self._shape = shape
        self._prefix = uuid.uuid4().hex[:10]
        self.callers = programs.callers_of(shape, application.framework, self._prefix)[callers]
        self.first_rows: set[Row] = set()
        for caller in self.callers:
            self.first_rows.add(Row(caller.tenant, "accounts", (caller.account, 0, 0)))
            if shape.option("versioned row"):
                self.first_rows.add(Row(caller.tenant, "accounts", (versioned_name(caller.account), 0, 0)))
            for number, invoice in enumerate(INVOICES):
                values = (f"{caller.account}-{number}", caller.account, *invoice)
                self.first_rows.add(Row(caller.tenant, "invoices", values))

    def send(self, shape: Shape, callers: list[Caller], number: int, *, plain: bool = False) -> Round:
        """Sends the request `number` of these callers at once."""
        application = self._application
        attempts = [
            programs.attempt_of(shape, application.framework, caller, f"{self._prefix}-r{number}-c{caller.number}")
            for caller in callers
        ]
        mode = "plain" if plain else "strict" if shape.strict else "Leasehold"
        application.transcript.append(f"round {number} ({mode}), first caller: {attempts[0].steps}")
        request = {
            "store": application.store_url,
            "database": application.database.login,
            "isolation": shape.isolation,
            "plain": plain,
            "strict": shape.strict and not plain,
            "options": shape.options,
            "callers": [attempt.steps for attempt in attempts],
        }
        log_start = len(application.interpreter.log)
        results = list(zip(attempts, application.interpreter.run(request), strict=True))
        sent = Round(results, application.interpreter.log[log_start:], self._rows())
        application.transcript.extend(f"  {attempt.caller}: {outcome}" for attempt, outcome in results)
        application.transcript.extend(f"  log: {line}" for line in sent.log)
        application.transcript.append(f"  new rows: {sorted(map(tuple, sent.rows - self.first_rows))}")
        return sent

    def reset_rows(self) -> None:
        """Gives the application's tables the rows that they have before the program."""
        database = self._application.database
        rows = self._rows()
        database.delete(rows - self.first_rows)
        database.insert(self.first_rows - rows)

    def delete_rows(self) -> None:
        self._application.database.delete(self._rows())

    def restore_store(self) -> None:
        """Takes the lock store back to the time before the program."""
        store = self._application.store
        # A digit ends the first word of each name, except for the gateway's.
        for key in store.keys(f"lh:*[0-9]:{self._prefix}*:m:*"):
            store.delete(key)

    def restore_database(self) -> None:
        """Takes the database back to the time before the program."""
        database = self._application.database
        self.reset_rows()
        pattern = f"%{self._prefix}%"
        for tenant in {"" if caller.tenant in SHARING_TENANTS else caller.tenant for caller in self.callers}:
            done = table(tenant, "leasehold_done")
            keys = database.sql(f"SELECT name, slot FROM {done} WHERE name LIKE %s OR slot LIKE %s", pattern, pattern)
            # By its whole key, because MySQL would lock the gaps of a range.
            for key in keys:
                database.sql(f"DELETE FROM {done} WHERE name = %s AND slot = %s", *key)

    def _rows(self) -> set[Row]:
        return self._application.database.rows(self._prefix, programs.tenants_of(self._shape))


@contextlib.contextmanager
def new_run(application: Application, shape: Shape, callers: slice = slice(None)) -> Iterator[Run]:
    """Gives a run its own names and rows. It deletes those at the end, to keep the tables small."""
    run = Run(application, shape, callers)
    application.database.insert(run.first_rows)
    try:
        yield run
    finally:
        run.delete_rows()
