"""Runs the manual's terminal sessions, and compares their output.

A session is a `console` block whose commands start with `$ `. The sessions of a page run in order, in one shell at a
terminal, on a new SQLite store.

- Each line that the page shows must appear, in order. `...` matches any text. Times, durations, tokens, the host
  `web-1` and the width of columns may differ.
- `$ cat FILE` creates a script, a crontab or a TOML file with the text that follows it.
- A command may fail only if the page shows its output, or goes on with `$ echo $?`.
"""

import os
import pty
import re
import select
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from bash import Bash
from guide import DIRECTORY, blocks
from support import Processes, until

ROOT = DIRECTORY.parents[1]
SHOWN_FILE = re.compile(r"cat (\S*(?:\.sh|\.toml|crontab))")
STATUS = re.compile(r"\[status (\d+)\]\r\n")
CLEAR_LINE = "\x1b[K"
VARYING = {
    rf"\b{re.escape(socket.gethostname())}\b": "web-1",
    r"\d{4}-\d\d-\d\d": "DATE",
    r"\d\d:\d\d(:\d\d(\.\d+)?)?": "TIME",
    r"\d{16}": "TOKEN",
    r"\bjust now\b": "DURATION ago",
    r"\b(\d+(\.\d+)? ?(ms|[smhd]))+\b": "DURATION",
    r"DURATION( DURATION)+": "DURATION",
}


@dataclass
class Step:
    command: str
    shown: list[str] = field(default_factory=list)


def steps_of(page: Path) -> list[Step]:
    steps: list[Step] = []
    for session in blocks("console", page):
        if not session.startswith("$ "):
            continue
        for line in session.replace("\\\n", "").splitlines():
            if line.startswith("$ "):
                steps.append(Step(line[2:]))
            else:
                steps[-1].shown.append(line)
    return steps


def normalized(line: str) -> str:
    line = " ".join(line.replace(CLEAR_LINE, "").split())
    for pattern, replacement in VARYING.items():
        line = re.sub(pattern, replacement, line)
    return line


def has_lines(output: str, shown: list[str]) -> bool:
    remaining = map(normalized, STATUS.sub("", output).splitlines())
    for line in map(normalized, shown):
        pattern = ".*".join(re.escape(part.strip()) for part in line.split("..."))
        if line not in ("", "...") and not any(re.fullmatch(pattern, printed) for printed in remaining):
            return False
    return True


class Shell:
    """A shell whose output goes to a terminal."""

    def __init__(self, processes: Processes) -> None:
        self.output = ""
        self.screen, terminal = pty.openpty()
        variables = {
            "LEASEHOLD_STORE": processes.store,
            "TERM": "dumb",
            "NO_COLOR": "1",
            "COLUMNS": "200",
            "LC_ALL": "C.UTF-8",
            "TZ": "UTC",
        }
        self.bash = Bash(processes, terminal, variables)
        os.close(terminal)

    def read(self) -> str:
        """Returns the output since the last command began. pytest shows all of it with a failure."""
        while select.select([self.screen], [], [], 0)[0]:
            text = os.read(self.screen, 1 << 16).decode(errors="replace")
            print(text, end="")
            self.output += text
        return self.output

    def send(self, command: str) -> int:
        """Returns the exit status."""
        self.read()
        self.output = ""
        print("$", command)
        self.bash.enter(command, before="(exit $last)", after='last=$?; echo "[status $last]"')
        return int(until(lambda: STATUS.search(self.read()))[1])

    def run(self, step: Step) -> int:
        """Returns the exit status, once the command has ended and the page's lines have appeared."""
        status = self.send(step.command)
        print("expected:", *step.shown, sep="\n  ")

        def is_shown() -> bool:
            if has_lines(self.read(), step.shown):
                return True
            # A scheduler lists its jobs in the background, sooner than a reader can type this.
            if step.command == "leasehold jobs":
                self.send(step.command)
            return False

        until(is_shown)
        return status


@pytest.fixture
def shell(processes: Processes) -> Iterator[Shell]:
    # The samples have daily jobs, so the day must not change during the test.
    until_midnight = -time.time() % 86400
    if until_midnight < 300:
        time.sleep(until_midnight)
    shell = Shell(processes)
    yield shell
    shell.bash.close()
    os.close(shell.screen)


PAGES = [page for page in [ROOT / "README.md", *sorted(DIRECTORY.parent.rglob("*.md"))] if steps_of(page)]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_a_page_shows_what_its_commands_print(page: Path, shell: Shell, processes: Processes) -> None:
    steps = steps_of(page)
    for step, following in zip(steps, [*steps[1:], Step("")], strict=True):
        if shown_file := SHOWN_FILE.fullmatch(step.command):
            file = processes.directory / shown_file[1]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("\n".join(step.shown) + "\n")
            file.chmod(0o755)
        else:
            status = shell.run(step)
            assert status == 0 or step.shown or following.command.startswith("echo $?"), step.command


def test_only_varying_details_may_differ() -> None:
    printed = "report  ok  2027-01-03 04:34:05Z  0.2s\r\nexit 3\r\n"
    assert has_lines(printed, ["report ok 2027-02-01 02:00:00Z 1m 5s", "exit ..."])
    assert not has_lines(printed, ["exit 4"])
    assert not has_lines(printed, ["report ok"])
    assert not has_lines(printed, ["exit 3", "report ..."])


def test_the_crontab_guide_has_the_units_of_the_recipes() -> None:
    for name, unit in zip(["scheduler", "alerts"], blocks("ini", "cron.md"), strict=True):
        [recipe] = DIRECTORY.parent.glob(f"recipes/*/{name}.service")
        assert set(unit.splitlines()) <= set(recipe.read_text().splitlines())
