"""The interface of redis-py's lock, on a lease."""

from __future__ import annotations

import threading
from types import SimpleNamespace, TracebackType
from typing import TYPE_CHECKING, Literal

import redis
from redis import exceptions

import leasehold
from leasehold import _native
from leasehold._process import logger
from leasehold.redis._shared import engine_of, unreleased

if TYPE_CHECKING:
    from typing_extensions import Self

_SHORTEST_TIMEOUT = 0.001
_SHORTEST_TTL, _LONGEST_TTL = 1.0, 30.0
_LONGEST_WAIT = 100 * 365 * 86_400.0
_UNREACHABLE, _DENIED = "LH0101", "LH0103"


class Unreachable(exceptions.ConnectionError, exceptions.TimeoutError):
    """The server was unavailable for the client's whole timeout. Its attempts may have failed in both ways."""


class Lock:
    """A replacement for `redis.lock.Lock` that uses the same key, so that the two exclude each other.

    Args:
        redis: The client whose address, database, login and TLS settings are used.
        name: The key: 1 to 512 bytes of UTF-8 without control characters.
        timeout: The seconds after which the lock ends unless it is extended. Without it, the lock is renewed until it
            is released or the process ends.
        sleep: Ignored, because waiters are notified.
        blocking: Whether `acquire` waits.
        blocking_timeout: The most seconds for which it waits.
        thread_local: Whether only the thread that acquired the lock can release or extend it.
        raise_on_release_error: Whether leaving a `with` block raises if the lock is no longer owned.

    Attributes:
        local: Its `token` is the fencing token from `acquire` until `release`, and otherwise `None`.

    Raises:
        ValueError: The client cannot be reproduced, or the name or timeout is invalid.
    """

    def __init__(
        self,
        redis: redis.Redis | redis.RedisCluster,
        name: str | bytes | memoryview,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        thread_local: bool = True,
        raise_on_release_error: bool = True,
    ) -> None:
        self.redis = redis
        self.name = name
        self.timeout = timeout
        self.sleep = sleep
        self.blocking = blocking
        self.blocking_timeout = blocking_timeout
        self.thread_local = bool(thread_local)
        self.raise_on_release_error = raise_on_release_error
        self.local = threading.local() if thread_local else SimpleNamespace()
        self._remember(None)
        self._engine = engine_of(redis)
        self._describe(self._timeout())

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: None = None,
    ) -> bool:
        """Returns whether the lock was acquired. The arguments override the constructor's; `token` is refused."""
        if token is not None:
            raise ValueError("token= is not supported, because Leasehold chooses the key's value")
        blocking = self.blocking if blocking is None else blocking
        wait = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        timeout = self._timeout()
        lock = self._describe(timeout)
        try:
            waits = blocking and (wait is None or wait > 0)
            lease = lock.acquire(None if wait is None else min(wait, _LONGEST_WAIT)) if waits else lock.try_acquire()
            if lease is None:
                return False
            if timeout is not None:
                lease.set_deadline(timeout)
        except leasehold.Busy:
            return False
        except (leasehold.LeaseLost, leasehold.StoreError) as error:
            raise self._translate(error) from error
        unreleased.add(lease)
        self._remember(lease)
        return True

    def release(self) -> None:
        """Releases the lock. If the server does not respond, the release is retried in the background.

        Raises:
            LockError: The lock was not acquired.
            LockNotOwnedError: It has timed out or was lost.
        """
        lease = self._acquired("release")
        unreleased.discard(lease)
        try:
            lease.release()
        except leasehold.StoreError as error:
            raise self._translate(error) from error
        except leasehold.LeaseLost as error:
            self._forget(lease)
            raise self._translate(error) from error
        self._forget(lease)

    def extend(self, additional_time: float, replace_ttl: bool = False) -> Literal[True]:
        """Adds seconds to the time that is left, or replaces it. If no time would be left, nothing changes.

        Raises:
            LockError: The lock was not acquired, or has no timeout.
            LockNotOwnedError: It has timed out or was lost.
        """
        lease = self._confirmed("extend")
        if (left := lease.deadline) is None:
            # This is redis-py's error for `timeout=0`.
            raise self._error(exceptions.LockNotOwnedError, "Cannot extend a lock that never times out")
        return self._end_after(lease, float(additional_time) + (0 if replace_ttl else left))

    def reacquire(self) -> Literal[True]:
        """Starts the timeout again. It raises the same errors as `extend`."""
        return self._end_after(self._confirmed("reacquire"), self._timeout() or 0)

    def locked(self) -> bool:
        """Returns whether any client holds the lock."""
        return bool(self.redis.exists(self.name))

    def owned(self) -> bool:
        """Asks the server whether this object holds the lock."""
        lease = self._lease()
        return lease is not None and self._is_in_store(lease)

    def __enter__(self) -> Self:
        if not self.acquire():
            raise self._error(exceptions.LockError, "The lock was not free within the time allowed")
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            self.release()
        except exceptions.RedisError as failure:
            if error is None and (self.raise_on_release_error or not isinstance(failure, exceptions.LockError)):
                raise
            logger.warning("the lock %r could not be released: %s", self.name, failure)

    def __repr__(self) -> str:
        return f"<leasehold.redis.Lock {self.name!r}>"

    def _timeout(self) -> float | None:
        """As in redis-py, 0 means no timeout."""
        if not self.timeout:
            return None
        if (seconds := _native.seconds(self.timeout)) < _SHORTEST_TIMEOUT:
            raise ValueError(f"timeout must be at least 1 ms, not {seconds} s")
        return seconds

    def _describe(self, timeout: float | None) -> leasehold.Lock[leasehold.Lease]:
        try:
            key = bytes(self.redis.get_encoder().encode(self.name)).decode()
        except exceptions.DataError:
            raise TypeError(f"a lock name must be str or bytes, not {type(self.name).__name__}") from None
        except UnicodeError:
            raise ValueError(f"the key of the lock {self.name!r} is not UTF-8") from None
        # A holder that dies should not block a lock with a short timeout for the ordinary TTL.
        return self._engine.lock(key, ttl=min(max(timeout or _LONGEST_TTL, _SHORTEST_TTL), _LONGEST_TTL))

    def _lease(self) -> leasehold.Lease | None:
        return getattr(self.local, "lease", None)

    def _remember(self, lease: leasehold.Lease | None) -> None:
        self.local.lease, self.local.token = lease, None if lease is None else lease.token

    def _forget(self, lease: leasehold.Lease) -> None:
        # Without `thread_local`, another thread may have acquired the lock through this object by now.
        if self._lease() is lease:
            self._remember(None)

    def _acquired(self, action: str) -> leasehold.Lease:
        if (lease := self._lease()) is None:
            raise self._error(exceptions.LockError, f"Cannot {action} an unlocked lock")
        return lease

    def _confirmed(self, action: str) -> leasehold.Lease:
        lease = self._acquired(action)
        if self.timeout is None:
            raise self._error(exceptions.LockError, f"Cannot {action} a lock with no timeout")
        if not self._is_in_store(lease):
            raise self._error(exceptions.LockNotOwnedError, f"Cannot {action} a lock that is no longer owned")
        return lease

    def _end_after(self, lease: leasehold.Lease, seconds: float) -> Literal[True]:
        try:
            if seconds <= 0:
                lease.check()
            else:
                lease.set_deadline(max(seconds, _SHORTEST_TIMEOUT))
        except leasehold.LeaseLost as error:
            raise self._translate(error) from error
        return True

    def _is_in_store(self, lease: leasehold.Lease) -> bool:
        """A lease learns only at its next renewal that its key was deleted."""
        try:
            holders = () if lease.state == "lost" else self._engine.inspect(lease.name).holders
        except leasehold.StoreError as error:
            raise self._translate(error) from error
        return any(holder.token == lease.token for holder in holders) and lease.state != "lost"

    def _error(self, kind: type[exceptions.LockError], message: str) -> exceptions.LockError:
        error = kind(message)
        # Older versions of redis-py do not take it as an argument.
        vars(error)["lock_name"] = self.name
        return error

    def _translate(self, error: leasehold.LeaseholdError) -> exceptions.RedisError:
        if isinstance(error, leasehold.LeaseLost):
            return self._error(exceptions.LockNotOwnedError, f"The lock is no longer owned: {error}")
        if error.code == _UNREACHABLE:
            return Unreachable(str(error))
        if error.code != _DENIED:
            return exceptions.ResponseError(str(error))
        # One code covers the login, the certificate, the database and permissions. The client can tell them apart.
        try:
            self.locked()
        except exceptions.RedisError as own:
            return own
        return exceptions.NoPermissionError(str(error))
