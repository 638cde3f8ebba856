"""The client."""

from collections.abc import Sequence
from functools import partial
from typing import Any, Self, Unpack

from leasehold import _base, _jobs, _milliseconds, _native, _options
from leasehold._blocks import exit_method
from leasehold._db.option import Database
from leasehold._db.uses import check_exclusive
from leasehold._duration import Duration
from leasehold._idempotent import IdempotentOptions
from leasehold._jobs import JobOptions
from leasehold._missing_url import marks_missing_url, pass_on
from leasehold._names import Name, Named, Names, check_name
from leasehold.aio import _db_lock
from leasehold.aio._election import Election
from leasehold.aio._idempotent import Idempotent
from leasehold.aio._job import Job
from leasehold.aio._lock import Lease, LeaseSet, Lock
from leasehold.aio._losses import OnLost
from leasehold.aio._takeover import Takeover
from leasehold.aio._wait import wait
from leasehold.errors import LeaseholdError
from leasehold.info import Snapshot


class LockOptions(_base.LockOptions, total=False):
    """The options of `leasehold.LockOptions`, and one more.

    Attributes:
        on_lost: With ``"cancel"``, an `async with` block or a decorated function is cancelled when its lease is lost,
            and raises `LeaseLost`. An idempotent call inside it finishes first. ``"raise"`` lets the whole block
            finish. The default is ``"cancel"``, except with `fail_open`, and in an async generator that is no
            `asynccontextmanager`, where the cancellation could hit the generator's consumer instead.
    """

    on_lost: OnLost


@marks_missing_url
async def connect(
    url: str | None = None,
    *,
    namespace: str | None = None,
    timeout: Duration | None = None,
    circuit_breaker: Duration | None = None,
    strict: bool | None = None,
) -> Client:
    """Creates a client. Keep one for the life of the program: event loops and forked children can use it.

    A store on a server is contacted by the first request. At import time, call `Client` instead, without `await`.

    Args:
        url: The store's URL. Without it, the CLI's configuration applies, and then the embedded SQLite store.
            An explicit `None` does the same, but raises `ConfigError` instead of using that file.
        namespace: A prefix for all lock names. With a URL, it is required if ``LEASEHOLD_NAMESPACE`` is set. The
            empty text means none.
        timeout: How long a request may keep failing before it raises `StoreError`.
        circuit_breaker: Once `fail_open` has found the store unreachable, further calls of it give `None` at once.
            One of them tries the store again after this long.
        strict: Whether a mistake in the program raises `ConfigError` instead of logging a warning, as long as that
            causes no repeat. Turn it on in tests. The default is the variable ``LEASEHOLD_STRICT``, even with a URL.
    """
    client = Client(*pass_on(url), namespace=namespace, timeout=timeout, circuit_breaker=circuit_breaker, strict=strict)
    await wait(client._client.connect())
    return client


class _Locks:
    _client: _native.Client
    _scope: _native.Scope | None = None

    def _lock(self, name: Name, kind: str | int, options: LockOptions) -> Lock[Lease]:
        rest: dict[str, Any] = dict(options)
        on_lost = rest.pop("on_lost", None)
        is_strict = self._client.strict
        db = Database.take(rest, is_async=True, is_strict=is_strict)
        is_verbatim = _options.take_verbatim(rest)
        _milliseconds.check_options(rest, is_strict=is_strict)
        check_exclusive(kind, db)
        if isinstance(self, Scope):
            self._limit_wait(rest)

        def describe(name: str, **changes: object) -> _native.Lock:
            return _options.build(partial(_native.Lock, self._client, self._scope, [name], kind), rest | changes)

        is_exclusive = kind in ("mutex", "write")
        named = Named(
            describe,
            name,
            is_strict=is_strict,
            is_exclusive=is_exclusive,
            is_unrelated=options.get("db") is False,
            is_verbatim=is_verbatim,
        )
        return _db_lock.describe(named, Lease, on_lost, db)

    def lock(self, name: Name, **options: Unpack[LockOptions]) -> Lock[Lease]:
        """Describes a lock with one holder at a time. See `LockOptions`."""
        return self._lock(name, "mutex", options)

    def rwlock(self, name: Name, **options: Unpack[LockOptions]) -> RwLock:
        """Describes a lock for many readers or one writer."""
        return RwLock(self, name, options)

    def semaphore(self, name: Name, permits: int, **options: Unpack[LockOptions]) -> Lock[Lease]:
        """Describes a lock with up to `permits` holders. While callers give different numbers, the lowest applies."""
        return self._lock(name, _base.semaphore_size(permits), options)


class RwLock:
    """A read-write lock. A waiting writer holds back new readers."""

    def __init__(self, locks: _Locks, name: Name, options: LockOptions) -> None:
        self._locks = locks
        self._name = name if callable(name) else check_name(name)
        self._options = options

    def read(self, **options: Unpack[LockOptions]) -> Lock[Lease]:
        """Describes the shared side."""
        return self._locks._lock(self._name, "read", self._options | options)

    def write(self, **options: Unpack[LockOptions]) -> Lock[Lease]:
        """Describes the exclusive side."""
        return self._locks._lock(self._name, "write", self._options | options)

    def __repr__(self) -> str:
        return f"<RwLock {self.read()._named}>"


class Scope(_Locks, _base.BaseScope):
    """An identity under which locks are re-entrant. Threads and tasks that share it do not exclude each other."""

    async def __aenter__(self) -> Self:
        return self.__enter__()

    @exit_method
    async def __aexit__(self, *_: object) -> None:
        self.__exit__()


class Client(_Locks, _base.BaseClient):
    """A client of a store. The constructor takes the arguments of `connect`, and the first call connects.

    The constructor needs no event loop, so it works at import time, whereas `connect` opens the store at once. One
    client can serve several event loops, on Windows both the default loop and the selector loop. anyio works on its
    asyncio back end. Under trio, use the blocking API on a worker thread.

    A cancelled wait leaves the queue. If the lock is granted anyway, it is released. The work of a job or an idempotent
    call is an `async def`.

    The blocking client logs a warning when a task uses it, because it stops the event loop, and so can wait forever for
    a lock that another task holds.
    """

    def lock_all(self, *names: Names, **options: Unpack[LockOptions]) -> Lock[LeaseSet]:
        """Describes up to 64 locks that are acquired together or not at all, without risk of deadlock."""
        on_lost = options.pop("on_lost", None)
        rest: dict[str, Any] = dict(options)
        is_strict = self._client.strict
        db = Database.take(rest, is_async=True, is_strict=is_strict)
        is_verbatim = _options.take_verbatim(rest)
        _milliseconds.check_options(rest, is_strict=is_strict)

        def describe_all(*names: str, **changes: object) -> _native.Lock:
            return _options.build(partial(_native.Lock, self._client, None, names, "all"), rest | changes)

        named = Named(
            describe_all,
            *names,
            is_strict=is_strict,
            takes_many=True,
            is_unrelated=options.get("db") is False,
            is_verbatim=is_verbatim,
        )
        return _db_lock.describe(named, LeaseSet, on_lost, db)

    def take_over(self, ticket: str, *, on_lost: OnLost = None) -> Takeover:
        """Describes the receipt of a lease from `Lease.export`. Only one receiver gets it, and only once."""
        return Takeover(_native.Takeover(self._client, check_name(ticket, "a ticket")), on_lost)

    def scope(self, label: str = "scope") -> Scope:
        """Returns the scope whose `with` block this thread or task is in, or else a new one.

        A thread or task that starts inside the block gets a new scope, so pass it the scope to share the locks. While
        that block is open, the locks of such a new scope wait for twice their `ttl`, or a minute, by default.
        """
        return Scope._current_or_new(self._client, label)

    def job(self, name: Name, **options: Unpack[JobOptions]) -> Job:
        """Describes the same job as ``leasehold run NAME``. See `JobOptions`."""
        return Job(*_jobs.describe(self._client, name, options, is_async=True))

    def idempotent(self, key: Name, **options: Unpack[IdempotentOptions]) -> Idempotent:
        """Describes work that one caller does for a key, and whose result every caller gets. A key is any text."""
        return Idempotent(self._client, key, options, self._key_uses)

    def election(self, name: str, *, ttl: Duration | None = None, note: str | None = None) -> Election:
        """Describes an election. `inspect` shows its leader as the holder of `name`."""
        _milliseconds.check("ttl", ttl, is_strict=self._client.strict)
        return Election(_native.Election(self._client, check_name(name), ttl, note), name)

    async def inspect(self, name: str) -> Snapshot:
        """Returns the holders, waiters and cooldown of a lock."""
        return await wait(self._client.inspect(check_name(name)))

    async def list(self, prefix: str = "") -> Sequence[str]:
        """Returns the sorted names of the locks that are held, waited for or in cooldown, without the namespace."""
        return await wait(self._client.list(check_name(prefix, "a prefix")))

    async def reset(self) -> None:
        """Empties the store ``memory:``, as `leasehold.Client.reset` does. A fixture can use `asyncio.run` for it."""
        await wait(self._client.reset())
        self._key_uses.forget()

    async def close(self) -> None:
        """Ends all waits, finishes pending releases, and disconnects once no lease is held.

        Waits raise `ConfigError`, and leaders are told to stop. Every lease and term is renewed until its release or
        the program's exit. A client that is no longer referenced closes by itself, after its last lease has ended.
        """
        await wait(self._client.close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            await self.close()
        except LeaseholdError as failure:
            _base.report_end(failure, error)

    def __repr__(self) -> str:
        return f"<Client {self._client.store or 'not connected in this process'}>"
