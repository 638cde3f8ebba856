"""Changes the class that a client's `lock` method uses by default."""

import functools
import inspect
from collections.abc import Callable
from typing import Any


def with_default_lock(method: Callable[..., Any], lock_class: type) -> Callable[..., Any]:
    """Returns the method with another default for `lock_class`. Its other parameters vary with redis-py's version."""
    signature = inspect.signature(method)

    @functools.wraps(method)
    def lock(*args: Any, **kwargs: Any) -> Any:
        bound = signature.bind(*args, **kwargs)
        bound.arguments["lock_class"] = bound.arguments.get("lock_class") or lock_class
        return method(*bound.args, **bound.kwargs)

    return lock
