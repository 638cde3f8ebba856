"""Refuses keys that make different requests count as one. The native module has the rules."""

from collections.abc import Callable

from leasehold import _native
from leasehold._mistakes import report
from leasehold._names import Name, check_stable, label


def check(key: str, function: str) -> None:
    """Refuses a key that has an absent part, or the address of an object. A message calls the work `function`."""
    for mistake, place, details in _native.check_key(check_stable(key), function):
        report(mistake, "before", place, is_strict=False, **details)


class KeyUses:
    """The keys that the decorators of one client have declared."""

    def __init__(self) -> None:
        self._declarations = _native.Declarations()

    def forget(self) -> None:
        """Lets the functions of a later test have the same keys."""
        self._declarations = _native.Declarations()

    def declare(self, key: Name, work: Callable[..., object]) -> None:
        """Refuses a decorator with the keys of another function."""
        if (form := _form_of(key)) is not None:
            identity = f"{getattr(work, '__module__', None)} {label(work)}"
            for mistake, place, details in self._declarations.check(form, identity, label(work)):
                report(mistake, "before", place, is_strict=False, **details)


def _form_of(key: Name) -> str | None:
    """Returns a text that is equal for two decorators that compute the same keys, such as lambdas with one code."""
    if isinstance(key, str):
        return key
    if isinstance(template := getattr(key, "__self__", None), str):
        return repr(("template", template))
    if (code := getattr(key, "__code__", None)) is None or code.co_freevars or getattr(key, "__defaults__", None):
        return None
    # Without any text, as in `lambda key: key`, the callers choose the prefix.
    if not any(isinstance(each, str) for each in code.co_consts):
        return None
    # Two modules may each have their own `PREFIX`.
    variables = getattr(key, "__globals__", {})
    values = [value if isinstance(value, str) else id(value) for value in map(variables.get, code.co_names)]
    return repr((code.co_code, code.co_consts, code.co_names, code.co_varnames, values))
