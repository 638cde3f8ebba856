"""The oracle for several callers: it retries their requests, and compares what they were told with what committed."""

import re
from collections import Counter
from dataclasses import replace

import differences
import expectations
import programs
from expectations import CONFLICT, PLANNED_FAILURE, REFUSAL, Expected
from interpreter import Outcome, kind_of
from programs import Caller
from runs import INVOICES, Application, Round, Run, new_run
from shapes import Shape
from twin import Alone, check_warnings

_WARNS_OF_OTHER_CONNECTION = re.compile(r"^WARN.*\b(pool|another connection|separate transaction)\b", re.DOTALL)
_REPORTS_COMMIT = re.compile(r"^ERROR.*commit", re.DOTALL | re.IGNORECASE)


def check(application: Application, shape: Shape, alone: Alone) -> str:
    """Returns the kind of the program's result. Raises an `AssertionError` if the program breaks the promise."""
    if any(habit.only_alone for habit in shape.habits):
        return "one caller only"
    with new_run(application, shape) as run:
        return _Callers(application, shape, run, alone).check()


class _Callers:
    def __init__(self, application: Application, shape: Shape, run: Run, alone: Alone) -> None:
        self._application = application
        self._framework = application.framework
        self._shape = shape
        self._run = run
        self._alone = alone
        self._listed = differences.listed(shape, self._framework)
        self._rounds = 0
        self._bookings: set[tuple[str, str, str]] = set()

    def check(self) -> str:
        shape = self._shape
        expected = expectations.expected(shape, self._framework)
        self._application.transcript.append(f"expected: it {expected.value}")
        first = self._send(shape, self._run.callers, expected)
        if expected == Expected.REPORTED:
            is_reported = any(_REPORTS_COMMIT.search(line) for line in first.log)
            assert is_reported or not first.bookings, "the work has committed and failed, and nothing says so"
            return "outside the promise"
        self._check_rows(first)
        has_paid = any(outcome.receipt and not outcome.error for _, outcome in first.results)
        if has_paid and shape.work == "other connection" and self._framework.has("shows_other_connections"):
            # A warning comes only once, so it may belong to an earlier program.
            log = self._application.interpreter.log
            assert any(map(_WARNS_OF_OTHER_CONNECTION.search, log)), "nothing warns of the other connection"
        if not self._check_balances(shape, first):
            return "outside the promise"
        if self._alone.repeat_error:
            return "a listed difference"

        if shape.after == "store restored":
            self._run.restore_store()
        if shape.after == "database restored":
            self._run.restore_database()
            self._bookings = set()
            if "job" in shape.calls:
                # The job's marker still says that it is done.
                return "a listed limit"
        if not self._retry_all():
            return "outside the promise"
        if shape.work == "other connection":
            return "outside the promise" if self._framework.has("shows_other_connections") else "a listed limit"
        return "an error" if any(outcome.error for _, outcome in first.results) else "success"

    def _retry_all(self) -> bool:
        """Repeats every request until it succeeds. Each payment must then be booked, also after an error of `strict`.

        Returns whether the balances are right.
        """
        shape = replace(programs.tidy(self._shape), strict=False)
        if self._alone.error:
            # A habit may be the reason.
            shape = replace(shape, habits=())
        waiting = self._run.callers
        # In each round, at least one of the callers that conflict gets through.
        for _ in range(2 * len(waiting)):
            sent = self._send(shape, waiting, Expected.SUCCESS)
            self._check_rows(sent)
            booked = {(tenant, payment) for tenant, payment, _ in sent.bookings}
            # A job is skipped while another caller has it, and that one may have met a conflict.
            waiting = [
                attempt.caller
                for attempt, outcome in sent.results
                if outcome.error or (attempt.caller.tenant, attempt.caller.payment) not in booked
            ]
            if not waiting:
                return self._check_balances(shape, sent)
        raise AssertionError("the retries have not booked every payment")

    def _send(self, shape: Shape, callers: list[Caller], expected: Expected) -> Round:
        self._rounds += 1
        sent = self._run.send(shape, callers, self._rounds)
        for _, outcome in sent.results:
            self._check_ending(outcome, expected, shape)
        check_warnings(shape, differences.listed(shape, self._framework), sent)
        return sent

    def _check_ending(self, outcome: Outcome, expected: Expected, shape: Shape) -> None:
        if outcome.error is None:
            if outcome.response is None:
                assert "job" in shape.calls, "a call has returned nothing"
            else:
                assert expected in (Expected.SUCCESS, Expected.SUCCESS_OR_ERROR), "a request has succeeded"
            return
        if any(habit.conflict and re.search(habit.conflict, outcome.error) for habit in shape.habits):
            return
        # The conflict of an unawaited query is an event. The work then fails, because it cannot commit.
        causes = [outcome.error, *outcome.events] if "aborted the transaction" in outcome.error else [outcome.error]
        if conflict := next(filter(CONFLICT.search, causes), None):
            has_cause = expectations.may_conflict(shape, self._framework, conflict)
            assert has_cause, f"a conflict without a cause: {outcome.error}"
            return
        if shape.strict and differences.mistakes_in([outcome.error]):
            assert differences.refusal_in(outcome.error, self._listed), f"strict refuses it: {outcome.error}"
            return
        if shape.habits and kind_of(outcome.error) in map(kind_of, (self._alone.error, self._alone.repeat_error)):
            # The table does not know the habits. The comparison with the twin has already judged this error.
            return
        assert expected != Expected.SUCCESS, f"a request has failed: {outcome.error}"
        pattern = {Expected.PLANNED_FAILURE: PLANNED_FAILURE, Expected.REFUSAL: REFUSAL}.get(expected)
        # A job that is skipped goes on to the steps after it.
        is_planned = shape.after == "rollback" and "job" in shape.calls and PLANNED_FAILURE.search(outcome.error)
        assert pattern is None or pattern.search(outcome.error) or is_planned, f"another error: {outcome.error}"

    def _check_rows(self, sent: Round) -> None:
        bookings = sent.bookings
        notes = {(row.tenant, row.values[0]) for row in sent.rows if row.table == "notes"}
        # A callback or a habit can fail after the commit.
        may_fail_late = self._shape.after == "callback" or (self._shape.habits and self._alone.fails_late)
        for attempt, outcome in sent.results:
            caller = attempt.caller
            assert not {(caller.tenant, name) for name in attempt.undone_notes} & notes, "undone work has committed"
            if outcome.error:
                if (caller.tenant, caller.payment, attempt.receipt) in bookings:
                    assert not differences.mistakes_in([outcome.error]), "strict has raised, and the work has committed"
                    assert may_fail_late, "a request that failed has booked"
                continue
            assert {(caller.tenant, name) for name in attempt.kept_notes} <= notes, "the caller's own write is lost"
            if outcome.receipt is not None:
                assert (caller.tenant, caller.payment, outcome.receipt) in bookings, "a receipt has no row"
        assert self._bookings <= bookings, "a booking has disappeared"
        self._bookings = bookings
        expected_places = {(caller.tenant, caller.payment) for caller in self._run.callers}
        counts = Counter((tenant, payment) for tenant, payment, _ in bookings)
        assert set(counts) <= expected_places, "a booking is in another tenant's schema"
        assert not self._shape.is_idempotent or set(counts.values()) <= {1}, "a payment is booked twice"

    def _check_balances(self, shape: Shape, sent: Round) -> bool:
        """Returns `False` if an update is lost, and a warning has said that it could be."""
        lost = self._lost_updates(sent) if shape.debits else []
        if not lost:
            return True
        log = [] if shape.strict else self._application.interpreter.log
        assert differences.excuse_for("lost update", self._listed, log), "; ".join(lost)
        # A warning comes only once, so it may belong to an earlier program. Under `strict`, nothing excuses a loss.
        with new_run(self._application, shape) as run:
            strict = replace(self._shape, strict=True)
            again = _Callers(self._application, strict, run, self._alone)
            again._check_balances(strict, run.send(strict, run.callers, 1))
        return False

    def _lost_updates(self, sent: Round) -> list[str]:
        """Each debit takes one from the account's balance, or from one of its invoices."""
        totals: Counter[tuple[str, str]] = Counter()
        for row in sent.rows:
            if row.table == "accounts":
                totals[row.tenant, row.values[0]] += row.values[1] - sum(cents for cents, _ in INVOICES)
            if row.table == "invoices":
                totals[row.tenant, row.values[1]] += row.values[2]
        accounts = {f"c{caller.number}": (caller.tenant, caller.account) for caller in self._run.callers}
        debits = Counter(accounts[receipt.rpartition("-")[2]] for _, _, receipt in sent.bookings)
        return [
            f"{debits[account]} debits have left the balance {total}"
            for account, total in totals.items()
            if total != -debits[account]
        ]
