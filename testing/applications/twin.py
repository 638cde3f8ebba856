"""The oracle for one caller: a program gives the same result with `db` as with a plain transaction."""

from dataclasses import dataclass, field, replace

import differences
import programs
from differences import Difference, Part
from interpreter import Outcome, kind_of
from runs import Application, Round, Run, new_run
from shapes import Shape

_ONE_CALLER = slice(1, 2)
"""The second caller, whose tenant is not the first of a list."""


@dataclass
class Alone:
    """What a program does for one caller."""

    error: str | None
    fails_late: bool
    """Whether it fails although its work has committed."""
    repeat_error: str | None = None
    warnings: set[str] = field(default_factory=set)
    """The codes of the mistakes that the program has logged, or that excuse one of its differences."""


def check(application: Application, shape: Shape) -> Alone:
    """Raises an `AssertionError` if the two runs differ in a way that is not listed and reported."""
    with new_run(application, shape, _ONE_CALLER) as run:
        alone = _Comparison(application, shape, run).check()
    if alone.warnings and not shape.strict:
        # A warning comes only once, so it may belong to an earlier program. An error under `strict` cannot.
        error = check(application, replace(shape, strict=True)).error
        assert error, f"strict lets a program with {sorted(alone.warnings)} succeed"
    return alone


class _Comparison:
    def __init__(self, application: Application, shape: Shape, run: Run) -> None:
        self._application = application
        self._shape = shape
        self._run = run
        self._listed = differences.listed(shape, application.framework)

    def check(self) -> Alone:
        plain = self._run.send(self._shape, self._run.callers, 1, plain=True)
        self._run.reset_rows()
        ours = self._run.send(self._shape, self._run.callers, 1)
        outcome = _outcome_of(ours)
        fails_late = bool(outcome.error and ours.bookings)
        alone = Alone(outcome.error, fails_late, warnings=_preventable(self._listed, ours.log))
        check_warnings(self._shape, self._listed, ours)
        if differences.refusal_in(outcome.error, self._listed):
            self._check_rollback(ours)
            return alone
        has_caught_refusal = any(differences.refusal_in(event, self._listed) for event in outcome.events)
        for part, (expected, found) in _parts(plain, ours).items():
            if found != expected and not (part == "events" and has_caught_refusal):
                complaint = f"the {part} with a plain transaction: {expected}; with db: {found}"
                self._excuse(part, ours, alone, complaint)
        assert outcome.error or outcome.receipt or not _outcome_of(plain).receipt, "the result has lost its receipt"
        # A job is skipped the second time, and so is a call inside it.
        is_replayed = "call" in self._shape.calls and self._shape.calls[0] != "job"
        if is_replayed and ours.bookings and not outcome.error:
            self._check_repeat(ours, alone)
        return alone

    def _check_rollback(self, refused: Round) -> None:
        """The caller's own notes may stay, but nothing of the work."""
        changes = {row for row in refused.rows ^ self._run.first_rows if row.table != "notes"}
        assert not changes, f"refused work has committed {sorted(changes)}"

    def _check_repeat(self, first: Round, alone: Alone) -> None:
        repeat = self._run.send(programs.tidy(self._shape), self._run.callers, 2)
        assert repeat.bookings == first.bookings, "a repeat has booked"
        outcome = _outcome_of(repeat)
        alone.repeat_error = outcome.error
        if outcome.error or outcome.response != _outcome_of(first).response:
            self._excuse("repeat", first, alone, f"a repeat gets another answer: {outcome.error or outcome.response}")

    def _excuse(self, part: Part, ours: Round, alone: Alone, complaint: str) -> None:
        log = ours.log if self._shape.strict else self._application.interpreter.log
        excuse = differences.excuse_for(part, self._listed, log)
        assert excuse, complaint
        if excuse.code and not excuse.is_after_commit:
            alone.warnings.add(excuse.code)


def check_warnings(shape: Shape, listed: list[Difference], sent: Round) -> None:
    """Harmless code gets no warning, and under `strict` no program with a warning succeeds."""
    unlisted = differences.mistakes_in(sent.log) - {difference.code for difference in listed}
    assert not unlisted, f"harmless code gets the warning {sorted(unlisted)}"
    if shape.strict and (logged := _preventable(listed, sent.log)):
        assert any(outcome.error for _, outcome in sent.results), f"strict only logs {sorted(logged)}"


def _preventable(listed: list[Difference], log: list[str]) -> set[str]:
    """Returns the logged mistakes that `strict` must turn into errors."""
    return differences.mistakes_in(log) - {difference.code for difference in listed if difference.is_after_commit}


def _outcome_of(sent: Round) -> Outcome:
    [(_, outcome)] = sent.results
    return outcome


def _parts(plain: Round, ours: Round) -> dict[Part, tuple[object, object]]:
    """Returns each part of the two results. Of the rows, it has those that the other run lacks."""
    expected = _outcome_of(plain)
    found = _outcome_of(ours)
    return {
        "error": (kind_of(expected.error), kind_of(found.error)),
        "rows": (sorted(plain.rows - ours.rows), sorted(ours.rows - plain.rows)),
        "value": (expected.response, found.response),
        "events": (_events_of(expected), _events_of(found)),
    }


def _events_of(outcome: Outcome) -> list[str | None]:
    return [kind_of(event.removeprefix("error ")) if event.startswith("error ") else event for event in outcome.events]
