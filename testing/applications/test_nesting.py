"""Every row of the nesting table has its result in every language."""

import contextlib
import copy
import re
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest
from commands import command_of
from databases import Database
from frameworks import FRAMEWORKS, Framework
from interpreter import Interpreter, Outcome
from nesting import ROWS
from nesting_steps import BUSY, SHORT, Row, Step, call, probe, walk, with_db
from stores import urls_by_name

import leasehold

NAMES = ("django", "sqlalchemy", "sqlalchemy-asyncio", "dbapi", "spring-jdbc", "jdbc", "pg", "rust")
HANG_SECONDS = 30
RELEASE_SECONDS = 5
RIVAL_SECONDS = 4 * SHORT / 1000
"""How long the rival holds its lock if the program must outwait it. That is well over two short TTLs."""
PATIENT_RIVAL_SECONDS = 15
"""How long the rival holds its lock if the program must give up."""
ERRORS = {
    "LH0011": "busy",
    "LH0012": "timed out",
    "LH0031": "lost",
    "LH0062": "refused",
    "LH0542": "needs db",
    "LH0571": "needs tx",
    "planned failure": "failed",
    "UnexpectedRollbackException": "rolled back",
    "IllegalStateException": "illegal",
}


class Application:
    """One framework's interpreter, on PostgreSQL."""

    def __init__(self, framework: Framework, interpreter: Interpreter, database: Database) -> None:
        self.framework = framework
        self._interpreter = interpreter
        store = urls_by_name()["redis"]
        self._request = {"store": store, "database": database.login, "isolation": "read committed"}
        self._rival = leasehold.connect(store)

    def warm_up(self) -> None:
        """Starts the process, so that a rival's time does not pass meanwhile."""
        steps = with_prefix([call(with_db("a"), probe("a"))], uuid.uuid4().hex)
        [outcome] = self._interpreter.run(self._request | {"callers": [steps]})
        assert outcome.error is None, outcome.error

    def run(self, row: Row) -> str:
        """Returns the row's result, in the words of the table."""
        prefix = uuid.uuid4().hex
        steps = with_prefix(row.steps, prefix)
        must_outwait = row.result_in(self.framework) == "got"
        with self._rival_of(steps, prefix + BUSY, RIVAL_SECONDS if must_outwait else PATIENT_RIVAL_SECONDS):
            [outcome] = self._interpreter.run(self._request | {"callers": [steps]}, HANG_SECONDS)
        events = events_of(outcome)
        if any(step.get("ttl") == SHORT for step in walk(steps)):
            # On a loaded machine, such a lease may expire once the program has got it.
            events = [event for event in events if event != "lost"]
        if leftovers := self._leftovers(prefix):
            events.append(f"left {' '.join(name.removeprefix(prefix) for name in leftovers)}")
        return ", ".join(events)

    def _leftovers(self, prefix: str) -> Sequence[str]:
        """Returns the locks that the program has not released. A waiter may leave its queue in the background."""
        deadline = time.monotonic() + RELEASE_SECONDS
        while (names := self._rival.list(prefix)) and time.monotonic() < deadline:
            time.sleep(0.01)
        return names

    @contextlib.contextmanager
    def _rival_of(self, steps: list[Step], name: str, seconds: float) -> Iterator[None]:
        """Holds the lock `name`, if the program asks for it, until the program has ended or `seconds` have passed."""
        kinds = [step["kind"] for step in walk(steps) if name in step.get("names", [])]
        if not kinds:
            yield
            return
        lock = self._rival.semaphore(name, 1) if "semaphore" in kinds else self._rival.lock(name)
        lease = lock.acquire()
        has_ended = threading.Event()

        def release() -> None:
            has_ended.wait(seconds)
            lease.release()

        with ThreadPoolExecutor(1) as thread:
            thread.submit(release)
            try:
                yield
            finally:
                has_ended.set()


def with_prefix(steps: list[Step], prefix: str) -> list[Step]:
    """Gives a program its own locks and keys."""
    steps = copy.deepcopy(steps)
    for step in walk(steps):
        if step["do"] in ("call", "job", "plain_call", "plain_job", "lock", "probe"):
            step["name"] = prefix + step["name"]
        if step["do"] == "take":
            step["names"] = [prefix + name for name in step["names"]]
    return steps


def events_of(outcome: Outcome) -> list[str]:
    events = outcome.events + ([f"error {outcome.error}"] if outcome.error else [])
    return [word_for(event) if event.startswith("error ") else event for event in events]


def word_for(error: str) -> str:
    """An error comes before its causes, so the first match decides."""
    found = re.search("|".join(ERRORS), error)
    return ERRORS[found[0]] if found else error


@pytest.fixture(scope="module")
def applications(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Application]]:
    directory = tmp_path_factory.mktemp("nesting")
    with contextlib.ExitStack() as cleanup:
        database = cleanup.enter_context(contextlib.closing(Database("postgres", directory)))
        database.create_tables()
        started = []
        for framework in FRAMEWORKS:
            if framework.name in NAMES:
                interpreter = Interpreter(command_of(framework), directory / framework.name)
                cleanup.callback(interpreter.stop)
                started.append(Application(framework, interpreter, database))
        with ThreadPoolExecutor(len(started)) as threads:
            list(threads.map(Application.warm_up, started))
        yield started


# One process runs all rows, because each would start its own interpreters.
@pytest.mark.xdist_group("nesting")
@pytest.mark.parametrize("row", ROWS, ids=lambda row: re.sub(r"\W+", "_", row.name))
def test_nesting(row: Row, applications: list[Application]) -> None:
    able = [application for application in applications if row.runs_in(application.framework)]
    # The programs mostly wait, so all frameworks run at once.
    with ThreadPoolExecutor(len(able)) as threads:
        results = {each.framework.name: threads.submit(each.run, row) for each in able}
    expected = {each.framework.name: row.result_in(each.framework) for each in able}
    assert {name: result.result() for name, result in results.items()} == expected
