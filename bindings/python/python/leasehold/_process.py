"""What each process needs once: a thread that passes the engine's events to `logging`, and an exit hook."""

import atexit
import contextlib
import logging
import sys
import threading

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
