"""The axes of the frameworks of Java.

| axis | what varies |
|---|---|
| `pool` | A `LazyConnectionDataSourceProxy`, or Hikari without auto-commit. |
| `tenant` | Who chooses the tenant; `Tenants.java` has the aspects. Without the axis, the caller does. |
| `transactional` | An attribute of `@Transactional`, on the outermost method with `db`; `Annotations.java` has them. |
| `annotations` | One method has both `@Idempotent` and `@Locked`, as in the guide. |
| `view` | The request has its own entity manager, as with Spring Boot's default of open-in-view. |
| `debit`, `row lock`, `executor` | How JPA, SQL or MyBatis reads and changes the balance. |
| `earlier read`, `own change` | What the request loads, or changes without a flush, before the call. |
| `statements`, `callback`, `ending` | What else the work does, and how it ends. |
| `exception`, `result` | What the work throws or returns; `Values.java` has them. |
| `invoices`, `transaction`, `session` | What the program observes. |

| `do` | the step |
|---|---|
| `look_up` | reads `account` as the axis `earlier read` says |
| `show`, `execute` | records the number that `query` returns, or sends `statement` |
| `route`, `set_schema` | chooses the tenant by the key of the routing data source, or on the connection |
| `show_transaction`, `show_invoices` | records Spring's view of the transaction, or the collection of `account` |
| `set_rollback_only` | marks Spring's transaction |
| `before_commit` | runs `body` in that callback, and records how the transaction has ended |
| `open_in_view` | runs `body` with one entity manager |
| `change_account`, `change_invoice`, `remove_invoice`, `persist_note` | changes an entity without a flush |
| `batch`, `disable_auto_commit` | inserts the notes `names` in a batch, or calls `setAutoCommit(false)` |
"""

from collections.abc import Callable

from shapes import Habit, Shape, Step, sample, step

from axes import common

JPA = ("spring-jpa",)
MYBATIS = ("spring-mybatis",)
JDBC = ("jdbc",)
ANNOTATED = ("spring-jdbc", *JPA, *MYBATIS)
SPRING = (*ANNOTATED, "spring-programmatic")
ALL = (*SPRING, *JDBC)

ATTRIBUTES_THAT_CANNOT_WRITE = ("SUPPORTS", "NOT_SUPPORTED", "NEVER", "readOnly")
_ATTRIBUTES_THAT_COMMIT_FAILURES = ("noRollbackFor", "noRollbackForClassName")
_CHECKED_EXCEPTIONS = ("checked", "SQLException")
UNSTORABLE_RESULTS = ("interface", "Object", "ignored field")


def would_commit_failure(shape: Shape) -> bool:
    """Returns whether Spring alone commits after an exception that the program's method may throw."""
    has_rule = shape.option("transactional") in _ATTRIBUTES_THAT_COMMIT_FAILURES
    return has_rule or shape.option("exception") in _CHECKED_EXCEPTIONS


def reads_filtered_collection(shape: Shape) -> bool:
    is_read = shape.option("invoices") is not None or shape.option("debit") == "of an invoice"
    return is_read and shape.option("earlier read") in ("filtered collection", "filtered join fetch")


def writes_earlier_entity_under_plain_lock(shape: Shape) -> bool:
    has_entity = shape.option("earlier read") is not None and _keeps_entities(shape)
    return has_entity and shape.calls[-1] == "plain lock"


def _is_postgres(shape: Shape) -> bool:
    return shape.database == "postgres"


def _returns(shape: Shape) -> bool:
    return shape.work in ("flushed", "unflushed")


def _writes_only_in_transactions(shape: Shape) -> bool:
    return shape.has_transaction or (shape.before != "write" and shape.after != "statement")


def _chooses_tenant_late(shape: Shape) -> bool:
    """A statement before or after the work would miss the tenant."""
    is_bare = shape.before == "tenant" and shape.after != "statement" and shape.work != "other connection"
    return is_bare and shape.option("pool") != "without auto-commit"


def _sets_schema(shape: Shape) -> bool:
    """JDBC's `setSchema` takes one schema, which must have Leasehold's tables."""
    return _chooses_tenant_late(shape) and shape.tenancy == "own tables"


def _routes_late(shape: Shape) -> bool:
    """Only a lazy proxy lets the key change after the transaction has begun. It must connect before the key is gone."""
    return _chooses_tenant_late(shape) and shape.option("pool") == "lazy" and shape.work != "unflushed"


def loses_version(shape: Shape, framework: str) -> bool:
    """A separate transaction of JPA loads the entity anew, so its version says nothing about the caller's old sum."""
    return framework in JPA and shape.has_transaction and shape.option("transactional") == "REQUIRES_NEW"


def _routes_in_work(shape: Shape) -> bool:
    """A savepoint around the work would take its connection first."""
    return _routes_late(shape) and shape.work != "own transaction"


def _keeps_tenant_until_commit(shape: Shape) -> bool:
    return shape.option("tenant") not in ("aspect routes", "aspect restores schema")


def _can_be_separate(shape: Shape) -> bool:
    """The table of expectations assumes that the work ends with its caller's transaction."""
    has_plain_caller = shape.before in ("nothing", "read", "transaction", "transaction and read", "tenant")
    return has_plain_caller and shape.after != "rollback"


def _can_read_before(shape: Shape) -> bool:
    """At `SERIALIZABLE`, MySQL locks what it reads. It cannot see a deadlock with a lease, and waits for a minute."""
    locks_row = not _is_postgres(shape) and shape.isolation == "serializable" and "transaction" in shape.before
    return shape.option("tenant") is None and not locks_row


def _keeps_entities(shape: Shape) -> bool:
    """Returns whether what the request loads before the call is still managed in the work."""
    has_session = shape.has_transaction or shape.option("view") is not None
    return has_session and _can_read_before(shape) and shape.before != "read-only transaction"


def _can_change_before(shape: Shape) -> bool:
    """The change would be written even if the work is skipped, so a retry, whose work is `flushed`, lacks it."""
    is_separate = shape.option("transactional") == "REQUIRES_NEW"
    return _keeps_entities(shape) and shape.work == "unflushed" and not is_separate


def _can_change_account(shape: Shape) -> bool:
    """Hibernate writes every column, which a caller that gets a stored result would do without any lock."""
    has_own_key = shape.keys in ("one account", "unrelated")
    is_one_entity = shape.option("debit") != "of a versioned entity"
    return _can_change_before(shape) and shape.debits and has_own_key and is_one_entity


def _note(suffix: str) -> Step:
    return step("note", name=f"{{receipt}}-{suffix}")


def _transactional(value: str, fits: Callable[[Shape], bool] = lambda shape: True) -> Habit:
    return Habit("transactional", value, SPRING, fits=fits)


def _earlier_read(value: str) -> Habit:
    return Habit("earlier read", value, JPA, fits=_keeps_entities, before=[_LOOK_UP])


def _own_change(value: str, change: Step) -> Habit:
    return Habit("own change", value, JPA, fits=_can_change_before, before=[change])


_LOOK_UP = step("look_up", account="{account}")
_SET_SCHEMA = step("set_schema", name="{tenant}")
_DEFERRED_VIOLATION = (
    "CREATE TEMPORARY TABLE pairs (id int UNIQUE DEFERRABLE INITIALLY DEFERRED) ON COMMIT DROP",
    "INSERT INTO pairs VALUES (1), (1)",
)
_IDLE_LIMIT = "SELECT CAST(setting AS int) FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"

HABITS = [
    Habit("pool", "lazy", SPRING),
    Habit(
        "pool",
        "without auto-commit",
        SPRING,
        fits=lambda shape: _writes_only_in_transactions(shape) and shape.before != "tenant",
    ),
    Habit("tenant", "aspect routes", ANNOTATED, fits=_routes_late),
    Habit("tenant", "ordered aspect routes", ANNOTATED, fits=_chooses_tenant_late),
    Habit("tenant", "aspect sets schema", ANNOTATED, fits=_sets_schema),
    Habit(
        "tenant",
        "aspect restores schema",
        ANNOTATED,
        fits=lambda shape: _sets_schema(shape) and shape.work != "unflushed",
    ),
    Habit("tenant", "work routes", SPRING, fits=_routes_in_work, first=[step("route")], only_alone=True),
    Habit("tenant", "work sets schema", ALL, fits=_sets_schema, first=[_SET_SCHEMA], only_alone=True),
    _transactional("REQUIRES_NEW", _can_be_separate),
    _transactional("NESTED"),
    _transactional("MANDATORY", lambda shape: shape.has_transaction),
    *(_transactional(value, lambda shape: shape.calls == ("call",)) for value in ATTRIBUTES_THAT_CANNOT_WRITE),
    *map(_transactional, ("isolation", "timeout", "timeoutString", "label", "transactionManager")),
    *map(_transactional, ("rollbackFor", "rollbackForClassName", *_ATTRIBUTES_THAT_COMMIT_FAILURES)),
    Habit("transactional", "of Jakarta", ANNOTATED),
    Habit(
        "transactional",
        "short timeout",
        SPRING,
        # The program takes seconds, so it is rare.
        fits=lambda shape: _returns(shape) and shape.before == "nothing",
        last=[step("sleep", millis=3100)],
        only_alone=True,
    ),
    Habit("annotations", "stacked", ANNOTATED, fits=lambda shape: shape.calls[0] == "call" and shape.debits),
    Habit("view", "open", JPA, fits=lambda shape: "job" not in shape.calls, around=step("open_in_view")),
    Habit("debit", "by a query", JPA, fits=lambda shape: shape.debits),
    Habit("debit", "of an invoice", JPA, fits=lambda shape: shape.debits),
    # The entities use PostgreSQL's dialect on every database.
    Habit("debit", "with a row lock", JPA, fits=lambda shape: shape.debits and _is_postgres(shape)),
    Habit("debit", "of a versioned entity", JPA, fits=lambda shape: shape.debits, conflict="OptimisticLock"),
    Habit("row lock", "FOR UPDATE", ("spring-jdbc", "spring-programmatic", *JDBC), fits=lambda shape: shape.debits),
    Habit("executor", "REUSE", MYBATIS, fits=_keeps_tenant_until_commit),
    Habit("executor", "BATCH", MYBATIS, fits=lambda shape: _returns(shape) and _keeps_tenant_until_commit(shape)),
    Habit("earlier read", "of the changed row", ALL, fits=_can_read_before, before=[_LOOK_UP]),
    *map(_earlier_read, ("reference", "other entity", "collection", "filtered collection", "filtered join fetch")),
    Habit("own change", "account", JPA, fits=_can_change_account, before=[step("change_account", account="{account}")]),
    _own_change("invoice", step("change_invoice", account="{account}")),
    _own_change("new entity", step("persist_note", name="{receipt}-own")),
    Habit(
        "own change",
        "removed entity",
        JPA,
        fits=lambda shape: _can_change_before(shape) and shape.option("earlier read") in (None, "collection"),
        before=[step("remove_invoice", account="{account}")],
        only_alone=True,
    ),
    *common.versioned_rows(tuple(name for name in ALL if name not in JPA), _can_read_before),
    *common.versioned_rows(JPA, _keeps_entities),
    Habit("invoices", "read by the work", JPA, first=[step("show_invoices", account="{account}")]),
    Habit("statements", "batch", JDBC, last=[step("batch", names=["{receipt}-a", "{receipt}-b"])]),
    Habit("statements", "auto-commit disabled again", JDBC, first=[step("disable_auto_commit")]),
    Habit(
        "statements",
        "failed inner lock",
        ALL,
        fits=_returns,
        last=[step("catch", body=[step("lock", name="{receipt}-inner", db=True, body=[_note("a"), step("fail")])])],
    ),
    Habit(
        "callback",
        "write before the commit",
        SPRING,
        fits=lambda shape: _keeps_tenant_until_commit(shape) and shape.after != "changed search path",
        last=[step("before_commit", body=[_note("callback")])],
        after=[step("mark", name="answered")],
    ),
    Habit(
        "callback",
        "failure before the commit",
        SPRING,
        fits=_returns,
        last=[step("before_commit", body=[step("fail")])],
    ),
    Habit(
        "callback",
        "failure after the commit",
        SPRING,
        fits=_returns,
        last=[step("after_commit", body=[step("fail")])],
    ),
    Habit("ending", "rollback only", ANNOTATED, fits=_returns, last=[step("set_rollback_only")], only_alone=True),
    Habit("ending", "duplicate row", ALL, fits=_returns, last=[_note("twice"), _note("twice")]),
    Habit(
        "ending",
        "failed commit",
        ALL,
        fits=lambda shape: _returns(shape) and _is_postgres(shape),
        last=[step("execute", statement=statement) for statement in _DEFERRED_VIOLATION],
    ),
    *(
        Habit("exception", kind, ALL, fits=lambda shape: shape.work == "exception" and shape.has_db)
        for kind in (*_CHECKED_EXCEPTIONS, "Error")
    ),
    *(
        Habit("result", form, ANNOTATED)
        for form in ("record", "Optional", "List", "Map with a Long", *UNSTORABLE_RESULTS, "large text")
    ),
    Habit("transaction", "seen by the work", SPRING, first=[step("show_transaction")]),
    Habit(
        "session",
        "settings afterwards",
        ALL,
        fits=lambda shape: _is_postgres(shape) and not shape.has_transaction,
        after=[step("show", name="idle limit", query=_IDLE_LIMIT)],
    ),
    Habit(
        "session",
        "settings afterwards on MySQL",
        ALL,
        fits=lambda shape: not _is_postgres(shape) and not shape.has_transaction,
        after=[step("show", name="idle limit", query="SELECT @@session.wait_timeout")],
    ),
]

_DEPOSIT = {"calls": ("call", "lock"), "keys": "one account"}
_GUIDE = {"annotations": "stacked"}
_LOOKS_UP = {"earlier read": "of the changed row"}

SAMPLES = [
    sample(HABITS, {"pool": "lazy", "tenant": "aspect routes"}, before="tenant"),
    sample(HABITS, {"tenant": "aspect sets schema"}, before="tenant"),
    sample(HABITS, {"pool": "lazy", "tenant": "work routes"}, before="tenant"),
    sample(HABITS, {"pool": "lazy", "tenant": "work routes"}, before="tenant", calls=("lock", "lock")),
    sample(HABITS, _GUIDE, **_DEPOSIT, strict=True),
    sample(HABITS, _GUIDE | {"view": "open"} | _LOOKS_UP, **_DEPOSIT),
    sample(HABITS, _GUIDE | _LOOKS_UP, **_DEPOSIT, before="transaction"),
    sample(HABITS, {"transactional": "noRollbackFor"}, work="exception"),
    sample(HABITS, {"result": "Object"}),
]
