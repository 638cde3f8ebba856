"""The fixtures that pytest loads when this package is installed."""

import pytest

from leasehold.testing import Sim


@pytest.fixture
def leasehold_sim() -> Sim:
    """A new simulated store with a clock that the test controls."""
    return Sim()
