"""The oracle for several callers: it retries their requests, and compares what they were told with what committed."""

import re
from collections import Counter
from dataclasses import replace

import differences
import effects
import expectations
import programs
from axes import java
from axes.common import versioned_name
from differences import OTHER_TENANT, RESULT_UNAVAILABLE, Listed
from expectations import CONFLICT, PLANNED_FAILURE, Expected
from interpreter import Outcome, kind_of
from programs import Caller
from runs import INVOICES, Application, Round, Run, new_run
from shapes import Shape
from twin import Alone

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
        self._charges: Counter[tuple[str, str]] = Counter()
        self._versioned_receipts: set[str] = set()
        """The requests whose work changes the versioned row."""

    def check(self) -> str:
        shape = self._shape
        expected = expectations.expected(shape, self._framework)
        self._application.transcript.append(f"expected: it {expected.value}")
        first = self._send(shape, self._run.callers, expected)
        if expected == Expected.REPORTED:
            is_reported = any(_REPORTS_COMMIT.search(line) for line in first.log)
            assert is_reported or not first.bookings, "the work has committed and failed, and nothing says so"
            return "a warning" if first.bookings else "an error"
        self._check_rows(first)
        self._check_skips(first)
        if not self._check_balances(first):
            return "a warning"

        if shape.after == "store restored":
            self._run.restore_store()
        if shape.after == "database restored":
            self._run.restore_database()
            self._bookings = set()
        errors = [outcome.error for _, outcome in first.results if outcome.error]
        # Only an edit helps against a refusal, except for that of another tenant's key.
        needs_edit = any(self._listed.refusal_in(error) and OTHER_TENANT not in error for error in errors)
        if not self._retry_all(needs_edit=needs_edit) or self._alone.warnings:
            return "a warning"
        if refusal := next(filter(None, map(self._listed.refusal_in, errors)), None):
            return f"refused: {refusal.code}"
        return "an error" if errors else "success"

    def _retry_all(self, *, needs_edit: bool) -> bool:
        """Repeats every request until it has its answer. Returns whether the balances are right."""
        shape = programs.tidy(self._shape)
        if needs_edit or self._alone.is_refused or shape.marks_before_commit:
            shape = programs.corrected(shape)
        elif self._alone.error:
            # A habit may be the reason.
            shape = replace(shape, habits=())
        waiting = self._run.callers
        # In each round, at least one of the callers that conflict gets through.
        for _ in range(2 * len(waiting)):
            sent = self._send(shape, waiting, Expected.SUCCESS)
            self._check_rows(sent)
            self._check_skips(sent)
            waiting = [
                attempt.caller for attempt, outcome in sent.results if not _is_final(attempt.caller, outcome, sent)
            ]
            if not waiting:
                return self._check_balances(sent)
        raise AssertionError("the retries have not booked every payment")

    def _send(self, shape: Shape, callers: list[Caller], expected: Expected) -> Round:
        self._rounds += 1
        sent = self._run.send(shape, callers, self._rounds)
        listed = differences.listed(shape, self._framework)
        for attempt, outcome in sent.results:
            self._check_ending(outcome, expected, listed)
            self._charges[attempt.caller.tenant, attempt.caller.payment] += effects.charges_of(outcome)
            if shape.option("versioned row") and not java.loses_version(self._shape, self._framework.name):
                self._versioned_receipts.add(attempt.receipt)
        listed.check_log(sent.log)
        effects.check_charges(listed, sent)
        effects.check_neighbours(sent)
        if shape.gateway not in (None, "plain"):
            assert max(self._charges.values()) <= 1, "a key has not prevented a second charge"
            assert all(self._charges[tenant, payment] for tenant, payment, _ in sent.bookings), "a charge is missing"
        return sent

    def _check_ending(self, outcome: Outcome, expected: Expected, listed: Listed) -> None:
        shape = listed.shape
        if outcome.error is None:
            if outcome.response is None:
                assert "job" in shape.calls, "a call has returned nothing"
            else:
                assert expected in (Expected.SUCCESS, Expected.SUCCESS_OR_ERROR), "a request has succeeded"
            return
        if listed.refusal_in(outcome.error):
            return
        if RESULT_UNAVAILABLE in outcome.error:
            assert any("repeat" in each.excuses for each in self._listed.warnings), "a repeat gets no result"
            return
        if any(habit.conflict and re.search(habit.conflict, outcome.error) for habit in shape.habits):
            return
        if expectations.is_own_deadlock(shape, outcome.error):
            return
        # The conflict of an unawaited query is an event. The work then fails, because it cannot commit.
        causes = [outcome.error, *outcome.events] if "aborted the transaction" in outcome.error else [outcome.error]
        if conflict := next(filter(CONFLICT.search, causes), None):
            has_cause = expectations.may_conflict(replace(shape, after=self._shape.after), self._framework, conflict)
            assert has_cause, f"a conflict without a cause: {outcome.error}"
            return
        if shape.habits and not self._alone.is_refused and kind_of(outcome.error) == kind_of(self._alone.error):
            # The table does not know the habits. The comparison with the twin has already judged this error.
            return
        assert expected != Expected.SUCCESS, f"a request has failed: {outcome.error}"
        # A job that is skipped goes on to the steps after it.
        may_be_planned = expected == Expected.PLANNED_FAILURE or (shape.after == "rollback" and "job" in shape.calls)
        is_planned = may_be_planned and PLANNED_FAILURE.search(outcome.error)
        may_be_any = expected not in (Expected.PLANNED_FAILURE, Expected.REFUSAL)
        assert is_planned or may_be_any, f"another error: {outcome.error}"

    def _check_skips(self, sent: Round) -> None:
        """A job is skipped only for its own tenant's run, which has booked, or has failed with an error."""
        places = {(tenant, payment) for tenant, payment, _ in sent.bookings}
        places |= {
            (attempt.caller.tenant, attempt.caller.payment) for attempt, outcome in sent.results if outcome.error
        }
        for attempt, _ in sent.results:
            assert (attempt.caller.tenant, attempt.caller.payment) in places, "a job is skipped in silence"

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
                    assert not self._listed.is_stopped_by(outcome.error), "refused work has committed"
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

    def _check_balances(self, sent: Round) -> bool:
        """Returns `False` if an update is lost, and a warning has said that it could be."""
        shape = self._shape
        self._check_versions(sent)
        lost = self._lost_updates(sent) if shape.debits else []
        if not lost:
            return True
        log = [] if shape.strict else self._application.interpreter.log
        assert self._listed.excuse_for("lost update", log), "; ".join(lost)
        # A warning comes only once, so it may belong to an earlier program. Under `strict`, nothing excuses a loss.
        with new_run(self._application, shape) as run:
            strict = replace(self._shape, strict=True)
            again = _Callers(self._application, strict, run, self._alone)
            again._check_balances(run.send(strict, run.callers, 1))
        return False

    def _check_versions(self, sent: Round) -> None:
        """Each booking has taken one from its versioned row."""
        receipts = [receipt for _, _, receipt in sent.bookings if receipt in self._versioned_receipts]
        changes = Counter(versioned_name(self._caller_of(receipt).account) for receipt in receipts)
        balances = {row.values[0]: row.values[1] for row in sent.rows if row.table == "accounts"}
        for name, count in changes.items():
            assert balances[name] == -count, f"{count} checks of a version have left the balance {balances[name]}"

    def _lost_updates(self, sent: Round) -> list[str]:
        """Each debit takes one from the account's balance, or from one of its invoices."""
        totals: Counter[tuple[str, str]] = Counter()
        for row in sent.rows:
            if row.table == "accounts" and not row.values[0].endswith(versioned_name("")):
                totals[row.tenant, row.values[0]] += row.values[1] - sum(cents for cents, _ in INVOICES)
            if row.table == "invoices":
                totals[row.tenant, row.values[1]] += row.values[2]
        payers = [self._caller_of(receipt) for _, _, receipt in sent.bookings]
        debits = Counter((caller.tenant, caller.account) for caller in payers)
        return [
            f"{debits[account]} debits have left the balance {total}"
            for account, total in totals.items()
            if total != -debits[account]
        ]

    def _caller_of(self, receipt: str) -> Caller:
        return self._run.callers[int(receipt.rpartition("-c")[2])]


def _is_final(caller: Caller, outcome: Outcome, sent: Round) -> bool:
    """Returns whether a client would stop repeating its request, and is right to."""
    tenants = {tenant for tenant, payment, _ in sent.bookings if payment == caller.payment}
    if outcome.error and OTHER_TENANT in outcome.error:
        return bool(tenants - {caller.tenant})
    # A job is skipped while another caller has it, and that one may have met a conflict.
    return caller.tenant in tenants and (not outcome.error or RESULT_UNAVAILABLE in outcome.error)
