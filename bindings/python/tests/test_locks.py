"""The blocking API."""

import asyncio
import contextvars
import gc
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, is_free, until

import leasehold
import leasehold.testing


def test_a_lock_excludes_and_its_tokens_rise(client, other):
    with client.lock("order:17", ttl="30s", note="shipping") as lease:
        assert (lease.name, lease.state, lease.check()) == ("order:17", "held", lease.token)
        assert 0 < lease.remaining <= 30
        assert other.lock("order:17").try_acquire() is None
        [holder] = other.inspect("order:17").holders
        assert (holder.pid, holder.token, holder.note, holder.mode) == (
            os.getpid(),
            lease.token,
            "shipping",
            "exclusive",
        )
        assert other.list("order:") == ["order:17"]
    assert (lease.state, lease.remaining, lease.lost.is_set()) == ("lost", 0, True)
    assert other.lock("order:17").acquire().token > lease.token


def test_a_busy_lock_names_its_holder(client, other):
    with client.lock("import") as lease:
        with pytest.raises(leasehold.TimedOut) as timed_out, other.lock("import", wait="50ms"):
            pytest.fail("the block ran")
        with pytest.raises(leasehold.Busy) as busy:
            other.lock("import").acquire(wait=0)
        with other.lock("import").if_free() as nothing:
            assert nothing is None
    assert (timed_out.value.code, busy.value.code) == ("LH0012", "LH0011")
    assert busy.value.busy.holder.token == lease.token
    assert busy.value.hint


def test_threads_share_one_lock_object(client):
    lock, inside, tokens = client.lock("x"), threading.Lock(), []

    def work(_):
        with lock as lease:
            assert inside.acquire(blocking=False)
            tokens.append(lease.token)
            inside.release()

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(work, range(400)))
    assert tokens == sorted(set(tokens))
    assert len(tokens) == 400


def test_another_thread_may_release_a_lease_or_leave_its_block(client):
    lock = client.lock("x")
    with ThreadPoolExecutor(1) as pool:
        pool.submit(lock.acquire().release).result()
        lock.__enter__()
        pool.submit(lock.__exit__, None, None, None).result()
    assert is_free(client, "x")


def test_a_dropped_lease_is_renewed_with_a_warning(leasehold_sim, caplog):
    client = leasehold_sim.client()
    client.lock("released").acquire().release()
    assert not caplog.records
    client.lock("acquired").acquire()
    client.lock("tried").try_acquire()
    client.take_over(client.lock("received").acquire().export()).acquire()
    asyncio.run(leasehold_sim.aio_client().lock("awaited").acquire())
    gc.collect()
    leasehold_sim.advance("2m")
    assert client.list() == ["acquired", "awaited", "received", "tried"]
    assert caplog.text.count("LH0589") == 4


def test_releasing_inside_the_block_and_with_a_cooldown(client):
    with client.lock("x") as lease:
        lease.release(cooldown="1h")
    assert 3500 < client.inspect("x").cooldown.left <= 3600
    with pytest.raises(leasehold.LeaseLost) as lost:
        lease.check()
    assert lost.value.reason == "released"


def test_fair_waiters_are_served_in_order(leasehold_sim):
    client = leasehold_sim.client()
    order, threads = [], []

    def wait(number):
        with leasehold_sim.client(f"waiter-{number}").lock("x", fair=True):
            order.append(number)

    with client.lock("x"):
        for number in range(3):
            threads.append(threading.Thread(target=wait, args=(number,)))
            threads[-1].start()
            until(lambda: len(client.inspect("x").waiters) == len(threads))
    for thread in threads:
        thread.join(TIMEOUT)
    assert order == [0, 1, 2]


def test_a_scope_is_reentrant(client, other):
    with client.scope() as scope, scope.lock("customer:7") as outer:
        assert client.scope() is scope
        assert other.scope() is not scope
        with client.scope().lock("customer:7", wait=0) as inner:
            assert inner.token == outer.token
        assert (inner.state, outer.state) == ("lost", "held")
        assert client.lock("customer:7").try_acquire() is None
    assert client.scope() is not scope
    assert is_free(client, "customer:7")


def test_a_thread_or_task_does_not_inherit_a_scope(leasehold_sim):
    client = leasehold_sim.client()
    aio = leasehold_sim.aio_client()

    async def try_in_task():
        return await aio.scope().lock("y").try_acquire()

    async def main():
        async with aio.scope() as scope, scope.lock("y"):
            assert await asyncio.create_task(try_in_task()) is None
            await (await try_in_task()).release()

    asyncio.run(main())
    with client.scope() as scope, scope.lock("x"), ThreadPoolExecutor() as pool:
        inner = pool.submit(contextvars.copy_context().run, client.scope).result()
        assert inner.lock("x").try_acquire() is None


def test_a_task_does_not_wait_forever_for_the_scope_that_awaits_it(url):
    client = leasehold.aio.Client(url)

    async def inner():
        await client.scope().lock("x", ttl="1s").acquire()

    async def main():
        async with client.scope() as scope, scope.lock("x"):
            await asyncio.wait_for(asyncio.create_task(inner()), TIMEOUT)

    with pytest.raises(leasehold.TimedOut):
        asyncio.run(main())


def test_readers_share_and_a_writer_does_not(client, other):
    with client.rwlock("config").read(), other.rwlock("config").read(wait=0):
        assert other.rwlock("config").write().try_acquire() is None
    with client.rwlock("config").write(), pytest.raises(leasehold.Busy):
        other.rwlock("config", wait=0).read().acquire()


def test_a_semaphore_has_its_permits(client):
    slots = client.semaphore("smtp", 2)
    with slots, slots:
        assert slots.try_acquire() is None
    assert is_free(client, "smtp")


def test_a_semaphores_limit_can_change(client):
    assert client.inspect("smtp").limit is None
    old = client.semaphore("smtp", 2).acquire()
    raised = client.semaphore("smtp", 3)
    with raised:
        assert raised.try_acquire() is None
        assert client.inspect("smtp").limit == 2
        old.release()
        with raised, raised:
            assert client.inspect("smtp").limit == 3


def test_a_multi_lock_takes_all_or_none(client, other):
    with client.lock_all("b", "a", "b") as both:
        assert both.check() == {name: client.inspect(name).holders[0].token for name in "ab"}
        assert other.lock_all("c", "a").try_acquire() is None
        assert is_free(client, "c")
    assert client.list() == []


def test_fail_open_runs_only_when_the_store_is_down(client, other, tmp_path):
    with client.lock("x").fail_open() as lease:
        assert lease.token
        with pytest.raises(leasehold.Busy), other.lock("x", wait=0).fail_open():
            pytest.fail("the block ran")
    down = leasehold.connect(f"redis+unix://{tmp_path}/missing.sock", timeout="200ms")
    with down.lock("x").fail_open() as lease:
        assert lease is None
    with pytest.raises(leasehold.StoreError) as error:
        down.lock("x").acquire()
    assert (error.value.code, error.value.retryable) == ("LH0101", True)


def test_a_namespace_prefixes_names(url, other):
    client = leasehold.connect(url, namespace="shop")
    with client.lock("x") as lease:
        assert (lease.name, client.list(), other.list()) == ("x", ["x"], ["shop:x"])


def test_without_a_url_the_environment_and_then_the_embedded_store_apply(url, other, monkeypatch):
    with leasehold.connect() as default, default.lock("x"):
        assert "sqlite:" in repr(default)
        assert is_free(other, "x")
    monkeypatch.setenv("LEASEHOLD_STORE", url)
    with leasehold.connect() as configured, configured.lock("x"):
        assert not is_free(other, "x")


def test_a_loss_is_raised_at_the_end_of_the_block(leasehold_sim):
    with pytest.raises(leasehold.LeaseLost) as lost, leasehold_sim.client().lock("x", ttl="30s") as lease:
        leasehold_sim.advance("5m")
        lease.ensure("5s")
        assert not lease.lost.wait(0.01)
        leasehold_sim.cut_off()
        leasehold_sim.advance("31s")
        assert lease.lost.wait(TIMEOUT)
        leasehold_sim.heal()
        assert leasehold_sim.client("b").lock("x").acquire(0).token > lease.token
    assert (lost.value.reason, lost.value.code) == ("expired", "LH0031")


def test_the_exception_of_the_body_is_not_masked(leasehold_sim):
    with pytest.raises(KeyError) as error, leasehold_sim.client().lock("x") as lease:
        leasehold_sim.break_lease(lease)
        raise KeyError("body")
    assert "the lease is lost" in "".join(error.value.__notes__)


def test_engine_events_reach_logging(leasehold_sim, caplog):
    lease = leasehold_sim.client().lock("report", ttl="30s").acquire()
    leasehold_sim.break_lease(lease)
    leasehold_sim.advance("30s")
    wanted = ("leasehold", "ERROR", "lost name=report")
    until(lambda: wanted in [(r.name, r.levelname, r.getMessage()[:16]) for r in caplog.records])


def test_terms_follow_each_other(client, other):
    tokens = []
    for term in client.election("indexer", ttl="15s"):
        assert term.leading
        assert term.sleep("1ms")
        assert other.inspect("indexer").holders[0].token == term.check()
        tokens.append(term.token)
        if len(tokens) == 2:
            break
    assert tokens[0] < tokens[1]
    assert not term.leading
    assert not term.sleep("1h")
    assert is_free(other, "indexer")


def test_a_leader_stops_when_it_is_cut_off(leasehold_sim):
    term = leasehold_sim.client().election("indexer", ttl="15s").campaign()
    leasehold_sim.cut_off()
    leasehold_sim.advance("15s")
    assert not term.leading
    with pytest.raises(leasehold.LeaseLost):
        term.check()


def test_a_lease_is_released_at_its_deadline(client, other):
    lease = client.lock("x").acquire()
    assert lease.deadline is None
    lease.set_deadline("14d")
    assert 13 * 86400 < lease.deadline <= 14 * 86400
    lease.set_deadline(None)
    assert lease.deadline is None
    lease.set_deadline(0.001)
    with other.lock("x", wait="20s"), pytest.raises(leasehold.LeaseLost) as lost:
        lease.set_deadline("1h")
    assert lost.value.reason == "held_too_long"


def test_a_background_release_does_not_wait_for_the_store():
    sim = leasehold.testing.Sim()
    with sim.client().lock("a", release_in_background=True):
        sim.cut_off()
    assert sim.client("b").lock("a").try_acquire() is None
    sim.heal()
    assert sim.client("b").lock("a").try_acquire() is not None
