"""`db` inside a transaction of Django or SQLAlchemy, or inside other work with `db`."""

import contextlib
import gc

import pytest
from databases import ASYNC_DRIVERS, EFFECT, each, on
from databases import way as way

import leasehold
from leasehold.testing import Sim

FRAMEWORKS = ["django", "session", "async_session"]
USUAL = ["django-postgres", "django-mysql", "session-sqlite", "session-mariadb", "async_session-postgres"]
joining = on(*USUAL, full=each(*FRAMEWORKS))


class Failed(Exception):
    pass


class Shop:
    """Makes calls on the test's connection, and watches them from another host."""

    def __init__(self, way):
        self.way = way
        self.sim = Sim()
        self.client = way.client(self.sim)
        self.runs = 0

    async def book(self, lease=None):
        self.runs += 1
        await self.way.execute(EFFECT)
        return self.runs

    async def fail(self, lease=None):
        await self.book()
        raise Failed

    async def pay(self, work=None, **options):
        return await self.way.perform(self.client.idempotent("pay", db=self.way.db, **options), work or self.book)

    async def report(self, work=None):
        return await self.way.perform(self.client.job("report", key="k", db=self.way.db), work or self.book)

    def lock(self, *names):
        describe = self.client.lock_all if len(names) > 1 else self.client.lock
        return self.way.enter(describe(*names or ["stock"], db=self.way.db))

    async def do_all(self):
        await self.pay()
        await self.report()
        async with self.lock():
            await self.book()

    @property
    def held(self):
        return [name for name in ["pay", "report", "stock"] if self.sim.client("b").inspect(name).holders]

    def take_markers(self):
        """Returns what the lock store has marked as done, and forgets it."""
        client = self.sim.client("b")
        return client.idempotent("pay").forget(), client.job("report", key="k").forget()


@pytest.fixture(autouse=True)
def without_collector():
    """No lease may depend on the garbage collector."""
    gc.disable()
    yield
    gc.enable()


@joining
async def test_leases_and_markers_wait_for_the_commit(way, caplog):
    shop = Shop(way)
    async with way.transaction():
        await shop.do_all()
        assert shop.held == ["pay", "report", "stock"]
        assert way.server.effects == 0
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 3, (True, True))
    assert not caplog.records


@joining
async def test_a_rollback_releases_and_marks_nothing_while_its_traceback_is_kept(way):
    shop = Shop(way)
    with pytest.raises(Failed) as kept:
        async with way.transaction():
            await shop.do_all()
            raise Failed
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 0, (False, False))
    assert kept.value.__traceback__
    await shop.do_all()
    assert way.server.effects == 3


@joining
async def test_failed_work_is_undone_although_the_caller_commits(way):
    shop = Shop(way)
    async with way.transaction():
        await shop.book()
        for call in [shop.pay, shop.report]:
            with pytest.raises(Failed):
                await call(shop.fail)
        with pytest.raises(Failed):
            async with shop.lock():
                await shop.fail()
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 1, (False, False))


@joining
async def test_work_in_a_savepoint_that_is_rolled_back_is_not_done(way):
    shop = Shop(way)
    async with way.transaction():
        await shop.book()
        with pytest.raises(Failed):
            async with way.savepoint():
                await shop.do_all()
                raise Failed
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 1, (False, False))


@on(*each(*FRAMEWORKS, servers=["postgres"]))
async def test_a_commit_that_postgres_would_turn_into_a_rollback_raises(way):
    shop = Shop(way)
    with pytest.raises(leasehold.ConfigError, match=r"let .*through"):
        async with way.transaction():
            await shop.do_all()
            with pytest.raises(Exception, match="division by zero"):
                await way.execute("SELECT 1 / 0")
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 0, (False, False))


@on(
    *ASYNC_DRIVERS,
    *each("driver", *FRAMEWORKS, servers=["postgres"]),
    "driver-postgres-pg8000",
    "driver-postgres-psycopg2",
)
async def test_work_that_swallows_an_error_of_postgres_fails(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        with contextlib.suppress(Exception):
            await way.execute("SELECT 1 / 0")

    with pytest.raises(leasehold.ConfigError, match="its error was caught"):
        await shop.pay(work)
    assert (await shop.pay(), way.server.effects) == (2, 1)


@joining
async def test_the_same_key_twice_is_replayed_and_a_rollback_undoes_both(way):
    shop = Shop(way)
    with pytest.raises(Failed):
        async with way.transaction():
            assert [await shop.pay(), await shop.pay()] == [1, 1]
            raise Failed
    async with way.transaction():
        with pytest.raises(Failed):
            await shop.pay(shop.fail, fingerprint="a")
        assert [await shop.pay(fingerprint="b"), await shop.pay(fingerprint="b")] == [3, 3]
        with pytest.raises(leasehold.FingerprintMismatch):
            await shop.pay(fingerprint="a")
    assert (await shop.pay(fingerprint="b"), shop.held, way.server.effects) == (3, [], 1)
    assert shop.take_markers() == (True, False)


@joining
async def test_the_same_lock_twice_shares_its_lease(way):
    shop = Shop(way)
    async with way.transaction():
        async with shop.lock() as first, shop.lock() as nested:
            await shop.book()
        async with shop.lock() as later:
            assert first.token == nested.token == later.check()
        async with shop.lock("a", "b") as both, shop.lock("b", "a") as again:
            assert both.tokens == again.tokens
        async with shop.lock("b", "c") as overlapping:
            assert overlapping.tokens["b"] == both.tokens["b"]
    assert (shop.sim.client().list(), way.server.effects) == ([], 1)
    assert len(way.server.sql("SELECT token FROM leasehold_fence")) == 4


@on(
    *ASYNC_DRIVERS,
    *USUAL,
    *each("driver"),
    "core-sqlite",
    "async_core-postgres",
    full=each("core", "async_core", *FRAMEWORKS),
)
async def test_nested_work_joins_the_transaction_that_leasehold_has_opened(way):
    shop = Shop(way)

    async def work(lease):
        async with shop.lock():
            await shop.report()
        with pytest.raises(Failed):
            async with shop.lock():
                await shop.fail()
        assert shop.held == ["pay", "report", "stock"]
        if shop.runs == 2:
            raise Failed

    with pytest.raises(Failed):
        await shop.pay(work)
    assert (shop.held, way.server.effects) == ([], 0)
    await shop.pay(work)
    assert (shop.held, way.server.effects, shop.take_markers()) == ([], 1, (True, True))


@joining
async def test_a_loss_after_the_work_stops_the_commit(way):
    shop = Shop(way)
    with pytest.raises(leasehold.LeaseLost):
        async with way.transaction():
            async with shop.lock() as lease:
                await shop.book()
            shop.sim.break_lease(lease)
            shop.sim.advance("30s")
    await shop.pay()
    assert way.server.effects == 1


@on(*each(*FRAMEWORKS, servers=["mysql"]), full=each(*FRAMEWORKS, servers=["mariadb"]))
async def test_the_limits_of_a_mysql_session_are_restored(way):
    shop = Shop(way)
    limits = "SELECT CONCAT(CONNECTION_ID(), ' ', @@wait_timeout, ' ', @@innodb_lock_wait_timeout)"
    async with way.transaction():
        before = await way.execute(limits)
    for error in [Failed(), None]:
        with contextlib.suppress(Failed):
            async with way.transaction():
                await shop.do_all()
                assert await way.execute("SELECT @@wait_timeout") == 60
                if error:
                    raise error
        async with way.transaction():
            assert await way.execute(limits) == before
    async with shop.lock(), shop.lock("inner"):
        pass
    assert await way.execute(limits) == before


@on("session-mysql", "async_session-mariadb")
async def test_an_old_snapshot_of_mysql_is_a_retryable_error(way):
    shop = Shop(way)
    async with way.transaction():
        await way.execute("SELECT count(*) FROM effects")
        with contextlib.closing(way.server.connect()) as db, shop.sim.client("b").lock("stock", db=db):
            pass
        with pytest.raises(leasehold.StoreError) as stale:
            async with shop.lock():
                pass
    assert (stale.value.code, stale.value.retryable, shop.held) == ("LH0063", True, [])


@on("session-sqlite")
async def test_a_joined_lock_does_not_wait_forever(way, client, other):
    with other.lock("stock"), way.db.begin(), pytest.raises(leasehold.TimedOut):
        client.lock("stock", ttl="1s", db=way.db).__enter__()


@on("django-sqlite")
async def test_a_callback_of_django_that_raises_delays_and_hides_nothing(way, caplog):
    shop = Shop(way)

    def register():
        way.db.on_commit(lambda: 1 / 0)

    with pytest.raises(ZeroDivisionError):
        async with way.transaction():
            register()
            await shop.do_all()
    assert (shop.held, shop.take_markers()) == ([], (True, True))

    async def work(lease):
        register()
        return "paid"

    assert (await shop.pay(work), shop.take_markers()) == ("paid", (True, False))
    assert "after the commit" in caplog.text


@on("django-sqlite")
async def test_work_that_django_has_marked_for_a_rollback_fails(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        way.db.set_rollback(True)

    with pytest.raises(leasehold.ConfigError, match="marked for a rollback"):
        await shop.pay(work)
    assert (way.server.effects, shop.take_markers()) == (0, (False, False))


@on("django-postgres", "session-postgres", "async_session-mysql")
async def test_closing_the_connection_releases(way):
    shop = Shop(way)
    async with way.transaction():
        await shop.do_all()
        await way.result(way.db.close())
        assert shop.held == []
    assert (way.server.effects, shop.take_markers()) == (0, (False, False))
