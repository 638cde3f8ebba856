"""Decorators and jobs that run once."""

import asyncio
import functools

import pytest
from conftest import is_free, output

import leasehold
from leasehold import Ran


def generator():
    yield


async def coroutine():
    pass


async def async_generator():
    yield


def decorators(client):
    return [client.lock("x"), client.job("x", key="k"), client.job("x", period="daily"), client.job("x")]


def test_a_job_runs_once_and_a_failure_does_not_count(client, other):
    job = client.job("report", key="2025-06-03", remember="3d", ttl="2m")
    with pytest.raises(ZeroDivisionError):
        job.run(lambda: 1 / 0)
    nested = job.run(other.job("report", key="2025-06-03").run, pytest.fail, "it ran twice")
    assert nested.value.reason == "held"
    assert job.run(pytest.fail, "it ran again").reason == "done"
    assert job.forget()
    assert job.run(int, "7") == Ran(7)


def test_a_daily_job_runs_again_the_next_day(leasehold_sim):
    job = leasehold_sim.client().job("report", period="daily", tz="UTC")(lambda: "done")
    assert job() == Ran("done")
    assert job().reason == "done"
    leasehold_sim.advance("24h")
    assert job() == Ran("done")


def test_a_job_that_lost_its_lease_is_not_marked(leasehold_sim):
    def job():
        leasehold_sim.pause_renewals()
        leasehold_sim.advance("2m")
        leasehold_sim.heal()

    with pytest.raises(leasehold.LeaseLost):
        leasehold_sim.client().job("job", key="k", ttl="30s").run(job)
    assert leasehold_sim.client("b").job("job", key="k").run(int) == Ran(0)


def test_one_of_five_processes_runs_the_job(python):
    script = """
        job = leasehold.connect(URL).job("report", key="k")
        sys.stdin.read()
        job.run(print, "ran")
    """
    processes = [python(script) for _ in range(5)]
    assert [word for process in processes for word in output(process)] == ["ran"]


def test_decorators_hold_the_lock_during_the_call(client, other):
    def add(a, *, b):
        assert not is_free(other, "x")
        return a + b

    assert client.lock("x")(add)(1, b=2) == client.job("x")(add)(1, b=2).value == 3
    assert client.lock("x")(add).__name__ == "add"
    with other.lock("x"):
        assert client.job("x")(add)(1, b=2).reason == "held"


@pytest.mark.parametrize("function", [generator, coroutine, async_generator])
def test_a_body_that_would_run_after_the_call_is_refused(client, function):
    for decorator in decorators(client):
        for visible in [function, functools.partial(function)]:
            with pytest.raises(TypeError):
                decorator(visible)
        with pytest.raises(TypeError):
            decorator(lambda: function())()
    assert client.job("x", key="k").run(int) == Ran(0)


@pytest.mark.parametrize("function", [generator, async_generator, print])
def test_async_decorators_take_only_coroutine_functions(leasehold_sim, function):
    for decorator in decorators(leasehold_sim.aio_client()):
        with pytest.raises(TypeError):
            decorator(function)


def test_async_decorators_hold_the_lock_while_the_body_runs(url, other):
    async def body():
        await asyncio.sleep(0)
        return is_free(other, "x")

    async def main():
        async with await leasehold.aio.connect(url) as client:
            results = [await decorator(body)() for decorator in decorators(client)]
            assert results == [False, Ran(False), Ran(False), Ran(False)]
            assert (await client.job("x", key="k").run(body)).reason == "done"

    asyncio.run(main())


def test_a_job_can_read_its_lease(client):
    job = client.job("job", key="k")
    outcome = job.run_with_lease(lambda lease: (lease, lease.check(), client.inspect(lease.name)))
    lease, token, snapshot = outcome.value
    assert [holder.token for holder in snapshot.holders] == [token]
    assert lease.state == "lost"
    assert job.run_with_lease(print).reason == "done"


def test_a_key_is_rejected_as_a_period(client):
    with pytest.raises(ValueError, match='"report" is not a period'):
        client.job("daily", period="report")
    for period in ["daily", "15m", "@daily", "0 2 * * *"]:
        client.job("report", period=period)


def test_a_plain_function_in_an_async_job_is_marked_as_done(url):
    async def main():
        job = (await leasehold.aio.connect(url)).job("job", key="k")
        return [type(await job.run(int)) for _ in range(2)]

    assert asyncio.run(main()) == [leasehold.Ran, leasehold.Skipped]


def test_an_optional_lock_has_no_truth_value(client, url):
    for lock in [client.lock("x"), asyncio.run(leasehold.aio.connect(url)).lock("x")]:
        with pytest.raises(TypeError, match="`with` statement"):
            bool(lock.if_free())
