"""What each process needs once: a thread that passes the engine's events to `logging`, and an exit hook."""

import atexit
import contextlib
import functools
import logging
import os
import select
import sys
import threading

from leasehold import _native

logger = logging.getLogger("leasehold")

_threads: dict[int, threading.Thread] = {}
"""The logging thread, by process id. A fork from C runs no Python hook, so only the id shows it."""


def start_logging() -> None:
    """Makes the engine report events at the logger's current level."""
    descriptor = _native.start_logging(logger.getEffectiveLevel())
    thread = threading.Thread(target=_forward, args=(descriptor,), name="leasehold-log", daemon=True)
    if _threads.setdefault(os.getpid(), thread) is thread:
        # No thread can start once the interpreter is exiting. The exit hook then delivers the events.
        with contextlib.suppress(RuntimeError):
            thread.start()


def check_fork() -> None:
    """Restarts logging in a forked child."""
    if os.getpid() not in _threads:
        start_logging()


@functools.lru_cache(maxsize=1024)
def warn_once(message: str) -> None:
    """Logs a mistake in the program, which would otherwise be reported at each call."""
    logger.warning("%s", message)


def _forward(descriptor: int) -> None:
    # gevent replaces `poll` with a version that yields.
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    while True:
        poll.poll()
        _deliver()


def _deliver() -> None:
    for level, message in _native.take_log_records():
        logger.log(level, "%s", message)


@atexit.register
def _exit() -> None:
    _deliver()
    own = {threading.get_ident(), *(thread.ident for thread in _threads.values())}
    # It has a key for every thread. `_current_frames` reads their stacks, and crashes on those that uWSGI cancelled.
    if not own.issuperset(sys._current_exceptions()):
        # The interpreter is about to drop objects that a daemon thread may still be working under.
        _native.keep_leases()
