"""A signal handler may raise at any point of a call. Its exception must arrive, and leave nothing open."""

import asyncio
import contextlib
import dis
import gc
import inspect
import itertools
import signal
import sys
import time
from decimal import Decimal

import pytest
from conftest import TIMEOUT
from databases import on
from databases import way as way

import leasehold
from leasehold._event_loops import current_task

# A signal can come between the creation of a coroutine and its first step.
pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


class TimeLimit(Exception):
    """Like Celery's `SoftTimeLimitExceeded`, which an `except Exception` would catch."""


@contextlib.contextmanager
def handler_that_raises(kind):
    def handler(number, frame):
        raise kind

    earlier = signal.signal(signal.SIGUSR1, handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGUSR1, earlier)


class Interruption:
    """Sends a signal at the `number`th point in Leasehold at which Python runs handlers.

    Those are the start of a function, and the return from a function in C.
    """

    def __init__(self, number):
        self._remaining = number
        self._task = current_task()
        self.place = None

    def __enter__(self):
        sys.setprofile(self._observe)

    def __exit__(self, *_):
        sys.setprofile(None)

    def _observe(self, frame, event, argument):
        code = frame.f_code
        module = frame.f_globals.get("__name__", "")
        if event not in ("call", "c_return") or not module.startswith("leasehold."):
            return
        # An exception in another task, a callback or a finalizer cannot reach the caller.
        if current_task() is not self._task or code.co_name == "__del__":
            return
        if event == "call":
            is_resumed = code.co_flags & (inspect.CO_GENERATOR | inspect.CO_COROUTINE) and not _is_at_start(frame)
            # No context manager can guard the start of its own exit method.
            is_exit = code.co_name in ("__exit__", "__aexit__") and module.endswith("lock")
            if is_resumed or is_exit or code.co_name == "<genexpr>":
                return
        self._remaining -= 1
        if self._remaining < 0:
            self.place = f"{event} at {code.co_filename}:{frame.f_lineno}"
            sys.setprofile(None)
            signal.raise_signal(signal.SIGUSR1)


def _is_at_start(frame):
    return dis.opmap["YIELD_VALUE"] not in frame.f_code.co_code[: max(frame.f_lasti + 1, 0) : 2]


class Declined(Exception):
    pass


async def call(way, client, name, work, **options):
    await way.perform(client.idempotent(name, codec=Decimal, **options), work)


async def job(way, client, name, work, **options):
    await way.perform(client.job(name, **options), work)


async def lock(way, client, name, work, **options):
    manager = client.lock(name, **options)
    # A program may keep the object for good.
    way.cleanup.callback(repr, manager)
    if way.is_async:
        async with manager:
            await work(None)
    else:
        with manager:
            await work(None)


async def lock_in_call(way, client, name, work, **options):
    async def locked(lease):
        await lock(way, client, f"{name}:inner", work, **options)

    await call(way, client, name, locked, **options)


async def each_point(way, client, use, check=None):
    """Interrupts `use(number)` at each point in turn. `check(number)` runs while the exception is still alive."""
    observer = leasehold.Client._of(client._client)
    with handler_that_raises(TimeLimit):
        for number in itertools.count():
            interruption = Interruption(number)
            try:
                with contextlib.suppress(Declined), interruption:
                    await use(number)
            except TimeLimit:
                if check is not None:
                    await check(number, interruption.place)
            else:
                assert interruption.place is None, f"a signal was swallowed at the {interruption.place}"
                assert number > 10
                return
            deadline = time.monotonic() + TIMEOUT
            while held := observer.list():
                assert time.monotonic() < deadline, f"{held} is held after a signal at the {interruption.place}"
                gc.collect()
                await way.sleep(0.001)


@pytest.fixture(autouse=True)
def quick_collections():
    gc.freeze()
    yield
    gc.unfreeze()


async def reconnect_if_closed(way):
    """Leasehold closes a connection whose state it does not know. A framework opens another by itself."""
    if type(way).__name__ == "Driver":
        try:
            await way.execute("SELECT 1")
        except Exception:
            way.db = way.open()
    if way.server.dialect == "sqlite" and not way.is_async:
        with contextlib.suppress(AttributeError):
            way.db.executescript("PRAGMA synchronous = OFF")


@pytest.mark.parametrize("fails", [False, pytest.param(True, marks=pytest.mark.full)])
@pytest.mark.parametrize("form", [call, job, lock, pytest.param(lock_in_call, marks=pytest.mark.full)])
@on("driver-sqlite", full=["django-sqlite", "session-sqlite", "async_session-sqlite"])
async def test_after_a_signal_at_any_point_the_next_payment_commits(way, form, fails):
    client = way.client("memory:")

    def booking(number, fails=False):
        async def work(lease):
            await way.execute(f"INSERT INTO effects VALUES ({number})")
            if fails:
                raise Declined
            return Decimal(1)

        return work

    async def use(number):
        await form(way, client, f"first:{number}", booking(number, fails), db=way.db)

    async def check(number, place):
        await reconnect_if_closed(way)
        await call(way, client, f"next:{number}", booking(-1 - number), db=way.db)
        assert way.server.sql(f"SELECT count(*) FROM effects WHERE id = {-1 - number}") == [(1,)], place
        booked = way.server.sql(f"SELECT count(*) FROM effects WHERE id = {number}")
        assert not fails or booked == [(0,)], place
        if form in (call, lock_in_call):
            assert way.server.sql(f"SELECT count(*) FROM leasehold_done WHERE name = 'first:{number}'") == booked, place

    await each_point(way, client, use, check)


@pytest.mark.parametrize("form", [call, job, lock])
@on("driver-sqlite", "async_core-sqlite")
async def test_a_signal_at_any_point_leaves_no_lease_without_db(way, form):
    client = way.client("memory:")

    async def work(lease):
        return Decimal(1)

    await each_point(way, client, lambda number: form(way, client, f"first:{number}", work))


@on("driver-sqlite", "async_core-sqlite")
async def test_a_signal_during_the_encoding_arrives_and_the_result_is_stored(way):
    signals = [signal.SIGUSR1]

    def encode(value):
        if signals:
            signal.raise_signal(signals.pop())
        return value

    async def work(lease):
        return "paid"

    key = way.client("memory:").idempotent("pay", codec=(encode, str))
    with handler_that_raises(TimeLimit), pytest.raises(TimeLimit):
        await way.perform(key, work)
    assert await way.perform(key, pytest.fail) == "paid"


def test_a_signal_in_the_event_loop_s_callback_loses_no_wake_up(url):
    def interrupt(frame, event, argument):
        if event == "c_return" and argument.__qualname__ == "Notifier.take":
            signal.raise_signal(signal.SIGUSR1)

    async def main():
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: errors.append(context["exception"]))
        lock = leasehold.aio.Client(url).lock("a")
        lease = await lock.acquire()
        waiter = asyncio.create_task(lock.acquire())
        await asyncio.sleep(0)
        sys.setprofile(interrupt)
        try:
            await asyncio.wait_for(lease.release(), TIMEOUT)
            await (await asyncio.wait_for(waiter, TIMEOUT)).release()
        finally:
            sys.setprofile(None)
        return list(map(type, errors))

    with handler_that_raises(TimeLimit):
        assert asyncio.run(main()) == [TimeLimit]


def test_a_handler_s_timeout_is_not_taken_for_the_end_of_a_wait(client):
    def interrupt(frame, event, argument):
        if event == "call" and frame.f_code.co_name == "_hub_wait":
            signal.raise_signal(signal.SIGUSR1)

    with client.lock("a") as lease, handler_that_raises(TimeoutError), pytest.raises(TimeoutError):
        sys.setprofile(interrupt)
        try:
            lease.lost.wait(0)
        finally:
            sys.setprofile(None)
