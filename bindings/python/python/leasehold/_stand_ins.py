"""Reads the model that a call declares for its result from another object, such as that of an ORM."""

import typing
from collections import abc
from typing import Any

from leasehold import _models
from leasehold._declared import Declared

type _Tried = dict[tuple[Declared, int], object]
"""The values that no part of a union has changed, by that union and their id."""


def apply(declared: Declared, value: Any) -> object:
    """Replaces each object that stands where the type names a model, and has its fields, with that model or its data.

    It returns `value` itself if there is no such object.
    """
    return _apply(declared, value, {})


def _apply(declared: Declared, value: Any, tried: _Tried) -> object:
    if value is None or isinstance(value, (str, bytes, int, float)):
        return value
    origin, arguments = declared.form
    if origin is typing.Union:
        # Each part may lead back to this union, which would double the work for each level of a value.
        if (declared, id(value)) in tried or _is_any_instance(value, declared.parts):
            return value
        for part in declared.parts:
            if (applied := _apply(part, value, tried)) is not value:
                return applied
        tried[declared, id(value)] = value
        return value
    if not isinstance(origin, type):
        return value
    if declared.is_record:
        is_own = origin in type(value).__mro__ or isinstance(value, (dict, frozendict))
        return value if is_own else _read(declared, value, tried)
    if not arguments:
        return value
    if isinstance(value, (dict, frozendict)):
        values = {key: _apply(declared.parts[-1], each, tried) for key, each in value.items()}
        return value if all(values[key] is each for key, each in value.items()) else values
    # Django's `QuerySet` is no `Collection`.
    if isinstance(value, abc.Sized) and isinstance(value, abc.Iterable):
        return _apply_to_items(declared, value, tried)
    return value


def _is_any_instance(value: Any, types: list[Declared]) -> bool:
    """Returns whether a value has one of a union's types as it is, as a `list[A]` has in `list[B] | list[A]`."""
    for declared in types:
        origin, arguments = declared.form
        if origin not in type(value).__mro__:
            continue
        if not arguments or not isinstance(value, (dict, frozendict, list, tuple, set, frozenset)):
            return True
        items = value.values() if isinstance(value, (dict, frozendict)) else value
        if all(_is_any_instance(item, declared.parts) for item in items):
            return True
    return False


def _apply_to_items(declared: Declared, value: Any, tried: _Tried) -> object:
    origin, arguments = declared.form
    items = list(value)
    if origin is tuple and arguments[-1] is not Ellipsis:
        types = declared.parts
    elif items and all(type(item) is arguments[0] for item in items):
        return value
    else:
        types = declared.parts[:1] * len(items)
    if len(types) != len(items):
        return value
    applied = [_apply(each, item, tried) for each, item in zip(types, items, strict=True)]
    is_unchanged = all(new is old for new, old in zip(applied, items, strict=True))
    # An empty `QuerySet` must be stored like one with rows.
    if is_unchanged and (items or isinstance(value, (list, tuple, set, frozenset))):
        return value
    return applied


def _read(declared: Declared, value: object, tried: _Tried) -> object:
    """A model whose fields all have defaults would fit anything, so the object must have at least one of them."""
    model, _ = declared.form
    if _models.is_model(model):
        try:
            instance = model.model_validate(value, from_attributes=True)
        except ValueError:
            return value
        return instance if instance.model_fields_set else value
    types = declared.fields
    values = {}
    for name in declared.field_names:
        if hasattr(value, name):
            each = getattr(value, name)
            values[name] = _apply(types[name], each, tried) if name in types else each
    return values or value
