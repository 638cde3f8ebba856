"""Turns the content of a request into the bytes that are hashed as its fingerprint."""

import dataclasses
import datetime
import decimal
import enum
import ipaddress
import json
import operator
import pathlib
import uuid
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from leasehold import _copies, _native
from leasehold._per_class import SCALARS, PerClass, unchanged

NOT_GIVEN = object()
"""The content of a call without the option, which matches every request."""

_TEXTUAL = (uuid.UUID, datetime.date, datetime.time)
_ADDRESSES = (ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network)
_LONGEST_PLAIN_EXPONENT = 1000
_KNOWN = dict.fromkeys(SCALARS, unchanged)


def of(content: object) -> tuple[bytes | None, bytes | None]:
    """Returns the form that every release compares, and a canonical one if that form can mislead."""
    if content is NOT_GIVEN:
        return None, None
    if content is None:
        return _native.ABSENT_FINGERPRINT, None
    if isinstance(content, bytes | bytearray):
        return bytes(content), None
    try:
        released = _encode(str(content) if isinstance(content, decimal.Decimal | uuid.UUID) else content)
    except TypeError:
        canonical = _encode(_Normalizer().convert(content))
        return canonical, canonical
    if _copies.is_plain(content):
        return released, None
    normalizer = _Normalizer()
    normal = normalizer.convert(content)
    # Without one, plain data still matches its equal in another type or language.
    return released, _encode(normal) if normalizer.is_needed else None


def _encode(content: object) -> bytes:
    """Text stands for itself, as it does in other languages."""
    return (content if isinstance(content, str) else _sorted_json(content)).encode(errors="backslashreplace")


def _sorted_json(value: object) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False, default=_as_data)


def _as_data(value: object) -> object:
    """Converts a part of a fingerprint. There is no fallback to `repr`, which may differ in each process."""
    if isinstance(value, (decimal.Decimal, *_TEXTUAL)):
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


def _decimal_text(number: decimal.Decimal) -> str:
    """`Decimal.normalize` would round to the context's precision."""
    sign, digits, exponent = number.as_tuple()
    if not isinstance(exponent, int):
        return str(number)
    if not (significant := "".join(map(str, digits)).rstrip("0")):
        return "0"
    exponent += len(digits) - len(significant)
    text = f"{'-' * sign}{significant}E{exponent}"
    return text if abs(exponent) > _LONGEST_PLAIN_EXPONENT else format(decimal.Decimal(text), "f")


class _Normalizer:
    """Converts content to JSON data that is equal exactly if the requests are."""

    def __init__(self) -> None:
        self.is_needed = False
        """Whether a value has several spellings, or has parts that `json.dumps` leaves out."""
        self._converters = PerClass(self._converter_for, _KNOWN)

    def convert(self, value: object) -> object:
        return self._converters[type(value)](value)

    def _converter_for(self, value: object) -> Callable[[Any], object]:
        if isinstance(value, (str, int, float)):
            return unchanged
        if isinstance(value, (list, tuple)):
            return self._sequence
        if isinstance(value, (set, frozenset)):
            return self._set
        if isinstance(value, Mapping):
            return self._mapping
        if isinstance(value, decimal.Decimal):
            return self._decimal
        if isinstance(value, datetime.datetime):
            return self._time
        if isinstance(value, (bytes, bytearray)):
            return operator.methodcaller("hex")
        if isinstance(value, (datetime.timedelta, pathlib.PurePath, *_ADDRESSES)):
            return str
        return self._object

    def _sequence(self, items: Iterable[object]) -> object:
        return [self._converters[type(each)](each) for each in items]

    def _set(self, items: Iterable[object]) -> object:
        return sorted(_sorted_json(self.convert(each)) for each in items)

    def _decimal(self, number: decimal.Decimal) -> object:
        self.is_needed = True
        return _decimal_text(number)

    def _time(self, time: datetime.datetime) -> object:
        if time.utcoffset() is None:
            return self._object(time)
        self.is_needed = True
        # Unlike `astimezone`, this cannot overflow.
        elapsed = time - datetime.datetime.fromtimestamp(0, datetime.UTC)
        return {"microseconds": elapsed // datetime.timedelta(microseconds=1)}

    def _object(self, value: object) -> object:
        # The text of a secret is the same for every value.
        if callable(reveal := getattr(value, "get_secret_value", None)):
            return self.convert(reveal())
        if callable(url := getattr(value, "unicode_string", None)):
            return url()
        data = _as_data(value)
        return self._converters[type(data)](data)

    def _mapping(self, value: Mapping[object, object]) -> object:
        # The forms and queries of Django, Werkzeug, Starlette and aiohttp show only one value of each key.
        values_of = getattr(value, "getlist", None) or getattr(value, "getall", None)
        self.is_needed |= values_of is not None
        converters = self._converters
        normal = {}
        for key in value:
            name = converters[type(key)](key)
            each = values_of(key) if values_of else value[key]
            normal[name if isinstance(name, str) else _sorted_json(name)] = converters[type(each)](each)
        return normal
