"""The words in which `nesting.py` writes its programs, and the type of its rows."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from frameworks import Framework

Step = dict[str, Any]

BUSY = "busy"
"""The lock that a rival in another process holds."""
LONG = 120_000
SHORT = 200
"""A wait or TTL, in milliseconds, that a program can sit out."""
TURN = 2_000
"""A wait that outlasts another branch's `PAUSE`."""


@dataclass(frozen=True)
class Row:
    name: str
    steps: list[Step]
    result: str
    """The program's events, and then its error if it has one."""
    differences: dict[str, str] = field(default_factory=dict)
    """The results of the frameworks or languages for which the manual documents another."""
    lacking: tuple[str, ...] = ()
    """The languages in which the program cannot reach its case."""

    def result_in(self, framework: Framework) -> str:
        return self.differences.get(framework.name, self.differences.get(framework.language, self.result))

    def runs_in(self, framework: Framework) -> bool:
        return framework.language not in self.lacking and all(_can_run(framework, step) for step in walk(self.steps))


def walk(steps: list[Step]) -> Iterator[Step]:
    for step in steps:
        yield step
        for body in [step.get("body", []), step.get("steps", []), *step.get("branches", [])]:
            yield from walk(body)


def _can_run(framework: Framework, step: Step) -> bool:
    match step:
        case {"do": "transaction"}:
            return framework.has("transactions")
        case {"do": "after_commit"}:
            return framework.has("callbacks")
        case {"do": "together"} if any(_has_db(inner) for inner in walk([step])):
            return framework.name in ("sqlalchemy-asyncio", "pg")
        case {"do": "together"}:
            # Another thread is never part of Java's work.
            return framework.language != "java"
        case {"do": "with_neighbour"}:
            # Only their contexts pass to other tasks and threads.
            return framework.language in ("python", "node")
        case {"form": "pool"}:
            # Elsewhere the pool, connection or session is the usual way to join.
            return framework.language == "node"
        case {"form": "db", "wait": None} if framework.name in ("rust", "spring-jdbc"):
            # `run_in` and `LeaseholdTemplate` require a wait.
            return False
        case {"form": "db", "reentrant": True}:
            return framework.language != "java"
    return True


def _has_db(step: Step) -> bool:
    return step.get("form") == "db" or step.get("db") is True


def call(*body: Step, name: str = "call") -> Step:
    """An idempotent call with `db`."""
    return {"do": "call", "name": name, "db": True, "body": list(body)}


def job(*body: Step) -> Step:
    return {"do": "job", "name": "job", "db": True, "period": None, "body": list(body)}


def plain(kind: str, *body: Step, unrelated: bool = False) -> Step:
    """A call or a job without `db`."""
    return {"do": f"plain_{kind}", "name": "plain", "unrelated": unrelated, "body": list(body)}


def lock(names: str, *body: Step, **options: Any) -> Step:
    """A block of a lock without `db`. Spaces separate the names of a lock that has several."""
    form = options.pop("form", "block")
    if not options and " " not in names and form in ("block", "db"):
        # Spring runs this step with an annotation.
        return {"do": "lock", "name": names, "db": form == "db", "body": list(body)}
    defaults = {"kind": "all" if " " in names else "mutex", "reentrant": False, "ttl": LONG, "wait": LONG}
    return {"do": "take", "names": names.split(), "form": form, "body": list(body)} | defaults | options


def with_db(names: str, *body: Step, **options: Any) -> Step:
    return lock(names, *body, form="db", **options)


def acquire(names: str, *body: Step, **options: Any) -> Step:
    """A lease from `acquire`, which the program releases after the body."""
    return lock(names, *body, form="acquire", **options)


def ask(names: str, *body: Step, wait: int | None = SHORT, **options: Any) -> Step:
    """A lock that the program may not get. Its event is `got`, or the error."""
    return catch(lock(names, mark("got"), *body, wait=wait, **options))


def ask_without_wait(names: str, **options: Any) -> Step:
    """Like `ask`, but Leasehold chooses the wait, and two TTLs pass quickly."""
    return ask(names, wait=None, ttl=SHORT, **options)


def catch(*body: Step) -> Step:
    return {"do": "catch", "body": list(body)}


def elsewhere(*body: Step) -> Step:
    return {"do": "elsewhere", "body": list(body)}


def transaction(*body: Step) -> Step:
    return {"do": "transaction", "read_only": False, "body": list(body)}


def after_commit(*body: Step) -> Step:
    return {"do": "after_commit", "body": list(body)}


def savepoint(*body: Step) -> Step:
    return {"do": "savepoint", "body": list(body)}


def together(*branches: list[Step]) -> Step:
    return {"do": "together", "branches": list(branches)}


def with_stranger(request: Step, *body: Step) -> Step:
    """Another caller's `request` runs in the context in which the body has `USE_LIMITER`."""
    return {"do": "with_neighbour", "steps": [request], "body": list(body)}


def in_scope(*body: Step) -> Step:
    return {"do": "in_scope", "body": list(body)}


def probe(name: str) -> Step:
    return {"do": "probe", "name": name}


def mark(event: str) -> Step:
    return {"do": "mark", "name": event}


def wait_for(event: str) -> Step:
    return {"do": "wait_for", "name": event}


FAIL: Step = {"do": "fail"}
USE_LIMITER: Step = {"do": "use_limiter"}
PAUSE: Step = {"do": "sleep", "millis": 100}
