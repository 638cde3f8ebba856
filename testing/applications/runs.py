"""One run of a program: its names, its requests and its rows. Both oracles use it."""

import contextlib
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field

import programs
import redis
from databases import Database, Row, table
from frameworks import Framework
from interpreter import Interpreter, Outcome
from programs import Attempt, Caller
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
        sent = Round(results, application.interpreter.log[log_start:], application.database.rows(self._prefix))
        application.transcript.extend(f"  {attempt.caller}: {outcome}" for attempt, outcome in results)
        application.transcript.extend(f"  log: {line}" for line in sent.log)
        application.transcript.append(f"  new rows: {sorted(map(tuple, sent.rows - self.first_rows))}")
        return sent

    def reset_rows(self) -> None:
        """Gives the application's tables the rows that they have before the program."""
        database = self._application.database
        rows = database.rows(self._prefix)
        database.delete(rows - self.first_rows)
        database.insert(self.first_rows - rows)

    def delete_rows(self) -> None:
        self._application.database.delete(self._application.database.rows(self._prefix))

    def restore_store(self) -> None:
        """Takes the lock store back to the time before the program."""
        self._application.store.delete(*(f"lh:{{lock:{name}}}:m:once" for _, name in self._names()))

    def restore_database(self) -> None:
        """Takes the database back to the time before the program."""
        database = self._application.database
        self.reset_rows()
        for tenant, name in self._names():
            # Tenants may share the table of the default schema.
            for done in {table(tenant, "leasehold_done"), "leasehold_done"}:
                # By its whole key, because MySQL would lock the gaps of a range.
                for (slot,) in database.sql(f"SELECT slot FROM {done} WHERE name = %s", name):
                    database.sql(f"DELETE FROM {done} WHERE name = %s AND slot = %s", name, slot)

    def _names(self) -> set[tuple[str, str]]:
        return {(caller.tenant, name) for caller in self.callers for name in programs.lock_names(self._shape, caller)}


@contextlib.contextmanager
def new_run(application: Application, shape: Shape, callers: slice = slice(None)) -> Iterator[Run]:
    """Gives a run its own names and rows. It deletes those at the end, to keep the tables small."""
    run = Run(application, shape, callers)
    application.database.insert(run.first_rows)
    try:
        yield run
    finally:
        run.delete_rows()
