"""The first sample of each language contends on the stores while callers stall, and no two blocks overlap."""

import contextlib
import signal
import time
from collections.abc import Iterator
from concurrent.futures import Future

import pytest
import samples
from concurrent_cases import start_cases
from features import STORES
from programs import Program
from support import TIMEOUT, Processes, until

import leasehold

NAMES = ("sqlite", "redis", "redlock", "etcd", "zookeeper", "postgres", "mariadb", "mysql")
STALL_SECONDS = 3
# Who stalls, and how: the whole process, or only the caller while its engine keeps running.
ROUNDS = [
    {"asyncio": signal.SIGUSR1},
    {"python": signal.SIGUSR1, "rust": signal.SIGSTOP},
    {"rust": signal.SIGUSR1, "python": signal.SIGSTOP},
    {"java": signal.SIGSTOP, "asyncio": signal.SIGSTOP},
    {"node": signal.SIGUSR1},
    {"node": signal.SIGSTOP},
]
Tokens = dict[str, Future[list[int]]]


def play_round(
    programs: dict[str, Program], stalls: dict[str, signal.Signals], other: leasehold.Client, url: str
) -> list[int]:
    """Frees the lock while its first waiters are stalled. Returns the tokens in the order of the blocks."""
    with other.lock(samples.LOCK, wait=TIMEOUT):
        for name in stalls:
            enqueue(programs[name], other)
        for name, stall in stalls.items():
            start_stall(programs[name], stall, url)
        for name in programs.keys() - stalls.keys():
            programs[name].send("run")
    stall_ends = time.monotonic() + STALL_SECONDS
    waiting, tokens = dict(programs), []
    inside: str | None = None
    leaves_at = 0.0

    def step() -> bool:
        nonlocal inside, leaves_at
        if time.monotonic() > stall_ends:
            for name in stalls:
                programs[name].process.send_signal(signal.SIGCONT)
        for name, program in list(waiting.items()):
            event = program.poll()
            if event is not None:
                assert event.startswith(samples.MESSAGE), f"{name}: {event}\n{program.stderr()}"
                assert inside is None, f"the block of {name} started inside that of {inside}"
                tokens.append(int(event.removeprefix(samples.MESSAGE)))
                # The first block is still running when the stalled callers wake.
                inside, leaves_at = name, max(stall_ends + 0.5, time.monotonic() + 0.05)
                del waiting[name]
        if inside and time.monotonic() > leaves_at:
            programs[inside].send("leave")
            programs[inside].expect("left")
            inside = None
        return not waiting and not inside

    until(step)
    return tokens


def enqueue(program: Program, other: leasehold.Client) -> None:
    """Starts the sample, and waits until it is in the queue."""
    program.send("run")
    if "redlock" in repr(other):
        # It has no queue that would show the waiter.
        time.sleep(0.3)
    else:
        until(lambda: program.process.pid in [waiter.pid for waiter in other.inspect(samples.LOCK).waiters])


def start_stall(program: Program, stall: signal.Signals, url: str) -> None:
    """Sends the signal, and waits for its handler, which could otherwise run after the block has started."""
    if stall == signal.SIGSTOP:
        program.halt(stall, url)
    else:
        program.process.send_signal(stall)
        program.expect("stalled")


@pytest.fixture(scope="module")
def tokens(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tokens]:
    directory = tmp_path_factory.mktemp("readme")
    commands = samples.build(directory)

    def contend(store: str) -> list[int]:
        url = STORES[store].url
        environment = Processes(directory).environment | {
            "LEASEHOLD_STORE": url,
            "LEASEHOLD_TIMEOUT": f"{TIMEOUT // 2}s",
        }
        with contextlib.ExitStack() as cleanup:
            other = cleanup.enter_context(leasehold.connect(url, timeout=TIMEOUT))
            programs = {}
            for name, command in commands.items():
                programs[name] = cleanup.enter_context(Program(command, environment, directory))
                programs[name].expect("ready")
            return [token for stalls in ROUNDS for token in play_round(programs, stalls, other, url)]

    yield from start_cases(request, contend)


@pytest.mark.parametrize("store", NAMES)
def test_no_two_blocks_overlap(store: str, tokens: Tokens, request: pytest.FixtureRequest) -> None:
    in_order = tokens[request.node.name].result()
    assert in_order == sorted(set(in_order))
    assert len(in_order) == 5 * len(ROUNDS)
