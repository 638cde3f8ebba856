"""What blocking and asyncio idempotent calls share: their options, fingerprints and results."""

import sys
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any, ClassVar, Literal, TypedDict

from leasehold import (
    _codecs,
    _fingerprints,
    _grants,
    _keys,
    _milliseconds,
    _models,
    _native,
    _options,
    _signals,
    _transactions,
)
from leasehold._base import HeldOne
from leasehold._db.deferred import EndRun
from leasehold._db.link import refusal
from leasehold._db.option import Database, for_calls_of
from leasehold._duration import Duration
from leasehold._keys import KeyUses
from leasehold._mistakes import Moment
from leasehold._names import (
    Name,
    Named,
    OfParameters,
    adapt,
    computed_outside_decorator,
    label,
    name_for,
)
from leasehold.errors import Busy


class IdempotentOptions(TypedDict, total=False):
    """The keyword arguments of `idempotent`.

    Attributes:
        fingerprint: What identifies the request's content, or a function that computes it from the parameters of the
            work, as the key may be. The same key with another fingerprint raises `FingerprintMismatch`. It may be
            `bytes`, or JSON data with `Decimal`, `UUID`, dates, enums, dataclasses and Pydantic models. Only a hash is
            stored. `None` is a value like any other, whereas a call without the option matches every request.
        codec: The type of a result that is not plain JSON data, or a pair of functions that convert it to such data and
            back. The default is the work's return annotation.
        wait: How long to wait for a concurrent caller. The default is twice the TTL, and at least 10 s.
        remember: How long the result is kept. The default is ``"forever"`` with `db`, and otherwise 24 hours.
        at_most: The time after which the key is freed for a retry. The work is not interrupted, but its lease's `check`
            raises. If it returns after all, it stores its result, unless another caller has. The default is no limit.
        ttl: How long the key's lock outlives a process that dies.
        note: Text that `inspect` and ``leasehold status`` show during the work.
        verbatim: Whether to keep a key that is refused because it looks wrong: it has `None` or an empty last part,
            looks like a template, or is also declared for another function.
        db: The connection or session that the work writes with, or a function that returns it from the parameters of
            the work. The result is stored in the work's own transaction, so that commits exactly once. Without it, a
            call is refused inside an open transaction. `False` says that the two are unrelated.
        max_idle: How long that transaction may be idle between two statements before the database ends it. The default
            is the TTL, and at least a minute.
    """

    fingerprint: OfParameters[object] | object
    codec: object
    wait: Duration | None
    remember: Duration | Literal["forever"] | None
    at_most: Duration | None
    ttl: Duration | None
    note: str | None
    verbatim: bool
    db: OfParameters[object] | object
    max_idle: Duration | None


class IdempotentLease(HeldOne):
    """The lease under which the work for a key runs. The end of the work releases it."""

    __slots__ = ()


class Result:
    """The value of finished work, as it is stored and as its first caller gets it."""

    def __init__(self, value: object, codec: _codecs.Codec) -> None:
        self.value: Any = value
        self.json: str | None = None
        self._codec = codec
        self._columns: list[tuple[Any, dict[str, object]]] = []

    def encode(self, moment: Moment = "during") -> str | None:
        """Sets and returns the JSON, if the value has any. Plain data is replaced with what a replay would give."""
        self.value, self.json = self._codec.encode(self.value, moment)
        if moment == "during" and "sqlalchemy.orm" in sys.modules and self._codec.has_declared_type:
            self._columns = list(_models.loaded_columns(self.value, set()))
        return self.json

    def prepare_marker(self) -> None:
        """Encodes the result of work without `db`. That is done for good, so even a signal must not lose its result."""
        try:
            self.encode("after")
        except BaseException:
            self.encode("after")
            raise

    def ending(self, run: _native.IdempotentRun) -> EndRun:
        """Returns what ends the run of work without `db` later. It keeps only the JSON, and none of a session."""
        json = self.json
        return lambda is_committed: run.finish(json) if is_committed else run.fail()

    def after_commit(self) -> Any:
        """Returns what the first caller of work with `db` gets. Pydantic would show an expired object as empty."""
        for state, columns in self._columns:
            _models.refill(state, columns)
        return self.value


_working: ContextVar[frozenset[object]] = ContextVar("leasehold_working", default=frozenset())
"""The keys whose work is running, each with its client and its thread or task. A new task inherits them."""


class _Working:
    """Surrounds the work, and gives its lease."""

    __slots__ = ("_identity", "_lease")

    def __init__(self, lease: IdempotentLease, identity: object) -> None:
        self._lease = lease
        self._identity = identity

    def __enter__(self) -> IdempotentLease:
        _working.set(_working.get() | {self._identity})
        return self._lease

    def __exit__(self, *_: object) -> None:
        # A coroutine that is closed may be in another context, where `reset` would raise.
        _working.set(_working.get() - {self._identity})
        _grants.register(self._lease._native).end()


class Request:
    """One call, by the current thread or task."""

    __slots__ = ("_identity", "_is_nested", "canonical", "codec", "db", "fingerprint", "key", "name", "source")

    def __init__(
        self, source: BaseIdempotent, key: str, content: object, codec: _codecs.Codec, db: Database | None
    ) -> None:
        self.source = source
        self.name = str(key)
        self.codec = codec
        self.db = db
        self._identity = (source._client, self.name, _grants.caller())
        self._is_nested = self._identity in _working.get()
        if self._is_nested:
            # Inside its own work, a call would wait for itself.
            self.key = _native.Idempotent(source._client, key, source._options | {"wait": 0})
        elif isinstance(source._key, str):
            self.key = source._named.fixed
        else:
            self.key = _native.Idempotent(source._client, key, source._options)
        self.fingerprint, self.canonical = _fingerprints.of(content)
        if db is None:
            _transactions.check_outside(source._named, self.name)

    def check_nested(self, busy: Busy) -> None:
        """Raises a clearer error than `busy` if the key is held by the work that has made this call."""
        if self._is_nested:
            message = (
                f"the work for the key {self.name} has made a call with that same key, which would wait for itself"
            )
            hint = "give the inner call a key of its own, or call the undecorated function"
            raise Busy(message, code=busy.code, busy=busy.busy, hint=hint) from None

    def working(self, run: _native.IdempotentRun) -> _Working:
        """Returns the context manager that surrounds the work."""
        return _Working(IdempotentLease(run.lease()), self._identity)

    def result(self, value: object) -> Result:
        """Returns the result of work that has returned `value`."""
        return Result(value, self.codec)

    def replay(self, stored: str) -> Any:
        """Decodes a stored result. Another language may have stored one that is too deep, or has too long a number."""
        try:
            return self.codec.decode(stored)
        except Exception as error:
            _signals.pass_on(error)
            raise self.key.undecodable() from None


def _refuse_forever(remember: object) -> None:
    """The native module would find this only at the first call, long after a decorator was applied."""
    if _native.is_forever(remember):
        raise refusal(
            '`remember="forever"` needs `db`, which keeps the result',
            'pass `db` too, or remember the call for a limited time, such as "30d"',
        )


class BaseIdempotent:
    """A key and a fingerprint, each of which may depend on the arguments of a call."""

    _is_async: ClassVar[bool]

    def __init__(self, client: _native.Client, key: Name, options: IdempotentOptions, uses: KeyUses) -> None:
        self._client = client
        self._key = key
        self._uses = uses
        self._options: dict[str, Any] = dict(options)
        self._fingerprint: object = self._options.pop("fingerprint", _fingerprints.NOT_GIVEN)
        self._codec: object = self._options.pop("codec", None)
        _codecs.check(self._codec)
        self._is_verbatim = _options.take_verbatim(self._options)
        self._is_strict = client.strict
        self._db = Database.take(self._options, is_async=self._is_async, is_strict=self._is_strict)
        if self._db is None:
            _refuse_forever(self._options.get("remember"))
        _milliseconds.check_options(self._options, is_strict=self._is_strict)
        self._named = Named(self._describe, key, is_strict=self._is_strict, is_unrelated=options.get("db") is False)

    def __repr__(self) -> str:
        return f"<Idempotent {self._named}>"

    @property
    def _db_for_forget(self) -> Database | None:
        return None if self._db is None or self._db.needs_arguments else self._db

    def _describe(self, key: str) -> _native.Idempotent:
        return _options.build(partial(_native.Idempotent, self._client, key), self._options)

    def _requests_of(self, work: Callable[..., object]) -> Callable[[Sequence[Any], Mapping[str, Any]], Request]:
        """Returns what gives the request for a call. Raises `TypeError` if a function does not fit `work`."""
        key_for = name_for(self._key, work, is_verbatim=self._is_verbatim)
        compute = adapt(self._fingerprint, work) if callable(self._fingerprint) else None
        codec = _codecs.Codec(self._codec, work)
        db_for = for_calls_of(self._db, work)

        def request_for(args: Sequence[Any], kwargs: Mapping[str, Any]) -> Request:
            content = self._fingerprint if compute is None else compute(args, kwargs)
            return Request(self, self._checked(key_for(args, kwargs), work), content, codec, db_for(args, kwargs))

        return request_for

    def _declare(self, work: Callable[..., object]) -> Callable[[Sequence[Any], Mapping[str, Any]], Request]:
        """Like `_requests_of`, for a decorator."""
        request_for = self._requests_of(work)
        if not self._is_verbatim:
            self._uses.declare(self._key, work)
        return request_for

    def _checked(self, key: str, work: Callable[..., object]) -> str:
        if not self._is_verbatim:
            _keys.check(key, label(work))
        return key

    def _fixed_request(self, work: Callable[..., object]) -> Request:
        if callable(self._fingerprint):
            raise TypeError("`run_with_lease` has no arguments to compute a fingerprint from: give its value")
        if not isinstance(self._key, str):
            raise computed_outside_decorator()
        key = self._checked(self._key, work)
        return Request(self, key, self._fingerprint, _codecs.Codec(self._codec, work), self._db)
