"""Runs programs on the Python framework that the argument names."""

import faulthandler
import importlib
import json
import logging
import sys
import threading

from steps import Request

from leasehold import _process

STACKS_AFTER_SECONDS = 20
"""A program that takes so long prints its stacks, which the test shows if it hangs."""
FRAMEWORKS = {
    "asyncpg": ("on_async_drivers", "run_asyncpg"),
    "dbapi": ("on_dbapi", "run"),
    "django": ("on_django", "run"),
    "psycopg-asyncio": ("on_async_drivers", "run_psycopg"),
    "sqlalchemy": ("on_sqlalchemy", "run"),
    "sqlalchemy-asyncio": ("on_asyncio", "run"),
}
"""Each framework's module and function. Only that module is imported, because the frameworks are slow to load."""


class Log(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(f"{'ERROR' if record.levelno >= logging.ERROR else 'WARN'} {record.getMessage()}")


def deliver_log() -> None:
    """Logs the engine's waiting records. A background thread calls this too, and may be late on a busy machine."""
    with delivering:
        deliver_unlocked()


delivering = threading.Lock()
deliver_unlocked = _process._deliver
_process._deliver = deliver_log
log = Log()
logging.getLogger("leasehold").addHandler(log)
module, function = FRAMEWORKS[sys.argv[1]]
run = getattr(importlib.import_module(module), function)
for line in sys.stdin:
    faulthandler.dump_traceback_later(STACKS_AFTER_SECONDS)
    fields = json.loads(line)
    callers = run(Request(**fields))
    faulthandler.cancel_dump_traceback_later()
    deliver_log()
    lines, log.lines = log.lines, []
    print(json.dumps({"callers": callers, "log": lines}), flush=True)
