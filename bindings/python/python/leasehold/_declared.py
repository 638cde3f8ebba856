"""Examines the declared type of a result once, instead of for each value."""

import dataclasses
import functools
import typing
from annotationlib import ForwardRef
from collections.abc import Callable, Iterable
from typing import Any

from leasehold import _models

type Decoder = Callable[[Any], object]


class Declared:
    """A type, or a part of one.

    Each attribute is worked out when a value first needs it. A type may be recursive, and a part that no value reaches
    may name something that is imported lazily or not at all.
    """

    def __init__(self, annotation: Any, family: Family) -> None:
        self.annotation = annotation
        self._family = family

    @functools.cached_property
    def form(self) -> tuple[Any, tuple[Any, ...]]:
        """The origin and the arguments, such as `list` and `(int,)`. A plain class is its own origin."""
        kind = _models.unaliased(self.annotation)
        return typing.get_origin(kind) or kind, typing.get_args(kind)

    @functools.cached_property
    def parts(self) -> list[Declared]:
        """The arguments, as types."""
        _, arguments = self.form
        return [self._family.member(each) for each in arguments]

    @functools.cached_property
    def is_record(self) -> bool:
        """Whether it is a Pydantic model, a dataclass or a `TypedDict`."""
        origin, _ = self.form
        return _models.is_model(origin) or dataclasses.is_dataclass(origin) or _models.has_keys(origin)

    @functools.cached_property
    def fields(self) -> dict[str, Declared]:
        """The types of a class's fields, as the class declares them."""
        origin, _ = self.form
        return {name: self._family.member(hint) for name, hint in self._family.hints(origin).items()}

    @functools.cached_property
    def field_names(self) -> list[str]:
        """The names of the fields of a dataclass or a `TypedDict`."""
        origin, _ = self.form
        return list(self.fields) if _models.has_keys(origin) else [each.name for each in dataclasses.fields(origin)]

    def bound_fields(self) -> dict[str, Declared]:
        """Like `fields`, but a field whose type is a type variable gets the argument for that."""
        origin, _ = self.form
        variables = dict(zip(getattr(origin, "__parameters__", ()), self.parts, strict=False))
        return {name: variables.get(field.annotation, field) for name, field in self.fields.items()}

    @functools.cached_property
    def decode(self) -> Decoder:
        """Converts JSON data to this type. It raises if the data does not fit."""
        return self._family.build_decoder(self)


class Family:
    """The parts of one declared type. Each exists once, so the family of a recursive type is finite."""

    def __init__(self, build_decoder: Callable[[Declared], Decoder], shared: Iterable[Declared] = ()) -> None:
        self.build_decoder = build_decoder
        self.is_provisional = False
        """Whether the type of a field was unknown. The program may yet define it."""
        # Annotations are told apart by identity, because `A | B` equals `B | A`, and may decode differently.
        self._members = {id(each.annotation): each for each in shared}
        self._hints: dict[type, dict[str, Any]] = {}

    def member(self, annotation: Any) -> Declared:
        """Returns the type of an annotation, which it keeps alive."""
        if (found := self._members.get(id(annotation))) is None:
            found = self._members[id(annotation)] = Declared(annotation, self)
        return found

    def hints(self, kind: type) -> dict[str, Any]:
        """Returns the annotations of a class's fields. Resolving them again might give new objects."""
        if (found := self._hints.get(kind)) is None:
            found = _models.hints(kind)
            if not found or any(map(_has_unknown_name, found.values())):
                self.is_provisional = True
            self._hints[kind] = found
        return found


def _has_unknown_name(annotation: object) -> bool:
    if isinstance(annotation, type):
        return False
    return isinstance(annotation, ForwardRef) or any(map(_has_unknown_name, typing.get_args(annotation)))
