"""What results need to know of dataclasses, and of the classes of Pydantic and SQLAlchemy."""

import dataclasses
import sys
import typing
from collections import abc
from typing import Any

from leasehold import _annotations
from leasehold._per_class import SCALARS


def is_model(kind: object) -> bool:
    """Returns whether it is a class of Pydantic."""
    return hasattr(kind, "model_validate_json")


def has_keys(kind: object) -> bool:
    """Unlike `typing.is_typeddict`, this knows the class of `typing_extensions`."""
    return hasattr(kind, "__required_keys__")


def hints(kind: Any) -> dict[str, Any]:
    """Returns the types of a class's fields, as far as they can be resolved."""
    found = _annotations.field_types(kind)
    if not hasattr(kind, "_sa_class_manager"):
        return found
    mapped = sys.modules["sqlalchemy.orm"].Mapped
    return {
        name: typing.get_args(hint)[0] if typing.get_origin(hint) is mapped else hint for name, hint in found.items()
    }


def new_dataclass(kind: Any) -> object:
    """Returns an instance without fields. The constructor would run `__post_init__` on values that it has changed."""
    if (manager := getattr(kind, "_sa_class_manager", None)) is None:
        return object.__new__(kind)
    # The first call of a process may be a repeat, before any query has done this.
    manager.mapper.registry.configure(cascade=True)
    return manager.new_instance()


def unaliased(kind: Any) -> Any:
    """Looks through `NewType` and the `type` statement."""
    while (inner := getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None)) is not None:
        kind = inner
    return kind


def is_table(model: Any) -> bool:
    """Returns whether a model is a table of SQLModel, whose instances belong to a session."""
    return bool(model.model_config.get("table"))


def loaded_columns(value: Any, seen: set[int]) -> abc.Iterator[tuple[Any, dict[str, object]]]:
    """Yields the state of each of SQLAlchemy's objects in a result, with the values of its columns."""
    if type(value) in SCALARS or id(value) in seen:
        return
    seen.add(id(value))
    parts: abc.Iterable[object] = ()
    if isinstance(value, dict | frozendict):
        parts = value.values()
    elif isinstance(value, list | tuple):
        parts = value
    elif hasattr(type(value), "_sa_class_manager"):
        state = sys.modules["sqlalchemy"].inspect(value)
        yield state, {each.key: state.dict[each.key] for each in state.mapper.column_attrs if each.key in state.dict}
    elif is_model(type(value)):
        parts = vars(value).values()
    elif dataclasses.is_dataclass(value):
        parts = [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    for part in parts:
        yield from loaded_columns(part, seen)


def refill(state: Any, columns: dict[str, object]) -> None:
    """Gives an object the columns back that have expired. It stays in its session."""
    keys = state.expired_attributes & columns.keys()
    if not keys or (instance := state.obj()) is None:
        return
    for key in keys:
        sys.modules["sqlalchemy.orm.attributes"].set_committed_value(instance, key, columns[key])
    # Listeners such as that of `MutableDict` attach themselves to a loaded value.
    state.manager.dispatch.refresh(state, None, keys)
