"""The stores that are running, and what each of them can do."""

from dataclasses import dataclass
from typing import Literal

from stores import urls_by_name

Feature = Literal["queue", "modes", "redis"]
"""A wait queue, shared locks and permits, or a single server with Redis's own commands and options."""

_USUAL: frozenset[Feature] = frozenset({"queue", "modes"})
_FEATURES: dict[str, frozenset[Feature]] = {
    "redis": _USUAL | {"redis"},
    # Majorities can neither order waiters nor count permits.
    "redlock": frozenset(),
    # A Lease object has one holder and no waiters.
    "kubernetes": frozenset(),
}


@dataclass(frozen=True)
class Store:
    name: str
    url: str

    @property
    def patient_url(self) -> str:
        """The URL with a request timeout that a busy machine does not exceed."""
        if self.name == "sqlite" or "timeout=" in self.url:
            return self.url
        return f"{self.url}{'&' if '?' in self.url else '?'}timeout=10s"

    def has(self, feature: Feature) -> bool:
        return feature in _FEATURES.get(self.name, _USUAL)


STORES = {name: Store(name, url) for name, url in urls_by_name().items()}
