"""Gives each option in the reference of jobs to each front end that has it, and requires that the job runs."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import api
import pytest
from programs import compile_java
from support import TIMEOUT, Processes

import leasehold

ROOT = Path(__file__).parents[2]
PERIOD = "365d"


class Option(NamedTuple):
    """The names of one option. `field` is empty if HTTP lacks it."""

    library: str
    flag: str
    field: str


class Value(NamedTuple):
    """A valid value, and the Java expression for it."""

    plain: str | int
    java: str


HOUR = Value("1h", "Duration.ofHours(1)")
VALUES = {
    "period": Value("daily", '"daily"'),
    "key": Value("v1", '"v1"'),
    "tz": Value("Europe/Berlin", 'ZoneId.of("Europe/Berlin")'),
    "after": Value("start", "Job.After.START"),
    "on_fail": Value("release", "Job.OnFail.RELEASE"),
    "retries": Value(2, "2"),
    "remember": Value("800d", "Duration.ofDays(800)"),
    **dict.fromkeys(["tolerance", "wait", "standby", "retry_delay", "at_least", "at_most", "overdue"], HOUR),
}
JAVA_NAMES = {"tz": "zone", "wait": "waitFor"}


def documented_options() -> dict[str, Option]:
    page = (ROOT / "docs/reference/jobs.md").read_text()
    [section] = re.findall(r"^## Options$(.*?)^## ", page, re.DOTALL | re.MULTILINE)
    rows = re.findall(r"^\| `(\w+)` \| `(\w+)` \| (?:`(\w+)` )?\|", section, re.MULTILINE)
    assert len(rows) == section.count("\n| `"), "a row of the table has another form"
    return {row[0]: Option(*row) for row in rows}


OPTIONS = documented_options()


def job_with(name: str) -> list[tuple[Option, Value]]:
    """Returns the options of a job that has this one. Most need a period."""
    companions = [] if name in ("period", "key") else [(OPTIONS["period"], Value(PERIOD, f'"{PERIOD}"'))]
    return [*companions, (OPTIONS[name], VALUES[name])]


def camel_case(name: str) -> str:
    return re.sub(r"_(\w)", lambda match: match[1].upper(), name)


def words_of(command: list[str], processes: Processes) -> list[str]:
    """Returns what a program prints."""
    done = subprocess.run(command, env=processes.environment, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[Processes]:
    with Processes(tmp_path) as processes:
        yield processes


def test_each_documented_option_has_a_value() -> None:
    assert set(OPTIONS) == set(VALUES)


def test_the_cli_accepts_every_option(processes: Processes) -> None:
    for name in OPTIONS:
        flags = [f"--{option.flag.replace('_', '-')}={value.plain}" for option, value in job_with(name)]
        done = processes.run("run", *flags, name, "--", "echo", "ran")
        assert (done.returncode, done.stdout) == (0, "ran\n"), done


def test_http_accepts_every_option_that_has_a_field(processes: Processes) -> None:
    server = processes.serve()
    for name in [name for name, option in OPTIONS.items() if option.field]:
        api.acquire(server, name, job=True, **{option.field: value.plain for option, value in job_with(name)})
    # A grant would prove nothing if unknown fields were ignored.
    api.problem(api.post(server, "unknown", job=True, no_such_option="1h"), 400)


def test_rust_has_a_method_for_every_option() -> None:
    """Rust parses no option by name, so a method is all that it takes."""
    source = "".join(path.read_text() for path in (ROOT / "crates/leasehold/src/jobs").rglob("*.rs"))
    blocks = re.findall(r"^impl Job \{$(.*?)^\}", source, re.DOTALL | re.MULTILINE)
    methods = re.findall(r"pub fn (\w+)\((?:mut )?self, [^{]*-> Self \{", "".join(blocks))
    assert set(OPTIONS) <= set(methods)


def test_python_accepts_every_option() -> None:
    assert set(OPTIONS) <= set(leasehold.JobOptions.__annotations__)
    with leasehold.connect("memory:") as client:
        for name in OPTIONS:
            options: dict[str, Any] = {option.library: value.plain for option, value in job_with(name)}
            assert isinstance(client.job(name, **options).run(int), leasehold.Ran), name


def test_node_accepts_every_option(processes: Processes) -> None:
    lines = [f'const client = require({str(ROOT / "bindings/node")!r}).connect("memory:");', "(async () => {"]
    for name in OPTIONS:
        options = {camel_case(option.library): value.plain for option, value in job_with(name)}
        lines.append(f"await client.job({name!r}, {options}).run(() => console.log({name!r}));")
    assert words_of(["node", "--eval", "\n".join([*lines, "})();"])], processes) == list(OPTIONS)


def test_java_accepts_every_option(processes: Processes, tmp_path: Path) -> None:
    lines = []
    for name in OPTIONS:
        calls = [
            f".{JAVA_NAMES.get(option.library, camel_case(option.library))}({value.java})"
            for option, value in job_with(name)
        ]
        lines.append(f'client.job("{name}"){"".join(calls)}.run(run -> System.out.printf("{name}%n"));')
    source = tmp_path / "EveryOption.java"
    source.write_text(f"""
        import io.leasehold.*;
        import java.time.*;

        final class EveryOption {{
            public static void main(String[] arguments) throws InterruptedException {{
                Leasehold client = Leasehold.connect("memory:");
                {" ".join(lines)}
            }}
        }}
    """)
    assert words_of(compile_java(source, tmp_path), processes) == list(OPTIONS)
