"""Keeps the locks that work with `db` has taken until its transaction ends, and lets that transaction take them again.

A lease is released once its blocks and the transactions around them have all ended. For example, a payment locks an
account and debits it. If the end of the block released the lock, the next holder would read the old balance.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeAlias

from leasehold import _grants, _native
from leasehold._db import owners
from leasehold._db.link import Link, Outer, refusal, run_end_steps
from leasehold._db.pause import Pause
from leasehold._names import Named
from leasehold.errors import ConfigError, LeaseLost

if TYPE_CHECKING:
    from leasehold._base import Duration
    from leasehold._db.work import Work

Manner: TypeAlias = Literal["wait", "try", "fail_open"]
"""How a block acquires its lock."""

_Key: TypeAlias = tuple[_native.Client, str]


class Traits(NamedTuple):
    """What a native lock was made with."""

    kind: str | int
    scope: _native.Scope | None
    wait: Duration | None


def start(lock: _native.Lock, manner: Manner, *, is_limited: bool = False) -> _native.Call[_native.Lease | None]:
    """Starts to acquire a lock. If `is_limited`, a lock without a `wait` waits for two TTLs."""
    if manner == "try":
        return lock.try_acquire()
    if manner == "fail_open":
        return lock.acquire_or_fail_open(is_limited)
    return lock.acquire_joined() if is_limited else lock.acquire()


async def release(link: Link, lease: _native.Lease, is_committed: bool) -> None:
    """Releases a lease after its transaction. A loss is of no interest after a rollback."""
    try:
        with _grants.ending(lease):
            await link.wait(lease.release())
    except LeaseLost:
        if is_committed:
            raise


def _is_given_up(lease: _native.Lease) -> bool:
    """Returns whether the program has released or exported the lease by itself."""
    try:
        lease.check()
    except LeaseLost as lost:
        return lost.reason in ("released", "forked")
    return False


@dataclass(eq=False)
class _Kept:
    """A lease, with the blocks and the transactions that need it."""

    keys: list[_Key]
    blocks: list[Block]
    lease: _native.Lease | None = None
    """`None` while its first block acquires it."""
    outers: set[Outer] = field(default_factory=set)
    fenced_on: int | None = None
    """The id of the connection that has passed its fence."""


class KeptLocks:
    """The leases of one piece of work, and of all the work inside it."""

    def __init__(self) -> None:
        self.mutex = threading.RLock()
        self.by_key: dict[_Key, _Kept] = {}
        self.by_outer: dict[Outer, list[_Kept]] = {}
        self._changed: Future[None] | None = None

    def next_change(self) -> Future[None]:
        """Returns the event that `settle` will set. The caller holds the mutex."""
        if self._changed is None:
            self._changed = Future()
        return self._changed

    def follow(self, outer: Outer, link: Link) -> None:
        """Lets a transaction keep leases, and releases them after its end."""
        with self.mutex:
            if outer not in self.by_outer:
                self.by_outer[outer] = []
                outer.lease_ends.append(partial(self._end, outer, link))

    def _drop(self, outer: Outer) -> list[_native.Lease]:
        with self.mutex:
            if not (ended := self.by_outer.pop(outer, None)):
                return []
            for kept in ended:
                kept.outers.discard(outer)
            return self.settle(ended)

    async def _end(self, outer: Outer, link: Link, is_committed: bool) -> None:
        if leases := self._drop(outer):
            await run_end_steps([partial(release, link, lease) for lease in leases], is_committed)

    def abandon(self, outer: Outer) -> None:
        """Releases the leases of a transaction that can no longer commit, in the background."""
        for lease in self._drop(outer):
            lease.release().cancel()

    def settle(self, changed: list[_Kept]) -> list[_native.Lease]:
        """Wakes the waiting blocks, and returns the leases that nobody needs any more. The caller holds the mutex."""
        unused = [kept for kept in changed if not kept.blocks and not kept.outers]
        for kept in unused:
            for key in kept.keys:
                if self.by_key.get(key) is kept:
                    del self.by_key[key]
        if (event := self._changed) is not None:
            self._changed = None
            event.set_result(None)
        return [kept.lease for kept in unused if kept.lease is not None]


def check_not_kept(named: Named[_native.Lock], wait: Duration | None) -> None:
    """Refuses `acquire` for a lock that the caller's own transaction keeps, because it would wait for ever."""
    if wait is not None:
        return
    for work in owners.around():
        for name in named.names:
            kept = work.locks.by_key.get((named.fixed.client, str(name)))
            if kept is not None and work.outer in kept.outers and work.caller == _grants.caller():
                raise refusal(
                    f"this transaction keeps the lock {named} until it ends, so `acquire` would wait for itself",
                    "take the lock in a `with` statement",
                )


class Block:
    """One `with` block of a lock, inside a transaction of `db` or with `db` itself.

    If `acquire` gives a lease, call `leave` at the end of the block.
    """

    def __init__(self, named: Named[_native.Lock], traits: Traits, manner: Manner, works: list[Work]) -> None:
        self._named = named
        self._traits = traits
        self._manner = manner
        self._locks = works[-1].locks
        self._outers = {work.outer for work in works if work.is_attached}
        self._caller = _grants.caller()
        self._started_at = time.monotonic()
        # A semaphore has nothing in common with a lock.
        names = [] if isinstance(traits.kind, int) else named.names
        self._keys = list(dict.fromkeys((named.fixed.client, str(name)) for name in names))
        self._is_exclusive = traits.kind in ("mutex", "write", "all")
        self._connection: int | None = None
        self._keeper: Work | None = None
        self._taken_again: list[_Kept] = []
        self._own: _Kept | None = None
        self._has_given_up = False
        self._is_entered = False
        self.is_kept = False
        """After `leave`, whether the lease outlasts the block."""

    @classmethod
    def plain(cls, named: Named[_native.Lock], traits: Traits, manner: Manner) -> Block | None:
        """Returns the block of a lock without `db`, or `None` outside any transaction of `db`."""
        if not (works := owners.around()):
            return None
        block = cls(named, traits, manner, works)
        if block._is_exclusive:
            block._keeper = next((work for work in reversed(works) if work.is_running), None)
        return block

    @classmethod
    def fenced(cls, named: Named[_native.Lock], traits: Traits, manner: Manner, work: Work) -> Block:
        """Returns the block of a lock with `db`, whose work has claimed its connection."""
        block = cls(named, traits, manner, [*owners.around(), work])
        block._connection = work.link.id
        if work.link.outer is not None:
            block._outers.add(work.link.outer)
        return block

    @contextlib.contextmanager
    def entering(self) -> Iterator[None]:
        """Lets the other blocks go on if this one gets no lease."""
        try:
            yield
        finally:
            if not self._is_entered:
                # A cancelled release continues in the background.
                for lease in self.leave():
                    lease.release().cancel()

    def reserve(self) -> Pause | None:
        """Takes the leases that are kept already, and announces the rest. Returns a pause if it must try again."""
        with self._locks.mutex:
            by_key = self._locks.by_key
            found = list(dict.fromkeys(by_key[key] for key in self._keys if key in by_key))
            if any(self._is_fenced_elsewhere(kept) and self._is_callers(kept) for kept in found):
                if self._traits.scope is None and self._manner == "wait":
                    raise self.other_connection()
            elif any(block._caller == self._caller for kept in found for block in self._rivals(kept)):
                # A lock is not re-entrant, and the engine explains that.
                pass
            elif all(map(self._may_take, found)):
                self._take(found)
                return None
            elif (left := self._time_left()) is None or left > 0:
                return Pause(self._locks.next_change(), left)
            else:
                self._has_given_up = True
            self._own = _Kept(self._keys, [self])
            return None

    def _take(self, found: list[_Kept]) -> None:
        self._taken_again = found
        for kept in found:
            kept.blocks.append(self)
        missing = [key for key in self._keys if key not in self._locks.by_key]
        if missing or not found:
            self._own = _Kept(missing, [self])
            if self._is_exclusive:
                self._locks.by_key.update(dict.fromkeys(missing, self._own))

    def _rivals(self, kept: _Kept) -> list[Block]:
        return [block for block in kept.blocks if not self._may_overlap(block)]

    def _may_overlap(self, other: Block) -> bool:
        if not self._is_exclusive and not other._is_exclusive:
            return True
        if self._traits.scope is not None and self._traits.scope is other._traits.scope:
            return True
        if self._connection is not None and self._connection == other._connection:
            return True
        return set(self._keys).isdisjoint(other._keys)

    def _may_take(self, kept: _Kept) -> bool:
        """A transaction beside the caller's has yet to commit what it did under the lock."""
        if kept.lease is None or self._rivals(kept) or self._is_fenced_elsewhere(kept):
            return False
        return kept.outers <= self._outers

    def _is_fenced_elsewhere(self, kept: _Kept) -> bool:
        return self._connection is not None and kept.fenced_on not in (None, self._connection)

    def _is_callers(self, kept: _Kept) -> bool:
        """Returns whether the transaction that has passed the fence cannot end before the caller goes on."""
        return any(work.link.id == kept.fenced_on and work.caller == self._caller for work in owners.around())

    @property
    def is_behind_own_fence(self) -> bool:
        """Whether the caller has passed the same fence with another connection, as a scope allows."""
        found = [kept for key in self._keys if (kept := self._locks.by_key.get(key)) is not None]
        return any(self._is_fenced_elsewhere(kept) and self._is_callers(kept) for kept in found)

    def other_connection(self) -> ConfigError:
        """Returns the error for a lock whose fence the caller holds in another transaction."""
        return refusal(
            f"the caller holds the lock {self._named} in a transaction on another connection, and would wait for "
            "itself",
            "give both locks the same `db`, or take the inner one after that transaction has ended",
        )

    def _other_lease(self) -> _native.Lease | None:
        """Returns a lease that only a transaction around the caller still needs. Its waiters may form a cycle."""
        with self._locks.mutex:
            all_kept = (kept for outer in self._outers for kept in self._locks.by_outer.get(outer, ()))
            return next((kept.lease for kept in all_kept if not kept.blocks), None)

    def _time_left(self) -> float | None:
        if self._manner == "try":
            return 0
        if self._traits.wait is not None:
            limit = _native.seconds(self._traits.wait)
        elif (lease := self._other_lease()) is not None:
            limit = lease.connection_wait(None)
        else:
            return None
        return self._started_at + limit - time.monotonic()

    def start(self, *, is_joined: bool = False) -> _native.Call[_native.Lease | None] | None:
        """Starts to acquire the names that are not kept. Returns `None` if there are none."""
        if self._own is None:
            return None
        lock = self._named.fixed
        if self._taken_again:
            lock = self._named.only([name for _, name in self._own.keys])
        if self._has_given_up and self._manner != "try":
            # The wait is over, and the store words the error.
            has_waited = self._traits.wait is None or _native.seconds(self._traits.wait) > 0
            return lock.acquire("1ms" if has_waited else 0)
        return start(lock, self._manner, is_limited=is_joined or self._other_lease() is not None)

    def enter(self, acquired: _native.Lease | None) -> _native.Lease | None:
        """Returns the block's lease, or `None` if it has none."""
        if self._own is not None:
            if acquired is None:
                return None
            with self._locks.mutex:
                self._own.lease = acquired
                if self._is_exclusive:
                    for key in self._own.keys:
                        self._locks.by_key.setdefault(key, self._own)
                self._locks.settle([])
        lease = acquired
        if self._taken_again:
            lease = _native.Lease.view_of(self._leases(), [name for _, name in self._keys])
        if self._keeper is not None:
            self.keep_until(self._keeper.outer)
        self._is_entered = True
        return lease

    def _all(self) -> list[_Kept]:
        return self._taken_again if self._own is None else [*self._taken_again, self._own]

    def _leases(self) -> list[_native.Lease]:
        return [kept.lease for kept in self._all() if kept.lease is not None]

    def keep_until(self, outer: Outer) -> None:
        """Keeps the leases until a transaction has ended, unless it has already."""
        with self._locks.mutex:
            if (of_outer := self._locks.by_outer.get(outer)) is None:
                return
            for kept in self._all():
                if outer not in kept.outers:
                    kept.outers.add(outer)
                    of_outer.append(kept)
                if self._connection is not None:
                    kept.fenced_on = self._connection

    def leave(self) -> list[_native.Lease]:
        """Ends the block, and returns the leases that its caller must release."""
        with self._locks.mutex:
            for kept in self._all():
                kept.blocks.remove(self)
                if kept.lease is not None and _is_given_up(kept.lease):
                    for outer in kept.outers:
                        self._locks.by_outer[outer].remove(kept)
                    kept.outers.clear()
                if self._keeper is not None and kept.lease is not None and self._keeper.outer in kept.outers:
                    self._keeper.keep(kept.lease)
            due = self._locks.settle(self._all())
        self.is_kept = len(due) < len(self._leases())
        return due

    async def acquire(
        self,
        pause: Callable[[Pause], Awaitable[None]],
        wait: Callable[[_native.Call[_native.Lease | None]], Awaitable[_native.Lease | None]],
        *,
        is_joined: bool = False,
    ) -> _native.Lease | None:
        """Takes all the steps before the block."""
        with self.entering():
            while (next_pause := self.reserve()) is not None:
                await pause(next_pause)
            call = self.start(is_joined=is_joined)
            return self.enter(None if call is None else await wait(call))
