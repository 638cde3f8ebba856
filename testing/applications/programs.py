"""Turns a shape into the steps of each caller. README.md lists the steps."""

from dataclasses import dataclass, field, replace
from typing import Any

from frameworks import Framework
from shapes import POOL_SIZE, Shape

Step = dict[str, Any]
TENANTS = ("tenant_a", "tenant_b")


@dataclass(frozen=True)
class Caller:
    """Who pays for what. It stays the same in each retry."""

    number: int
    tenant: str
    payment: str
    account: str


@dataclass
class Attempt:
    """One request of a caller."""

    caller: Caller
    receipt: str
    steps: list[Step] = field(default_factory=list)
    kept_notes: list[str] = field(default_factory=list)
    """The rows that must exist if the request succeeds."""
    undone_notes: list[str] = field(default_factory=list)
    """The rows that must never exist."""


def callers_of(shape: Shape, framework: Framework, prefix: str) -> list[Caller]:
    count = shape.callers
    if shape.work == "other connection" and framework.has("shows_other_connections"):
        # The second connection comes from the same pool, so more callers would exhaust that also without Leasehold.
        count = POOL_SIZE - 1
    callers = []
    for number in range(count):
        tenant = TENANTS[number % 2] if shape.has_tenants else ""
        # Neighbours are in different tenants, and have the same order number.
        order = number // 2 if shape.has_tenants else number
        order = {"equal": 0, "mixed": order % 2}.get(shape.keys, order)
        # A job's marker is the truth, so each tenant needs a name of its own.
        payment = f"{prefix}-{order}{tenant if 'job' in shape.calls else ''}"
        account = f"{prefix}-{number if shape.keys == 'unrelated' else 0}"
        callers.append(Caller(number, tenant, payment, account))
    return callers


def tidy(shape: Shape) -> Shape:
    """Returns the shape of a retry: the same calls in the same tenant, without anything that goes wrong."""
    before = shape.before if shape.has_tenants else "nothing"
    return replace(shape, before=before, work="flushed", after="commit")


def lock_names(shape: Shape, caller: Caller) -> list[str]:
    """Returns the name of each call, job and lock, from the outside in."""
    names = []
    for depth, kind in enumerate(shape.calls):
        subject = caller.account if kind.endswith("lock") else caller.payment
        names.append(f"{kind.removeprefix('plain ')}{depth}:{subject}")
    return names


def attempt_of(shape: Shape, framework: Framework, caller: Caller, receipt: str) -> Attempt:
    attempt = Attempt(caller, receipt)
    steps = _work(shape, attempt)
    for kind, name in reversed(list(zip(shape.calls, lock_names(shape, caller), strict=True))):
        steps = [_step(kind.removeprefix("plain "), name=name, db=not kind.startswith("plain"), body=steps)]
    steps = [_step("respond", body=steps)]
    if shape.before == "finished transaction":
        attempt.steps = [_step("transaction", read_only=False, body=[_step("read"), _step("after_commit", body=steps)])]
        return attempt
    steps = [*_before(shape, attempt), *steps, *_after(shape, framework, attempt)]
    if shape.has_transaction:
        steps = [_step("transaction", read_only=shape.before == "read-only transaction", body=steps)]
    attempt.steps = steps
    return attempt


def _step(do: str, **fields: object) -> Step:
    return {"do": do, **fields}


def _note(attempt: Attempt, place: str, notes: list[str]) -> Step:
    name = f"{attempt.receipt}-{place}"
    notes.append(name)
    return _step("note", name=name)


def _before(shape: Shape, attempt: Attempt) -> list[Step]:
    if shape.has_tenants:
        return [_step("tenant", name=attempt.caller.tenant)]
    if shape.before.endswith("read"):
        return [_step("read")]
    if shape.before.endswith("write"):
        is_undone = shape.after == "rollback" and shape.work != "commit and exception"
        return [_note(attempt, "before", attempt.undone_notes if is_undone else attempt.kept_notes)]
    return []


def _work(shape: Shape, attempt: Attempt) -> list[Step]:
    caller = attempt.caller
    flush = shape.work != "unflushed"
    steps = [_step("debit", account=caller.account, flush=flush)] if shape.debits else []
    steps.append(_step("book", payment=caller.payment, receipt=attempt.receipt, flush=flush))
    match shape.work:
        case "failed savepoint":
            return [*steps, _step("savepoint", body=[_note(attempt, "inside", attempt.undone_notes), _step("fail")])]
        case "own transaction":
            return [_step("savepoint", body=steps)]
        case "swallowed error":
            return [*steps, _step("swallow_error")]
        case "other connection":
            return [*steps, _step("note_elsewhere", name=f"{attempt.receipt}-elsewhere")]
        case "exception":
            return [*steps, _step("fail")]
        case "commit and exception":
            return [*steps, _step("commit"), _step("fail")]
    return steps


def _after(shape: Shape, framework: Framework, attempt: Attempt) -> list[Step]:
    match shape.after:
        case "rollback":
            return [_step("fail")]
        case "statement":
            return [_note(attempt, "after", attempt.kept_notes)]
        case "changed search path":
            return [_step("hide_tables")]
        case "callback" if framework.has("callback_transactions") and shape.calls[0] == "lock":
            name = lock_names(shape, attempt.caller)[0]
            again = _step("lock", name=name, db=True, body=[_step("read")])
            return [_step("after_commit", body=[again])]
        case "callback":
            return [_step("after_commit", body=[])]
    return []
