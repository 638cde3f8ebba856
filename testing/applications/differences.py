"""The only ways in which a program with `db` may differ from its twin with a plain transaction.

Never add a row to make a seed pass, unless Leasehold reports the difference to the user.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Literal

import expectations
from expectations import Expected
from frameworks import Framework
from shapes import Shape

Part = Literal["rows", "value", "error", "events", "repeat", "lost update"]
"""`repeat` is the answer to a second request with the same key. Only several callers can have a `lost update`."""


@dataclass(frozen=True)
class Difference:
    """A program to which a difference applies may fail with its code, and its work must then have rolled back."""

    reason: str
    code: str | None
    """The error or warning that reports it. Only the difference that is the promise itself has none."""
    applies: Callable[[Shape, Framework], bool]
    excuses: tuple[Part, ...] = ()
    """What may differ if the code is only logged. Under `strict`, the same program must then fail with that code."""


DIFFERENCES = [
    Difference(
        "A result is stored as JSON, and the first caller gets what a repeat would get.",
        None,
        lambda shape, _: "call" in shape.calls and shape.option("result") in ("tuple",),
        excuses=("value",),
    ),
    Difference(
        "Work is refused if it commits, or if Leasehold could not commit its key with it.",
        "LH0062",
        lambda shape, framework: expectations.expected(shape, framework) in (Expected.REFUSAL, Expected.REPORTED),
    ),
    Difference(
        "A lock without `db` ends before the caller's transaction commits.",
        "LH0541",
        lambda shape, _: shape.calls[0] == "plain lock" and shape.has_transaction,
    ),
    Difference(
        "A lock without `db` cannot refresh what its transaction has read.",
        "LH0543",
        lambda shape, _: shape.calls[-1] == "plain lock",
        excuses=("lost update",),
    ),
    Difference(
        "A retry would repeat a write on another connection.",
        "LH0561",
        lambda shape, _: shape.work == "other connection",
    ),
    Difference(
        "A retry would repeat what the work has committed by itself.",
        "LH0567",
        lambda shape, _: shape.work == "commit and exception",
    ),
]


def listed(shape: Shape, framework: Framework) -> list[Difference]:
    return [difference for difference in DIFFERENCES if difference.applies(shape, framework)]


def mistakes_in(lines: Iterable[str]) -> set[str]:
    """Returns the codes of the mistakes that these errors or warnings name."""
    return {code for line in lines for code in re.findall(r"LH05\d\d", line)}


def refusal_in(error: str | None, differences: Iterable[Difference]) -> Difference | None:
    """Returns the difference whose code the error has."""
    return next((each for each in differences if error and each.code and each.code in error), None)


def excuse_for(part: Part, differences: Iterable[Difference], log: Iterable[str]) -> Difference | None:
    """Returns a difference that lets `part` differ, and that the log reports."""
    logged = mistakes_in(log)
    return next((each for each in differences if part in each.excuses and each.code in (None, *logged)), None)
