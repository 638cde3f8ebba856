"""What the blocking and the asyncio API share: everything that does not wait."""

import os
import sys
import threading
from collections.abc import Iterable
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal, Self, TypedDict

from leasehold import _grants, _milliseconds, _native
from leasehold._blocks import Blocks, exit_method
from leasehold._db import sqlalchemy_watch
from leasehold._duration import Duration
from leasehold._event_loops import check_abandoned_thread, current_task
from leasehold._keys import KeyUses
from leasehold._missing_url import MissingUrl, marks_missing_url
from leasehold._mistakes import report
from leasehold._names import Named, OfParameters, check_name
from leasehold._process import logger, start_logging
from leasehold.errors import LeaseholdError, LeaseLost
from leasehold.info import Metric

if TYPE_CHECKING:
    from leasehold._db.plain_block import PlainBlock


_DEFAULT_TTL = "30s"


class LockOptions(TypedDict, total=False):
    """The keyword arguments of every kind of lock.

    Attributes:
        ttl: How long the lock outlives a holder that dies. The default is 30 s, unless configured.
        wait: How long to wait for the lock. The default is forever.
        fair: Whether waiters are served strictly in order.
        note: Text that `inspect` and ``leasehold status`` show.
        max_hold: The time after which the lease is no longer renewed, and is reported lost.
        at_least: How long after the acquire the lock stays unavailable, even if it is released sooner.
        release_in_background: Whether a release returns without waiting for the store.
        verbatim: Whether to keep a name that looks like a template of the decorated function's parameters.
        db: The connection or session that the work writes with, or a function that returns it from the parameters of
            the work. The block runs in a fenced transaction, which a loss rolls back. It needs one holder. Without
            it, an exclusive lock is held until the transaction around it ends. `False` says that the two are unrelated.
        max_idle: How long that transaction may be idle between two statements before the database ends it. The default
            is the TTL, and at least a minute.
    """

    ttl: Duration | None
    wait: Duration | None
    fair: bool
    note: str | None
    max_hold: Duration | None
    at_least: Duration | None
    release_in_background: bool
    verbatim: bool
    db: OfParameters[object] | object
    max_idle: Duration | None


def _program() -> str:
    directory, script = os.path.split(sys.argv[0] if getattr(sys, "argv", None) else "")
    if script == "__main__.py":
        script = os.path.basename(directory)
    program = "".join(character if character.isprintable() else "?" for character in script[:128])
    return "python" if program in ("", "-", "-c") else program


class BaseClient:
    """A client that has read its configuration, and may not have connected yet."""

    @marks_missing_url
    def __init__(
        self,
        url: str | None = None,
        *,
        namespace: str | None = None,
        timeout: Duration | None = None,
        circuit_breaker: Duration | None = None,
        strict: bool | None = None,
    ) -> None:
        for what, text in (("url", url), ("namespace", namespace)):
            if text is not None:
                check_name(text, what)
        if not isinstance(strict, bool | None):
            raise TypeError(f"strict must be a bool, not {type(strict).__name__}")
        start_logging()
        sqlalchemy_watch.watch_sessions()
        is_url_missing = isinstance(url, MissingUrl)
        self._client = _native.Client(
            None if is_url_missing else url, namespace, timeout, _program(), circuit_breaker, is_url_missing, strict
        )
        _milliseconds.check("timeout", timeout, is_strict=self._client.strict)
        _milliseconds.check("circuit_breaker", circuit_breaker, is_strict=self._client.strict)

    @classmethod
    def _of(cls, native: _native.Client) -> Self:
        client = cls.__new__(cls)
        client._client = native
        return client

    @cached_property
    def _key_uses(self) -> KeyUses:
        return KeyUses()

    def metrics(self) -> dict[str, Metric]:
        """Returns this client's counters, by their names in Prometheus. It makes no request, and never waits.

        Each process has its own, so a forked child starts at zero. They have no series until the process has connected.
        """
        return {
            name: Metric(text, tuple(label_names), {tuple(values): number for values, number in series})
            for name, text, label_names, series in self._client.counters()
        }


def _leave_block(lease: Held) -> list[_native.Lease]:
    return [lease._native] if lease._block is None else lease._block.leave()


def end_blocks(leases: list[Held], body_error: BaseException | None) -> list[_native.Lease]:
    """Checks the end of a block, and returns the leases to release. A transaction may keep the others."""
    due = [each for lease in leases for each in _leave_block(lease)]
    if body_error is not None and leases:
        check_abandoned_thread(body_error)
    return due


def give_up(lease: Held | None) -> None:
    """Ends a block whose entry or exit has raised, without waiting. A cancelled release continues in the background."""
    if lease is not None:
        for native in _leave_block(lease):
            _grants.start_release(native).cancel()


def check_kept(leases: list[Held], body_error: BaseException | None) -> None:
    """Reports the loss of a lease that outlasts its block, as a release would."""
    for lease in leases:
        if lease._block is not None and lease._block.is_kept:
            try:
                _grants.check(lease._native)
            except LeaseLost as lost:
                if lost.reason != "released":
                    report_end(lost, body_error)


def semaphore_size(permits: int) -> int:
    """Checks the size of a semaphore."""
    if isinstance(permits, bool) or not isinstance(permits, int):
        raise TypeError(f"permits must be an int, not {type(permits).__name__}")
    if permits < 1:
        raise ValueError(f"a semaphore needs at least one permit, not {permits}")
    return permits


class Held:
    """The state of one lease or of several."""

    __slots__ = ("__weakref__", "_block", "_named", "_native")

    _named: Named[_native.Lock]
    """Set only for the lease of a lock without `db`."""

    def __init__(self, native: _native.Lease) -> None:
        self._native = native
        self._block: PlainBlock | None = None
        _grants.register(native)
        sqlalchemy_watch.watch_sessions()

    @property
    def remaining(self) -> float:
        """The seconds for which the lease is certain to be valid, even if no renewal succeeds."""
        return self._native.remaining

    @property
    def state(self) -> Literal["held", "endangered", "lost"]:
        """``endangered`` while renewals fail, and ``lost`` once the lease has ended for any reason."""
        return self._native.state

    @property
    def deadline(self) -> float | None:
        """The seconds until the lease is released, if `set_deadline` has set that."""
        return self._native.deadline

    def set_deadline(self, after: Duration | None) -> None:
        """Releases the lease this long from now, even if its holder is still working. It is renewed until then.

        At the deadline, the lease counts as lost. A later call moves the deadline, and `None` removes it. Raises
        `LeaseLost` if the lease has ended.
        """
        _milliseconds.check("after", after)
        self._native.set_deadline(after)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {dict(self._native.tokens)} {self.state}>"


class HeldOne(Held):
    """The state of one lease."""

    __slots__ = ()

    @property
    def name(self) -> str:
        """The lock's name."""
        return self._native.tokens[0][0]

    @property
    def token(self) -> int:
        """The fencing token. It is greater than that of every earlier holder."""
        return self._native.tokens[0][1]

    def check(self) -> int:
        """Returns the token, or raises `LeaseLost`. It reads only the local clock, so call it before each write."""
        _grants.check(self._native)
        return self.token


class JobLease(HeldOne):
    """The lease under which a job runs. The end of the run releases it."""

    __slots__ = ("_run",)

    def __init__(self, run: _native.JobRun) -> None:
        super().__init__(run.lease())
        self._run = run
        _grants.register(self._native).run = run

    @property
    def attempt(self) -> int:
        """The number of this run among the attempts at its period or key, on all hosts.

        It starts at 1, and is always 1 for a job without `standby` or `retries`.
        """
        return self._run.attempt

    @property
    def period_start(self) -> datetime | None:
        """When the run's period began, in UTC, or `None` for a job without a period.

        Name the work by it, because a takeover or a retry may start after the period has ended.
        """
        seconds = self._run.period_start
        return None if seconds is None else datetime.fromtimestamp(seconds, UTC)

    @property
    def period_date(self) -> date | None:
        """The date on which the run's period began, in the job's time zone, or `None` for a job without a period."""
        text = self._run.period_date
        return None if text is None else date.fromisoformat(text)

    def set_failure_reason(self, reason: str) -> None:
        """Sets what is recorded if the job raises, instead of the exception's type.

        Only the first line is kept, up to 200 bytes. Anyone who can read the store can read it.
        """
        self._run.set_failure_reason(reason)

    def _ignore_release(self) -> None:
        report("release-in-job", "during", self.name, name=self.name)


class HeldMany(Held):
    """The state of the leases of a multi-lock."""

    __slots__ = ()

    @property
    def tokens(self) -> dict[str, int]:
        """The fencing token of each lock, by name."""
        return dict(self._native.tokens)

    def check(self) -> dict[str, int]:
        """Returns the tokens, or raises `LeaseLost` if any lease has ended."""
        _grants.check(self._native)
        return self.tokens


class BaseTerm:
    """The state of a leader's term."""

    def __init__(self, native: _native.Term) -> None:
        self._native = native
        _grants.register(native)

    @property
    def token(self) -> int:
        """The fencing token. It is greater than that of every earlier term."""
        return self._native.token

    @property
    def leading(self) -> bool:
        """Whether to go on. It turns false for good, a little before another process can be elected."""
        return self._native.leading

    @property
    def remaining(self) -> float:
        """The seconds for which the term is certain to last."""
        return self._native.remaining

    def check(self) -> int:
        """Returns the token, or raises `LeaseLost`."""
        self._native.check()
        return self.token

    def __repr__(self) -> str:
        return f"<Term {self.token} {'leading' if self.leading else 'ended'}>"


class NeedsWith:
    """A context manager that is easily mistaken for its result."""

    __slots__ = ()

    def __bool__(self) -> bool:
        raise TypeError("this has not tried the lock yet: use it in a `with` statement, and test what that gives")


@dataclass
class _ScopeBlock:
    """A `with` block of a scope. Tasks and callbacks keep copies of the context after it has ended."""

    scope: BaseScope | None
    """`None` once it has ended."""
    thread: int
    task: object


_scope_blocks: ContextVar[tuple[_ScopeBlock, ...]] = ContextVar("leasehold_scopes", default=())


class BaseScope:
    """A scope, which is its client's current one for the thread or task that is inside its `with` block."""

    def __init__(self, client: _native.Client, label: str) -> None:
        self._client = client
        self._around: list[_ScopeBlock] = []
        """The blocks of other threads and tasks that were open in its context. They may be waiting for its owner."""
        self._scope: _native.Scope | None = _native.Scope(check_name(label, "a label"))
        self._blocks: Blocks[_ScopeBlock] = Blocks()

    @classmethod
    def _current_or_new(cls, client: _native.Client, label: str) -> Self:
        """An inherited context proves nothing: a pool or a queue can hand it to the work of another request."""
        around = []
        for block in reversed(_scope_blocks.get()):
            if isinstance(block.scope, cls) and block.scope._client is client:
                if block.thread == threading.get_ident() and block.task is current_task():
                    return block.scope
                around.append(block)
        scope = cls(client, label)
        scope._around = around
        return scope

    def _limit_wait(self, options: dict[str, Any]) -> None:
        """Keeps a thread or task from waiting forever for a lock of the scope that has started it."""
        if options.get("wait") is None and any(block.scope is not None for block in self._around):
            ttl = options.get("ttl") or _DEFAULT_TTL
            options["wait"] = timedelta(seconds=2 * _native.seconds(ttl))

    def __enter__(self) -> Self:
        block = _ScopeBlock(self, threading.get_ident(), current_task())
        self._blocks.enter(block)
        _scope_blocks.set((*(outer for outer in _scope_blocks.get() if outer.scope is not None), block))
        return self

    @exit_method
    def __exit__(self, *_: object) -> None:
        for block in self._blocks.exit(self._blocks.find()):
            block.scope = None
            block.task = None


def report_unmatched_exit(leases: Iterable[Held | None], body_error: BaseException | None) -> None:
    """Handles the end of a block that may have any of these leases, so that none of them can be released yet."""
    report("unmatched-exit", "after", "")
    try:
        for lease in filter(None, leases):
            lease._native.check()
    except LeaseLost as lost:
        if lost.reason != "released":
            report_end(lost, body_error)


def report_end(failure: LeaseholdError, body_error: BaseException | None) -> None:
    """Handles an error at the end of a block. Raises it only if it is a loss, and the body raised nothing."""
    if not isinstance(failure, LeaseLost):
        logger.warning("the lease could not be released, and ends with its TTL: %s", failure)
    elif body_error is None:
        raise failure
    else:
        body_error.add_note(f"leasehold: {failure}")
