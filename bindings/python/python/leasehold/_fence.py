"""Checks fencing tokens in the database that a lock protects."""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Iterator, Sequence
from typing import Any, Literal

from leasehold import _native
from leasehold.errors import StaleToken

Dialect = Literal["postgres", "mysql", "sqlite"]

_MAX_TOKEN = 2**53 - 1

_MYSQL_NO_SUCH_SAVEPOINT = 1305

_DRIVERS: dict[str, tuple[Dialect, str]] = {
    "sqlite3": ("sqlite", "?"),
    "psycopg": ("postgres", "%s"),
    "psycopg2": ("postgres", "%s"),
    "pg8000": ("postgres", "%s"),
    "pymysql": ("mysql", "%s"),
    "MySQLdb": ("mysql", "%s"),
    "mysql": ("mysql", "%s"),
    "mariadb": ("mysql", "%s"),
}
"""The dialect and the placeholder of each driver, by its package."""

_DJANGO_VENDORS: dict[str, Dialect] = {"postgresql": "postgres", "mysql": "mysql", "sqlite": "sqlite"}


def fence_table(dialect: Dialect) -> str:
    """Returns the statement that creates the table which `fence` needs."""
    if dialect not in _native.FENCE_SQL:
        raise ValueError(f"dialect must be 'postgres', 'mysql' or 'sqlite', not {dialect!r}")
    return _native.FENCE_SQL[dialect][0]


def fence(connection: Any, resource: str, token: int) -> None:
    """Records `token` in the connection's transaction, and raises `StaleToken` if a higher one has been recorded.

    Call it first in the transaction that makes the protected writes. It holds off other holders until that ends.

    Args:
        connection: A blocking DB-API connection to PostgreSQL, MySQL, MariaDB or SQLite, Django's `connection`, or
            SQLAlchemy's `Connection` or `Session`.
        resource: What is protected, usually the lock's name.
        token: The lease's token.

    Raises:
        ValueError: The connection is in autocommit mode with no open transaction, so nothing would be protected.
    """
    if not isinstance(resource, str) or isinstance(token, bool) or not isinstance(token, int):
        raise TypeError("resource must be a str and token an int")
    if not 1 <= token <= _MAX_TOKEN:
        raise ValueError(f"{token} is not a fencing token")
    database = _Database(connection)
    is_current = database.record(resource, token)
    if not database.is_in_transaction():
        raise ValueError("a fence protects nothing in autocommit mode: open a transaction first")
    if not is_current:
        raise StaleToken(
            f"the token {token} is stale: a newer holder has already written to {resource}",
            code=_native.STALE_TOKEN_CODE,
            hint="roll back, and acquire the lock again",
        )


class _Database:
    """Runs the fence's statements on any kind of connection."""

    def __init__(self, connection: Any) -> None:
        if _is_instance(connection, "sqlalchemy.orm", "Session", "scoped_session"):
            connection = connection.connection()
        self._connection = connection
        self._is_sqlalchemy = _is_instance(connection, "sqlalchemy.engine", "Connection")
        if (vendor := getattr(connection, "vendor", None)) in _DJANGO_VENDORS:
            connection.ensure_connection()
            self._raw = connection.connection
            self._dialect, self._placeholder = _DJANGO_VENDORS[str(vendor)], "%s"
        else:
            self._raw = connection.connection.dbapi_connection if self._is_sqlalchemy else connection
            self._dialect, self._placeholder = _driver(self._raw)

    def record(self, resource: str, token: int) -> bool:
        """Records the token, and returns whether it is the highest."""
        statement = _native.FENCE_SQL[self._dialect][1]
        match self._dialect:
            case "sqlite":
                return self._execute(statement, resource, token) == 1
            case "postgres":
                # In psycopg's pipeline mode, only a fetch waits for the result.
                return bool(self._query(f"{statement} RETURNING token", resource, token))
            case "mysql":
                self._execute(statement, resource, token, token)
                [row] = self._query(_native.MYSQL_HIGHEST_TOKEN, resource)
                return bool((row["token"] if isinstance(row, dict) else row[0]) == token)

    def is_in_transaction(self) -> bool:
        """Returns whether the transaction of `record` is still open. Drivers' autocommit flags miss a plain BEGIN."""
        match self._dialect:
            case "sqlite":
                return bool(self._raw.in_transaction)
            case "postgres":
                return bool(self._query("SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL"))
            case "mysql":
                # A savepoint outlives its statement only in a transaction.
                self._execute("SAVEPOINT leasehold_fence")
                try:
                    self._execute("RELEASE SAVEPOINT leasehold_fence")
                except Exception as error:
                    cause = error.__cause__ or error
                    if _MYSQL_NO_SUCH_SAVEPOINT not in (getattr(cause, "errno", None), *cause.args):
                        raise
                    return False
                return True

    def _execute(self, statement: str, *parameters: object) -> int:
        with self._cursor(statement, parameters) as cursor:
            return int(cursor.rowcount)

    def _query(self, statement: str, *parameters: object) -> Sequence[Any]:
        with self._cursor(statement, parameters) as cursor:
            return list(cursor.fetchall())

    @contextlib.contextmanager
    def _cursor(self, statement: str, parameters: tuple[object, ...]) -> Iterator[Any]:
        statement = re.sub(r"\?|\$\d", self._placeholder, statement)
        if self._is_sqlalchemy:
            # SQLAlchemy would not commit a statement that ran on the driver's own cursor.
            with contextlib.closing(self._connection.exec_driver_sql(statement, parameters)) as result:
                yield result
        else:
            with contextlib.closing(self._connection.cursor()) as cursor:
                cursor.execute(statement, parameters)
                yield cursor


def _is_instance(value: object, module: str, *classes: str) -> bool:
    """Like `isinstance`, without importing the module."""
    return module in sys.modules and isinstance(value, tuple(getattr(sys.modules[module], name) for name in classes))


def _driver(connection: Any) -> tuple[Dialect, str]:
    is_async = hasattr(connection, "__aenter__") or getattr(connection, "async_", False)
    if hasattr(connection, "cursor") and not is_async:
        for kind in type(connection).__mro__:
            if (driver := _DRIVERS.get(kind.__module__.partition(".")[0])) is not None:
                return driver
    raise TypeError(
        f"expected a blocking connection of {', '.join(_DRIVERS)}, Django or SQLAlchemy, not {type(connection)}"
    )
