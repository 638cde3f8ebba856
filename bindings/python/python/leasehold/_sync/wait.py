"""Waits for a call on the current thread or greenlet."""

import sys
import time
from importlib import import_module
from typing import TypeVar

from leasehold import _native
from leasehold._process import check_fork

_T = TypeVar("_T")


def wait(call: "_native.Call[_T]", timeout: float | None = None) -> _T:
    """Returns the call's result. Cancels it after any exception, such as `TimeoutError` or `KeyboardInterrupt`."""
    check_fork()
    if "gevent" not in sys.modules:
        return call.wait(timeout)
    # Another greenlet of this thread may hold the lock, so let it run.
    notifier, wait_read = _native.Notifier(), import_module("gevent.socket").wait_read
    deadline = None if timeout is None else time.monotonic() + timeout
    try:
        while isinstance(result := call.poll(notifier, 0), _native.Notifier):
            wait_read(notifier.fileno(), None if deadline is None else max(deadline - time.monotonic(), 0))
            notifier.take()
        return result
    finally:
        call.cancel()


def ends_within(call: "_native.Call[None]", timeout: float | None) -> bool:
    """Returns whether the call ended in time."""
    try:
        wait(call, timeout)
    except TimeoutError:
        return False
    return True
