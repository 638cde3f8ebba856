"""Standbys, retries, and the warnings about a job that is skipped with its work undone."""

import asyncio
import concurrent.futures
import datetime
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any, NoReturn

import pytest
from conftest import SHORT, TIMEOUT, output, until

import leasehold
from leasehold import Client, JobOptions, JobRun, Ran

# A period that does not end during a test.
STANDBY = JobOptions(period="365d", standby="10m")
# A failed standby lets other hosts go first for half a TTL.
RETRIES = STANDBY | JobOptions(retries=2, retry_delay="10ms", ttl="8s")
SLOW_RETRY = STANDBY | JobOptions(retries=1, retry_delay="5m")


def fail(run: Any) -> NoReturn:
    raise OSError(run.attempt)


def attempt(run: Any) -> int:
    return int(run.attempt)


def in_thread(function: Callable[..., Any], *arguments: object) -> concurrent.futures.Future[Any]:
    pool = concurrent.futures.ThreadPoolExecutor(1)
    future = pool.submit(function, *arguments)
    pool.shutdown(wait=False)
    return future


def await_log(caplog: pytest.LogCaptureFixture, text: str) -> None:
    until(lambda: text in caplog.text)


def test_a_failure_is_logged_and_retried(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    result = client.job("x", **RETRIES).run_with_lease(lambda run: run.attempt if run.attempt == 3 else fail(run))
    assert result == Ran(3)
    assert [record.exc_info[1].args for record in caplog.records if record.exc_info] == [(1,), (2,)]


def test_the_last_exception_stands(client: Client) -> None:
    calls = []

    @client.job("x", key="v1", retries=2, retry_delay=0.01)
    def work(argument: str) -> None:
        calls.append(argument)
        raise OSError(len(calls))

    with pytest.raises(OSError, match="3") as raised:
        work("same")
    assert (calls, raised.value.__context__) == (["same"] * 3, None)


def test_a_run_knows_its_period(client: Client) -> None:
    def start(**options: Any) -> Any:
        return client.job("x", **options).run_with_lease(lambda run: (run.attempt, run.period_start)).value

    number, began = start(period="daily", tz="Asia/Shanghai")
    assert (number, began.utcoffset(), began.time()) == (1, datetime.timedelta(0), datetime.time(16))
    assert start(key="v1") == start() == (1, None)


def test_the_date_of_a_period_is_in_its_zone(client: Client) -> None:
    job = client.job("x", period="monthly", tz="Asia/Shanghai")
    began, date = job.run_with_lease(lambda run: (run.period_start, run.period_date)).value
    assert date == began.date() + datetime.timedelta(days=1)
    assert client.job("y").run_with_lease(lambda run: run.period_date).value is None


def test_a_failed_call_is_skipped_if_another_succeeds(
    client: Client, other: Client, caplog: pytest.LogCaptureFixture
) -> None:
    failed = in_thread(client.job("x", **SLOW_RETRY).run_with_lease, fail)
    await_log(caplog, "standing by")
    assert other.job("x", **SLOW_RETRY).run_with_lease(attempt) == Ran(2)
    assert failed.result(TIMEOUT).reason == "done"


def test_a_standby_takes_over_from_a_killed_process(client: Client, python: Any) -> None:
    runner = python(f"leasehold.connect(URL).job('x', ttl='3s', **{STANDBY}).run(lambda: (print(), time.sleep(600)))")
    runner.stdout.readline()
    runner.kill()
    assert client.job("x", ttl="10s", **STANDBY).run_with_lease(attempt) == Ran(2)


def after_interrupt() -> NoReturn:
    try:
        raise KeyboardInterrupt
    finally:
        raise OSError("the cleanup has failed")


def raise_signal(number: signal.Signals, handler: Any) -> None:
    previous = signal.signal(number, handler)
    try:
        signal.raise_signal(number)
    finally:
        signal.signal(number, previous)


def interrupt() -> None:
    """A shell starts a background job with SIGINT ignored."""
    raise_signal(signal.SIGINT, signal.default_int_handler)


def exit_on_signal() -> None:
    raise_signal(signal.SIGUSR1, lambda *_: sys.exit(1))


def test_a_plain_exit_is_raised_at_once_and_uses_a_retry(client: Client) -> None:
    job = client.job("x", **RETRIES)
    with pytest.raises(SystemExit):
        job.run(sys.exit, 1)
    with pytest.raises(OSError, match="3"):
        job.run_with_lease(fail)


@pytest.mark.parametrize("stop", [interrupt, exit_on_signal, after_interrupt])
def test_a_stop_is_not_retried_and_uses_no_retry(client: Client, stop: Callable[[], None]) -> None:
    job = client.job("x", **RETRIES)
    with pytest.raises((KeyboardInterrupt, SystemExit, OSError)):
        job.run(stop)
    with pytest.raises(OSError, match="4"):
        job.run_with_lease(fail)


def test_ctrl_c_ends_a_standby(other: Client, python: Any) -> None:
    script = f"""
        import signal
        job = leasehold.connect(URL).job("x", **{STANDBY})
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.5)
            job.run(print, "ran")
        except KeyboardInterrupt:
            print("interrupted")
    """
    with other.lock("x"):
        assert output(python(script)) == ["interrupted"]


def test_a_standby_on_a_daemon_thread_lets_the_process_exit(other: Client, python: Any) -> None:
    script = f"""
        import threading
        job = leasehold.connect(URL).job("x", **{STANDBY})
        threading.Thread(target=job.run, args=(print, "ran"), daemon=True).start()
        time.sleep(0.5)
    """
    with other.lock("x"):
        assert output(python(script)) == []


def test_closing_a_busy_client_ends_its_standbys(
    client: Client, other: Client, caplog: pytest.LogCaptureFixture
) -> None:
    with other.lock("x"), client.lock("unrelated"):
        blocked = in_thread(client.job("x", **STANDBY).run, int)
        failed = in_thread(client.job("y", **SLOW_RETRY).run_with_lease, fail)
        await_log(caplog, "standing by")
        client.close()
        assert isinstance(blocked.exception(TIMEOUT), leasehold.ConfigError)
        assert isinstance(failed.exception(TIMEOUT), OSError)


def test_asyncio_retries_a_run_that_at_most_has_cancelled(url: str) -> None:
    async def work(run: leasehold.aio.JobRun) -> int:
        if run.attempt == 1:
            await asyncio.Event().wait()
        return run.attempt if run.attempt == 3 else fail(run)

    async def main() -> None:
        async with leasehold.aio.Client(url) as client:
            assert await client.job("x", at_most=SHORT, **RETRIES).run_with_lease(work) == Ran(3)

    asyncio.run(main())


@pytest.mark.parametrize("is_replaced", [False, True])
def test_asyncio_takes_over_from_a_cancelled_task(url: str, is_replaced: bool) -> None:
    async def main() -> None:
        started = asyncio.Event()

        async def work(run: leasehold.aio.JobRun) -> int:
            try:
                if run.attempt == 1:
                    started.set()
                    await asyncio.Event().wait()
            except asyncio.CancelledError:
                if is_replaced:
                    fail(run)
                raise
            return run.attempt

        async with leasehold.aio.Client(url) as client:
            job = client.job("x", **STANDBY)
            runner = asyncio.create_task(job.run_with_lease(work))
            await started.wait()
            standby = asyncio.create_task(job.run_with_lease(work))
            # A standby leaves the loop free, and can be cancelled.
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(job.run_with_lease(work), 0.5)
            runner.cancel()
            with pytest.raises(OSError if is_replaced else asyncio.CancelledError):
                await runner
            assert await standby == Ran(2)

    asyncio.run(main())


@pytest.mark.parametrize(
    "options",
    [{"standby": "1h"}, {"retries": 1}, {"retry_delay": 1}, {"period": "daily", "after": "start", "retries": 1}],
)
def test_an_invalid_combination_is_refused(client: Client, options: Any) -> None:
    with pytest.raises(leasehold.ConfigError, match="cannot be used"):
        client.job("x", **options).run(pytest.fail)


@pytest.mark.parametrize(
    ("retries", "error"), [(-1, ValueError), (2**32, ValueError), (True, TypeError), ("2", TypeError)]
)
def test_retries_is_a_count(client: Client, retries: Any, error: type[Exception]) -> None:
    with pytest.raises(error, match="retries must be"):
        client.job("x", period="daily", retries=retries)


def test_a_key_or_name_is_not_a_template(client: Client) -> None:
    for name, key, code in [("welcome", "{user}", "LH0594"), ("welcome:{user}", "sent", "LH0587")]:
        with pytest.raises(leasehold.ConfigError, match=f"is not a template.*{code}"):
            client.job(name, key=key)(lambda user: user)("ann")
        assert client.job(name, key=key, verbatim=True)(lambda user: user)("ann") == leasehold.Ran("ann")


def test_a_skip_for_another_key_names_wait(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    skipped = threading.Semaphore(0)

    def invoice(key: str) -> object:
        result = client.job("invoice", key=key).run(lambda: all(skipped.acquire(timeout=TIMEOUT) for _ in range(3)))
        skipped.release()
        return result

    results = [call.result(TIMEOUT) for call in [in_thread(invoice, key) for key in "abcd"]]
    assert results.count(Ran(True)) == 1
    until(lambda: sum("nobody is doing the work" in text and "wait" in text for text in caplog.messages) == 3)


@pytest.mark.parametrize("period", ["0 0 2 * * *", "0 0 2 * * ?", "*/4 * * * * *", "0 0/15 * * * MON-FRI"])
def test_a_period_may_have_six_fields(client: Client, period: str) -> None:
    def start(run: JobRun) -> bool:
        return run.period_start is not None

    assert client.job("x", period=period).run_with_lease(start) == Ran(True)


def test_a_numeric_weekday_among_six_fields_is_refused(client: Client) -> None:
    with pytest.raises(leasehold.ConfigError) as raised:
        client.job("x", period="0 0 2 * * 1")
    assert "MON" in str(raised.value.hint)
