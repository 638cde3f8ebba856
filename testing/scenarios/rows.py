"""The form of the table's rows."""

from collections.abc import Callable
from dataclasses import dataclass

from scene import FEATURES, Feature, Scene

SECOND, MINUTE = 1000, 60_000
# A period that does not end during a test.
PERIOD = "365d"

Scenario = Callable[[Scene], object]


@dataclass(frozen=True)
class Differs:
    """Front ends that give another outcome than the rest."""

    front_ends: tuple[str, ...]
    outcome: object
    reason: str


@dataclass(frozen=True)
class Row:
    scenario: Scenario
    outcome: object
    differences: tuple[Differs, ...]

    def expected(self, front_end: str) -> object:
        return next((each.outcome for each in self.differences if front_end in each.front_ends), self.outcome)


class Table:
    def __init__(self) -> None:
        self.rows: dict[str, Row] = {}
        self.names: set[str] = set()

    def row(self, outcome: object, *differences: Differs, needs: Feature | None = None) -> Callable[[Scenario], None]:
        """Returns a decorator that adds a scenario under its function's name, if the store has what it `needs`."""

        def add(scenario: Scenario) -> None:
            self.names.add(scenario.__name__)
            if needs is None or needs in FEATURES:
                self.rows[scenario.__name__] = Row(scenario, outcome, differences)

        return add


TABLE = Table()
row = TABLE.row
