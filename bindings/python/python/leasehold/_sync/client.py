"""The client."""

from collections.abc import Sequence
from functools import partial
from typing import Any, Self, Unpack

from leasehold import _base, _jobs, _milliseconds, _native, _options
from leasehold._base import LockOptions
from leasehold._db.option import Database
from leasehold._db.uses import check_exclusive
from leasehold._duration import Duration
from leasehold._idempotent import IdempotentOptions
from leasehold._jobs import JobOptions
from leasehold._missing_url import marks_missing_url, pass_on
from leasehold._names import Name, Named, Names, check_name
from leasehold._sync import db_lock
from leasehold._sync.election import Election
from leasehold._sync.idempotent import Idempotent
from leasehold._sync.job import Job
from leasehold._sync.lock import Lease, LeaseSet, Lock
from leasehold._sync.takeover import Takeover
from leasehold._sync.wait import wait
from leasehold.errors import LeaseholdError
from leasehold.info import Snapshot


@marks_missing_url
def connect(
    url: str | None = None,
    *,
    namespace: str | None = None,
    timeout: Duration | None = None,
    circuit_breaker: Duration | None = None,
    strict: bool | None = None,
) -> Client:
    """Creates a client. Keep one for the life of the program: threads and forked children can use it.

    A store on a server is contacted by the first request.

    A client that is given a URL reads no configuration, except for ``LEASEHOLD_STRICT``.

    The program may read or copy the files of a SQLite store with `sqlite3`, `open` or `shutil`, and the store keeps its
    file locks. Keep your own tables in another file, because a write transaction on the store's file blocks all
    renewals until it ends.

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
    wait(client._client.connect())
    return client


class _Locks:
    _client: _native.Client
    _scope: _native.Scope | None = None

    def _lock(self, name: Name, kind: str | int, options: LockOptions) -> Lock[Lease]:
        rest: dict[str, Any] = dict(options)
        is_strict = self._client.strict
        db = Database.take(rest, is_async=False, is_strict=is_strict)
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
        return db_lock.describe(named, Lease, db)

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
    """An identity under which locks are re-entrant. Threads and tasks that share it do not exclude each other.

    If a generator yields inside the scope's block, the code that resumed the generator gets that scope too.
    """


class Client(_Locks, _base.BaseClient):
    """A client of a store. The constructor takes the arguments of `connect`, and the first call connects.

    - Ctrl-C interrupts a wait within about 50 ms, or 0.5 s during a request to Redis.
    - Under gevent or eventlet, other greenlets run during a wait.
    - After a change of directory, environment or configuration, a client keeps the store, namespace and rules that it
      was created with, also in a forked child. The child reads passwords and the drivers' own variables, such as
      ``PGPASSWORD``, again.
    - With SQLite, a fork waits for the store's current transaction.
    - If all descriptors are closed, as by python-daemon without a fork, a client that had connected raises
      `ConfigError`, and its leases are lost. Create a new client. Closing clients first is safer: a request in progress
      may write to a reused descriptor, and a client may not notice if only some descriptors are closed.
    """

    def lock_all(self, *names: Names, **options: Unpack[LockOptions]) -> Lock[LeaseSet]:
        """Describes up to 64 locks that are acquired together or not at all, without risk of deadlock."""
        rest: dict[str, Any] = dict(options)
        is_strict = self._client.strict
        db = Database.take(rest, is_async=False, is_strict=is_strict)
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
        return db_lock.describe(named, LeaseSet, db)

    def take_over(self, ticket: str) -> Takeover:
        """Describes the receipt of a lease from `Lease.export`. Only one receiver gets it, and only once."""
        return Takeover(_native.Takeover(self._client, check_name(ticket, "a ticket")))

    def scope(self, label: str = "scope") -> Scope:
        """Returns the scope whose `with` block this thread or task is in, or else a new one.

        A thread or task that starts inside the block gets a new scope, so pass it the scope to share the locks. While
        that block is open, the locks of such a new scope wait for twice their `ttl`, or a minute, by default.
        """
        return Scope._current_or_new(self._client, label)

    def job(self, name: Name, **options: Unpack[JobOptions]) -> Job:
        """Describes the same job as ``leasehold run NAME``. See `JobOptions`."""
        return Job(*_jobs.describe(self._client, name, options, is_async=False))

    def idempotent(self, key: Name, **options: Unpack[IdempotentOptions]) -> Idempotent:
        """Describes work that one caller does for a key, and whose result every caller gets. A key is any text."""
        return Idempotent(self._client, key, options, self._key_uses)

    def election(self, name: str, *, ttl: Duration | None = None, note: str | None = None) -> Election:
        """Describes an election. `inspect` shows its leader as the holder of `name`."""
        _milliseconds.check("ttl", ttl, is_strict=self._client.strict)
        return Election(_native.Election(self._client, check_name(name), ttl, note), name)

    def inspect(self, name: str) -> Snapshot:
        """Returns the holders, waiters and cooldown of a lock."""
        return wait(self._client.inspect(check_name(name)))

    def list(self, prefix: str = "") -> Sequence[str]:
        """Returns the sorted names of the locks that are held, waited for or in cooldown, without the namespace."""
        return wait(self._client.list(check_name(prefix, "a prefix")))

    def reset(self) -> None:
        """Empties the store ``memory:``, so that tests can share one client. Call it before each test.

        Holders lose their leases, and existing locks, jobs and decorators keep working. It stops no thread: a waiter
        gets its lock, and a job or call that is in progress stores nothing when it ends.

        On any other store, and for a client of a `Sim`, it raises `Unsupported` and removes nothing.
        """
        wait(self._client.reset())
        self._key_uses.forget()

    def close(self) -> None:
        """Ends all waits, finishes pending releases, and disconnects once no lease is held.

        Waits raise `ConfigError`, and leaders are told to stop. Every lease and term is renewed until its release or
        the program's exit. A client that is no longer referenced closes by itself, after its last lease has ended.
        """
        wait(self._client.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            self.close()
        except LeaseholdError as failure:
            _base.report_end(failure, error)

    def __repr__(self) -> str:
        return f"<Client {self._client.store or 'not connected in this process'}>"
