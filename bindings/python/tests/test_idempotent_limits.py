"""The option `at_most` of an idempotent call."""

import asyncio
import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, is_free, until
from databases import EFFECT, on
from databases import way as way
from test_db_joining import Failed, Shop

import leasehold


def never(*_):
    raise AssertionError("the work ran again")


def test_the_key_is_free_at_the_limit_and_the_lease_says_so(leasehold_sim):
    other = leasehold_sim.client("b")

    def work(lease):
        leasehold_sim.advance("59s")
        with pytest.raises(leasehold.Busy):
            other.idempotent("pay", wait=0).run(never)
        leasehold_sim.advance("1s")
        assert is_free(other, "pay")
        with pytest.raises(leasehold.LeaseLost) as lost:
            lease.check()
        return lost.value.reason

    assert leasehold_sim.client().idempotent("pay", at_most="1m").run_with_lease(work) == "held_too_long"
    assert other.idempotent("pay").run(never) == "held_too_long"


def test_a_late_result_does_not_replace_that_of_a_retry(leasehold_sim):
    @leasehold_sim.client().idempotent(lambda order: f"pay:{order}", at_most="1m")
    def pay(order):
        leasehold_sim.advance("1m")
        assert leasehold_sim.client("b").idempotent(f"pay:{order}", wait=0).run(lambda: "retry") == "retry"
        return "late"

    assert [pay(17), pay(17)] == ["late", "retry"]


def test_a_coroutine_is_not_cancelled_at_the_limit(leasehold_sim):
    @leasehold_sim.aio_client().idempotent("pay", at_most="1m")
    async def pay():
        await asyncio.to_thread(leasehold_sim.advance, "1h")
        return await asyncio.to_thread(is_free, leasehold_sim.client("b"), "pay")

    assert asyncio.run(pay()) is True
    assert leasehold_sim.client("b").idempotent("pay").run(never) is True


def test_the_configuration_sets_no_limit(url, tmp_path, monkeypatch):
    config = tmp_path / "config.toml"
    config.write_text('[run]\nat_most = "1ms"\n[[lock]]\nmatch = "*"\nat_most = "1ms"\n')
    monkeypatch.setenv("LEASEHOLD_CONFIG", str(config))
    monkeypatch.setenv("LEASEHOLD_STORE", url)

    def work(lease):
        time.sleep(0.1)
        return lease.check()

    with leasehold.connect() as client:
        with pytest.raises(leasehold.LeaseLost):
            client.job("report").run_with_lease(work)
        assert client.idempotent("pay").run_with_lease(work) > 0


@pytest.mark.parametrize("fails", [False, True])
@on("session-postgres", "async_session-postgres")
async def test_work_with_db_commits_once_and_its_retry_gets_the_whole_limit(way, fails):
    shop = Shop(way)
    other = shop.sim.client("b")
    retries = []

    def book_again(connection, lease):
        lease.check()
        connection.execute(EFFECT)
        return "retry"

    def retry():
        with contextlib.closing(way.server.connect()) as connection:
            call = other.idempotent("pay", db=connection, at_most="1m", wait="10m")
            return call.run_with_lease(lambda lease: book_again(connection, lease))

    async def outlast(lease):
        await shop.book()
        shop.sim.advance("1m")
        assert shop.held == []
        retries.append(pool.submit(retry))
        # The retry has the key, and waits for this transaction.
        until(lambda: way.server.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        shop.sim.advance("2m")
        if fails:
            raise Failed
        return "late"

    with ThreadPoolExecutor() as pool:
        with pytest.raises(Failed) if fails else contextlib.nullcontext():
            assert await shop.pay(outlast, at_most="1m") == "late"
        assert retries[0].result(TIMEOUT) == ("retry" if fails else "late")
    assert way.server.effects == 1
