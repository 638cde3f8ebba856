"""Draws the shape of a program: what its callers do before, in and after a call with `db`."""

import random
from dataclasses import dataclass, replace

from frameworks import Framework

LEVELS = {
    "postgres": ("read committed", "repeatable read", "serializable"),
    "mysql": ("read uncommitted", "read committed", "repeatable read", "serializable"),
    "mariadb": ("read uncommitted", "read committed", "repeatable read", "serializable"),
    "sqlite": ("serializable",),
}
# A value that is listed twice is drawn twice as often.
KEYS = ("equal", "mixed", "one account", "unrelated", "unrelated")
BEFORE = (
    *("nothing", "nothing", "read", "write", "tenant"),
    *("transaction", "transaction", "transaction and read", "transaction and write", "transaction and tenant"),
    *("read-only transaction", "finished transaction"),
)
# From the outside in. A `plain` one has no `db`.
CALLS = (
    ("call",),
    ("call",),
    ("job",),
    ("lock",),
    ("call", "lock"),
    ("call", "plain lock"),
    ("call", "call"),
    ("call", "job"),
    ("job", "call"),
    ("job", "lock"),
    ("job", "plain lock"),
    ("lock", "call"),
    ("lock", "job"),
    ("lock", "lock"),
    ("plain lock", "call"),
)
WORK = (
    *("flushed", "flushed", "unflushed", "unflushed", "failed savepoint", "own transaction"),
    *("swallowed error", "other connection", "exception", "commit and exception"),
)
AFTER = (
    *("commit", "commit", "commit", "rollback", "statement", "changed search path", "callback"),
    *("database restored", "store restored"),
)
POOL_SIZE = 3


@dataclass(frozen=True)
class Shape:
    database: str
    isolation: str
    callers: int
    keys: str
    before: str
    calls: tuple[str, ...]
    work: str
    after: str

    @property
    def has_transaction(self) -> bool:
        """Whether the call is inside a transaction that the caller has opened."""
        return "transaction" in self.before and self.before != "finished transaction"

    @property
    def has_tenants(self) -> bool:
        return "tenant" in self.before

    @property
    def debits(self) -> bool:
        """Whether the work changes a balance, which a lock protects until the commit."""
        return "lock" in self.calls or self.calls[-1] == "plain lock"

    @property
    def is_idempotent(self) -> bool:
        return "call" in self.calls or "job" in self.calls


_TIDY = Shape("postgres", "read committed", 2 * POOL_SIZE, "unrelated", "nothing", ("call",), "flushed", "commit")
# The first seeds. Each of these shapes has lost, doubled or misplaced payments, and chance would rarely draw it.
_KNOWN = (
    replace(_TIDY, isolation="serializable"),
    replace(_TIDY, isolation="serializable", before="transaction"),
    replace(_TIDY, before="transaction", after="changed search path"),
    replace(_TIDY, before="finished transaction"),
    replace(_TIDY, after="database restored"),
    replace(_TIDY, before="tenant"),
    replace(_TIDY, keys="one account", calls=("call", "plain lock")),
    replace(_TIDY, keys="one account", calls=("call", "lock")),
    replace(_TIDY, calls=("lock",), work="swallowed error"),
    replace(_TIDY, database="sqlite", isolation="serializable", before="transaction"),
)


def draw(framework: Framework, seed: int) -> Shape:
    """Returns the same shape for the same framework and seed."""
    if seed < len(_KNOWN) and _can_express(framework, _KNOWN[seed]):
        return _KNOWN[seed]
    choose = random.Random(f"{framework.name} {seed}").choice
    while True:
        database = choose(framework.databases)
        shape = Shape(
            database=database,
            isolation=choose(LEVELS[database]),
            callers=choose(range(POOL_SIZE + 1, 2 * POOL_SIZE + 1)),
            keys=choose(KEYS),
            before=choose(BEFORE),
            calls=choose(CALLS),
            work=choose(WORK),
            after=choose(AFTER),
        )
        if _can_express(framework, shape) and _works_without_leasehold(framework, shape):
            return shape


def _can_express(framework: Framework, shape: Shape) -> bool:
    """Returns whether the framework and the database have all that the shape needs."""
    is_postgres = shape.database == "postgres"
    is_inside_work = len(shape.calls) > 1 and shape.calls[0] != "plain lock"
    needs = [
        (True, shape.database in framework.databases),
        ("transaction" in shape.before, framework.has("transactions")),
        (shape.before == "finished transaction" or shape.after == "callback", framework.has("callbacks")),
        (shape.before == "tenant", framework.has("tenants_without_transaction")),
        (shape.has_tenants or shape.before == "read-only transaction", is_postgres),
        (shape.after == "changed search path", is_postgres),
        (shape.after in ("rollback", "changed search path", "callback"), shape.has_transaction),
        (shape.work == "commit and exception", framework.has("sends_commit")),
        ("job" in shape.calls and "transaction" in shape.before, not framework.has("only_schedules_jobs")),
        ("job" in shape.calls[1:], not framework.has("only_schedules_jobs")),
        (is_inside_work and shape.calls[-1] in ("call", "job"), not framework.has("joins_only_locks")),
    ]
    return all(is_there for is_needed, is_there in needs if is_needed)


def _works_without_leasehold(framework: Framework, shape: Shape) -> bool:
    """Returns `False` for a program that has a fault of its own, whichever library it uses."""
    if shape.database == "sqlite":
        # It has one writer. So a second connection waits for the first, and so does a read that turns into a write.
        begins_with_statement = shape.before in ("transaction and read", "transaction and write")
        if shape.work == "other connection" or begins_with_statement:
            return False
    # A setting of one transaction is gone after its commit.
    loses_tenant = shape.before == "tenant" and framework.has("begins_by_itself")
    return not (loses_tenant and shape.after == "statement")
