"""Leases from `acquire`, inside an open transaction."""

import asyncio
import contextlib
import gc
import threading

import pytest
from conftest import output
from databases import each, on
from databases import way as way
from test_db_frameworks import COUNT
from test_db_frameworks import alias_in_settings as alias_in_settings
from test_db_joining import Failed, Shop
from test_db_orm import refused_with

import leasehold

FRAMEWORKS = each("django", "session", "async_session", servers=["postgres"])
frameworks = on(*FRAMEWORKS)
everywhere = on(*FRAMEWORKS, "driver-postgres", "asyncpg-postgres")


async def in_transaction(shop, body):
    """Runs `body` in the framework's transaction or, on a driver, in work with `db`."""
    if type(shop.way).__name__ in ("Driver", "Asyncpg"):
        await shop.way.perform(shop.client.idempotent("work", db=shop.way.db), lambda _: body())
    else:
        async with shop.way.transaction():
            await body()


def held(shop):
    return [name for name in shop.sim.client("b").list() if name != "work"]


async def acquire(shop, name="stock", **options):
    return await shop.way.result(shop.client.lock(name, **options).acquire())


async def release(shop, lease, **options):
    await shop.way.result(lease.release(**options))


@everywhere
async def test_transactions_that_acquire_one_account_lose_no_debit(way):
    client = way.client("memory:")

    async def caller(way, number):
        async def debit(_=None):
            lease = await way.result(client.lock("account").acquire())
            await way.execute(f"INSERT INTO effects VALUES ({await way.execute(COUNT)})")
            await way.result(lease.release())
            await way.sleep(0.02)

        if type(way).__name__ in ("Driver", "Asyncpg"):
            await way.perform(client.idempotent(f"pay:{number}", db=way.db), debit)
        else:
            async with way.transaction():
                await debit()

    assert await way.together(4, caller) == [None] * 4
    assert sorted(way.server.sql("SELECT id FROM effects")) == [(number,) for number in range(4)]


@pytest.mark.parametrize("fails", [False, True])
@everywhere
async def test_only_exclusive_leases_are_kept(way, fails, caplog):
    shop = Shop(way)
    client = shop.client
    locks = [client.lock("a"), client.lock_all("b", "c"), client.rwlock("d").write(), client.scope().lock("e")]
    locks += [client.lock("x", db=False), client.rwlock("y").read(), client.semaphore("z", 2)]

    async def body():
        for lock in locks:
            for take in [lock.try_acquire, lock.acquire, lambda lock=lock: lock.acquire(wait=0)]:
                lease = await way.result(take())
                await release(shop, lease)
                await release(shop, lease)
        gc.collect()
        assert held(shop) == [*"abcde"]
        await (shop.fail() if fails else shop.book())

    with pytest.raises(Failed) if fails else contextlib.nullcontext():
        await in_transaction(shop, body)
    assert (held(shop), way.server.effects, caplog.text) == ([], 0 if fails else 1, "")


@everywhere
async def test_a_lease_that_outlasts_its_transaction_is_held_until_its_release(way):
    shop = Shop(way)
    leases = []

    async def body():
        leases.append(await acquire(shop))
        await release(shop, leases[0])
        leases.append(await acquire(shop))
        assert await way.result(shop.client.lock("stock").try_acquire()) is None

    await in_transaction(shop, body)
    first, second = leases
    await release(shop, first)
    assert (shop.held, second.check()) == (["stock"], first.token)
    await release(shop, second)
    assert (shop.held, second.state) == ([], "lost")


@everywhere
async def test_a_lease_from_before_the_transaction_is_kept(way):
    shop = Shop(way)
    lease, unrelated = await acquire(shop), await acquire(shop, "mail", db=False)

    async def body():
        for each_lease in [lease, unrelated, lease]:
            await release(shop, each_lease)
        assert held(shop) == ["stock"]
        again = await acquire(shop, wait=0)
        assert again.token == lease.token
        await release(shop, again)

    await in_transaction(shop, body)
    assert shop.held == []


def test_work_keeps_an_earlier_lease_in_a_program_without_a_framework(python):
    program = """
        import sqlite3

        client = leasehold.connect("memory:")
        db = sqlite3.connect(":memory:")
        db.executescript(leasehold.done_table("sqlite"))
        lease = client.lock("stock").acquire()
        print(client.idempotent("pay", db=db).run(lambda: lease.release() or lease.state), lease.state)
    """
    assert output(python(program)) == ["held", "lost"]


@everywhere
async def test_a_release_on_another_thread_leaves_the_lease_to_its_transaction(way):
    shop = Shop(way)

    async def body():
        lease = await acquire(shop)
        thread = threading.Thread(target=lambda: asyncio.run(release(shop, lease)))
        thread.start()
        thread.join()
        assert held(shop) == ["stock"]

    await in_transaction(shop, body)
    assert shop.held == []


@on("session-postgres", "async_session-postgres")
async def test_a_session_that_began_by_itself_keeps_a_lease_once_it_has_written(way):
    shop = Shop(way)
    await way.execute(COUNT)
    await release(shop, await acquire(shop))
    assert shop.held == []
    lease = await acquire(shop)
    await shop.book()
    await release(shop, lease)
    assert shop.held == ["stock"]
    await way.result(way.db.commit())
    assert shop.held == []


@everywhere
async def test_a_cooldown_begins_when_the_transaction_ends(way):
    shop = Shop(way)
    earlier = await acquire(shop, "earlier")

    async def body():
        await release(shop, earlier, cooldown="1h")
        for cooldown in [None, "1h", "1s"]:
            await release(shop, await acquire(shop), cooldown=cooldown)

    await in_transaction(shop, body)
    for name in ["earlier", "stock"]:
        snapshot = shop.sim.client("b").inspect(name)
        assert not snapshot.holders
        assert snapshot.cooldown.left == pytest.approx(3600, abs=60)


@everywhere
async def test_a_kept_lease_that_is_broken_rolls_its_transaction_back(way):
    shop = Shop(way)

    async def body():
        lease = await acquire(shop)
        await shop.book()
        await release(shop, lease)
        shop.sim.break_lease(lease)

    with pytest.raises(leasehold.LeaseLost):
        await in_transaction(shop, body)
    assert (way.server.effects, shop.held) == (0, [])


@frameworks
async def test_the_wait_of_acquire_replaces_that_of_its_lock(way):
    shop = Shop(way)
    with shop.sim.client("b").lock("stock", db=False):
        async with way.transaction():
            for lock in [shop.client.lock("stock", wait="1h"), shop.client.lock_all("stock", "pay")]:
                with pytest.raises(leasehold.Busy):
                    await way.result(lock.acquire(wait=0))


@on("session-mysql", "async_session-mariadb")
async def test_acquire_is_refused_after_a_read_on_mysql(way):
    shop = Shop(way)
    lock = shop.client.lock("stock")
    async with way.transaction():
        await way.execute(COUNT)
        for take in [lock.acquire, lock.try_acquire]:
            with refused_with("LH0543"):
                await way.result(take())
            await way.until(lambda: not shop.held)


@everywhere
async def test_a_kept_lease_is_exported_only_after_its_transaction(way):
    shop = Shop(way)
    leases = [await acquire(shop, "earlier")]

    async def body():
        released = await acquire(shop, "released")
        await release(shop, released)
        leases.append(await acquire(shop))
        for lease in [*leases, released]:
            with refused_with("LH0541") as refusal:
                await way.result(lease.export())
            assert ("db=False" in str(refusal.value), lease.state) == (True, "held")
        assert await way.result((await acquire(shop, "mail", db=False)).export())
        await shop.book()

    await in_transaction(shop, body)
    assert way.server.effects == 1
    for lease in leases:
        with shop.sim.client("b").take_over(await way.result(lease.export())) as received:
            assert received.token > lease.token


@pytest.mark.parametrize("is_borrowed", [False, True])
@on("django-sqlite")
async def test_a_callback_after_the_commit_exports_a_lease(way, client, other, is_borrowed):
    tickets = []
    async with way.transaction():
        if is_borrowed:
            client.lock("stock").acquire().release()
        lease = client.lock("stock").acquire()
        way.db.on_commit(lambda: tickets.append(lease.export()))
    received = other.take_over(*tickets).acquire()
    assert received.token > lease.token
    async with way.transaction():
        received.release()
        assert client.list() == ["stock"]
    assert client.list() == []
