"""The habits that several languages have. Each language's module says which of its programs can have them.

| `do` | the step |
|---|---|
| `load_versioned` | reads the balance and the version of `account`, and computes the balance less one |
| `store_versioned` | stores that sum, and fails if the row has another version |
| `rival` | commits `statement` on another connection |
| `with_neighbour` | runs `body` beside another request, whose `steps` wait in a limiter that both share |
| `use_limiter` | takes its turn in that limiter, which then starts the neighbour in this context; waits for that |
"""

from collections.abc import Callable, Sequence

from shapes import Habit, Shape, Step, step

STALE_VERSION = "StaleDataError|OptimisticLock|stale version"
NEIGHBOUR_NOTE = "-neighbour"
"""The end of the note that the neighbour writes."""
NEIGHBOUR_SUCCEEDED = "the neighbour has succeeded"
NEIGHBOUR_FAILED = "the neighbour has failed: "
"""The start of the interpreter's event for the neighbour's error."""


def versioned_name(account: str) -> str:
    """Returns the name of a second row in `accounts`, which each booking changes with a check of its version."""
    return f"{account}-versioned"


def versioned_rows(frameworks: Sequence[str], can_read_first: Callable[[Shape], bool]) -> list[Habit]:
    """The request computes a sum before the call, and the work stores it. Only the version prevents a lost update."""
    name = versioned_name("{account}")
    load = step("load_versioned", account=name)
    store = [step("store_versioned", account=name)]
    rival = step("rival", statement=f"UPDATE accounts SET balance = -1, version = 1 WHERE name = '{name}'")

    def fits(shape: Shape) -> bool:
        return can_read_first(shape) and not shape.has_tenants

    def fits_rival(shape: Shape) -> bool:
        """With a snapshot, MariaDB fails the write itself, and a new snapshot changes the error's class."""
        is_plain_work = shape.work in ("flushed", "unflushed")
        return fits(shape) and is_plain_work and (shape.database, shape.isolation) != ("mariadb", "repeatable read")

    return [
        Habit("versioned row", "of all callers", frameworks, fits, before=[load], first=store, conflict=STALE_VERSION),
        Habit(
            "versioned row", "of a rival", frameworks, fits_rival, before=[load, rival], first=store, only_alone=True
        ),
    ]


def shared_limiters(frameworks: Sequence[str], fits: Callable[[Shape], bool], *, only_alone: bool) -> list[Habit]:
    """A stranger runs in the context of the work, with a lock, call or job of its own."""
    name = f"{{receipt}}{NEIGHBOUR_NOTE}"
    body = [step("note", name=name)]
    requests: dict[str, Step] = {
        "lock": step("lock", name=name, db=True, body=body),
        "call": step("call", name=name, db=True, body=body),
        "job": step("job", name=name, db=True, period=None, body=body),
    }
    return [
        Habit(
            "limiter",
            kind,
            frameworks,
            fits,
            around=step("with_neighbour", steps=[request, step("mark", name=NEIGHBOUR_SUCCEEDED)]),
            first=[step("use_limiter")],
            only_alone=only_alone,
        )
        for kind, request in requests.items()
    ]
