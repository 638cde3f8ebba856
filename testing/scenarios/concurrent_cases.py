"""Runs the cases of one parametrized test at the same time, because they mostly wait."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar

import pytest

_T = TypeVar("_T")


def selected_cases(request: pytest.FixtureRequest) -> dict[str, dict[str, Any]]:
    """Returns the parameters of each selected test that uses this fixture, by test name."""
    tests = [test for test in request.session.items if isinstance(test, pytest.Function)]
    return {test.name: test.callspec.params for test in tests if request.fixturename in test.fixturenames}


def start_cases(
    request: pytest.FixtureRequest, run: Callable[..., _T], threads: int
) -> Iterator[dict[str, Future[_T]]]:
    """Calls `run` with the parameters of each selected case. Yields the results by test name."""
    with ThreadPoolExecutor(threads) as pool:
        yield {name: pool.submit(run, **parameters) for name, parameters in selected_cases(request).items()}
        pool.shutdown(cancel_futures=True)
