"""The only ways in which a program with `db` may differ from its twin with a plain transaction.

Never add a row to make a seed pass, unless Leasehold reports the difference to the user.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Literal

import expectations
from axes import java, node, python, rust
from expectations import Expected
from frameworks import Framework
from shapes import Shape

Part = Literal["rows", "value", "error", "events", "repeat", "lost update"]
"""`repeat` is the answer to a second request with the same key. Only several callers can have a `lost update`."""

_CHANGED_BY_JSON = ("tuple", *java.RESULTS_THAT_JSON_CHANGES, *node.RESULTS_THAT_JSON_CHANGES)
_UNSTORABLE = (*python.UNSTORABLE_RESULTS, *java.UNSTORABLE_RESULTS, *node.UNSTORABLE_RESULTS, *rust.UNSTORABLE_RESULTS)


@dataclass(frozen=True)
class Difference:
    """A program to which a difference applies may fail with its code, and its work must then have rolled back."""

    reason: str
    code: str | None
    """The error or warning that reports it. Only the difference that is the promise itself has none."""
    applies: Callable[[Shape, Framework], bool]
    excuses: tuple[Part, ...] = ()
    """What may differ if the code is only logged. Under `strict`, the same program must then fail."""
    is_after_commit: bool = False
    """Whether it is too late to roll back, so that `strict` only logs it too."""


DIFFERENCES = [
    Difference(
        "A result is stored as JSON, and the first caller gets what a repeat would get.",
        None,
        lambda shape, _: "call" in shape.calls and shape.option("result") in _CHANGED_BY_JSON,
        excuses=("value",),
    ),
    Difference(
        "Work is refused if it commits, or if Leasehold could not commit its key with it.",
        "LH0062",
        lambda shape, framework: expectations.expected(shape, framework) in (Expected.REFUSAL, Expected.REPORTED),
    ),
    Difference(
        "Work is refused in psycopg's pipeline mode, where a statement's result comes too late.",
        "LH0062",
        lambda shape, _: shape.option("context") == "pipeline",
    ),
    Difference(
        "Work fails if it swallows an error that has aborted its transaction, whose commit would do nothing.",
        "LH0062",
        lambda shape, framework: expectations.expected(shape, framework) in (Expected.ERROR, Expected.SUCCESS_OR_ERROR),
    ),
    Difference(
        "Work fails if it marks its transaction for rollback, because work that returns has committed.",
        "LH0062",
        lambda shape, _: shape.option("failure") == "set_rollback" or shape.option("inner atomic") == "savepoint=False",
    ),
    Difference(
        "The error of a callback is logged, because a caller would take it for a failure of the work.",
        "a callback has failed after the commit",
        lambda shape, _: shape.option("on_commit") == "fails",
        excuses=("error", "value", "events", "rows"),
        is_after_commit=True,
    ),
    Difference(
        "A result that is not JSON cannot be given to a repeat.",
        "LH0521",
        lambda shape, _: "call" in shape.calls and shape.option("result") in _UNSTORABLE,
        excuses=("repeat",),
    ),
    Difference(
        "A result that is too large, or is not JSON, is not stored.",
        "LH0522",
        lambda shape, _: "call" in shape.calls and shape.option("result") in ("large text", *_UNSTORABLE),
        excuses=("repeat",),
    ),
    Difference(
        "A lock cannot bring a replica up to date.",
        "LH0548",
        lambda shape, _: shape.option("router") == "lagging replica" and shape.debits,
        excuses=("lost update",),
    ),
    Difference(
        "A lock without `db` ends before the caller's transaction commits.",
        "LH0541",
        lambda shape, _: shape.calls[0] == "plain lock" and shape.has_transaction,
    ),
    Difference(
        "A lock without `db` has no fence, although its transaction keeps it.",
        "LH0543",
        lambda shape, _: shape.calls[-1] == "plain lock",
    ),
    Difference(
        "A lock without `db` cannot refresh what its transaction has read.",
        "LH0543",
        expectations.reads_old_balance,
        excuses=("lost update",),
    ),
    Difference(
        "A retry would repeat a write on another connection.",
        "LH0561",
        lambda shape, _: shape.work == "other connection",
    ),
    Difference(
        "A retry would repeat what the work has committed by itself.",
        "LH0567",
        lambda shape, _: shape.work == "commit and exception",
        # A plain savepoint hides the work's error behind that of its own rollback.
        excuses=("error",),
        is_after_commit=True,
    ),
    Difference(
        "A later run repeats what the work has committed by itself.",
        "LH0578",
        lambda shape, _: shape.work == "commit and exception",
        is_after_commit=True,
    ),
    Difference(
        "Spring keeps a lock without `db` for its caller's transaction, and cannot refresh what that has read.",
        "LH0543",
        lambda shape, framework: (
            framework.name in java.SPRING and shape.calls[0] == "plain lock" and "transaction" in shape.before
        ),
    ),
    Difference(
        "A retry would repeat a separate transaction of Spring.",
        "LH0563",
        lambda shape, framework: framework.name in java.SPRING and shape.work == "other connection",
    ),
    Difference(
        "In Java, a result that JSON turns into another class is changed only for a repeat.",
        "LH0523",
        lambda shape, _: "call" in shape.calls and shape.option("result") in java.RESULTS_THAT_JSON_CHANGES,
        excuses=("repeat",),
    ),
    Difference(
        "An exception rolls back although a declaration says otherwise.",
        "LH0569",
        lambda shape, _: java.would_commit_failure(shape),
        excuses=("rows", "events", "error"),
    ),
    Difference(
        "Spring does not start if a method with `db` may run without a transaction that can write.",
        "db needs a transaction that can write",
        lambda shape, _: shape.option("transactional") in java.ATTRIBUTES_THAT_CANNOT_WRITE,
    ),
    Difference(
        "The key is claimed before the work's first line, and so before a tenant that is chosen there.",
        "LH0570",
        lambda shape, _: shape.option("tenant") in ("work routes", "work sets schema"),
        excuses=("rows",),
    ),
    Difference(
        "Work is refused if that tenant has other tables for its keys and fences.",
        "LH0062",
        lambda shape, _: shape.option("tenant") == "work sets schema",
    ),
    Difference(
        "Work is refused if it rolls back Knex's transaction, because only Leasehold ends that.",
        "LH0062",
        lambda shape, framework: shape.option("ending") == "rollback" and framework.name == "knex",
    ),
    Difference(
        "In Node.js, `db` refuses an ORM's object for a nested transaction, which Leasehold has not handed out.",
        "only the work's own tx can be db",
        lambda shape, _: shape.work == "own transaction" and shape.option("queries") == "failed inner lock",
    ),
    Difference(
        "A lock cannot reload a collection of JPA whose filter it does not know.",
        "LH0546",
        lambda shape, _: java.reads_filtered_collection(shape),
    ),
    Difference(
        "A lock cannot refresh an entity that has changes of its own.",
        "LH0547",
        lambda shape, _: shape.option("own change") == "account",
        excuses=("lost update",),
    ),
    Difference(
        "A lock without `db` refreshes no entity.",
        "LH0547",
        java.writes_earlier_entity_under_plain_lock,
        excuses=("lost update",),
    ),
    Difference(
        "A repeat gets plain data instead of an instance of a class.",
        "LH0525",
        lambda shape, _: "call" in shape.calls and shape.option("result") in node.INSTANCES,
    ),
    Difference(
        "In Node.js, `strict` refuses to infer a lock's transaction from its context.",
        "LH0571",
        lambda shape, _: shape.option("inner lock") == "inferred" or shape.option("limiter") == "shared",
    ),
    Difference(
        "Another request that runs in the work's context joins its transaction, and is undone with that.",
        "LH0572",
        lambda shape, _: shape.option("limiter") == "shared",
        excuses=("rows",),
    ),
    Difference(
        "Leasehold cannot tell such a request from an inner lock that has inferred its transaction.",
        "LH0572",
        lambda shape, _: shape.option("inner lock") == "inferred",
    ),
    Difference(
        "A row that the work reads on another connection may be older than its lock.",
        "LH0548",
        lambda shape, _: shape.option("global read") == "of the changed row",
    ),
    *(
        Difference(
            "`maxIdle` ends work that waits for a connection of its own full pool.",
            code,
            lambda shape, _: shape.option("global read") == "with a full pool",
        )
        for code in ("LH0573", node.IDLE_ERROR)
    ),
    Difference(
        "A retry would repeat a query that an extension has taken out of the transaction.",
        "LH0575",
        lambda shape, _: shape.option("extension") == "batch around each query" or shape.option("queries") == "batch",
    ),
]


def listed(shape: Shape, framework: Framework) -> list[Difference]:
    return [difference for difference in DIFFERENCES if difference.applies(shape, framework)]


def mistakes_in(lines: Iterable[str]) -> set[str]:
    """Returns the codes of the mistakes that these errors or warnings name."""
    return {code for line in lines for code in re.findall(r"LH05\d\d", line)}


def refusal_in(error: str | None, differences: Iterable[Difference]) -> Difference | None:
    """Returns the difference whose code the error has."""
    return next((each for each in differences if error and each.code and each.code in error), None)


def excuse_for(part: Part, differences: Iterable[Difference], log: Iterable[str]) -> Difference | None:
    """Returns a difference that lets `part` differ, and that the log reports."""
    text = "\n".join(log)
    return next((each for each in differences if part in each.excuses and (each.code or "") in text), None)
