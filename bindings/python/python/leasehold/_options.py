"""Converts options from the types of the standard library, and explains those that the native module refuses."""

from collections.abc import Callable, Mapping
from datetime import UTC, timedelta, tzinfo
from typing import Any

from leasehold.errors import ConfigError

_UNITS = {
    "d": timedelta(days=1),
    "h": timedelta(hours=1),
    "m": timedelta(minutes=1),
    "s": timedelta(seconds=1),
    "ms": timedelta(milliseconds=1),
}

_EXPECTED = {
    "period": "a str such as 'daily' or '15m', or a timedelta",
    "tz": "a str such as 'Europe/Berlin', or a ZoneInfo",
    "key": "a str, as in `key=str(value)`",
    "note": "a str, as in `note=str(value)`",
    "on_fail": "'hold' or 'release'",
    "after": "'success' or 'start'",
    "fair": "a bool",
    "release_in_background": "a bool",
}

_FIXES = {
    "timeout": "`wait` limits the wait, and `ttl` is how long a lock outlives a holder that dies",
    "blocking": "`wait=0` does not wait, and a lock also has `if_free()` and `try_acquire()`",
    "blocking_timeout": "`wait` limits the wait",
    "expire": "`ttl` is how long a lock outlives a holder that dies",
    "timezone": "a job's time zone is `tz`",
    "at_most": "a lock's time limit is `max_hold`, as in `lock(name, max_hold=...)`",
    "max_hold": "the time limit of a job or an idempotent call is `at_most`, and only `lock` and its like take this",
}
"""What replaces the keywords of `threading`, redis-py and similar libraries, and those of another kind of work."""


def period_text(period: object) -> object:
    """Returns a `timedelta` as text in its largest whole unit, and any other value as it is."""
    if not isinstance(period, timedelta):
        return period
    for unit, length in _UNITS.items():
        if period > timedelta(0) and not period % length:
            return f"{period // length}{unit}"
    raise ValueError(f"period must be a positive whole number of milliseconds, not {period!r}")


def zone_name(zone: object) -> object:
    """Returns the name of a time zone of `zoneinfo` or pytz, and any other value as it is."""
    if not isinstance(zone, tzinfo):
        return zone
    if zone == UTC:
        return "UTC"
    if isinstance(name := getattr(zone, "key", None) or getattr(zone, "zone", None), str):
        return name
    raise TypeError(f"tz must be a zone with a name, such as ZoneInfo('Europe/Berlin') or 'local', not {zone!r}")


def _unexpected(option: str) -> TypeError:
    fix = f": {_FIXES[option]}" if option in _FIXES else ""
    return TypeError(f"unexpected keyword argument {option!r}{fix}")


def refuse(options: Mapping[str, object]) -> None:
    """Raises `TypeError` if a method that takes no options was given one."""
    if options:
        raise _unexpected(next(iter(options)))


def take_verbatim(options: dict[str, Any]) -> bool:
    """Removes the option `verbatim` from the others, and returns it."""
    is_verbatim = options.pop("verbatim", False)
    if not isinstance(is_verbatim, bool):
        raise TypeError(f"verbatim must be a bool, not {type(is_verbatim).__name__}")
    return is_verbatim


def build[T](make: Callable[[dict[str, Any]], T], options: Mapping[str, Any]) -> T:
    """Calls a native constructor. If that refuses an option, the error names it."""
    try:
        return make(dict(options))
    except (TypeError, ValueError) as error:
        raise _explained(error, make, options) from None


def _explained(error: Exception, make: Callable[[dict[str, Any]], object], options: Mapping[str, Any]) -> Exception:
    """Finds the option that causes the error by itself, so that only the native module lists the options."""

    def fails_with(some: dict[str, Any]) -> bool:
        try:
            make(some)
        except (TypeError, ValueError) as other:
            return other.args == error.args
        return False

    option = next((name for name, value in options.items() if fails_with({name: value})), None)
    if option is None or fails_with({}):
        return error
    if str(error).startswith("unexpected keyword"):
        return _unexpected(option)
    if isinstance(error, TypeError) and option in _EXPECTED:
        return TypeError(f"{option} must be {_EXPECTED[option]}, not {type(options[option]).__name__}")
    # A `ConfigError` quotes the text that it refuses.
    if not isinstance(error, ConfigError | UnicodeError) and not str(error).startswith(option):
        return type(error)(f"{option}: {error}")
    return error
