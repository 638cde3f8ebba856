"""Reads the SQLSTATE and the vendor's number from the exception of any driver."""

from __future__ import annotations

from typing import NamedTuple


class Failure(NamedTuple):
    """What the native module is told about a failed statement."""

    sqlstate: str | None
    number: int
    message: str


def describe(error: BaseException) -> Failure:
    """Describes an exception, which Django or SQLAlchemy may have wrapped."""
    if (original := getattr(error, "orig", None)) is not None:
        error = original
    elif type(error).__module__.startswith("django.") and error.__cause__ is not None:
        error = error.__cause__
    first = next(iter(error.args), None)
    if isinstance(first, dict):
        # pg8000 gives the fields of the server's message.
        return Failure(first.get("C"), 0, str(first.get("M")))
    sqlstate = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    number = first if isinstance(first, int) else getattr(error, "sqlite_errorcode", 0)
    return Failure(sqlstate if isinstance(sqlstate, str) else None, number, str(error))


def mysql_number(error: BaseException) -> int:
    """Returns the server's number if the exception has the form that MySQL's drivers raise, and otherwise zero."""
    match error.args:
        case (int(number), str(), *_) if 0 < number < 2**16:
            return number
    return 0
