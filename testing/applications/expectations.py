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
REFUSAL = re.compile("LH0062")
CONFLICT = re.compile("could not serialize|TransactionWriteConflict|deadlock|Record has changed|LH0063", re.IGNORECASE)
"""The errors after which any application retries its transaction. The second is Prisma's for a failed `COMMIT`."""


def expected(shape: Shape, framework: Framework) -> Expected:
    """The first row that applies decides."""
    has_open_read = shape.before == "read" and shape.database != "sqlite"
    table = [
        (shape.before == "read-only transaction", Expected.REFUSAL),
        (shape.before == "finished transaction" and not framework.has("callback_transactions"), Expected.REFUSAL),
        (has_open_read and framework.has("refuses_open_reads"), Expected.REFUSAL),
        (shape.before == "write" and framework.has("refuses_open_writes"), Expected.REFUSAL),
        (shape.work == "commit and exception", Expected.REPORTED),
        (shape.work == "exception", Expected.PLANNED_FAILURE),
        # PostgreSQL aborts the whole transaction.
        (shape.work == "swallowed error" and shape.database == "postgres", Expected.ERROR),
        (shape.work == "swallowed error" and framework.has("fails_after_any_error"), Expected.ERROR),
        (shape.after == "rollback", Expected.PLANNED_FAILURE),
        (shape.after == "changed search path", Expected.SUCCESS_OR_ERROR),
    ]
    return next((result for applies, result in table if applies), Expected.SUCCESS)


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
    waits_in_transaction = _begins_before_call(shape, framework) or len(shape.calls) > 1
    return has_snapshot and waits_in_transaction


def reads_old_balance(shape: Shape, framework: Framework) -> bool:
    """Returns whether a lock without `db` comes after a read that it cannot refresh."""
    if shape.calls[-1] != "plain lock":
        return False
    if any(habit.before for habit in shape.habits):
        # The habit may have loaded the account.
        return True
    has_read = shape.before.endswith("read") and _begins_before_call(shape, framework)
    # A job that joins the caller's transaction must read its fence, to find out whether the snapshot is too old.
    has_read = has_read or (shape.has_transaction and shape.calls[0] == "job")
    has_snapshot = shape.database in ("mysql", "mariadb") and shape.isolation == "repeatable read"
    return has_read and has_snapshot


def _begins_before_call(shape: Shape, framework: Framework) -> bool:
    has_statement = shape.before != "nothing" or any(habit.before or habit.around for habit in shape.habits)
    return shape.has_transaction or (framework.has("begins_by_itself") and has_statement)
