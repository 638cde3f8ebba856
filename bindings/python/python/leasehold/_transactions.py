"""Warns of a lock or job that ends before the transaction of Django or SQLAlchemy that it should protect."""

from __future__ import annotations

import functools
import sys
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from leasehold import _native, _origins
from leasehold._db import owners, writes
from leasehold._event_loops import current_task
from leasehold._mistakes import report_at_caller

_sessions: ContextVar[tuple[int, tuple[weakref.ref[Any], ...]]] = ContextVar("leasehold_sessions", default=(0, ()))
"""A `_task_id`, and SQLAlchemy's transactions that it has begun or written in. A new task inherits both."""

_of_session_blocks: weakref.WeakSet[Any] = weakref.WeakSet()
"""The transactions of connections in a `with session.begin()` block, which another thread may have begun."""

_is_watching = False


def are_possible() -> bool:
    """Returns whether the program has imported either framework."""
    return "django.db" in sys.modules or "sqlalchemy" in sys.modules


def watch_sessions() -> None:
    """Starts to follow SQLAlchemy's sessions and connections, if the program has imported them."""
    global _is_watching
    if _is_watching or "sqlalchemy" not in sys.modules:
        return
    if (engine := getattr(sys.modules.get("sqlalchemy.engine"), "Engine", None)) is not None:
        _listen(engine, "before_cursor_execute", _on_statement)
    if (session := getattr(sys.modules.get("sqlalchemy.orm"), "Session", None)) is not None:
        _listen(session, "after_transaction_create", _on_begin)
        _listen(session, "after_begin", _on_connect)
        _listen(session, "after_transaction_end", writes.on_end)
        # The transaction may have begun before this function's first call.
        _listen(session, "after_attach", _on_attach)
        _origins.watch(_listen)
        _is_watching = engine is not None


@functools.cache
def _listen(target: type, event: str, listener: Callable[..., None], **options: bool) -> None:
    sys.modules["sqlalchemy.event"].listen(target, event, listener, **options)


def _on_begin(session: Any, transaction: Any) -> None:
    if transaction.parent is None:
        _follow(transaction)


def _on_connect(session: Any, transaction: Any, connection: Any) -> None:
    writes.on_begin(session, transaction, connection)
    if transaction.parent is None and _is_in_block(transaction):
        _of_session_blocks.add(connection.get_transaction())


def _on_attach(session: Any, instance: object) -> None:
    _follow(session.get_transaction())


def _on_statement(
    connection: Any, cursor: object, statement: str, parameters: object, context: Any, *_: object
) -> None:
    effects = _native.Effects(statement, connection.dialect.name)
    writes.on_statement(connection, effects)
    if owners.may_be_in_work():
        owners.check_statement(statement, getattr(connection.connection, "dbapi_connection", None))
    if not getattr(context, "is_crud", False) and not effects.writes:
        return
    writes.note_write(connection)
    owners.check_write(getattr(connection.connection, "dbapi_connection", None))
    # In autocommit mode, SQLAlchemy's transaction is only an object.
    if not getattr(connection, "_is_autocommit_isolation", bool)():
        _follow(connection.get_transaction())


def _follow(transaction: Any) -> None:
    if transaction is not None and transaction not in (active := _active_transactions()):
        _sessions.set((_task_id(), tuple(map(weakref.ref, [*active, transaction]))))


def _task_id() -> int:
    return id(current_task())


def _active_transactions() -> list[Any]:
    task, references = _sessions.get()
    if not references or task != _task_id():
        return []
    return [each for reference in references if (each := reference()) is not None and each.is_active]


def _may_have_writes(transaction: Any) -> bool:
    """A session also begins a transaction by itself for any read, and those are harmless."""
    if not hasattr(transaction, "session"):
        # That of a connection is followed only once it has written.
        return True
    if getattr(getattr(transaction, "origin", None), "name", "AUTOBEGIN") != "AUTOBEGIN":
        return True
    session, flushed = (
        transaction.session,
        (getattr(transaction, name, None) for name in ("_new", "_dirty", "_deleted")),
    )
    return bool(any(flushed) or session.new or session.dirty or session.deleted)


def _is_django_atomic() -> bool:
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    # Django reads the settings for the first connection.
    if connections is None or "settings" not in vars(connections) or sys.modules["django"].VERSION < (4, 1):
        return False
    blocks = (block for each in connections.all(initialized_only=True) for block in each.atomic_blocks)
    return any(not getattr(block, "_from_testcase", False) for block in blocks)


def _is_in_block(transaction: Any) -> bool:
    """Returns whether a `with` statement ends SQLAlchemy's transaction, so that the work cannot commit it."""
    return getattr(transaction, "_trans_subject", None) is not None or transaction in _of_session_blocks


def _advice(is_open: Callable[[Any], bool]) -> str | None:
    """Returns the remedy inside Django's `atomic`, or inside a SQLAlchemy transaction that `is_open` accepts."""
    if not are_possible():
        return None
    watch_sessions()
    if _is_django_atomic():
        remedy = "put `transaction.atomic()` inside it, and exempt the view from ATOMIC_REQUESTS"
    elif any(map(is_open, _active_transactions())):
        remedy = "commit the session inside it"
    else:
        return None
    return f"{remedy}, or join the transaction with the option `db`"


def check_outside(mistake: str, **details: str) -> None:
    """Under `strict`, refuses work inside a transaction that is certain to outlast it. The error rolls that back."""
    if advice := _advice(_is_in_block):
        report_at_caller(mistake, "before", is_strict=True, advice=advice, **details)


def check_committed(mistake: str, **details: str) -> None:
    """Warns after the work, once for each place in the program, if the caller's transaction is still open."""
    if advice := _advice(_may_have_writes):
        report_at_caller(mistake, "after", is_strict=False, advice=advice, **details)
