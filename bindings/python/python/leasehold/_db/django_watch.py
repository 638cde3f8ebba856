"""Follows the statements, commits and rollbacks of Django's connections, for which Django has few hooks."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any

from leasehold import _django, _native
from leasehold._db import owners
from leasehold._db.blocking import run_blocking
from leasehold._db.link import Outer, is_silent_exit, silent_rollback

_ATTRIBUTE = "_leasehold_watch"


def watch_writes() -> None:
    """Shows the statements of all of Django's connections to the work with `db` around them."""
    if "django.db" not in sys.modules:
        return
    _watch_new_connections()
    for connection in _django.connections_in_use():
        _watch_connection(connection)


@functools.cache
def _watch_new_connections() -> None:
    import_module("django.db.backends.signals").connection_created.connect(_watch_connection)


def _watch_connection(connection: Any, **_: object) -> None:
    if _check_statement not in connection.execute_wrappers:
        # `execute_wrapper` removes the last one at the end of its block.
        connection.execute_wrappers.insert(0, _check_statement)


def _check_statement(
    execute: Callable[..., object], sql: object, parameters: object, many: bool, context: Any
) -> object:
    connection = context["connection"]
    if isinstance(sql, str) and owners.may_be_in_work():
        if _native.Effects(sql, connection.vendor).writes:
            owners.check_write(connection.connection)
        owners.check_statement(sql, connection.connection)
    return execute(sql, parameters, many, context)


class Watch:
    """Wraps the methods of a connection that is used as `db`."""

    def __init__(self, connection: Any) -> None:
        self.outer: Outer | None = None
        """The record of the present transaction, if that has work with `db`."""
        self.is_joined = False
        self._vendor: str = connection.vendor
        self._is_rollback_wanted = False
        self._commit: Callable[[], None] = connection.commit
        self._rollback: Callable[[], None] = connection.rollback
        self._close: Callable[[], None] = connection.close
        self._savepoint_rollback: Callable[[str], None] = connection.savepoint_rollback
        self._set_rollback: Callable[[bool], None] = connection.set_rollback
        connection.commit = self.commit
        connection.rollback = self.rollback
        connection.savepoint_rollback = self.savepoint_rollback
        connection.set_rollback = self.set_rollback
        connection.execute_wrappers.insert(0, self._execute)

    @staticmethod
    def of(connection: Any) -> Watch:
        """Returns the connection's only watch."""
        if _ATTRIBUTE not in vars(connection):
            setattr(connection, _ATTRIBUTE, Watch(connection))
        watch: Watch = getattr(connection, _ATTRIBUTE)
        return watch

    def _execute(self, execute: Callable[..., object], sql: object, *rest: object) -> object:
        if self.outer is not None:
            self.outer.before_statement(sql, self._vendor)
        return execute(sql, *rest)

    def commit(self) -> None:
        """Commits, unless that would not commit the joined work."""
        if self.outer is not None and self.is_joined:
            try:
                run_blocking(self.outer.verify())
            except BaseException:
                _django.undo_refused_commit(self._rollback, self._close)
                raise
        self._commit()

    def set_rollback(self, rollback: bool) -> None:
        """Notes that the caller knows of the coming rollback."""
        self._set_rollback(rollback)
        self._is_rollback_wanted = rollback

    def rollback(self) -> None:
        """Rolls back, and raises if the caller would take its work for committed."""
        self._undo(self._rollback)

    def savepoint_rollback(self, sid: str) -> None:
        """Does the same for a savepoint."""
        self._undo(lambda: self._savepoint_rollback(sid))

    def _undo(self, undo: Callable[[], None]) -> None:
        """After a failed `save()` whose error was caught, `atomic` rolls back and raises nothing."""
        is_wanted = self._is_rollback_wanted
        self._is_rollback_wanted = False
        finished = [] if self.outer is None else self.outer.finished
        count = len(finished)
        undo()
        if len(finished) < count and not is_wanted and is_silent_exit("django.db.transaction"):
            raise silent_rollback()
