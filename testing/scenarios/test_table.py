"""Runs every row of the table through every front end."""

import contextlib
import importlib
import re
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

import pytest
from concurrent_cases import start_cases
from front_ends import FRONT_ENDS
from programs import library_drivers
from rows import TABLE
from scene import Scene

for module in ("table", "table_jobs", "table_keys"):
    importlib.import_module(module)

THREADS = 16
Results = dict[str, Future[tuple[object, str]]]


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Results]:
    root = tmp_path_factory.mktemp("table")
    drivers = library_drivers(root)

    def run(row: str, front_end: str) -> tuple[object, str]:
        directory = root / f"{list(TABLE.rows).index(row)}-{front_end}"
        directory.mkdir()
        with contextlib.ExitStack() as cleanup:
            scene = Scene(front_end, drivers, directory, cleanup)
            return TABLE.rows[row].scenario(scene), scene.messages()

    yield from start_cases(request, run, THREADS)


@pytest.mark.parametrize("front_end", FRONT_ENDS)
@pytest.mark.parametrize("row", TABLE.rows)
def test_row(row: str, front_end: str, results: Results, request: pytest.FixtureRequest) -> None:
    outcome, messages = results[request.node.name].result()
    print(messages)
    assert outcome == TABLE.rows[row].expected(front_end)


def test_every_key_of_a_lock_rule_has_a_row() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/config.md").read_text()
    [listed] = re.findall(r"^  \[run\] and \[\[lock\]\](.*?)^  \[stores", page, re.DOTALL | re.MULTILINE)
    keys = re.findall(r"\w+", listed.replace("[[lock]] only", ""))
    assert {f"key_{key}" for key in keys} == {name for name in TABLE.names if name.startswith("key_")}
