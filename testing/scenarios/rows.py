"""The form of the table's rows."""

from collections.abc import Callable
from dataclasses import dataclass

from features import Feature, Store
from front_ends import FRONT_ENDS
from scene import Scene

SECOND, MINUTE = 1000, 60_000
# A period that does not end during a test.
PERIOD = "365d"
# A TTL or a limit that a row waits out, and that a stall of a busy machine does not reach.
SHORT = 5 * SECOND

Scenario = Callable[[Scene], object]


@dataclass(frozen=True)
class Differs:
    """Front ends that give another outcome than the rest."""

    front_ends: tuple[str, ...]
    outcome: object
    reason: str


ALWAYS_TRIES = "A direct call that finds the lock free always tries, because it may be the retry of a task queue."
REPEATS_ITS_ACQUIRE = "A server cannot call the work again, so a client retries by repeating its acquire."


@dataclass(frozen=True)
class Row:
    scenario: Scenario
    outcome: object
    differences: tuple[Differs, ...]
    needs: Feature | None
    front_ends: tuple[str, ...]

    @property
    def is_job(self) -> bool:
        """Whether it runs on every store. Such a row has no relay, which cannot stand in for a file or a cluster."""
        return self.scenario.__module__ == "table_jobs"

    def applies_to(self, store: Store) -> bool:
        return self.needs is None or store.has(self.needs)

    def expected(self, front_end: str) -> object:
        return next((each.outcome for each in self.differences if front_end in each.front_ends), self.outcome)


class Table:
    def __init__(self) -> None:
        self.rows: dict[str, Row] = {}

    def row(
        self, outcome: object, *differences: Differs, needs: Feature | None = None, only: tuple[str, ...] = FRONT_ENDS
    ) -> Callable[[Scenario], None]:
        """Returns a decorator that adds a scenario under its function's name, for stores with what it `needs`.

        `only` names the front ends that have the feature.
        """

        def add(scenario: Scenario) -> None:
            self.rows[scenario.__name__] = Row(scenario, outcome, differences, needs, only)

        return add


TABLE = Table()
row = TABLE.row
