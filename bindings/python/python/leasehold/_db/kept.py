"""The locks that work with `db` keeps until its transaction ends. The native module has the rules.

For example, a payment locks an account and debits it. If the end of that block released the lock, the next holder would
read the old balance.
"""

from __future__ import annotations

import threading
from concurrent.futures import Future

from leasehold import _native


class KeptLocks:
    """The leases of one piece of work, and of all the work inside it."""

    def __init__(self) -> None:
        self.native = _native.KeptLocks()
        self.transactions: set[int] = set()
        """The ids of the open transactions that will call `end`. Only those may keep a lease."""
        self.mutex = threading.RLock()
        self._changed: Future[None] | None = None

    def next_change(self) -> Future[None]:
        """Returns the event that `wake` will set. The caller holds the mutex."""
        if self._changed is None:
            self._changed = Future()
        return self._changed

    def wake(self) -> None:
        """Lets the blocks that are taking turns try again. The caller holds the mutex."""
        if (event := self._changed) is not None:
            self._changed = None
            event.set_result(None)

    def end(self, transaction: int) -> list[_native.Lease]:
        """Ends a transaction, and returns the leases to release."""
        with self.mutex:
            self.transactions.discard(transaction)
            due = self.native.end(transaction)
            self.wake()
        return due
