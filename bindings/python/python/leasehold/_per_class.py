"""Lets a walk over a large value examine each class once, instead of each instance."""

from collections.abc import Callable, Mapping
from typing import Any

SCALARS: frozenset[type] = frozenset([str, int, float, bool, type(None)])
"""The classes of JSON's own values, other than its containers."""


class PerClass[T](dict[type, Callable[..., T]]):
    """The function for the values of each class, as in `functions[type(value)](value)`.

    `choose` gives the function for a class that is not `known`, from its first value. A table lasts for one walk, so it
    keeps no class alive, and sees what has been done to a class since, such as mapping it to a table.
    """

    __slots__ = ("_choose",)

    def __init__(self, choose: Callable[[Any], Callable[..., T]], known: Mapping[type, Callable[..., T]]) -> None:
        self.update(known)
        self._choose = choose

    def __missing__(self, kind: type) -> Callable[..., T]:
        return self._choose_and_call

    def _choose_and_call(self, value: object, *arguments: object) -> T:
        function = self._choose(value)
        # A proxy, such as a lazy object of Django, passes for its target. The classes of one metaclass differ too.
        if value.__class__ is type(value) and not isinstance(value, type):
            self[type(value)] = function
        return function(value, *arguments)


def unchanged[T](value: T) -> T:
    """The function for values that need no conversion."""
    return value
