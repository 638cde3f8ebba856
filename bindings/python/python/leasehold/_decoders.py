"""Builds the function that converts JSON data to a declared type."""

import dataclasses
import datetime
import decimal
import enum
import functools
import json
import typing
import uuid
from collections import abc
from collections.abc import Callable
from typing import Any

from leasehold import _encoders, _models
from leasehold._declared import Declared, Decoder, Family
from leasehold._per_class import unchanged

PARSERS: dict[type, Callable[[str], object]] = {
    decimal.Decimal: decimal.Decimal,
    uuid.UUID: uuid.UUID,
    datetime.datetime: datetime.datetime.fromisoformat,
    datetime.date: datetime.date.fromisoformat,
    datetime.time: datetime.time.fromisoformat,
}
MAPPINGS = (dict, frozendict, abc.Mapping, abc.MutableMapping)
_SCALARS: dict[object, tuple[type, ...]] = {
    str: (str,),
    int: (int,),
    float: (int, float),
    bool: (bool,),
    type(None): (type(None),),
}
_COLLECTIONS: dict[object, Callable[[Any], object]] = {
    list: list,
    tuple: tuple,
    set: set,
    frozenset: frozenset,
    abc.Set: set,
    abc.Sequence: list,
    abc.Collection: list,
    abc.Iterable: list,
}
_MISMATCHES = (TypeError, ValueError, ArithmeticError, LookupError)


def new_family() -> Family:
    """Returns an empty family, whose types get their decoders from this module."""
    return Family(_build, _BUILT_IN)


def _build(declared: Declared) -> Decoder:
    """Returns the decoder of a type. That asks for the decoder of a part only when it has data for the part."""
    origin, arguments = declared.form
    if origin is typing.Union:
        return _union(declared.parts)
    if origin is typing.Annotated:
        return declared.parts[0].decode
    if origin is typing.Literal:
        return _literal(arguments)
    if not isinstance(origin, type):
        return unchanged
    if origin in _SCALARS:
        return _scalar(_SCALARS[origin])
    if origin in PARSERS:
        return _parsed(PARSERS[origin])
    if origin is tuple and arguments and arguments[-1] is not Ellipsis:
        return _fixed_tuple(declared.parts)
    if origin in _COLLECTIONS:
        return _collection(_COLLECTIONS[origin], declared.parts)
    if origin in MAPPINGS:
        return _mapping(frozendict if origin is frozendict else unchanged, declared.parts)
    if issubclass(origin, enum.Enum):
        return _enum(origin)
    if _models.is_model(origin):
        return functools.partial(_encoders.model_from_data, origin)
    if _models.has_keys(origin) or hasattr(origin, "_fields") or dataclasses.is_dataclass(origin):
        return _record(origin, declared.bound_fields())
    return unchanged


_BUILT_IN = [Family(_build).member(kind) for kind in (*_SCALARS, *PARSERS)]
"""The types that all families share. They have no parts, and their classes exist for ever anyway."""


def _expect(data: Any, kind: type) -> Any:
    if type(data) is not kind:
        raise TypeError
    return data


def _union(parts: list[Declared]) -> Decoder:
    def decode(data: object) -> object:
        for part in parts:
            try:
                return part.decode(data)
            except _MISMATCHES:
                pass
            except ExceptionGroup as errors:
                # A model's validator may report several mismatches.
                if errors.split(_MISMATCHES)[1] is not None:
                    raise
        raise TypeError

    return decode


def _literal(values: tuple[object, ...]) -> Decoder:
    stored = _encoders.to_data(values)
    return lambda data: values[stored.index(data)]


def _scalar(kinds: tuple[type, ...]) -> Decoder:
    def decode(data: object) -> object:
        if type(data) not in kinds:
            raise TypeError
        return data

    return decode


def _parsed(parse: Callable[[str], object]) -> Decoder:
    def decode(data: object) -> object:
        if type(data) is not str:
            raise TypeError
        return parse(data)

    return decode


def _fixed_tuple(parts: list[Declared]) -> Decoder:
    return lambda data: tuple([part.decode(each) for each, part in zip(_expect(data, list), parts, strict=True)])


def _collection(collect: Callable[[list[object]], object], parts: list[Declared]) -> Decoder:
    if not parts:
        return lambda data: collect(_expect(data, list))
    item = parts[0]
    return lambda data: collect([item.decode(each) for each in _expect(data, list)])


def _mapping(collect: Decoder, parts: list[Declared]) -> Decoder:
    if not parts:
        return lambda data: collect(dict(_expect(data, dict)))
    keys, values = parts
    return lambda data: collect({_key(keys, key): values.decode(each) for key, each in _expect(data, dict).items()})


def _key(declared: Declared, key: str) -> object:
    if declared.annotation is int and key.isascii() and key.isdigit() and not key.startswith("0"):
        return int(key)
    try:
        return declared.decode(key)
    except TypeError, ValueError:
        # JSON has turned a number into text.
        number = json.loads(key)
    return declared.decode(number)


def _enum(kind: type[enum.Enum]) -> Decoder:
    members = list(kind)
    stored = _encoders.to_data(members)

    def decode(data: object) -> object:
        try:
            member = members[stored.index(data)]
        except ValueError:
            member = None
        return member or kind(data)

    return decode


def _record(kind: Any, fields: dict[str, Declared]) -> Decoder:
    """Returns the decoder of a dataclass, a `TypedDict` or a named tuple."""
    is_tuple = issubclass(kind, tuple)
    construct = _dataclass_constructor(kind) if dataclasses.is_dataclass(kind) else lambda values: kind(**values)

    def decode(data: Any) -> object:
        if is_tuple:
            data = dict(zip(kind._fields, _expect(data, list), strict=True))
        elif type(data) is not dict:
            raise TypeError
        values = data.copy()
        for name, each in data.items():
            # Most fields have the very class of their data, such as `str`.
            if (field := fields.get(name)) is not None and type(each) is not field.annotation:
                values[name] = field.decode(each)
        return construct(values)

    return decode


def _dataclass_constructor(kind: Any) -> Callable[[dict[str, object]], object]:
    fields = {field.name: field for field in dataclasses.fields(kind)}
    # The built-in function is faster, but a frozen class refuses it.
    set_field = setattr if kind.__setattr__ is object.__setattr__ else object.__setattr__

    def construct(values: dict[str, object]) -> object:
        instance = _models.new_dataclass(kind)
        for name in fields:
            set_field(instance, name, values[name] if name in values else _default_of(fields[name]))
        return instance

    return construct


def _default_of(field: dataclasses.Field[object]) -> object:
    if field.default_factory is not dataclasses.MISSING:
        return field.default_factory()
    if field.default is dataclasses.MISSING:
        raise TypeError
    return field.default
