"""Turns a shape into the steps of each caller. README.md lists the steps."""

from dataclasses import dataclass, field, replace
from typing import Any

from frameworks import Framework
from shapes import POOL_SIZE, Shape, Step, step

OWN_TENANTS = ("tenant_a", "tenant_b")
SHARING_TENANTS = ("tenant_c", "tenant_d")
"""Their schemas lack Leasehold's tables, so they find those of `public`."""
CHARGED = "charged"
"""The event of each charge of the gateway."""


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


def tenants_of(shape: Shape) -> tuple[str, ...]:
    if not shape.has_tenants:
        return ()
    return OWN_TENANTS if shape.tenancy == "own tables" else SHARING_TENANTS


def callers_of(shape: Shape, framework: Framework, prefix: str) -> list[Caller]:
    count = shape.callers
    if shape.work == "other connection" and framework.has("shows_other_connections"):
        # The second connection comes from the same pool, so more callers would exhaust that also without Leasehold.
        count = POOL_SIZE - 1
    callers = []
    for number in range(count):
        tenant = tenants_of(shape)[number % 2] if shape.has_tenants else ""
        # Neighbours are in different tenants, and have the same order number.
        order = number // 2 if shape.has_tenants else number
        order = {"equal": 0, "mixed": order % 2}.get(shape.keys, order)
        payment = f"{prefix}-{order}-{tenant}" if shape.tenancy == "shared table" else f"{prefix}-{order}"
        account = f"{prefix}-{number if shape.keys == 'unrelated' else 0}"
        callers.append(Caller(number, tenant, payment, account))
    return callers


def tidy(shape: Shape) -> Shape:
    """Returns the shape of a retry: the same calls in the same tenant, without anything that goes wrong."""
    before = shape.before if shape.has_tenants else "nothing"
    retry = replace(shape, before=before, work="flushed", after="commit", habits=())
    if not shape.has_db:
        retry = corrected(retry)
    for habit in shape.habits:
        if habit.fits(retry):
            retry = replace(retry, habits=(*retry.habits, habit))
    return retry


def corrected(shape: Shape) -> Shape:
    """Returns the program after the edit that a refusal asks for: it drops its habits, and gives its work `db`."""
    calls = tuple(kind.removeprefix("plain ") for kind in shape.calls)
    if shape.has_db and shape.marks_before_commit:
        # Not every framework can nest them, and the outer one has the transaction.
        calls = calls[:-1]
    return replace(shape, calls=calls, habits=())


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
        steps = [_guard(shape, kind, name, steps)]
    steps = [*_habits(shape, "before"), step("respond", body=steps), *_habits(shape, "after")]
    if shape.gateway == "earlier call":
        steps.insert(0, _charge(shape, caller))
    if shape.before == "finished transaction":
        steps = [step("transaction", read_only=False, body=[step("read"), step("after_commit", body=steps)])]
    else:
        steps = [*_before(shape, attempt), *steps, *_after(shape, framework, attempt)]
    if shape.has_transaction:
        steps = [step("transaction", read_only=shape.before == "read-only transaction", body=steps)]
    for habit in shape.habits:
        if habit.around:
            steps = [habit.around | {"body": steps}]
    names = {"account": caller.account, "payment": caller.payment, "receipt": receipt, "tenant": caller.tenant}
    attempt.steps = _fill(steps, names)
    return attempt


def _guard(shape: Shape, kind: str, name: str, body: list[Step]) -> Step:
    match kind:
        case "plain call" | "plain job":
            return step(kind.replace(" ", "_"), name=name, unrelated=False, body=body)
        case "job":
            return step("job", name=name, db=True, period="@yearly" if shape.has_period else None, body=body)
    return step(kind.removeprefix("plain "), name=name, db=kind != "plain lock", body=body)


def _charge(shape: Shape, caller: Caller) -> Step:
    charge = step("mark", name=CHARGED)
    if shape.gateway == "plain":
        return charge
    do = "plain_job" if shape.gateway == "unrelated job" else "plain_call"
    name = f"charge:{caller.payment}{caller.tenant}"
    return step(do, name=name, unrelated=shape.gateway != "earlier call", body=[charge])


def _habits(shape: Shape, place: str) -> list[Step]:
    return [each for habit in shape.habits for each in getattr(habit, place)]


def _fill(value: Any, names: dict[str, str]) -> Any:
    """Puts the caller's names into each text of a habit's steps."""
    match value:
        case str():
            return value.format_map(names)
        case list():
            return [_fill(each, names) for each in value]
        case dict():
            return {key: _fill(each, names) for key, each in value.items()}
    return value


def _note(attempt: Attempt, place: str, notes: list[str]) -> Step:
    name = f"{attempt.receipt}-{place}"
    notes.append(name)
    return step("note", name=name)


def _before(shape: Shape, attempt: Attempt) -> list[Step]:
    if shape.has_tenants:
        tenant = attempt.caller.tenant
        return [step("tenant", name=f"{tenant},public" if tenant in SHARING_TENANTS else tenant)]
    if shape.before.endswith("read"):
        return [step("read")]
    if shape.before.endswith("write"):
        is_undone = shape.after == "rollback" and shape.work != "commit and exception"
        return [_note(attempt, "before", attempt.undone_notes if is_undone else attempt.kept_notes)]
    return []


def _work(shape: Shape, attempt: Attempt) -> list[Step]:
    caller = attempt.caller
    flush = shape.work != "unflushed"
    steps = [] if shape.gateway in (None, "earlier call") else [_charge(shape, caller)]
    steps += _habits(shape, "first")
    if shape.debits:
        steps.append(step("debit", account=caller.account, flush=flush))
    steps.append(step("book", payment=caller.payment, receipt=attempt.receipt, flush=flush))
    steps += _habits(shape, "last")
    match shape.work:
        case "failed savepoint":
            return [*steps, step("savepoint", body=[_note(attempt, "inside", attempt.undone_notes), step("fail")])]
        case "own transaction":
            return [step("savepoint", body=steps)]
        case "swallowed error":
            return [*steps, step("swallow_error")]
        case "other connection":
            return [*steps, step("note_elsewhere", name=f"{attempt.receipt}-elsewhere")]
        case "exception":
            return [*steps, step("fail")]
        case "commit and exception":
            return [*steps, step("commit"), step("fail")]
    return steps


def _after(shape: Shape, framework: Framework, attempt: Attempt) -> list[Step]:
    match shape.after:
        case "rollback":
            return [step("fail")]
        case "statement":
            return [_note(attempt, "after", attempt.kept_notes)]
        case "changed search path":
            return [step("hide_tables")]
        case "callback" if framework.has("callback_transactions") and shape.calls[0] == "lock":
            name = lock_names(shape, attempt.caller)[0]
            again = step("lock", name=name, db=True, body=[step("read")])
            return [step("after_commit", body=[again])]
        case "callback":
            return [step("after_commit", body=[])]
    return []
