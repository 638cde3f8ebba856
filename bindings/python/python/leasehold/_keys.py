"""Warns of idempotency keys that make different requests count as one."""

from __future__ import annotations

import itertools
import re
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable

from leasehold._names import Name, label
from leasehold._process import warn_once

_REMEMBERED = 1024

_NONE = re.compile(r"(?<![^\W_])None(?![^\W_])")


class KeyUses:
    """Which function has used each of a client's latest keys."""

    def __init__(self) -> None:
        self._users: OrderedDict[Hashable, tuple[object, str]] = OrderedDict()

    def declare(self, key: Name, work: Callable[..., object]) -> None:
        """Checks the key of a decorator. Two lambdas with the same code compute the same keys."""
        if isinstance(key, str):
            self._record(key, work)
        elif isinstance(template := getattr(key, "__self__", None), str):
            self._record(("template", template), work)
        elif (code := getattr(key, "__code__", None)) is not None and not code.co_freevars:
            texts = [each for each in code.co_consts if isinstance(each, str)]
            # Without any text, as in `lambda key: key`, the callers choose the prefix.
            if texts and not getattr(key, "__defaults__", None):
                self._record((code.co_code, repr(code.co_consts), code.co_names, code.co_varnames), work)

    def check(self, key: str, work: Callable[..., object], arguments: list[object]) -> None:
        """Checks the key of a call. `arguments` are those from which it was computed."""
        self._record(key, work)
        if key.endswith(":") or ("None" in key and _NONE.search(key)):
            warn_once(
                f"a key of {label(work)} has a part that is None or empty, so all such calls count as one; refuse a "
                "request that lacks the value"
            )
        if arguments and _runs_together(key, arguments):
            warn_once(
                f"the key of {label(work)} adds or joins two arguments, so different ones can give the same key; put "
                "a separator between them"
            )

    def _record(self, key: Hashable, work: Callable[..., object]) -> None:
        name = label(work)
        user = (getattr(work, "__module__", None), name)
        if (earlier := self._users.setdefault(key, user)) != user:
            first, second = sorted((earlier[1], name))
            warn_once(
                f"{first} and {second} use the same key, so only one of them runs, and the other gets its result; "
                "start each key with the name of its operation"
            )
        if len(self._users) > _REMEMBERED:
            self._users.popitem(last=False)


def _runs_together(key: str, arguments: Iterable[object]) -> bool:
    values = [each for each in arguments if isinstance(each, int | str) and each != ""]
    if len(values) < 2:
        return False

    def has(value: object) -> bool:
        return re.search(rf"(?<![^\W_]){re.escape(str(value))}(?![^\W_])", key) is not None

    for first, second in itertools.permutations(values, 2):
        total = first + second if isinstance(first, int) and isinstance(second, int) else None
        merged = [each for each in (f"{first}{second}", total) if each is not None and str(each) in key]
        if any(map(has, merged)) and not (has(first) and has(second)):
            return True
    return False
