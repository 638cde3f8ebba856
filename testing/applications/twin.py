"""The oracle for one caller: a program gives the result of its twin with a plain transaction, or is refused."""

from dataclasses import dataclass, field, replace

import differences
import effects
import programs
from axes.common import NEIGHBOUR_FAILED, NEIGHBOUR_NOTE, NEIGHBOUR_SUCCEEDED, versioned_name
from databases import Row
from differences import RESULT_UNAVAILABLE, Part
from interpreter import Outcome, kind_of
from runs import Application, Round, Run, new_run
from shapes import Shape

_ONE_CALLER = slice(1, 2)
"""The second caller, whose tenant is not the first of a list."""
_NOTES_OUTSIDE_WORK = ("-before", "-own", "-elsewhere", NEIGHBOUR_NOTE)


@dataclass
class Alone:
    """What a program does for one caller."""

    error: str | None
    fails_late: bool
    """Whether it fails although its work has committed."""
    is_refused: bool
    warnings: set[str] = field(default_factory=set)
    """The warnings that the program has logged or that excuse a difference, if `strict` can prevent them."""


def check(application: Application, shape: Shape) -> Alone:
    """Returns what the program does with the default settings. An unlisted difference is an `AssertionError`."""
    alone = _compare(application, replace(shape, strict=False))
    if shape.strict or alone.warnings:
        # A warning comes only once, so it may belong to an earlier program. An error under `strict` cannot.
        error = _compare(application, replace(shape, strict=True)).error
        assert error or not alone.warnings, f"strict lets a program with {sorted(alone.warnings)} succeed"
    return alone


def _compare(application: Application, shape: Shape) -> Alone:
    with new_run(application, shape, _ONE_CALLER) as run:
        return _Comparison(application, shape, run).check()


class _Comparison:
    def __init__(self, application: Application, shape: Shape, run: Run) -> None:
        self._application = application
        self._shape = shape
        self._run = run
        self._listed = differences.listed(shape, application.framework)

    def check(self) -> Alone:
        plain = self._run.send(self._shape, self._run.callers, 1, plain=True)
        plain_charges = self._charges_with_retry(plain, plain=True)
        self._run.reset_rows()
        ours = self._send(self._shape, 1)
        outcome = _outcome_of(ours)
        alone = Alone(
            outcome.error,
            fails_late=bool(outcome.error and ours.bookings),
            is_refused=self._listed.is_stopped_by(outcome.error),
            warnings=self._listed.preventable_in(ours.log),
        )
        assert outcome.error or not (self._shape.strict and alone.warnings), f"strict only logs {alone.warnings}"
        if alone.is_refused:
            self._check_rollback(ours)
        else:
            self._check_parts(plain, ours, alone)
        self._check_retry(ours, plain_charges, alone)
        # A job is skipped the second time, and so is a call inside it.
        is_replayed = "call" in self._shape.calls and self._shape.calls[0] != "job"
        if is_replayed and ours.bookings and not outcome.error:
            self._check_repeat(ours, alone)
        return alone

    def _send(self, shape: Shape, number: int) -> Round:
        sent = self._run.send(shape, self._run.callers, number)
        self._listed.check_log(sent.log)
        effects.check_charges(self._listed, sent)
        effects.check_neighbours(sent)
        return sent

    def _check_parts(self, plain: Round, ours: Round, alone: Alone) -> None:
        expected = _outcome_of(plain)
        found = _outcome_of(ours)
        plain_rows = plain.rows
        if effects.is_neighbour_refused(found):
            plain_rows = {row for row in plain_rows if not row.values[0].endswith(NEIGHBOUR_NOTE)}
        parts: dict[Part, tuple[object, object]] = {
            "error": (kind_of(expected.error), kind_of(found.error)),
            # Each has the rows that the other run lacks.
            "rows": (sorted(plain_rows - ours.rows), sorted(ours.rows - plain_rows)),
        }
        if found.response != differences.json_form(self._shape, expected.response):
            parts["value"] = (expected.response, found.response)
        if not any(map(self._listed.is_stopped_by, _own_events(found))):
            parts["events"] = (_kinds_of_events(expected), _kinds_of_events(found))
        for part, (with_plain, with_ours) in parts.items():
            if with_ours != with_plain:
                complaint = f"the {part} with a plain transaction: {with_plain}; with Leasehold: {with_ours}"
                self._excuse(part, ours, alone, complaint)

    def _check_rollback(self, refused: Round) -> None:
        changes = [row for row in refused.rows ^ self._run.first_rows if not self._is_outside_work(row)]
        assert not changes, f"refused work has committed {sorted(changes)}"

    def _is_outside_work(self, row: Row) -> bool:
        if row.table == "notes":
            return bool(row.values[0].endswith(_NOTES_OUTSIDE_WORK))
        name = versioned_name(self._run.callers[0].account)
        return self._shape.option("versioned row") == "of a rival" and row.values in ((name, 0, 0), (name, -1, 1))

    def _charges_with_retry(self, first: Round, *, plain: bool) -> int:
        """Counts the gateway's charges for a client that sends its request again after an error."""
        outcomes = [_outcome_of(first)]
        if self._shape.gateway and outcomes[0].error:
            retry = (
                self._run.send(self._shape, self._run.callers, 2, plain=True) if plain else self._send(self._shape, 2)
            )
            outcomes.append(_outcome_of(retry))
        return sum(map(effects.charges_of, outcomes))

    def _check_retry(self, first: Round, plain_charges: int, alone: Alone) -> None:
        # A refusal in the middle of the work counts as a database error there, after which the twin is retried too.
        limit = 2 if alone.is_refused else plain_charges
        if self._shape.gateway != "plain":
            limit = min(limit, 1)
        charges = self._charges_with_retry(first, plain=False)
        assert charges <= limit, f"the gateway is charged {charges} times, instead of {limit}"

    def _check_repeat(self, first: Round, alone: Alone) -> None:
        repeat = self._send(programs.tidy(self._shape), 2)
        outcome = _outcome_of(repeat)
        assert repeat.bookings == first.bookings, "a repeat has booked"
        assert not effects.charges_of(outcome), "a repeat has charged"
        if outcome.error:
            assert RESULT_UNAVAILABLE in outcome.error, f"a repeat fails: {outcome.error}"
            self._excuse("repeat", first, alone, "a repeat gets no result")
            return
        response = _outcome_of(first).response
        is_same = outcome.response in (response, differences.json_form(self._shape, response))
        assert is_same, f"a repeat gets another value: {outcome.response}"

    def _excuse(self, part: Part, ours: Round, alone: Alone, complaint: str) -> None:
        log = ours.log if self._shape.strict else self._application.interpreter.log
        excuse = self._listed.excuse_for(part, log)
        assert excuse, complaint
        if not excuse.is_after_commit:
            alone.warnings.add(excuse.code)


def _outcome_of(sent: Round) -> Outcome:
    [(_, outcome)] = sent.results
    return outcome


def _own_events(outcome: Outcome) -> list[str]:
    return [event for event in outcome.events if not event.startswith((NEIGHBOUR_SUCCEEDED, NEIGHBOUR_FAILED))]


def _kinds_of_events(outcome: Outcome) -> list[str | None]:
    events = _own_events(outcome)
    return [kind_of(event.removeprefix("error ")) if event.startswith("error ") else event for event in events]
