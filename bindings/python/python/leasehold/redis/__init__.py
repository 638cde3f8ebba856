"""A replacement for the lock of redis-py, which must be installed: ``r.lock(name, lock_class=Lock)``."""

from leasehold.redis._lock import Lock, Unreachable

__all__ = ["Lock", "Unreachable"]
