"""What blocking and asyncio idempotent calls share: their options, fingerprints and results."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import json
import uuid
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, TypeAlias, TypedDict

from leasehold import _native, _options, _transactions
from leasehold._base import Duration, HeldOne
from leasehold._names import Name, Named, OfParameters, adapt
from leasehold._process import logger


class IdempotentOptions(TypedDict, total=False):
    """The keyword arguments of `idempotent`.

    Attributes:
        fingerprint: What identifies the request's content, or a function that computes it from the parameters of the
            work, as the key may be. The same key with another fingerprint raises `FingerprintMismatch`. It may be
            `bytes`, or JSON data with `Decimal`, `UUID`, dates, enums, dataclasses and Pydantic models. Only a hash is
            stored.
        wait: How long to wait for a concurrent caller. The default is twice the TTL, and at least 10 s.
        remember: How long the result is kept. The default is 24 hours.
        ttl: How long the key's lock outlives a process that dies.
        note: Text that `inspect` and ``leasehold status`` show during the work.
    """

    fingerprint: OfParameters[object] | object
    wait: Duration | None
    remember: Duration | None
    ttl: Duration | None
    note: str | None


class IdempotentLease(HeldOne):
    """The lease under which the work for a key runs. The end of the work releases it."""

    __slots__ = ()


Request: TypeAlias = tuple[_native.Idempotent, bytes | None]
"""The key and the fingerprint of one call."""


class BaseIdempotent:
    """A key and a fingerprint, each of which may depend on the arguments of a call."""

    def __init__(self, client: _native.Client, key: Name, options: IdempotentOptions) -> None:
        rest: dict[str, Any] = dict(options)
        self._fingerprint: object = rest.pop("fingerprint", None)
        self._named = Named(lambda key: _options.build(partial(_native.Idempotent, client, key), rest), key)

    def __repr__(self) -> str:
        return f"<Idempotent {self._named}>"

    def _requests_of(self, work: Callable[..., object]) -> Callable[[Sequence[Any], Mapping[str, Any]], Request]:
        """Returns what gives the request for a call. Raises `TypeError` if a function does not fit `work`."""
        named_for = self._named.for_calls_of(work)
        compute = adapt(self._fingerprint, work) if callable(self._fingerprint) else None

        def request(args: Sequence[Any], kwargs: Mapping[str, Any]) -> Request:
            content = self._fingerprint if compute is None else compute(args, kwargs)
            return named_for(args, kwargs).fixed, _canonical(content)

        return request

    def _fixed_request(self) -> Request:
        if callable(self._fingerprint):
            raise TypeError("`run_with_lease` has no arguments to compute a fingerprint from: give its value")
        return self._named.fixed, _canonical(self._fingerprint)


def _as_data(value: object) -> object:
    """Converts a part of a fingerprint. There is no fallback to `repr`, which may differ in each process."""
    if isinstance(value, decimal.Decimal | uuid.UUID | datetime.date | datetime.time):
        return str(value)
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, set | frozenset):
        return sorted(map(_sorted_json, value))
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if callable(dump := getattr(value, "model_dump", None)):
        return dump()
    raise TypeError(f"a fingerprint cannot contain a {type(value).__name__}: use text, numbers, lists and dicts")


def _sorted_json(value: object) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False, default=_as_data)


def _canonical(content: object) -> bytes | None:
    """Text stands for itself, as it does in other languages."""
    if content is None:
        return None
    if isinstance(content, bytes | bytearray):
        return bytes(content)
    if isinstance(content, decimal.Decimal | uuid.UUID):
        content = str(content)
    return (content if isinstance(content, str) else _sorted_json(content)).encode(errors="backslashreplace")


class Result:
    """The value of finished work, as it is stored and as its first caller gets it."""

    def __init__(self, value: object) -> None:
        self.value: Any = value
        self.json: str | None = None

    def encode(self) -> None:
        """Replaces the value with its decoded JSON. A value that has none stays as it is."""
        _transactions.check_committed("a key is done before its transaction commits, so a rollback leaves it done")
        try:
            text = json.dumps(self.value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
            # This turns a lone surrogate into its JSON escape.
            text = text.encode(errors="backslashreplace").decode()
            self.value = json.loads(text)
        except Exception as error:
            # The message may quote the value.
            kind = type(self.value).__name__
            logger.warning("a result of type %s is not JSON (%s); return plain data", kind, type(error).__name__)
        else:
            self.json = text


def replay(key: _native.Idempotent, stored: str) -> Any:
    """Decodes a stored result. Another language may have stored one that is too deep, or has too long a number."""
    try:
        return json.loads(stored)
    except (ValueError, RecursionError):
        raise key.undecodable() from None
