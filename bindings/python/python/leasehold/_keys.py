"""Reports idempotency keys that make different requests count as one. The native module has the rules."""

from __future__ import annotations

from collections.abc import Callable

from leasehold import _native
from leasehold._mistakes import report
from leasehold._names import Name, label


class KeyUses:
    """Which function has used each of a client's latest keys."""

    def __init__(self, *, is_strict: bool) -> None:
        self._is_strict = is_strict
        self._recent = _native.RecentKeys()

    def declare(self, key: Name, work: Callable[..., object]) -> None:
        """Checks the key of a decorator."""
        if (form := _form_of(key)) is not None:
            for mistake, place, details in self._recent.check_declaration(form, *_names_of(work)):
                report(mistake, "before", place, is_strict=self._is_strict, **details)

    def check(self, key: str, work: Callable[..., object], arguments: list[object]) -> None:
        """Checks the key of a call. `arguments` are those from which it was computed."""
        for mistake, place, details in self._recent.check_call(key, *_names_of(work), arguments):
            report(mistake, "before", place, is_strict=self._is_strict, **details)


def _names_of(work: Callable[..., object]) -> tuple[str, str]:
    """Returns what identifies a function, and what a message calls it."""
    name = label(work)
    return f"{getattr(work, '__module__', None)} {name}", name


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
    return repr((code.co_code, code.co_consts, code.co_names, code.co_varnames))
