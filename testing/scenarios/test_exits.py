"""A holder's process ends while it writes, and the next holder neither overlaps it nor waits for its TTL.

Each language has a program that takes `ROLE NAME FILE HOOK`. It holds the lock NAME, or leads if ROLE is `lead`. It
prints `held`, and appends a dot to FILE every 10 ms without checking its lease. A line of input makes it call `exit`.

| HOOK | when the process ends |
|---|---|
| `quick` | nothing happens |
| `slow` | a shutdown hook takes 4 s, which is longer than the cooldown, while a thread goes on writing |
| `handler` | SIGTERM ends the work and releases the lock |
"""

import contextlib
import itertools
import os
import signal
import sys
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest
from concurrent_cases import start_cases
from features import STORES
from guide import block
from programs import DRIVERS, EXECUTABLE, HARNESS, Program, compile_java
from support import TIMEOUT, Processes, until

import leasehold

EXITS = int(os.environ.get("LEASEHOLD_TEST_EXITS", "1"))
"""How often each case is repeated."""

TIMES = Path(EXECUTABLE).parents[1] / "xtask/exits.times.tsv"
"""Gets the seconds from the last write of each process to the next holder's start."""

MARK = b"next"
# The role and the hook of each way to end.
ENDINGS = {
    "exit": ("lock", "quick"),
    "exit-with-slow-hook": ("lock", "slow"),
    "leader-exit": ("lead", "quick"),
    "sigterm": ("lock", "quick"),
    "leader-sigterm-with-slow-hook": ("lead", "slow"),
    "sigterm-handler": ("lock", "handler"),
    "leader-sigterm-handler": ("lead", "handler"),
}
_EXIT_CALLS = ["exit", "exit-with-slow-hook", "leader-exit"]
_HANDLERS = ["sigterm-handler", "leader-sigterm-handler"]
# Only the JVM runs its shutdown hooks at a SIGTERM that the program does not handle.
LANGUAGES = {
    "rust": _EXIT_CALLS,
    "python": _EXIT_CALLS + _HANDLERS,
    "node": _EXIT_CALLS + _HANDLERS,
    "java": list(ENDINGS),
}


class Handover(NamedTuple):
    written: bytes
    cooldown: float
    """The seconds of cooldown that were left just after the process had ended."""


Handovers = dict[str, Future[list[Handover]]]


def commands(directory: Path) -> dict[str, list[str]]:
    python = directory / "exiting.py"
    python.write_text(block("python", "SIGTERM", page="python.md") + (DRIVERS / "exiting.py").read_text())
    return {
        "rust": [HARNESS, "exiting"],
        "python": [sys.executable, "-S", str(python)],
        "node": ["node", str(DRIVERS / "exiting.cjs")],
        "java": compile_java(DRIVERS / "Exiting.java", directory),
    }


def take_over(client: leasehold.Client, name: str, file: Path) -> float:
    """Waits for the lock, and writes the mark. Returns the seconds since the last write before it."""
    with client.lock(name, wait=TIMEOUT):
        gap = time.time() - file.stat().st_mtime
        with file.open("ab") as output:
            output.write(MARK)
    return gap


def hand_over(command: list[str], ending: str, url: str, directory: Path) -> tuple[Handover, float]:
    role, hook = ENDINGS[ending]
    name = uuid.uuid4().hex
    file = directory / name
    file.touch()
    # The next holder could never wait for this TTL.
    config = directory / f"{name}.toml"
    config.write_text('[[lock]]\nmatch = "*"\nttl = "1h"\n')
    environment = Processes(directory).environment | {
        "LEASEHOLD_STORE": url,
        "LEASEHOLD_CONFIG": str(config),
        "LEASEHOLD_TIMEOUT": f"{TIMEOUT // 2}s",
    }
    with contextlib.ExitStack() as cleanup:
        client = cleanup.enter_context(leasehold.connect(url, timeout=TIMEOUT))
        program = cleanup.enter_context(Program([*command, role, name, str(file), hook], environment, directory))
        program.expect("held")
        until(lambda: file.stat().st_size)
        assert client.inspect(name).holders[0].left > TIMEOUT
        waiter = cleanup.enter_context(ThreadPoolExecutor(1)).submit(take_over, client, name, file)
        until(lambda: client.inspect(name).waiters)
        if "sigterm" in ending:
            program.process.send_signal(signal.SIGTERM)
        else:
            program.send("exit")
        assert program.process.wait(TIMEOUT) in (0, 143), program.stderr()
        cooldown = client.inspect(name).cooldown
        gap = waiter.result()
        assert not program.stderr()
    return Handover(file.read_bytes(), cooldown.left if cooldown else 0), gap


@pytest.fixture(scope="module")
def handovers(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Handovers]:
    directory = tmp_path_factory.mktemp("exits")
    programs = commands(directory)
    with TIMES.open("w", buffering=1) as times:

        def repeat(language: str, ending: str, store: str) -> list[Handover]:
            results = []
            for _ in range(EXITS):
                handover, gap = hand_over(programs[language], ending, STORES[store].patient_url, directory)
                times.write(f"{language}\t{ending}\t{store}\t{gap:.3f}\n")
                results.append(handover)
            return results

        yield from start_cases(request, repeat)


CASES = [
    (language, ending, store)
    for language, endings in LANGUAGES.items()
    for ending, store in itertools.product(endings, ("redis", "postgres"))
]


@pytest.mark.parametrize(("language", "ending", "store"), CASES)
def test_the_next_holder_follows_the_last_write(
    language: str, ending: str, store: str, handovers: Handovers, request: pytest.FixtureRequest
) -> None:
    for handover in handovers[request.node.name].result():
        assert handover.written.endswith(b"." + MARK)
        assert handover.cooldown <= (0 if ending in _HANDLERS else 3)
