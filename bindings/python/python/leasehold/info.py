"""What the store reports about locks and jobs, and a client about itself. Times are in seconds."""

from dataclasses import asdict, dataclass
from typing import Any, Generic, Literal, TypeVar

# With a type parameter, pyright would infer from the dataclass's `__replace__` that `Ran` is invariant.
_T_co = TypeVar("_T_co", covariant=True)


class _Json:
    """Lets Celery store a result. Its JSON encoder calls `__json__`."""

    def __json__(self: Any) -> dict[str, Any]:
        return asdict(self)


@dataclass(frozen=True)
class Holder(_Json):
    """The process that holds a lock, for how long it has, and how much of its TTL is left."""

    host: str
    user: str
    pid: int
    program: str
    note: str | None
    token: int
    held: float
    left: float


@dataclass(frozen=True)
class Cooldown(_Json):
    """A period in which nobody can acquire a lock."""

    left: float
    note: str | None


@dataclass(frozen=True)
class BusyInfo(_Json):
    """Why a lock was not granted. `ahead` counts the holders and waiters before the caller."""

    name: str
    holder: Holder | None
    ahead: int | None
    cooldown: Cooldown | None


@dataclass(frozen=True)
class Entry(_Json):
    """A holder or a waiter. Waiters, and holders of other libraries, have no token."""

    host: str
    user: str
    pid: int
    program: str
    note: str | None
    mode: Literal["exclusive", "shared", "upgradeable", "permits"]
    token: int | None
    age: float
    left: float


@dataclass(frozen=True)
class Snapshot(_Json):
    """The state of one lock. Its name includes the client's namespace.

    `limit` is a semaphore's limit in force: the lowest among its holders and waiters.
    """

    name: str
    holders: tuple[Entry, ...]
    waiters: tuple[Entry, ...]
    cooldown: Cooldown | None
    limit: int | None = None


@dataclass(frozen=True)
class Metric:
    """A number that only grows, for each combination of its labels' values.

    Attributes:
        help: What it counts.
        label_names: Its labels, beginning with ``store``. None of them is a lock's name.
        series: Each number, by the values of those labels, such as ``("redis", "granted")``.
    """

    help: str
    label_names: tuple[str, ...]
    series: dict[tuple[str, ...], float]


@dataclass(frozen=True)
class Ran(Generic[_T_co]):  # noqa: UP046
    """This caller ran the job, which returned `value`."""

    value: _T_co

    def __json__(self) -> dict[str, Any]:
        return {"outcome": "ran", "value": self.value}


@dataclass(frozen=True)
class Skipped:
    """A `Job` did not start. A field that does not apply to the reason is `None`.

    Attributes:
        reason: Why. Later releases may add reasons. With ``"gave_up"``, the work may not be done, but a standby must
            not start it: no attempt is left, an operator has broken the last run, or a later period has begun to run.
        busy: The state of a lock that is held or in cooldown.
        by: Who paused the job, or the process that did it.
        note: The note of the pause or cooldown, or why the call gave up.
        left: The time until the pause or cooldown ends.
        age: The time since the job was done.
        covered: Whether the work is done, or a live holder is doing the same period or key. A skip within the job's own
            ``at_least`` counts too, unless the job has a key. After any other skip, the work is undone.
    """

    reason: Literal["held", "cooldown", "paused", "done", "gave_up"]
    busy: BusyInfo | None = None
    by: str | None = None
    note: str | None = None
    left: float | None = None
    age: float | None = None
    covered: bool = False

    def __json__(self) -> dict[str, Any]:
        return {"outcome": "skipped", **asdict(self)}
