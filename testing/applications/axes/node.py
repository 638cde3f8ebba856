"""The axes of the frameworks of Node.js.

| axis | what varies |
|---|---|
| `isolation` | The adapter gives each transaction its level, instead of the pool. |
| `ambient` | The adapter puts its transaction into an `AsyncLocalStorage`, where each query finds it. |
| `tenant` | Who sets the `search_path`. Without the axis, each tenant has a pool. |
| `extension` | An extension, plugin or subscriber of the ORM; `extensions.cjs` has them. |
| `inner lock` | A lock gets the pool or adapter as its `db`, instead of `tx`. |
| `limiter` | What another request runs, which shares a `p-limit` with the work. |
| `earlier read`, `global read` | The global client reads, before or inside the work. |
| `row lock` | The debit's read has this suffix. |
| `queries` | How the work sends further statements. |
| `ending` | The work ends by the ORM's own means, or by an error of the database. |
| `exception`, `result` | What the work throws or returns; `values.cjs` has them. |
| `context`, `hook`, `session` | What the program observes. |

| `do` | the step |
|---|---|
| `give` | gives a result of this `form` |
| `look_up`, `read_elsewhere` | reads `account`, or the table `settings`, through the global client |
| `short_idle` | runs `body` with a `maxIdle` of `millis` |
| `check_context` | fails unless the `AsyncLocalStorage` of the request has this caller |
| `show_isolation`, `show_settings` | records the transaction's level, or the timeouts of a pooled connection |
| `unawaited` | starts `branches`, as `forEach(async ..)` does; the reply waits for them, and the work does not |
| `batch` | inserts the notes `names` with Prisma's `$transaction([..])` |
| `roll_back` | calls `tx.rollback()` |
| `after_commit_hook` | records the end of the transaction with the ORM's own hook |
| `break_at_commit` | violates a deferred constraint |
"""

from shapes import Habit, Shape, Step, sample, step

from axes import common

DRIVERS = ("pg", "mysql2")
ORMS = ("prisma", "drizzle", "knex", "typeorm", "kysely", "sequelize")
ALL = (*DRIVERS, *ORMS)
# Sequelize always has an ambient transaction.
_PASS_TX = tuple(name for name in ORMS if name != "sequelize")
# Prisma adds the schema to its tables' names.
_USE_SEARCH_PATH = tuple(name for name in ORMS if name != "prisma")
# The plain transactions of the others drop a query that the work has not awaited.
_SEND_UNAWAITED = tuple(name for name in ALL if name not in ("prisma", "sequelize"))

UNSTORABLE_RESULTS = ("bigint", "instance", "instance that hides a field", "Map", "Set")
IDLE_ERROR = "idle for longer than max_idle"
_EXCEPTIONS = ("string", "plain object", "frozen", "AbortError", "with a code")


def _is_postgres(shape: Shape) -> bool:
    return shape.database == "postgres"


def _has_inner_lock(shape: Shape) -> bool:
    return shape.calls[1:] == ("lock",)


def _sets_search_path(shape: Shape) -> bool:
    """A statement outside the transaction would miss the tenant."""
    return shape.has_tenants and shape.after != "statement" and shape.work != "other connection"


def _can_fill_pool(shape: Shape) -> bool:
    """Such a program waits for `maxIdle`, so it is rare. A retry's work is `flushed`, and so lacks the habit."""
    is_alone = shape.option("limiter") is None and shape.option("extension") is None
    return is_alone and shape.calls == ("call",) and shape.work == "unflushed" and shape.before == "nothing"


def _returns(shape: Shape) -> bool:
    return shape.work in ("flushed", "unflushed")


def _can_escape(shape: Shape) -> bool:
    """Work that Leasehold refuses must leave no row, which a query outside the transaction would."""
    return _is_postgres(shape) and shape.work not in ("swallowed error", "commit and exception")


def _can_undo_note(shape: Shape) -> bool:
    """InnoDB locks the gap of an undone note, so the work would wait for its own note on another connection."""
    locks_gaps = not _is_postgres(shape) and shape.isolation in ("repeatable read", "serializable")
    return not (locks_gaps and shape.work == "other connection")


def _note(suffix: str) -> Step:
    return step("note", name=f"{{receipt}}-{suffix}")


def _result(form: str, frameworks: tuple[str, ...] = ALL) -> Habit:
    return Habit("result", form, frameworks, last=[step("give", form=form, receipt="{receipt}")])


_THREE_NOTES = [[_note("a")], [_note("b")], [_note("c")]]
_THREE_BOOKINGS = [[step("book", payment="{payment}", receipt=f"{{receipt}}-{suffix}")] for suffix in "abc"]
_CHECK_CONTEXT = [step("check_context")]

HABITS = [
    Habit("isolation", "of the transaction", ORMS, fits=_is_postgres, first=[step("show_isolation")]),
    Habit("ambient", "AsyncLocalStorage", _PASS_TX),
    Habit("tenant", "adapter sets schema", _USE_SEARCH_PATH, fits=_sets_search_path),
    Habit("tenant", "work sets schema", ("pg", *_USE_SEARCH_PATH), fits=_sets_search_path, only_alone=True),
    Habit("extension", "query log", ("prisma",)),
    Habit("extension", "computed field", ("prisma",)),
    Habit("extension", "batch around each query", ("prisma",), fits=_can_escape, only_alone=True),
    Habit("extension", "user parameters", ("knex",)),
    Habit("extension", "plugin", ("kysely",)),
    Habit("extension", "subscriber after an insert", ("typeorm",)),
    Habit("extension", "subscriber before the commit", ("typeorm",)),
    Habit("inner lock", "inferred", ALL, fits=_has_inner_lock),
    *common.shared_limiters((*DRIVERS, *_PASS_TX), lambda shape: not shape.has_tenants, only_alone=False),
    *common.versioned_rows(ALL, lambda shape: shape.option("tenant") is None),
    Habit(
        "earlier read",
        "of the changed row",
        ALL,
        fits=lambda shape: shape.option("tenant") is None,
        before=[step("look_up", account="{account}")],
    ),
    Habit("global read", "of another table", ALL, first=[step("read_elsewhere")]),
    Habit(
        "global read",
        "of the changed row",
        ALL,
        fits=lambda shape: shape.debits and shape.option("tenant") is None,
        first=[step("look_up", account="{account}")],
    ),
    Habit(
        "global read",
        "with a full pool",
        ALL,
        fits=_can_fill_pool,
        around=step("short_idle", millis=1000),
        first=[step("read_elsewhere")],
        conflict=IDLE_ERROR,
    ),
    Habit("row lock", "FOR UPDATE", ALL, fits=lambda shape: shape.debits),
    Habit("queries", "in parallel", ALL, last=[step("together", branches=_THREE_NOTES)]),
    Habit("queries", "unawaited", _SEND_UNAWAITED, fits=_returns, last=[step("unawaited", branches=_THREE_NOTES)]),
    Habit(
        "queries",
        "unawaited models",
        _SEND_UNAWAITED,
        fits=_returns,
        last=[step("unawaited", branches=_THREE_BOOKINGS)],
        only_alone=True,
    ),
    Habit("queries", "batch", ("prisma",), last=[step("batch", names=["{receipt}-a", "{receipt}-b"])]),
    Habit(
        "queries",
        "nested twice",
        ORMS,
        fits=_can_undo_note,
        last=[step("savepoint", body=[_note("a"), step("savepoint", body=[_note("b"), step("fail")]), _note("c")])],
    ),
    Habit(
        "queries",
        "failed inner lock",
        ALL,
        fits=_can_undo_note,
        last=[step("catch", body=[step("lock", name="{receipt}-inner", db=True, body=[_note("a"), step("fail")])])],
    ),
    Habit("ending", "rollback", ("drizzle", "knex"), fits=_returns, last=[step("roll_back")]),
    Habit("ending", "duplicate row", ALL, fits=_returns, last=[_note("twice"), _note("twice")]),
    Habit(
        "ending",
        "failed commit",
        ALL,
        fits=lambda shape: _returns(shape) and _is_postgres(shape),
        last=[step("break_at_commit")],
    ),
    *(Habit("exception", kind, ALL, fits=lambda shape: shape.work == "exception") for kind in _EXCEPTIONS),
    *map(_result, ("object", "array", "large text", "absent field", "Date", "Buffer", "toJSON")),
    *map(_result, UNSTORABLE_RESULTS),
    _result("inserted row", ("prisma",)),
    Habit("context", "of the request", ALL, first=_CHECK_CONTEXT, last=_CHECK_CONTEXT, after=_CHECK_CONTEXT),
    Habit(
        "hook",
        "after the commit",
        ("knex", "sequelize"),
        fits=lambda shape: len(shape.calls) == 1,
        first=[step("after_commit_hook")],
        after=[step("mark", name="answered")],
    ),
    Habit("session", "settings afterwards", ALL, after=[step("show_settings")]),
]

SAMPLES = [
    sample(HABITS, {}, work="exception"),
    sample(HABITS, {"ambient": "AsyncLocalStorage"}, calls=("call", "lock"), work="exception"),
    sample(HABITS, {"queries": "unawaited models"}),
    sample(HABITS, {"limiter": "lock"}, work="exception"),
    sample(HABITS, {"extension": "batch around each query"}, work="exception"),
    sample(HABITS, {"result": "bigint"}),
    sample(HABITS, {"result": "instance that hides a field"}),
    sample(HABITS, {"global read": "with a full pool"}, work="unflushed"),
]
