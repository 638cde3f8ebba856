"""Every generated program agrees with its plain twin, and keeps the promise for several callers."""

import contextlib
import fcntl
import os
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import axes
import oracle
import pytest
import redis
import shapes
import twin
from commands import command_of
from databases import Database
from frameworks import FRAMEWORKS, Framework
from interpreter import Interpreter
from runs import Application
from shapes import Shape
from stores import urls_by_name

PER_LANGUAGE = 2000
"""The programs of each language in the full tier."""
MIN_DRAWN = 2
"""The default tier runs the fixed programs of each framework, and at least this many random ones."""
MIN_PROGRAMS = 16
"""A framework with few fixed programs gets more random ones, up to this total."""
MAX_FAILURES = int(os.environ.get("LEASEHOLD_TEST_MAX_FAILURES", "5"))


def seeds_of(framework: Framework) -> range:
    """`LEASEHOLD_SEED` selects one seed, as in `17`, or several, as in `100-199`."""
    if selected := os.environ.get("LEASEHOLD_SEED"):
        first, _, last = selected.partition("-")
        return range(int(first), int(last or first) + 1)
    if "LEASEHOLD_TEST_FULL" not in os.environ:
        fixed = shapes.fixed_shapes(framework, axes.BY_LANGUAGE[framework.language].SAMPLES)
        return range(max(len(fixed) + MIN_DRAWN, MIN_PROGRAMS))
    siblings = sum(other.language == framework.language for other in FRAMEWORKS)
    return range(-(-PER_LANGUAGE // siblings))


def shape_of(framework: Framework, seed: int) -> Shape:
    language = axes.BY_LANGUAGE[framework.language]
    return shapes.draw(framework, seed, language.HABITS, language.SAMPLES)


@contextlib.contextmanager
def turn_on_server(shape: Shape, directory: Path) -> Iterator[None]:
    """A serializable program has its server to itself, because it could conflict with that of another process."""
    with (directory / f"{shape.database}.lock").open("w") as file:
        if shape.database != "sqlite":
            fcntl.flock(file, fcntl.LOCK_EX if shape.isolation == "serializable" else fcntl.LOCK_SH)
        yield


@pytest.mark.parametrize("framework", FRAMEWORKS, ids=lambda framework: f"{framework.name}-{framework.language}")
def test_programs(framework: Framework, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    # All processes of pytest-xdist share this directory.
    shared_directory = tmp_path_factory.getbasetemp().parent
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
            shape = shape_of(framework, seed)
            application = Application(framework, interpreter, databases[shape.database], store, store_url)
            try:
                with turn_on_server(shape, shared_directory):
                    alone = twin.check(application, shape)
                    results[oracle.check(application, replace(shape, strict=False), alone)] += 1
            except AssertionError as error:
                replay = f"LEASEHOLD_SEED={seed} cargo xtask test applications --filter {framework.name}"
                failures.append("\n".join([f"seed {seed}: {error}", str(shape), *application.transcript, replay]))
            if len(failures) >= MAX_FAILURES:
                break
    print(f"{framework.name}: {results.total()} programs in {time.monotonic() - started:.0f} s: {dict(results)}")
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)
