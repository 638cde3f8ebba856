"""Checks fencing tokens in the database that a lock protects."""

from __future__ import annotations

import contextlib
import re
from typing import Any, Literal

from leasehold import _native
from leasehold.errors import StaleToken

Dialect = Literal["postgres", "mysql", "sqlite"]

_MAX_TOKEN = 2**53 - 1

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
        connection: A blocking DB-API connection to PostgreSQL, MySQL, MariaDB or SQLite, or Django's.
        resource: What is protected, usually the lock's name.
        token: The lease's token.
    """
    if not isinstance(resource, str) or isinstance(token, bool) or not isinstance(token, int):
        raise TypeError("resource must be a str and token an int")
    if not 1 <= token <= _MAX_TOKEN:
        raise ValueError(f"{token} is not a fencing token")
    dialect, placeholder = _driver(connection)

    def statement(text: str) -> str:
        return re.sub(r"\?|\$\d", placeholder, text)

    with contextlib.closing(connection.cursor()) as cursor:
        if dialect == "mysql":
            cursor.execute(statement(_native.FENCE_SQL[dialect][1]), (resource, token, token))
            cursor.execute(statement(_native.MYSQL_HIGHEST_TOKEN), (resource,))
            [row] = cursor.fetchall()
            is_current = (row["token"] if isinstance(row, dict) else row[0]) == token
        else:
            cursor.execute(statement(_native.FENCE_SQL[dialect][1]), (resource, token))
            is_current = cursor.rowcount == 1
    if not is_current:
        raise StaleToken(
            f"the token {token} is stale: a newer holder has already written to {resource}",
            code=_native.STALE_TOKEN_CODE,
            hint="roll back, and acquire the lock again",
        )


def _driver(connection: Any) -> tuple[Dialect, str]:
    if (vendor := getattr(connection, "vendor", None)) in _DJANGO_VENDORS:
        return _DJANGO_VENDORS[str(vendor)], "%s"
    if hasattr(connection, "cursor") and not hasattr(connection, "__aenter__"):
        for kind in type(connection).__mro__:
            if (driver := _DRIVERS.get(kind.__module__.partition(".")[0])) is not None:
                return driver
    raise TypeError(f"expected a blocking connection of {', '.join(_DRIVERS)} or Django, not {type(connection)}")
