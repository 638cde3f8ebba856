"""The table of expectations: how the first requests of a program must end."""

import re
from enum import Enum

from frameworks import Framework
from shapes import Shape


class Expected(Enum):
    SUCCESS = "succeeds"
    PLANNED_FAILURE = "fails with the application's own exception, and has no effect"
    REFUSAL = "is refused by Leasehold, and has no effect"
    ERROR = "fails, and has no effect"
    SUCCESS_OR_ERROR = "either commits or fails"
    REPORTED = "is outside the promise, so it is refused or reported in the log"


PLANNED_FAILURE = re.compile("planned failure")
CONFLICT = re.compile("could not serialize|TransactionWriteConflict|deadlock|Record has changed|LH0063", re.IGNORECASE)
"""The errors after which any application retries its transaction. The second is Prisma's for a failed `COMMIT`."""


def expected(shape: Shape, framework: Framework) -> Expected:
    """The first row that applies decides."""
    table = [
        (cannot_join(shape, framework), Expected.REFUSAL),
        (shape.marks_before_commit, Expected.REFUSAL),
        (shape.work == "commit and exception", Expected.REPORTED),
        (shape.work == "exception", Expected.PLANNED_FAILURE),
        # PostgreSQL aborts the whole transaction.
        (shape.work == "swallowed error" and shape.database == "postgres", Expected.ERROR),
        (shape.work == "swallowed error" and framework.has("fails_after_any_error"), Expected.ERROR),
        (shape.after == "rollback", Expected.PLANNED_FAILURE),
        (shape.after == "changed search path", Expected.SUCCESS_OR_ERROR),
    ]
    return next((result for applies, result in table if applies), Expected.SUCCESS)


def cannot_join(shape: Shape, framework: Framework) -> bool:
    """Returns whether the caller has a transaction in which work with `db` is refused."""
    match shape.before:
        case "finished transaction":
            return not framework.has("callback_transactions")
        case "read":
            return framework.has("refuses_open_reads") and shape.database != "sqlite"
        case "write":
            return framework.has("refuses_open_writes")
    return shape.before == "read-only transaction"


def may_conflict(shape: Shape, framework: Framework, error: str) -> bool:
    """Returns whether a request may end with this `CONFLICT`. Unrelated keys never cause one."""
    if shape.database == "sqlite":
        return False
    if "LH0063" in error and not (_begins_before_call(shape, framework) or framework.has("always_joins")):
        # Leasehold's own statements start no snapshot in a transaction that is known to be new.
        return False
    if shape.database == "postgres" and shape.isolation == "serializable" and shape.debits:
        # The application's own read of a balance locks the page that has the other accounts too.
        return True
    if shape.isolation == "serializable" and shape.habits:
        # A habit may read a whole table.
        return True
    if shape.isolation == "serializable" and has_joined_job(shape, framework) and shape.after == "database restored":
        # The job's marker makes it read its missing row. MySQL then locks that gap, and PostgreSQL the page.
        return True
    has_snapshot = shape.isolation in ("repeatable read", "serializable")
    if (
        shape.database != "postgres"
        and has_snapshot
        and shape.work == "failed savepoint"
        and shape.after == "statement"
    ):
        # The application's own savepoint undoes a note, and InnoDB then locks that gap against the others' later notes.
        return True
    if shape.keys == "unrelated" and not shape.has_tenants:
        return False
    if has_snapshot and shape.option("versioned row"):
        # The callers change that row without a lock.
        return True
    waits_in_transaction = _begins_before_call(shape, framework) or len(shape.calls) > 1
    return has_snapshot and waits_in_transaction


def is_own_deadlock(shape: Shape, error: str) -> bool:
    """Returns whether the program has locked two rows in both orders, which deadlocks its plain twin too.

    One caller changes the account before the versioned row. Another inserts that account again afterwards, for which
    InnoDB locks it. SQLAlchemy then reports only that the deadlock has removed its savepoint.
    """
    habits = (shape.option("earlier object"), shape.option("versioned row"), shape.option("failure"))
    has_both_orders = habits == ("changed before the call", "of all callers", "duplicate key")
    is_deadlock = re.search(r"Deadlock|SAVEPOINT \w+ does not exist", error) is not None
    return has_both_orders and is_deadlock and shape.database in ("mysql", "mariadb")


def may_have_old_snapshot(shape: Shape) -> bool:
    """Returns whether a lock without `db` is inside a transaction that keeps the snapshot of its first read."""
    is_in_transaction = shape.calls[-1] == "plain lock" or (shape.calls[0] == "plain lock" and shape.has_transaction)
    return is_in_transaction and shape.database in ("mysql", "mariadb") and shape.isolation == "repeatable read"


def has_joined_job(shape: Shape, framework: Framework) -> bool:
    return "job" in shape.calls[1:] or ("job" in shape.calls and _begins_before_call(shape, framework))


def _begins_before_call(shape: Shape, framework: Framework) -> bool:
    has_statement = shape.before != "nothing" or any(habit.before or habit.around for habit in shape.habits)
    return shape.has_transaction or (framework.has("begins_by_itself") and has_statement)
