"""The only ways in which a program with Leasehold may differ from its twin with a plain transaction.

A difference is a refusal, a warning that the reference lists, or the documented JSON form of a result.
Never add a row to make a seed pass: a wrong result is a fault of the product.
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
"""A `repeat` differs if it gets `ResultUnavailable`. Only several callers can have a `lost update`."""

RESULT_UNAVAILABLE = "LH0072"
OTHER_TENANT = "LH0507"
_UNSTORABLE = (*python.UNSTORABLE_RESULTS, *java.UNSTORABLE_RESULTS, *node.UNSTORABLE_RESULTS, *rust.UNSTORABLE_RESULTS)


@dataclass(frozen=True)
class Refusal:
    """An error with which a program may fail. Nothing of its work may then have committed."""

    reason: str
    code: str
    applies: Callable[[Shape, Framework], bool]
    is_before_work: bool = False
    """Whether the work must not have begun, so that it has not charged the gateway either."""


@dataclass(frozen=True)
class Caution:
    """A warning that a program may log."""

    reason: str
    code: str
    applies: Callable[[Shape, Framework], bool]
    excuses: tuple[Part, ...] = ()
    """What may differ if it is logged."""
    is_after_commit: bool = False
    """Whether it is too late to roll back. Otherwise the same program must fail under `strict`."""


REFUSALS = [
    Refusal(
        "The caller's transaction cannot write, has ended, or has an end that Leasehold cannot see.",
        "LH0062",
        expectations.cannot_join,
        is_before_work=True,
    ),
    Refusal(
        "In psycopg's pipeline mode, a statement's result comes too late.",
        "LH0062",
        lambda shape, _: shape.option("context") == "pipeline",
        is_before_work=True,
    ),
    Refusal(
        "Spring does not start if a method with `db` may run without a transaction that can write.",
        "db needs a transaction that can write",
        lambda shape, _: shape.option("transactional") in java.ATTRIBUTES_THAT_CANNOT_WRITE,
        is_before_work=True,
    ),
    Refusal(
        "In a transaction on MySQL or SQLite, a job cannot ask whether its lock's holder works in this database.",
        "may be for another database",
        lambda shape, framework: expectations.has_joined_job(shape, framework) and shape.database != "postgres",
        is_before_work=True,
    ),
    Refusal(
        "Another tenant has done the key.",
        OTHER_TENANT,
        lambda shape, _: shape.tenancy == "shared keys" and shape.is_idempotent,
        is_before_work=True,
    ),
    Refusal(
        "A call or job without `db` would stay done after a rollback.",
        "LH0542",
        lambda shape, framework: shape.marks_before_commit and not python.begins_on_other_thread(shape, framework.name),
        is_before_work=True,
    ),
    Refusal(
        "A transaction that FastAPI has begun on another thread shows only at the work's first write.",
        "LH0542",
        lambda shape, framework: shape.marks_before_commit and python.begins_on_other_thread(shape, framework.name),
    ),
    Refusal(
        "A lock without `db` cannot renew the snapshot of its transaction.",
        "LH0543",
        lambda shape, _: expectations.may_have_old_snapshot(shape),
        is_before_work=True,
    ),
    Refusal(
        "A declaration asks for a commit after an exception.",
        "LH0569",
        lambda shape, _: java.would_commit_failure(shape),
        is_before_work=True,
    ),
    Refusal(
        "In Node.js, a lock joins only a transaction that it is given.",
        "LH0571",
        lambda shape, _: shape.option("inner lock") == "inferred",
        is_before_work=True,
    ),
    Refusal(
        "The work commits.",
        "LH0062",
        lambda shape, _: shape.work == "commit and exception",
    ),
    Refusal(
        "The work swallows an error that has aborted its transaction, whose commit would do nothing.",
        "LH0062",
        lambda shape, framework: expectations.expected(shape, framework) in (Expected.ERROR, Expected.SUCCESS_OR_ERROR),
    ),
    Refusal(
        "The work marks its transaction for rollback, but work that returns has committed.",
        "LH0062",
        lambda shape, _: shape.option("failure") == "set_rollback" or shape.option("inner atomic") == "savepoint=False",
    ),
    Refusal(
        "The work rolls back Knex's transaction, which only Leasehold ends.",
        "LH0062",
        lambda shape, framework: shape.option("ending") == "rollback" and framework.name == "knex",
    ),
    Refusal(
        "The work chooses a tenant that has other tables for its keys and fences.",
        "LH0062",
        lambda shape, _: shape.option("tenant") == "work sets schema",
    ),
    Refusal(
        "In Node.js, `db` is an ORM's object for a nested transaction, which Leasehold has not handed out.",
        "only the work's own tx can be db",
        lambda shape, _: shape.work == "own transaction" and shape.option("queries") == "failed inner lock",
    ),
    Refusal(
        "`maxIdle` ends work that waits for a connection of its own full pool.",
        node.IDLE_ERROR,
        lambda shape, _: shape.option("global read") == "with a full pool",
    ),
    Refusal(
        "A lock cannot reload a collection of JPA whose filter it does not know.",
        "LH0546",
        lambda shape, _: java.reads_filtered_collection(shape),
    ),
    Refusal(
        "A lock cannot refresh an entity that has changes of its own.",
        "LH0547",
        lambda shape, _: shape.option("own change") == "account",
    ),
    Refusal(
        "A lock without `db` refreshes no entity of JPA.",
        "LH0547",
        lambda shape, framework: framework.name in java.JPA and java.writes_earlier_entity_under_plain_lock(shape),
    ),
    Refusal(
        "A lock without `db` refreshes no object of SQLAlchemy.",
        "LH0547",
        lambda shape, framework: framework.name in python.SQLALCHEMY and python.has_object_before_plain_lock(shape),
    ),
    Refusal(
        "The work chooses its tenant after its key has been claimed.",
        "LH0570",
        lambda shape, _: shape.option("tenant") in ("work routes", "work sets schema"),
    ),
    Refusal(
        "An extension takes a query out of the transaction.",
        "LH0575",
        lambda shape, _: shape.option("extension") == "batch around each query" or shape.option("queries") == "batch",
    ),
]

WARNINGS = [
    Caution(
        "The stored form of the result would lose or reveal data.",
        "LH0521",
        lambda shape, _: "call" in shape.calls and shape.option("result") in _UNSTORABLE,
        excuses=("repeat",),
    ),
    Caution(
        "Such a result is not stored, nor is one that is too large.",
        "LH0522",
        lambda shape, _: "call" in shape.calls and shape.option("result") in ("large text", *_UNSTORABLE),
        excuses=("repeat",),
    ),
    Caution(
        "A lock cannot bring a replica up to date.",
        "LH0548",
        lambda shape, _: shape.option("router") == "lagging replica",
        excuses=("lost update",),
    ),
    Caution(
        "A retry would repeat a write on another connection.",
        "LH0561",
        lambda shape, _: shape.work == "other connection",
    ),
    Caution(
        "A retry would repeat what the work has committed by itself.",
        "LH0567",
        lambda shape, _: shape.work == "commit and exception",
        # A plain savepoint hides the work's error behind that of its own rollback.
        excuses=("error",),
        is_after_commit=True,
    ),
    Caution(
        "`maxIdle` has ended the work.",
        "LH0573",
        lambda shape, _: shape.option("global read") == "with a full pool",
    ),
    Caution(
        "A later run repeats what the work has committed by itself.",
        "LH0578",
        lambda shape, _: shape.work == "commit and exception",
        is_after_commit=True,
    ),
    Caution(
        "Finished work does not fail because of its callback, or its caller would repeat it.",
        "a callback has failed after the commit",
        lambda shape, _: shape.option("on_commit") == "fails",
        excuses=("error", "value", "events", "rows"),
        is_after_commit=True,
    ),
]

_JSON_FORMS = {
    "tuple": (r"^\((.*)\)$", r"[\1]"),
    "absent field": (r", note=undefined\(undefined\)", ""),
    "Date": (r"Date\((.*?)\)", r"\1"),
    "Buffer": (r"Buffer\((.*?\))\)", r"Object(type=Buffer, data=Array(\1))"),
    "toJSON": (r"Money\(cents=number\(5\)\)", "0.05"),
    "Map with a Long": (r"Long\(", "Integer("),
}
"""For a value of the axis `result`: the edit that turns its description into that of its documented JSON form."""


@dataclass(frozen=True)
class Listed:
    """The differences that apply to one program."""

    shape: Shape
    refusals: list[Refusal]
    warnings: list[Caution]

    def refusal_in(self, error: str | None) -> Refusal | None:
        """Returns the first refusal whose code the error has."""
        return next((each for each in self.refusals if error and each.code in error), None)

    def is_stopped_by(self, error: str | None) -> bool:
        """Returns whether the error is a refusal, or a warning that `strict` has raised."""
        is_raised = self.shape.strict and any(each.code in (error or "") for each in self.warnings)
        return is_raised or self.refusal_in(error) is not None

    def excuse_for(self, part: Part, log: Iterable[str]) -> Caution | None:
        """Returns a warning in the log that lets `part` differ."""
        text = "\n".join(log)
        return next((each for each in self.warnings if part in each.excuses and each.code in text), None)

    def preventable_in(self, log: Iterable[str]) -> set[str]:
        """Returns the logged warnings that `strict` must turn into errors."""
        return mistakes_in(log) & {each.code for each in self.warnings if not each.is_after_commit}

    def check_log(self, log: Iterable[str]) -> None:
        """Harmless code gets no warning, and the code of a refusal is never just a warning."""
        unlisted = mistakes_in(log) - {each.code for each in self.warnings}
        assert not unlisted, f"the program logs {sorted(unlisted)}"


def listed(shape: Shape, framework: Framework) -> Listed:
    refusals = [each for each in REFUSALS if each.applies(shape, framework)]
    return Listed(shape, refusals, [each for each in WARNINGS if each.applies(shape, framework)])


def json_form(shape: Shape, response: str | None) -> str | None:
    """Returns the description of a result after it has been stored."""
    edit = _JSON_FORMS.get(shape.option("result") or "")
    return re.sub(*edit, response) if edit and response and "call" in shape.calls else response


def mistakes_in(lines: Iterable[str]) -> set[str]:
    """Returns the codes of the mistakes that these errors or warnings name."""
    return {code for line in lines for code in re.findall(r"LH05\d\d", line)}
