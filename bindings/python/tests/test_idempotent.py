"""`idempotent`: one caller does the work, and every caller gets its result."""

import asyncio
import dataclasses
import decimal
import logging
import pickle
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, is_free, output, until
from stores import on_stores

import leasehold
from leasehold.testing import Sim


def never(*_):
    raise AssertionError("the work ran again")


@dataclasses.dataclass
class Order:
    id: int
    total: decimal.Decimal


def test_a_decorator_computes_the_key_and_the_fingerprint(client):
    charged = []

    @client.idempotent(lambda order: f"charge:{order.id}", fingerprint=lambda order: order.total, remember="1h")
    def charge(order, note=""):
        charged.append(order.id)
        return {"id": len(charged), "lines": (1, 2), "3": None}

    first = charge(Order(1, decimal.Decimal("49.90")))
    assert first == {"id": 1, "lines": [1, 2], "3": None}
    assert charge(note="again", order=Order(1, decimal.Decimal("49.90"))) == first
    assert client.idempotent("charge:1", fingerprint="49.90").run(never) == first
    with pytest.raises(leasehold.FingerprintMismatch) as caught:
        charge(Order(1, decimal.Decimal("4.99")))
    assert pickle.loads(pickle.dumps(caught.value)).code == "LH0071"
    assert charge(Order(2, decimal.Decimal(1)))["id"] == 2
    assert client.idempotent("charge:1").forget()
    assert charge(Order(1, decimal.Decimal("4.99")))["id"] == 3


def test_a_fingerprint_does_not_depend_on_order_or_addresses(client):
    first = {"a": {"x", "y", "z"}, "b": Order(1, decimal.Decimal(2))}
    assert client.idempotent("k", fingerprint=first).run(lambda: 1) == 1
    assert client.idempotent("k", fingerprint=dict(reversed(first.items()))).run(never) == 1
    with pytest.raises(TypeError, match="cannot contain a object"):
        client.idempotent("other", fingerprint=[object()]).run(never)


@pytest.mark.parametrize("value", [None, False, "", 10**30, 0.1 + 0.2, "\ud800\0é"], ids=ascii)
def test_a_replay_has_exactly_the_value(client, other, value):
    assert client.idempotent("k").run(lambda: value) == value
    replay = other.idempotent("k").run(never)
    assert replay == value and type(replay) is type(value)


@pytest.mark.parametrize(
    "value", ["secret" * 20_000, {"secret"}, ["secret", float("inf")]], ids=["large", "set", "inf"]
)
def test_a_result_that_cannot_be_stored_still_marks_the_key(client, caplog, value):
    assert client.idempotent("k").run(lambda: value) == value
    with pytest.raises(leasehold.ResultUnavailable, match="is done, but"):
        client.idempotent("k").run(never)
    until(lambda: "later callers will get an error" in caplog.text)
    assert "secret" not in caplog.text


def test_a_result_is_not_logged(client, caplog):
    caplog.set_level(logging.DEBUG, "leasehold")
    for _ in range(2):
        assert client.idempotent("k", fingerprint="secret").run(lambda: "secret") == "secret"
    with client.lock("last"):
        until(lambda: "last" in caplog.text)
    assert "secret" not in caplog.text


@pytest.mark.parametrize("error", [ValueError, KeyboardInterrupt])
def test_an_exception_is_not_stored(client, error):
    def fail():
        raise error

    with pytest.raises(error):
        client.idempotent("k").run(fail)
    assert is_free(client, "k")
    assert client.idempotent("k").run(lambda: 2) == 2


def test_only_the_same_key_waits(client, other):
    def work(lease):
        assert lease.check() == client.inspect(lease.name).holders[0].token
        with pytest.raises(leasehold.Busy):
            other.idempotent("order 1", wait="20ms").run(never)
        return other.idempotent("order 2", wait=0).run(lambda: 2)

    assert client.idempotent("order 1").run_with_lease(work) == 2


def test_the_result_of_a_returned_future_is_stored(client):
    with ThreadPoolExecutor() as pool:
        assert client.idempotent("k").run(pool.submit, int, "7") == 7
    assert client.idempotent("k").run(never) == 7


def test_work_that_outlives_its_lease_is_marked():
    sim = Sim()
    client = sim.client()

    def work(lease):
        sim.pause_renewals()
        sim.advance("31s")
        assert lease.state == "lost"
        return 1

    assert client.idempotent("k").run_with_lease(work) == 1
    assert client.idempotent("k").run(never) == 1


def test_mistakes_are_reported_before_the_work(client):
    with pytest.raises(leasehold.ConfigError, match="key is empty"):
        client.idempotent("")
    with pytest.raises(leasehold.ConfigError, match="key is empty"):
        client.idempotent(lambda key: key).run(lambda key: never(), "")
    with pytest.raises(TypeError, match="must be a str"):
        client.idempotent(17)
    with pytest.raises(TypeError, match="period"):
        client.idempotent("k", period="daily")
    with pytest.raises(TypeError, match="total"):
        client.idempotent("k", fingerprint=lambda total: total)(lambda order: None)
    with pytest.raises(TypeError, match="async def"):
        client.idempotent("k")(asyncio.sleep)


def test_tasks_share_a_result_and_a_cancelled_one_is_taken_over(url):
    async def main():
        client = leasehold.aio.Client(url)
        started = asyncio.Event()
        starts = []

        @client.idempotent(lambda order: f"charge:{order}")
        async def charge(order):
            starts.append(order)
            if not started.is_set():
                started.set()
                await asyncio.sleep(TIMEOUT)
            return (order, len(starts))

        first = asyncio.create_task(charge(1))
        await started.wait()
        others = asyncio.gather(*(charge(1) for _ in range(10)))
        first.cancel()
        assert await others == [[1, 2]] * 10
        assert first.cancelled()

    asyncio.run(main())


def test_a_task_that_is_cancelled_after_its_work_still_stores_the_result(url, other):
    async def main():
        async def work():
            asyncio.current_task().cancel()
            return 1

        client = leasehold.aio.Client(url)
        await asyncio.wait([asyncio.create_task(client.idempotent("k").run(work))])
        assert other.idempotent("k").run(never) == 1

    asyncio.run(main())


@on_stores()
def test_a_waiter_takes_over_from_a_crashed_caller(python, store, name):
    script = f"""
        def work():
            print("started")
            return sys.stdin.readline().strip()
        print(leasehold.connect(URL).idempotent({name!r}, ttl="2s").run(work))
    """
    first = python(script, store)
    assert first.stdout.readline() == "started\n"
    with leasehold.connect(store) as client, ThreadPoolExecutor() as pool:
        # They have the default wait.
        waiters = [pool.submit(client.idempotent(name, ttl="2s").run, time.monotonic) for _ in range(3)]
        first.send_signal(signal.SIGKILL)
        [started] = {waiter.result() for waiter in waiters}
    assert output(python(script, store)) == [str(started)]


def test_a_takeover_needs_one_ttl():
    sim = Sim()
    second = sim.client("second")

    def crash():
        sim.cut_off("first")
        sim.advance("29s")
        with pytest.raises(leasehold.Busy):
            second.idempotent("k", wait=0).run(never)
        sim.advance("1100ms")
        assert second.idempotent("k", wait=0).run(lambda: 2) == 2
        raise SystemExit

    with pytest.raises(SystemExit):
        sim.client("first").idempotent("k", ttl="30s").run(crash)
