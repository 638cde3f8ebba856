"""Converts a typed result to JSON data. The class of each value decides how, whatever the annotation says."""

import contextlib
import dataclasses
import datetime
import decimal
import enum
import json
import operator
import uuid
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from leasehold import _models
from leasehold._per_class import SCALARS, PerClass, unchanged

type _Encoder = Callable[[Any], object]

_JSON = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False)
_KNOWN: dict[type, _Encoder] = dict.fromkeys(SCALARS, unchanged) | {decimal.Decimal: str, uuid.UUID: str}
_ISO_FORMAT = operator.methodcaller("isoformat")


def dumps(data: object) -> str:
    """Returns the text that is stored for JSON data."""
    text = _JSON.encode(data)
    # This turns a lone surrogate into its JSON escape.
    return text.encode(errors="backslashreplace").decode()


def to_data(value: object) -> Any:
    """Returns the JSON data of a value. A part of an unknown class stays as it is, for `dumps` to refuse."""
    return _Encoding().encoders[type(value)](value)


def model_from_data(model: Any, data: object) -> object:
    """Returns the instance of a class of Pydantic that has this data."""
    # From JSON, SQLModel would build a table's object without converting its fields.
    return model.model_validate(data) if _models.is_table(model) else model.model_validate_json(dumps(data))


class _Encoding:
    """The conversion of one value."""

    def __init__(self) -> None:
        self.encoders = PerClass(self._encoder_for, _KNOWN)

    def _encoder_for(self, value: Any) -> _Encoder:
        if isinstance(value, enum.Enum):
            return self._member
        if isinstance(value, (decimal.Decimal, uuid.UUID)):
            return str
        if isinstance(value, (datetime.date, datetime.time)):
            return _ISO_FORMAT
        if isinstance(value, (dict, frozendict)):
            return self._mapping
        if isinstance(value, (list, tuple, set, frozenset)):
            return self._collection
        if _models.is_model(type(value)):
            return _model
        if dataclasses.is_dataclass(value):
            return self._dataclass_encoder([field.name for field in dataclasses.fields(value)])
        return unchanged

    def _member(self, member: enum.Enum) -> object:
        value = member.value
        return self.encoders[type(value)](value)

    def _mapping(self, mapping: Mapping[object, object]) -> object:
        encoders = self.encoders
        return {encoders[type(key)](key): encoders[type(each)](each) for key, each in mapping.items()}

    def _collection(self, items: Iterable[object]) -> object:
        encoders = self.encoders
        return [encoders[type(each)](each) for each in items]

    def _dataclass_encoder(self, names: list[str]) -> _Encoder:
        encoders = self.encoders

        def encode(instance: object) -> object:
            data = {}
            for name in names:
                value = getattr(instance, name)
                data[name] = value if type(value) in SCALARS else encoders[type(value)](value)
            return data

        return encode


def _model(value: Any) -> object:
    if _models.is_table(value):
        # Pydantic would leave out what the session has yet to load, such as a default of the server.
        for name in type(value).model_fields:
            getattr(value, name)
    # Validation reads aliases, except those that are only for serialization.
    for by_alias in (True, False):
        data = value.model_dump(mode="json", by_alias=by_alias, round_trip=True)
        with contextlib.suppress(ValueError):
            if model_from_data(type(value), data) == value:
                return data
    return value.model_dump(mode="json", by_alias=True, round_trip=True)
