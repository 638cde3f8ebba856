"""Decides whether the copy that a repeat would get has all the data of a result. A class's `==` may ignore some."""

import dataclasses
import datetime
import decimal
import enum
import functools
import uuid
from collections.abc import Callable, Iterable
from typing import Any

from leasehold import _models
from leasehold._per_class import SCALARS, PerClass

type _Comparer = Callable[[Any, Any], object]
"""Takes an original and its copy, and returns whether the copy is complete."""

_LEAVES = SCALARS | {decimal.Decimal, uuid.UUID, datetime.date, datetime.time, datetime.datetime}
"""The classes whose `==` ignores no data. One `==` on their container accepts them all, without a call for each."""
_are_leaves = _LEAVES.issuperset


def is_plain(value: Any) -> bool:
    """Returns whether a value without cycles has only JSON's own types and tuples, and only text as keys."""
    parts = [value]
    for part in parts:
        kind = type(part)
        if kind is dict and {str}.issuperset(map(type, part)):
            parts += part.values()
        elif kind is list or kind is tuple:
            parts += part
        elif kind not in SCALARS:
            return False
    return True


def is_complete(copy: Any, original: Any, *, may_convert: bool = False) -> bool:
    """Compares a decoded result with its original. A tuple may become a list.

    With `may_convert`, `original` was read from another object, so its plain parts may have taken the declared types.
    """
    comparison = _ConvertingComparison() if may_convert else _Comparison()
    return bool(comparison.comparers[type(original)](original, copy))


def _is_equal(original: object, copy: object) -> object:
    return copy == original


def _is_equal_with_attributes(original: object, copy: object) -> object:
    return not _loses_attributes(original, copy) and copy == original


def _is_equal_time(original: datetime.datetime, copy: object) -> object:
    # In the hour that a zone repeats, a time equals none of another zone.
    return copy == original or (isinstance(copy, datetime.datetime) and copy.isoformat() == original.isoformat())


def _accept(original: object, copy: object) -> bool:
    return True


class _Comparison:
    """The comparison of one result."""

    _known: dict[type, _Comparer] = dict.fromkeys(SCALARS, _is_equal)

    def __init__(self) -> None:
        self.comparers = PerClass(self._comparer_for, self._known)

    def _comparer_for(self, original: Any) -> _Comparer:
        if _models.is_model(type(original)):
            return self._model_comparer(type(original))
        if dataclasses.is_dataclass(original):
            return self._dataclass_comparer(original)
        if isinstance(original, (dict, frozendict)):
            return self._mapping
        if isinstance(original, (list, tuple)):
            return self._sequence
        if isinstance(original, (str, int, float)):
            return _is_equal_with_attributes
        return _is_equal_time if isinstance(original, datetime.datetime) else _is_equal

    def _model_comparer(self, kind: Any) -> _Comparer:
        names = list(kind.model_fields)

        def compare(original: object, copy: Any) -> bool:
            if type(copy) is not kind and _model_of(copy) is not _model_of(original):
                return False
            copied_names = names if type(copy) is kind else type(copy).model_fields
            return self._sequence(_state_of_model(original, names), _state_of_model(copy, copied_names))

        return compare

    def _dataclass_comparer(self, example: Any) -> _Comparer:
        kind = type(example)
        names = tuple(field.name for field in dataclasses.fields(example))
        has_attributes = hasattr(example, "__dict__") and not hasattr(kind, "_sa_class_manager")

        def state_of(instance: object) -> dict[str, object]:
            if has_attributes and tuple(instance.__dict__) == names:
                return instance.__dict__
            fields = {name: getattr(instance, name) for name in names}
            return fields | _attributes_of(instance) if has_attributes else fields

        def compare(original: object, copy: object) -> bool:
            return type(copy) is kind and self._mapping(state_of(original), state_of(copy))

        return compare

    def _mapping(self, original: Any, copy: object) -> bool:
        if type(copy) is type(original) is dict and _are_leaves(map(type, original.values())) and copy == original:
            return True
        if _loses_attributes(original, copy) or not isinstance(copy, (dict, frozendict)):
            return False
        if copy.keys() != set(original):
            return False
        comparers = self.comparers
        # Django's `QueryDict` shows only the last value of each key.
        items = dict.items(original) if isinstance(original, dict) else original.items()
        return all(comparers[type(each)](each, copy[key]) for key, each in items)

    def _sequence(self, original: Any, copy: object) -> bool:
        if type(copy) is type(original) is list and _are_leaves(map(type, original)) and copy == original:
            return True
        if _loses_attributes(original, copy) or not isinstance(copy, (list, tuple)) or len(copy) != len(original):
            return False
        comparers = self.comparers
        return all(comparers[type(each)](each, copied) for each, copied in zip(original, copy, strict=True))


class _ConvertingComparison(_Comparison):
    """The comparison of a result that was read from another object. Its models and dataclasses are not converted."""

    _known = dict.fromkeys(SCALARS, _accept)

    def __init__(self) -> None:
        super().__init__()
        self._exact = _Comparison()

    def _comparer_for(self, original: Any) -> _Comparer:
        if isinstance(original, enum.Enum):
            return _accept
        if _models.is_model(type(original)) or dataclasses.is_dataclass(original):
            return self._exact._comparer_for(original)
        return super()._comparer_for(original)

    def _mapping(self, original: Any, copy: object) -> bool:
        if is_plain(original):
            return True
        if dataclasses.is_dataclass(copy) and not _loses_attributes(original, copy):
            copy = {name: getattr(copy, name) for name in original}
        return super()._mapping(original, copy)

    def _sequence(self, original: Any, copy: object) -> bool:
        if is_plain(original):
            return True
        if isinstance(copy, (set, frozenset)):
            return not _loses_attributes(original, copy) and copy == set(original)
        return super()._sequence(original, copy)


def _loses_attributes(original: object, copy: object) -> bool:
    """Returns whether an instance of a subclass of one of JSON's types has data that its JSON leaves out."""
    if type(copy) is type(original) or isinstance(original, enum.Enum):
        return False
    # The `data` of a serializer of Django REST framework refers back to that serializer.
    names = [name for name in getattr(original, "__dict__", ()) if name != "serializer"]
    return hasattr(type(original), "_fields") or any(not name.startswith("_") for name in names)


def _model_of(value: object) -> object:
    """Pydantic makes a subclass for each set of type arguments."""
    return getattr(type(value), "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _state_of_model(model: object, names: Iterable[str]) -> list[object]:
    fields = [getattr(model, name) for name in names]
    return [
        fields,
        getattr(model, "__pydantic_extra__", None) or {},
        getattr(model, "__pydantic_private__", None) or {},
    ]


def _attributes_of(instance: object) -> dict[str, object]:
    """Includes the attributes of a dataclass that are not fields, such as those that `__post_init__` has set."""
    kind = type(instance)
    return {
        name: value
        for name, value in vars(instance).items()
        if not name.startswith("__") and not isinstance(getattr(kind, name, None), functools.cached_property)
    }
