"""Every generated program ends as the table of expectations says."""

import contextlib
import os
import time
from collections import Counter
from pathlib import Path

import pytest
import redis
import shapes
from commands import command_of
from databases import Database
from frameworks import FRAMEWORKS, Framework
from interpreter import Interpreter
from oracle import Run
from stores import urls_by_name

PER_LANGUAGE = 2000
"""The programs of each language in the full tier."""
MAX_FAILURES = int(os.environ.get("LEASEHOLD_TEST_MAX_FAILURES", "5"))


def seeds_of(framework: Framework) -> range:
    """`LEASEHOLD_SEED` selects one seed, as in `17`, or several, as in `100-199`."""
    if selected := os.environ.get("LEASEHOLD_SEED"):
        first, _, last = selected.partition("-")
        return range(int(first), int(last or first) + 1)
    if "LEASEHOLD_TEST_FULL" not in os.environ:
        return range(framework.sample)
    siblings = sum(other.language == framework.language for other in FRAMEWORKS)
    return range(-(-PER_LANGUAGE // siblings))


@pytest.mark.parametrize("framework", FRAMEWORKS, ids=lambda framework: framework.name)
def test_programs(framework: Framework, tmp_path: Path) -> None:
    store_url = urls_by_name()["redis"]
    results: Counter[str] = Counter()
    failures = []
    started = time.monotonic()
    with contextlib.ExitStack() as cleanup:
        store = cleanup.enter_context(redis.Redis.from_url(store_url.partition("?")[0]))
        databases = {name: Database(name, tmp_path) for name in framework.databases}
        for database in databases.values():
            cleanup.callback(database.close)
            database.create_tables()
        interpreter = Interpreter(command_of(framework), tmp_path / "stderr")
        cleanup.callback(interpreter.stop)
        for seed in seeds_of(framework):
            shape = shapes.draw(framework, seed)
            run = Run(framework, shape, interpreter, databases[shape.database], store)
            try:
                results[run.check(store_url)] += 1
            except AssertionError as error:
                replay = f"LEASEHOLD_SEED={seed} cargo xtask test applications --filter {framework.name}"
                failures.append("\n".join([f"seed {seed}: {error}", str(shape), *run.transcript, replay]))
            if len(failures) >= MAX_FAILURES:
                break
    print(f"{framework.name}: {results.total()} programs in {time.monotonic() - started:.0f} s: {dict(results)}")
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)
