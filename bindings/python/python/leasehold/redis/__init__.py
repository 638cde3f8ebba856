"""Replacements for the lock of redis-py, which must be installed: ``r.lock(name, lock_class=CompatLock)``."""

from leasehold.redis._base import Unreachable
from leasehold.redis._lock import CompatLock, Lock, Redis

__all__ = ["CompatLock", "Lock", "Redis", "Unreachable"]
