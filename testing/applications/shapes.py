"""Draws the shape of a program: what its callers do before, in and after a call with `db`."""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from frameworks import Framework

Step = dict[str, Any]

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
TENANCIES = ("own tables", "own tables", "shared keys", "shared table")
"""Tenants have their own `leasehold_done`, or they share one. Only with `shared table` do their keys name them."""
# From the outside in. A `plain` one has no `db`.
CALLS = (
    *(("call",), ("job",), ("lock",)) * 2,
    ("call",),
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
    *(("plain lock",), ("plain call",), ("plain job",)) * 2,
    ("lock", "plain call"),
    ("call", "plain job"),
)
GATEWAYS = (None, None, None, "plain", "plain", "unrelated call", "unrelated call", "unrelated job", "earlier call")
"""How a request charges a gateway. An `earlier call` has no `db` and precedes the work, and the others begin it."""
WORK = (
    *("flushed", "flushed", "unflushed", "unflushed", "failed savepoint", "own transaction"),
    *("swallowed error", "other connection", "exception", "commit and exception"),
)
AFTER = (
    *("commit", "commit", "commit", "rollback", "statement", "changed search path", "callback"),
    *("database restored", "store restored"),
)
POOL_SIZE = 3
HABIT_CHANCES = (0.0, 0.3, 0.6, 0.9)
"""Each program draws one of these: the chance that it has a value for an axis of its framework."""
STRICT_CHANCE = 0.2


def step(do: str, **fields: object) -> Step:
    return {"do": do, **fields}


@dataclass(frozen=True)
class Habit:
    """One value of an axis that only some frameworks have. The files in `axes/` list them.

    The interpreter gets `value` as the option `axis`. Texts in the steps may contain `{account}`, `{payment}`,
    `{receipt}` and `{tenant}`.
    """

    axis: str
    value: str
    frameworks: Sequence[str] = field(repr=False)
    fits: Callable[[Shape], bool] = field(default=lambda shape: True, repr=False)
    """Whether a program can have the habit. The shape has the habits of the earlier axes."""
    around: Step | None = field(default=None, repr=False)
    """A step that gets the whole request as its `body`."""
    before: Sequence[Step] = field(default=(), repr=False)
    """The steps just before the call, inside the caller's transaction if there is one."""
    first: Sequence[Step] = field(default=(), repr=False)
    """The steps at the start of the work."""
    last: Sequence[Step] = field(default=(), repr=False)
    """The steps after the work's booking."""
    after: Sequence[Step] = field(default=(), repr=False)
    """The steps just after the call."""
    only_alone: bool = field(default=False, repr=False)
    """Whether the plain twin itself breaks the rules for several callers, as by answering without a booking."""
    conflict: str | None = field(default=None, repr=False)
    """A pattern for the errors that only several callers get, and that such an application retries."""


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
    gateway: str | None = None
    tenancy: str = "own tables"
    has_period: bool = False
    """Whether its jobs have a period instead of a key."""
    strict: bool = False
    """Whether it runs under `strict`. A program that is drawn so runs with the default settings too."""
    habits: tuple[Habit, ...] = ()

    @property
    def options(self) -> dict[str, str]:
        return {habit.axis: habit.value for habit in self.habits}

    def option(self, axis: str) -> str | None:
        return self.options.get(axis)

    @property
    def has_transaction(self) -> bool:
        """Whether the call is inside a transaction that the caller has opened."""
        return "transaction" in self.before and self.before != "finished transaction"

    @property
    def has_tenants(self) -> bool:
        return "tenant" in self.before

    @property
    def has_db(self) -> bool:
        return any(not kind.startswith("plain") for kind in self.calls)

    @property
    def marks_before_commit(self) -> bool:
        """Whether a call or job without `db` would be done although its transaction can still roll back."""
        return self.calls[-1] in ("plain call", "plain job")

    @property
    def debits(self) -> bool:
        """Whether the work changes a balance, which a lock protects until the commit."""
        return "lock" in self.calls or self.calls[-1] == "plain lock"

    @property
    def is_idempotent(self) -> bool:
        return "call" in self.calls or "job" in self.calls


TIDY = Shape("postgres", "read committed", 2 * POOL_SIZE, "unrelated", "nothing", ("call",), "flushed", "commit")
# Each of these shapes has lost, doubled or misplaced payments, and chance would rarely draw it.
_KNOWN = (
    replace(TIDY, isolation="serializable"),
    replace(TIDY, isolation="serializable", before="transaction"),
    replace(TIDY, before="transaction", after="changed search path"),
    replace(TIDY, before="finished transaction"),
    replace(TIDY, after="database restored"),
    replace(TIDY, before="tenant"),
    replace(TIDY, keys="one account", calls=("call", "plain lock")),
    replace(TIDY, keys="one account", calls=("call", "lock")),
    replace(TIDY, calls=("lock",), work="swallowed error"),
    replace(TIDY, database="sqlite", isolation="serializable", before="transaction"),
    replace(TIDY, before="transaction", calls=("plain call",), after="rollback", gateway="plain"),
    replace(TIDY, before="tenant", calls=("job",), has_period=True),
    replace(TIDY, before="tenant", tenancy="shared keys", gateway="plain"),
    replace(TIDY, before="tenant", tenancy="shared keys", calls=("job",)),
    replace(TIDY, work="exception", gateway="unrelated call"),
    replace(
        TIDY,
        database="mysql",
        isolation="repeatable read",
        keys="one account",
        before="transaction and read",
        calls=("plain lock",),
    ),
)


def sample(habits: Sequence[Habit], options: dict[str, str], **fields: Any) -> Shape:
    """Returns a fixed program: `TIDY` with these fields, and with the habits that `options` names."""
    by_name = {(habit.axis, habit.value): habit for habit in habits}
    return replace(TIDY, habits=tuple(by_name[option] for option in options.items()), **fields)


def fixed_shapes(framework: Framework, samples: Sequence[Shape]) -> list[Shape]:
    """Returns the samples and the known faults that the framework can express."""
    return [shape for shape in (*samples, *_KNOWN) if _can_express(framework, shape)]


def draw(framework: Framework, seed: int, habits: Sequence[Habit], samples: Sequence[Shape]) -> Shape:
    """Returns the same shape for the same framework and seed. The first seeds are the fixed programs."""
    fixed = fixed_shapes(framework, samples)
    if seed < len(fixed):
        return fixed[seed]
    source = random.Random(f"{framework.name} {seed}")
    shape = replace(_draw_common_axes(framework, source), strict=source.random() < STRICT_CHANCE)
    own = [habit for habit in habits if framework.name in habit.frameworks]
    chance = source.choice(HABIT_CHANCES)
    for axis in dict.fromkeys(habit.axis for habit in own):
        fitting = [habit for habit in own if habit.axis == axis and habit.fits(shape)]
        if fitting and source.random() < chance:
            shape = replace(shape, habits=(*shape.habits, source.choice(fitting)))
    return shape


def _draw_common_axes(framework: Framework, source: random.Random) -> Shape:
    choose = source.choice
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
            gateway=choose(GATEWAYS),
        )
        if shape.has_tenants:
            shape = replace(shape, tenancy=choose(TENANCIES))
        if "job" in shape.calls and not framework.has("only_schedules_jobs"):
            shape = replace(shape, has_period=choose((False, True)))
        if _can_express(framework, shape) and _works_without_leasehold(framework, shape):
            return shape


def _can_express(framework: Framework, shape: Shape) -> bool:
    """Returns whether the framework and the database have all that the shape needs."""
    is_postgres = shape.database == "postgres"
    is_inside_work = len(shape.calls) > 1 and shape.calls[0] != "plain lock"
    has_job = "job" in shape.calls or shape.calls == ("plain job",)
    has_equal_keys = shape.has_tenants and shape.tenancy != "shared table"
    asks_row_of_job = "job" in shape.calls and (has_equal_keys or shape.after == "database restored")
    needs = [
        (True, shape.database in framework.databases),
        (True, all(framework.name in habit.frameworks for habit in shape.habits)),
        ("transaction" in shape.before, framework.has("transactions")),
        (shape.before == "finished transaction" or shape.after == "callback", framework.has("callbacks")),
        (shape.before == "tenant", framework.has("tenants_without_transaction")),
        (shape.has_tenants or shape.before == "read-only transaction", is_postgres),
        (shape.after == "changed search path", is_postgres),
        (shape.after in ("rollback", "changed search path", "callback"), shape.has_transaction),
        (shape.work == "commit and exception", framework.has("sends_commit")),
        (shape.has_period or asks_row_of_job, not framework.has("only_schedules_jobs")),
        (has_job and "transaction" in shape.before, not framework.has("only_schedules_jobs")),
        ("job" in shape.calls[1:], not framework.has("only_schedules_jobs")),
        (not shape.has_db, _writes_in_own_transaction(shape)),
        (shape.gateway == "earlier call", shape.before in ("nothing", "read", "finished transaction")),
        (is_inside_work and shape.calls[-1] in ("call", "job"), not framework.has("joins_only_locks")),
    ]
    return all(is_there for is_needed, is_there in needs if is_needed)


def _writes_in_own_transaction(shape: Shape) -> bool:
    """Work without `db` needs its caller's transaction, and leaves that intact."""
    can_write = shape.has_transaction and shape.before != "read-only transaction"
    return can_write and shape.work in ("flushed", "unflushed", "failed savepoint", "exception")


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
