"""What each process needs once: a thread that passes the engine's events to `logging`, and an exit hook."""

import atexit
import contextlib
import functools
import logging
import sys
import threading
import traceback
from collections.abc import Iterator
from types import FrameType

from leasehold import _native, _sys

logger = logging.getLogger("leasehold")

_threads: dict[int, threading.Thread] = {}
"""The logging thread, by epoch. A fork from C runs no Python hook, so only the epoch shows it."""

_level = logging.NOTSET

_has_blocked_loop = False
_REENTRANCY_ADVICE = "reuse the lease, or make the acquire reentrant"
"""The engine takes all tasks of a blocked loop for one holder, and following its advice would let them all in."""


def start_logging() -> None:
    """Makes the engine report events at the logger's current level."""
    global _level
    _level = logger.getEffectiveLevel()
    descriptor, epoch = _native.start_logging(_level), _native.epoch()
    thread = threading.Thread(target=_forward, args=(descriptor, epoch), name="leasehold-log", daemon=True)
    if _threads.setdefault(epoch, thread) is thread:
        _flush_when_worker_ends()
        # No thread can start once the interpreter is exiting. The exit hook then delivers the events.
        with contextlib.suppress(RuntimeError):
            thread.start()


def _flush_when_worker_ends() -> None:
    """A forked worker of `multiprocessing` ends with `os._exit`, which would abandon the releases under way."""
    if (util := sys.modules.get("multiprocessing.util")) is not None and util.process.parent_process() is not None:
        util.Finalize(None, _native.flush_before_exit, exitpriority=0)


def check_logging() -> None:
    """Follows a fork, the closing of the process's descriptors, and a change of the logger's level."""
    if _native.epoch() not in _threads or logger.getEffectiveLevel() != _level:
        start_logging()


@functools.lru_cache(maxsize=1024)
def warn_once(message: str) -> None:
    """Logs a mistake in the program, which would otherwise be reported at each call."""
    logger.warning("%s", message)


def _frames() -> Iterator[tuple[FrameType, int]]:
    """Walks the stack outwards. For asyncio, SQLAlchemy runs in a greenlet, whose parent has the caller."""
    yield from traceback.walk_stack(sys._getframe())
    greenlet = sys.modules.get("greenlet")
    parent = None if greenlet is None else greenlet.getcurrent().parent
    if parent is not None and parent.gr_frame is not None:
        yield from traceback.walk_stack(parent.gr_frame)


def caller_place(libraries: tuple[str, ...] = ()) -> str | None:
    """Returns the file and line at which the program has called Leasehold, outside any of the `libraries`."""
    for frame, line in _frames():
        if str(frame.f_globals.get("__name__")).partition(".")[0] not in ("leasehold", "contextlib", *libraries):
            return f"{frame.f_code.co_filename}:{line}"
    return None


def warn_of(mistake: str, place: str | None, **details: str) -> None:
    """Logs a mistake from the native module's catalogue, once for each `place`, or every time without one."""
    if text := _native.warning(mistake, place, details):
        logger.warning("%s", text)


def warn_of_caller(mistake: str, libraries: tuple[str, ...] = (), **details: str) -> None:
    """Logs such a mistake once for each line of the program, with that line. It is not in any of the `libraries`."""
    if (place := caller_place(libraries)) is not None and (text := _native.warning(mistake, place, details)):
        logger.warning("%s: %s", place, text)


def warn_at_caller(message: str) -> None:
    """Logs a mistake that only Python has, once for each line of the program, with that line."""
    if (place := caller_place()) is not None:
        warn_once(f"{place}: {message}")


def note_blocked_loop() -> None:
    """Records that the program uses the blocking API in an event loop."""
    global _has_blocked_loop
    _has_blocked_loop = True


def _forward(descriptor: int, epoch: int) -> None:
    while _native.epoch() == epoch:
        _sys.wait_readable(descriptor)
        _deliver()


def _deliver() -> None:
    for level, message in _native.take_log_records():
        if _has_blocked_loop:
            message = message.replace(
                _REENTRANCY_ADVICE, "in an `async def` use `leasehold.aio`, or else reuse the lease"
            )
        logger.log(level, "%s", message)


@atexit.register
def _exit() -> None:
    # This also notices closed descriptors, before the engine's own exit hook could write to them.
    _deliver()
    own = {threading.get_ident(), *(thread.ident for thread in _threads.values())}
    # It has a key for every thread. `_current_frames` reads their stacks, and crashes on those that uWSGI cancelled.
    if not own.issuperset(sys._current_exceptions()):
        # The interpreter is about to drop objects that a daemon thread may still be working under.
        _native.keep_leases()
