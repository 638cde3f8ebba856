"""Runs one program with its retries, and compares what the callers were told with what has committed."""

import re
import uuid
from collections import Counter

import expectations
import programs
import redis
from databases import Database, table
from expectations import CONFLICT, PLANNED_FAILURE, REFUSAL, Expected
from frameworks import Framework
from interpreter import Interpreter, Outcome
from programs import Attempt, Caller
from shapes import Shape

_WARNS_OF_PLAIN_LOCK = re.compile(r"^WARN.*\block\b.*\bdb\b", re.DOTALL)
_WARNS_OF_OTHER_CONNECTION = re.compile(r"^WARN.*\b(pool|another connection|separate transaction)\b", re.DOTALL)
_REPORTS_COMMIT = re.compile(r"^ERROR.*commit", re.DOTALL | re.IGNORECASE)


class Run:
    """One program. `check` raises an `AssertionError` if it breaks the promise."""

    def __init__(
        self, framework: Framework, shape: Shape, interpreter: Interpreter, database: Database, store: redis.Redis
    ) -> None:
        self.framework = framework
        self.shape = shape
        self.interpreter = interpreter
        self.database = database
        self.store = store
        self.prefix = uuid.uuid4().hex[:10]
        self.callers = programs.callers_of(shape, framework, self.prefix)
        self.tenants = {caller.tenant for caller in self.callers}
        self.transcript: list[str] = []
        self._rounds = 0

    def check(self, store_url: str) -> str:
        """Returns the kind of its result."""
        self._store_url = store_url
        for tenant, account in {(caller.tenant, caller.account) for caller in self.callers}:
            self.database.sql(f"INSERT INTO {table(tenant, 'accounts')} VALUES (%s, 0)", account)
        try:
            return self._check()
        finally:
            self._delete_rows()

    def _check(self) -> str:
        expected = expectations.expected(self.shape, self.framework)
        self.transcript.append(f"expected: it {expected.value}")
        log_start = len(self.interpreter.log)
        first = self._send(self.shape, self.callers)
        for _, outcome in first:
            self._check_ending(outcome, expected, self.shape)
        if expected == Expected.REPORTED:
            is_reported = any(_REPORTS_COMMIT.search(line) for line in self.interpreter.log[log_start:])
            assert is_reported or not self._bookings(), "the work has committed and failed, and nothing says so"
            return "outside the promise"
        self._check_rows(first)
        if any(outcome.response and not outcome.error for _, outcome in first):
            if self.shape.work == "other connection" and self.framework.has("shows_other_connections"):
                self._assert_logged(_WARNS_OF_OTHER_CONNECTION)
            if expectations.reads_old_balance(self.shape, self.framework):
                self._assert_logged(_WARNS_OF_PLAIN_LOCK)
                return "outside the promise"
        self._check_balances()

        if self.shape.after == "store restored":
            self._delete_markers()
        if self.shape.after == "database restored":
            self._restore_database()
            if "job" in self.shape.calls:
                # The job's marker still says that it is done.
                return "a listed limit"
        self._retry_all()
        if self.shape.work == "other connection":
            return "outside the promise" if self.framework.has("shows_other_connections") else "a listed limit"
        return "an error" if any(outcome.error for _, outcome in first) else "success"

    def _retry_all(self) -> None:
        """Repeats every request until it succeeds. Each payment must then be booked."""
        shape = programs.tidy(self.shape)
        waiting = self.callers
        # In each round, at least one of the callers that conflict gets through.
        for _ in range(2 * len(self.callers)):
            results = self._send(shape, waiting)
            for _, outcome in results:
                self._check_ending(outcome, Expected.SUCCESS, shape)
            self._check_rows(results)
            booked = {(tenant, payment) for tenant, payment, _ in self._bookings()}
            # A job is skipped while another caller has it, and that one may have met a conflict.
            waiting = [
                attempt.caller
                for attempt, outcome in results
                if outcome.error or (attempt.caller.tenant, attempt.caller.payment) not in booked
            ]
            if not waiting:
                break
        assert not waiting, "the retries have not booked every payment"
        self._check_balances()

    def _send(self, shape: Shape, callers: list[Caller]) -> list[tuple[Attempt, Outcome]]:
        self._rounds += 1
        self._before = self._bookings()
        attempts = [
            programs.attempt_of(shape, self.framework, caller, f"{self.prefix}-r{self._rounds}-c{caller.number}")
            for caller in callers
        ]
        self.transcript.append(f"round {self._rounds}, first caller: {attempts[0].steps}")
        log_start = len(self.interpreter.log)
        request = {"store": self._store_url, "database": self.database.login, "isolation": shape.isolation}
        outcomes = self.interpreter.run(request | {"callers": [attempt.steps for attempt in attempts]})
        results = list(zip(attempts, outcomes, strict=True))
        self.transcript += [f"  {attempt.caller}: {outcome}" for attempt, outcome in results]
        self.transcript += [f"  log: {line}" for line in self.interpreter.log[log_start:]]
        self.transcript.append(f"  bookings: {sorted(self._bookings())}")
        return results

    def _check_ending(self, outcome: Outcome, expected: Expected, shape: Shape) -> None:
        if outcome.error is None:
            if outcome.response is None:
                assert "job" in shape.calls, "a call has returned nothing"
            else:
                assert expected in (Expected.SUCCESS, Expected.SUCCESS_OR_ERROR), "a request has succeeded"
            return
        if CONFLICT.search(outcome.error):
            assert expectations.may_conflict(shape, self.framework), f"a conflict without a cause: {outcome.error}"
            return
        assert expected != Expected.SUCCESS, f"a request has failed: {outcome.error}"
        pattern = {Expected.PLANNED_FAILURE: PLANNED_FAILURE, Expected.REFUSAL: REFUSAL}.get(expected)
        # A job that is skipped goes on to the steps after it.
        is_planned = shape.after == "rollback" and "job" in shape.calls and PLANNED_FAILURE.search(outcome.error)
        assert pattern is None or pattern.search(outcome.error) or is_planned, f"another error: {outcome.error}"

    def _check_rows(self, results: list[tuple[Attempt, Outcome]]) -> None:
        bookings = self._bookings()
        notes = self._notes()
        for attempt, outcome in results:
            caller = attempt.caller
            assert not {(caller.tenant, name) for name in attempt.undone_notes} & notes, "undone work has committed"
            if outcome.error:
                # Only a callback can fail after the commit.
                own = (caller.tenant, caller.payment, attempt.receipt)
                assert own not in bookings or self.shape.after == "callback", "a request that failed has booked"
                continue
            assert {(caller.tenant, name) for name in attempt.kept_notes} <= notes, "the caller's own write is lost"
            if outcome.response is not None:
                assert (caller.tenant, caller.payment, outcome.response) in bookings, "a receipt has no row"
        assert self._before <= bookings, "a booking has disappeared"
        expected_places = {(caller.tenant, caller.payment) for caller in self.callers}
        counts = Counter((tenant, payment) for tenant, payment, _ in bookings)
        assert set(counts) <= expected_places, "a booking is in another tenant's schema"
        assert not self.shape.is_idempotent or set(counts.values()) <= {1}, "a payment is booked twice"

    def _check_balances(self) -> None:
        if not self.shape.debits:
            return
        bookings = self._bookings()
        for tenant, account in {(caller.tenant, caller.account) for caller in self.callers}:
            own = {
                f"c{caller.number}" for caller in self.callers if (caller.tenant, caller.account) == (tenant, account)
            }
            debits = sum(receipt.rpartition("-")[2] in own for _, _, receipt in bookings)
            [(balance,)] = self.database.sql(
                f"SELECT balance FROM {table(tenant, 'accounts')} WHERE name = %s", account
            )
            assert balance == -debits, f"{debits} debits have left the balance {balance}"

    def _assert_logged(self, pattern: re.Pattern[str]) -> None:
        """A warning comes only once, so it may belong to an earlier program."""
        assert any(pattern.search(line) for line in self.interpreter.log), f"no log line matches {pattern.pattern}"

    def _schemas(self) -> tuple[str, ...]:
        return ("", *programs.TENANTS) if self.shape.has_tenants else ("",)

    def _bookings(self) -> set[tuple[str, str, str]]:
        """Returns the tenant, the payment and the receipt of each."""
        found = set()
        for tenant in self._schemas():
            select = f"SELECT payment, receipt FROM {table(tenant, 'bookings')} WHERE receipt LIKE %s"
            found |= {(tenant, *row) for row in self.database.sql(select, f"{self.prefix}%")}
        return found

    def _notes(self) -> set[tuple[str, str]]:
        found = set()
        for tenant in self._schemas():
            select = f"SELECT name FROM {table(tenant, 'notes')} WHERE name LIKE %s"
            found |= {(tenant, name) for (name,) in self.database.sql(select, f"{self.prefix}%")}
        return found

    def _names(self) -> set[tuple[str, str]]:
        return {(caller.tenant, name) for caller in self.callers for name in programs.lock_names(self.shape, caller)}

    def _delete_markers(self) -> None:
        self.store.delete(*(f"lh:{{lock:{name}}}:m:once" for _, name in self._names()))

    def _restore_database(self) -> None:
        """Goes back to the time before the program."""
        self._delete_bookings()
        for tenant, name in self._names():
            done = table(tenant, "leasehold_done")
            # By its whole key, because MySQL would lock the gaps of a range.
            for (slot,) in self.database.sql(f"SELECT slot FROM {done} WHERE name = %s", name):
                self.database.sql(f"DELETE FROM {done} WHERE name = %s AND slot = %s", name, slot)
        for caller in self.callers:
            self.database.sql(
                f"UPDATE {table(caller.tenant, 'accounts')} SET balance = 0 WHERE name = %s", caller.account
            )

    def _delete_bookings(self) -> None:
        for tenant, _, receipt in self._bookings():
            self.database.sql(f"DELETE FROM {table(tenant, 'bookings')} WHERE receipt = %s", receipt)

    def _delete_rows(self) -> None:
        """Keeps the tables that the oracle scans small."""
        self._delete_bookings()
        for tenant, name in self._notes():
            self.database.sql(f"DELETE FROM {table(tenant, 'notes')} WHERE name = %s", name)
