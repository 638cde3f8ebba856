"""What outlives a lock object: the engine of each pool, and the leases that have not been released.

There is no mutex here, because a fork could leave it locked. Each step is one operation on a built-in container.
"""

import atexit
import contextlib
import weakref

import leasehold
from leasehold.redis._url import Target, pool_of, target_of

_engines: "weakref.WeakKeyDictionary[object, tuple[Target, leasehold.Client]]" = weakref.WeakKeyDictionary()


def engine_of(client: object) -> leasehold.Client:
    """Returns the engine of a client's pool. It stops when the pool and its leases are gone."""
    pool, target = pool_of(client), target_of(client)
    known = _engines.get(pool)
    if known is None or known[0] != target:
        if known is not None:
            # A password was rotated, or a cluster has other nodes. The old engine serves its remaining leases.
            _engines.pop(pool, None)
        known = _engines.setdefault(pool, (target, leasehold.connect(target.url, timeout=target.timeout)))
    return known[1]


class _Unreleased:
    """Keeps leases from the garbage collector, because redis-py's lock stays held when its object is dropped."""

    def __init__(self) -> None:
        self._leases: set[leasehold.Lease] = set()
        self._until_sweep = 0

    def add(self, lease: leasehold.Lease) -> None:
        """Keeps a lease, and forgets those that have ended, at a constant average cost."""
        self._until_sweep -= 1
        if self._until_sweep < 0:
            self._leases.difference_update([old for old in self._leases.copy() if old.state == "lost"])
            self._until_sweep = len(self._leases)
        self._leases.add(lease)

    def discard(self, lease: leasehold.Lease) -> None:
        """Forgets a lease."""
        self._leases.discard(lease)

    def outlast_process(self) -> None:
        """Turns the rest of each timeout into a cooldown, which the server ends without this process."""
        for lease in self._leases.copy():
            # This only starts the release. The engine delays the exit for it, within a limit.
            with contextlib.suppress(TimeoutError, leasehold.LeaseholdError):
                if lease.state != "lost" and (left := lease.deadline):
                    lease._native.release(left).wait(0)


unreleased = _Unreleased()
atexit.register(unreleased.outlast_process)
