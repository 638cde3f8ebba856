"""Converts the result of an idempotent call to JSON and back, by its return annotation or its `codec`."""

import dataclasses
import enum
import functools
import json
import types
import typing
from collections import abc
from collections.abc import Callable
from typing import Any

from leasehold import _annotations, _copies, _models, _signals, _stand_ins
from leasehold._declared import Declared
from leasehold._decoders import MAPPINGS, PARSERS, new_family
from leasehold._encoders import dumps, to_data
from leasehold._functions import once_per_function
from leasehold._mistakes import Moment, report
from leasehold._names import label

_DECODER = json.JSONDecoder()
_VERBATIM = ("{ ", "[ ", '"\\u00')
"""How the JSON of plain data starts if its annotation would convert it. Any reader sees the same value."""


def check(codec: object) -> None:
    """Checks the option `codec`."""
    is_pair = isinstance(codec, tuple) and len(codec) == 2 and all(map(callable, codec))
    if not (codec is None or is_pair or isinstance(codec, type) or typing.get_origin(codec) is not None):
        raise TypeError(f"codec must be a type, or a pair of functions (encode, decode), not {type(codec).__name__}")


class _Annotation:
    """The return annotation of a function, or a type that is given as `codec`."""

    def __init__(self, kind: Any) -> None:
        self.kind = kind
        self._family = new_family()

    @property
    def declared(self) -> Declared:
        """The type with what earlier calls have worked out, unless that may be out of date."""
        if self._family.is_provisional:
            self._family = new_family()
        return self._family.member(self.kind)

    @functools.cached_property
    def names_class(self) -> bool:
        """Whether it has a part that `json.dumps` refuses."""
        return _has_part(self.kind, _is_refused, [])

    @functools.cached_property
    def converts(self) -> bool:
        """Whether it has a part that `json.dumps` refuses or changes."""
        return self.names_class or _has_part(self.kind, _is_changed, [])

    def keeps(self, data: object) -> bool:
        """Returns whether a replay would give this plain data as it is."""
        try:
            return not self.converts or repr(self.declared.decode(data)) == repr(data)
        except Exception as error:
            _signals.pass_on(error)
            return False


_NO_ANNOTATION = _Annotation(Any)


class Codec:
    """How the results of one function are stored."""

    def __init__(self, option: Any, work: Callable[..., object]) -> None:
        self._option = option
        self._work = work
        self._resolved: _Annotation | None = None

    @property
    def _annotation(self) -> _Annotation:
        """This is read late, when the classes that an annotation names exist."""
        if self._resolved is None:
            self._resolved = _annotation_of(self._work) if self._option is None else _Annotation(self._option)
        return self._resolved

    def encode(self, value: object, moment: Moment) -> tuple[object, str | None]:
        """Returns what the first caller gets, and the JSON if that has all of it. Messages could quote the value."""
        try:
            if (encoded := self._encode(value)) is not None:
                return encoded
            cause = "its JSON would not give an equal copy"
            advice = (
                "return it without secrets, hidden fields and keys that are not text, or give its exact type as a "
                "return annotation or as `codec=`"
            )
        except Exception as error:
            _signals.pass_on(error)
            cause = f"it is not JSON ({type(error).__name__})"
            advice = "return plain data, or give its type as a return annotation or as `codec=`"
            if self.has_declared_type:
                advice = "return plain data, a dataclass or a Pydantic model, or pass `codec=(encode, decode)`"
        details = {"name": label(self._work), "type": type(value).__name__, "cause": cause, "advice": advice}
        report("unencodable-result", moment, None, is_strict=False, **details)
        return value, None

    def _encode(self, value: object) -> tuple[object, str] | None:
        """Returns `None` if a repeat would get something else."""
        if isinstance(self._option, tuple):
            text = dumps(self._option[0](value))
            return (value, text) if self._decodes_to(text, value) else None
        try:
            text = dumps(value)
        except TypeError:
            if not self.has_declared_type:
                raise
            return self._encode_as_declared(value)
        data, _ = _DECODER.raw_decode(text)
        if _copies.is_plain(value):
            if self._option is not None and self._decodes_to(text, value):
                return value, text
            return data, self._as_plain(data, text)
        if self.has_declared_type and (declared := self._encode_as_declared(value)) is not None:
            return declared
        # A subclass such as `OrderedDict` may have nothing but its items.
        return (value, self._as_plain(data, text)) if _copies.is_complete(data, value) else None

    @property
    def has_declared_type(self) -> bool:
        """Whether an annotation or `codec` names the type of the result."""
        return not isinstance(self._option, tuple) and self._annotation.kind is not Any

    def _encode_as_declared(self, value: object) -> tuple[object, str] | None:
        """Encodes an instance of the declared type, or another object with its fields. A repeat gets that type."""
        applied = _stand_ins.apply(self._annotation.declared, value)
        text = dumps(to_data(applied))
        return (value, text) if self._restores(text, applied, may_convert=applied is not value) else None

    def _as_plain(self, data: object, text: str) -> str:
        """A function may return a dict where its annotation names a model, as FastAPI allows."""
        if self._option is not None or self._annotation.keeps(data):
            return text
        return _verbatim(data, text) or text

    def _restores(self, text: str, value: object, *, may_convert: bool = False) -> bool:
        try:
            return _copies.is_complete(self.decode(text), value, may_convert=may_convert)
        except Exception as error:
            _signals.pass_on(error)
            return False

    def _decodes_to(self, text: str, value: object) -> bool:
        """With `codec`, the program has chosen the stored form, so the class decides what is equal."""
        try:
            restored = self.decode(text)
            has_identity_only = type(restored) is type(value) and type(value).__eq__ is object.__eq__
            if has_identity_only and isinstance(self._option, tuple):
                # No two instances of this class are equal.
                return dumps(self._option[0](restored)) == text
            return bool(restored == value)
        except Exception as error:
            _signals.pass_on(error)
            return False

    def _convert(self, data: object) -> object:
        return self._option[1](data) if isinstance(self._option, tuple) else self._annotation.declared.decode(data)

    def decode(self, text: str) -> object:
        """Returns what a later caller gets. Raises if the JSON is unreadable, or does not fit the declared type."""
        data = json.loads(text)
        if self._option is not None:
            return self._convert(data)
        if text.startswith(_VERBATIM) or not self._annotation.converts:
            return data
        try:
            return self._convert(data)
        except Exception as error:
            _signals.pass_on(error)
            # Plain data without the mark may be the function's own, such as `None`, or 0 for a `Decimal`.
            if self._annotation.names_class and _verbatim(data, text) is not None:
                raise
            return data


def _verbatim(data: object, text: str) -> str | None:
    """Marks the JSON of plain data as such, if it has another spelling."""
    if isinstance(data, dict | list):
        return f"{text[0]} {text[1:]}"
    if isinstance(data, str) and data[:1].isascii() and text[1] not in '"\\':
        return f'"\\u{ord(text[1]):04x}{text[2:]}'
    return None


def _annotation_of(work: Any) -> _Annotation:
    try:
        # A `lambda` is often new for each call. A wrapper has attributes, such as `__wrapped__`.
        if type(work) is types.FunctionType and not vars(work) and not _annotations.may_declare_result(work):
            return _NO_ANNOTATION
        return _resolve_annotation(work)
    except Exception as error:
        _signals.pass_on(error)
        return _NO_ANNOTATION


@once_per_function
def _resolve_annotation(work: Any) -> _Annotation:
    kind = _annotations.result_type(work)
    # The result of a future is what is stored.
    while isinstance(origin := typing.get_origin(kind), type) and (
        issubclass(origin, abc.Awaitable) or hasattr(origin, "add_done_callback")
    ):
        kind = typing.get_args(kind)[-1]
    return _NO_ANNOTATION if kind is object or kind is Any else _Annotation(kind)


def _is_refused(origin: type, arguments: tuple[Any, ...]) -> bool:
    if issubclass(origin, enum.Enum):
        return not issubclass(origin, str | int | float)
    return origin in (*PARSERS, set, frozenset, abc.Set) or dataclasses.is_dataclass(origin) or _models.is_model(origin)


def _is_changed(origin: type, arguments: tuple[Any, ...]) -> bool:
    if origin is frozendict:
        return True
    if origin in MAPPINGS:
        return bool(arguments) and arguments[0] not in (str, Any)
    return issubclass(origin, enum.Enum) or hasattr(origin, "_fields")


def _has_part(kind: Any, matches: Callable[[type, tuple[Any, ...]], bool], seen: list[object]) -> bool:
    """Returns whether a type has a class that `matches`, with its type arguments."""
    if kind in seen:
        return False
    seen.append(kind)
    kind = _models.unaliased(kind)
    origin = typing.get_origin(kind) or kind
    parts = typing.get_args(kind)
    if isinstance(origin, type):
        if matches(origin, parts):
            return True
        if _models.has_keys(origin) or hasattr(origin, "_fields"):
            parts = tuple(_models.hints(origin).values())
    return any(_has_part(each, matches, seen) for each in parts)
