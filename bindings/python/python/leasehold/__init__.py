"""Distributed locks with renewed leases and fencing tokens.

::

    import leasehold

    client = leasehold.connect()
    with client.lock("order:17") as lease:
        ship(17, lease.token)

`leasehold.aio` has the same API for asyncio.
"""

from leasehold._base import JobLease, LockOptions
from leasehold._db.table import done_table, sweep
from leasehold._duration import Duration
from leasehold._fence import fence, fence_table
from leasehold._idempotent import IdempotentLease, IdempotentOptions
from leasehold._jobs import JobOptions
from leasehold._names import Name
from leasehold._native import VERSION
from leasehold._sync.client import Client, RwLock, Scope, connect
from leasehold._sync.election import Election, Term
from leasehold._sync.idempotent import Idempotent
from leasehold._sync.job import Job, JobRun
from leasehold._sync.lock import Lease, LeaseSet, Lock, OptionalLock
from leasehold._sync.takeover import Takeover
from leasehold.errors import (
    Busy,
    ConfigError,
    FingerprintMismatch,
    ForkedLease,
    LeaseholdError,
    LeaseLost,
    LeaseLostAfterCommit,
    ResultUnavailable,
    StaleToken,
    StoreError,
    TimedOut,
    Unsupported,
)
from leasehold.info import BusyInfo, Cooldown, Entry, Holder, Metric, Ran, Skipped, Snapshot

# asyncio takes longer to import than the rest.
lazy from leasehold import aio as aio

__version__ = VERSION

__all__ = [
    "Busy",
    "BusyInfo",
    "Client",
    "ConfigError",
    "Cooldown",
    "Duration",
    "Election",
    "Entry",
    "FingerprintMismatch",
    "ForkedLease",
    "Holder",
    "Idempotent",
    "IdempotentLease",
    "IdempotentOptions",
    "Job",
    "JobLease",
    "JobOptions",
    "JobRun",
    "Lease",
    "LeaseLost",
    "LeaseLostAfterCommit",
    "LeaseSet",
    "LeaseholdError",
    "Lock",
    "LockOptions",
    "Metric",
    "Name",
    "OptionalLock",
    "Ran",
    "ResultUnavailable",
    "RwLock",
    "Scope",
    "Skipped",
    "Snapshot",
    "StaleToken",
    "StoreError",
    "Takeover",
    "Term",
    "TimedOut",
    "Unsupported",
    "aio",
    "connect",
    "done_table",
    "fence",
    "fence_table",
    "sweep",
]
