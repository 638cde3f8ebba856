"""What the store reports about locks and jobs. Times are in seconds."""

from dataclasses import dataclass
from typing import Generic, Literal, TypeVar

_T_co = TypeVar("_T_co", covariant=True)


@dataclass(frozen=True)
class Holder:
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
class Cooldown:
    """A period in which nobody can acquire a lock."""

    left: float
    note: str | None


@dataclass(frozen=True)
class BusyInfo:
    """Why a lock was not granted. `ahead` counts the holders and waiters before the caller."""

    name: str
    holder: Holder | None
    ahead: int | None
    cooldown: Cooldown | None


@dataclass(frozen=True)
class Entry:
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
class Snapshot:
    """The state of one lock. Its name includes the client's namespace."""

    name: str
    holders: tuple[Entry, ...]
    waiters: tuple[Entry, ...]
    cooldown: Cooldown | None


@dataclass(frozen=True)
class Ran(Generic[_T_co]):
    """This caller ran the job, which returned `value`."""

    value: _T_co


@dataclass(frozen=True)
class AlreadyDone:
    """The job was done `age` seconds ago, by the process that `by` names."""

    by: str
    age: float


@dataclass(frozen=True)
class InProgress:
    """Another caller is running the job."""

    busy: BusyInfo
