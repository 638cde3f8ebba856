"""The API for asyncio. A client is tied to no event loop, and cancelling any call leaves nothing in the store."""

from leasehold._db.table import sweep_async as sweep
from leasehold.aio._client import Client, LockOptions, RwLock, Scope, connect
from leasehold.aio._election import Election, Term
from leasehold.aio._fence import fence
from leasehold.aio._idempotent import Idempotent
from leasehold.aio._job import Job, JobRun
from leasehold.aio._lock import Lease, LeaseSet, Lock, LostEvent, OptionalLock
from leasehold.aio._takeover import Takeover
from leasehold.aio._uninterrupted import uninterrupted

__all__ = [
    "Client",
    "Election",
    "Idempotent",
    "Job",
    "JobRun",
    "Lease",
    "LeaseSet",
    "Lock",
    "LockOptions",
    "LostEvent",
    "OptionalLock",
    "RwLock",
    "Scope",
    "Takeover",
    "Term",
    "connect",
    "fence",
    "sweep",
    "uninterrupted",
]
