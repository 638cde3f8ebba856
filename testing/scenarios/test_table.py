"""Runs the rows of the table through the front ends, on the stores that are running."""

import contextlib
import importlib
import itertools
import os
import re
import zlib
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

import pytest
from concurrent_cases import selected_cases, start_cases
from features import STORES
from programs import library_drivers
from rows import TABLE
from scene import Scene

for module in (
    "table_schedules",
    "table_lifecycle",
    "table",
    "table_lock_choices",
    "table_jobs",
    "table_standby",
    "table_begin",
    "table_keys",
    "table_presets",
):
    importlib.import_module(module)

ADAPTERS = ("kubernetes", "mongodb")
Results = dict[str, Future[tuple[object, str]]]


def runs_job_row(name: str, front_end: str, store: str) -> bool:
    """Returns whether this tier runs a row of jobs on a store other than Redis."""
    if "LEASEHOLD_TEST_FULL" in os.environ:
        return front_end in ("cli", "python")
    # Each server gets its own third of the rows. The CLI also has its core checks on every store.
    is_sampled = store == "sqlite" or zlib.crc32(f"{name} {store}".encode()) % 3 == 0
    return front_end == "python" and is_sampled


def cases() -> Iterator[object]:
    for name, row in TABLE.rows.items():
        for front_end, store in itertools.product(row.front_ends, STORES.values()):
            if not row.applies_to(store):
                continue
            if store.name == "redis" or (row.is_job and runs_job_row(name, front_end, store.name)):
                yield pytest.param(name, front_end, store.name)
            elif store.name in ADAPTERS:
                yield pytest.param(name, front_end, store.name, marks=pytest.mark.adapters)


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Results]:
    root = tmp_path_factory.mktemp("table")
    with_java = any(case["front_end"] == "java" for case in selected_cases(request).values())
    drivers = library_drivers(root, with_java=with_java)

    def run(row: str, front_end: str, store: str) -> tuple[object, str]:
        directory = root / f"{list(TABLE.rows).index(row)}-{front_end}-{store}"
        directory.mkdir()
        with contextlib.ExitStack() as cleanup:
            scene = Scene(STORES[store], front_end, drivers, directory, cleanup, is_relayed=not TABLE.rows[row].is_job)
            return TABLE.rows[row].scenario(scene), scene.messages()

    yield from start_cases(request, run)


@pytest.mark.parametrize(("row", "front_end", "store"), list(cases()))
def test_row(row: str, front_end: str, store: str, results: Results, request: pytest.FixtureRequest) -> None:
    outcome, messages = results[request.node.name].result()
    print(messages)
    assert outcome == TABLE.rows[row].expected(front_end)


def test_every_key_of_a_lock_rule_has_a_row() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/config.md").read_text()
    [listed] = re.findall(r"^## Lock keys$(.*?)^## ", page, re.DOTALL | re.MULTILINE)
    keys = re.findall(r"^- `(\w+)` \(", listed, re.MULTILINE)
    assert {f"key_{key}" for key in keys} == {name for name in TABLE.rows if name.startswith("key_")}
