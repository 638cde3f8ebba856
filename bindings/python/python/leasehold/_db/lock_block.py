"""Takes the `with` block of a lock through the native rules for kept locks: finds its caller, and does its waiting."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Literal, TypeAlias

from leasehold import _grants, _native
from leasehold._db.link import Link, refusal
from leasehold._db.owners import Owner
from leasehold._db.pause import Pause
from leasehold._names import Named
from leasehold.errors import Busy, LeaseLost

Manner: TypeAlias = Literal["wait", "try", "fail_open"]
"""How a block acquires its lock."""

_Pause: TypeAlias = Callable[[Pause], Awaitable[None]]
_Wait: TypeAlias = Callable[["_native.Call[Any]"], Awaitable[Any]]


def start(lock: _native.Lock, manner: Manner) -> _native.Call[_native.Lease | None]:
    """Starts to acquire a lock outside any work with `db`."""
    if manner == "try":
        return lock.try_acquire()
    if manner == "fail_open":
        return lock.acquire_or_fail_open()
    return lock.acquire()


async def release(link: Link, lease: _native.Lease, is_committed: bool) -> None:
    """Releases a lease after its transaction. A loss is of no interest after a rollback."""
    try:
        with _grants.ending(lease):
            await link.wait(lease.release())
    except LeaseLost:
        if is_committed:
            raise


async def _connect(client: _native.Client, wait: _Wait) -> None:
    """The limit of a wait depends on the lock's TTL, which the client's configuration may set."""
    if client.store is None:
        await wait(client.connect())


async def limit_of_acquire(named: Named[_native.Lock], around: list[Owner], wait: _Wait) -> float | None:
    """Returns how long `acquire()` waits inside work with `db`. It borrows nothing, because it has no block."""
    lock = named.fixed
    for work in around:
        if lock.wait is None and work.caller == _grants.caller() and work.locks.native.is_kept(work.outer.id, lock):
            raise refusal(
                f"this transaction keeps the lock {named} until it ends, so `acquire` would wait for itself",
                "take the lock in a `with` statement",
            )
    await _connect(lock.client, wait)
    return around[-1].locks.native.wait_limit([work.outer.id for work in around], lock)


class Block:
    """One `with` block of a lock, inside a transaction of `db` or with `db` itself.

    If `acquire` gives a lease, call `leave` at the end of the block.
    """

    def __init__(self, lock: _native.Lock, manner: Manner, around: list[Owner], own: Owner | None = None) -> None:
        """`own` is the work of a lock with `db`, which has claimed its connection."""
        self._lock = lock
        self._manner = manner
        self._around = around
        self._link = None if own is None else own.link
        self._locks = (own or around[-1]).locks
        self._keeper: Owner | None = None
        """The work whose commit depends on the lease of a lock without `db`."""
        self._native: _native.Block
        self.is_kept = False
        """After `leave`, whether the lease outlasts the block."""

    async def acquire(self, pause: _Pause, wait: _Wait) -> _native.Lease | None:
        """Returns the block's lease, or `None` if it has none."""
        await _connect(self._lock.client, wait)
        self._native = self._describe()
        lease = None
        try:
            with self.explaining_busy():
                lease = await self._enter(pause, wait)
        finally:
            if lease is None:
                # A cancelled release continues in the background.
                for unused in self.leave():
                    unused.release().cancel()
        return lease

    def _describe(self) -> _native.Block:
        link = self._link
        caller = _grants.caller()
        transactions = [(work.outer.id, work.caller == caller) for work in self._around]
        if link is not None and link.outer is not None:
            transactions.append((link.outer.id, False))
        return _native.Block(
            self._locks.native,
            self._lock,
            self._manner,
            around=transactions,
            caller=hash(caller),
            connection=None if link is None else link.id,
            is_joined=link is not None and link.is_joined,
        )

    async def _enter(self, pause: _Pause, wait: _Wait) -> _native.Lease | None:
        running = [work for work in self._around if work.is_running]
        acquired = None
        if (call := await self._take_turns(pause)) is not None and (acquired := await wait(call)) is None:
            return None
        with self._locks.mutex:
            lease = self._native.lease(acquired)
            if self._link is None and running and self.keep_until(running[-1].outer.id):
                self._keeper = running[-1]
            self._locks.wake()
        return lease

    async def _take_turns(self, pause: _Pause) -> _native.Call[_native.Lease | None] | None:
        """Waits for other blocks of the lock. Returns the call that acquires what this one cannot borrow."""
        started_at = time.monotonic()
        waited = 0.0
        while True:
            with self._locks.mutex:
                answer = self._native.enter(waited)
                if not isinstance(answer, _native.TakeTurns):
                    return answer
                changed = self._locks.next_change()
            await pause(Pause(changed, answer.timeout))
            waited = time.monotonic() - started_at

    @property
    def is_behind_own_fence(self) -> bool:
        """Whether the caller has passed the same fence with another connection."""
        return self._native.is_behind_own_fence

    @contextlib.contextmanager
    def explaining_busy(self) -> Iterator[None]:
        """Replaces `Busy` if the caller itself is in the way, in a transaction on another connection."""
        try:
            yield
        except Busy as busy:
            if self.is_behind_own_fence:
                raise self._native.other_connection() from busy
            raise

    def keep_until(self, transaction: int) -> bool:
        """Keeps the leases of an exclusive lock until a transaction has ended. Returns whether it does."""
        with self._locks.mutex:
            return transaction in self._locks.transactions and self._native.keep(transaction)

    def leave(self) -> list[_native.Lease]:
        """Ends the block, and returns the leases that its caller must release."""
        with self._locks.mutex:
            due, kept = self._native.leave()
            self._locks.wake()
            if self._keeper is not None and self._keeper.outer.id in self._locks.transactions:
                for lease in kept:
                    self._keeper.keep(lease, has_db=False)
        self.is_kept = bool(kept)
        return due
