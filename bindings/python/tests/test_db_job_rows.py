"""With `db`, the row decides whether a job is done. The marker and the lock may be another tenant's."""

import asyncio
import contextlib
import gc
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT
from databases import ASYNC_DRIVERS, EFFECT, Server, each, on, tenants
from databases import way as way
from test_db_joining import Shop
from test_db_rows import everywhere, restore_backup

import leasehold

TEN_YEARS_MS = 10 * 365 * 86_400_000


@pytest.fixture
def neighbour(tmp_path):
    """Another tenant's database."""
    (tmp_path / "neighbour").mkdir()
    with contextlib.closing(Server("sqlite", tmp_path / "neighbour", None)) as server:
        yield server


def bill_in(server, url, work=lambda: None, **options):
    """Runs the job with a client and a connection of its own."""
    with leasehold.connect(url) as client, contextlib.closing(server.connect()) as db:

        def book():
            db.cursor().execute(EFFECT)
            work()

        return client.job("bill", period="daily", db=db, **options).run(book)


async def bill(way, url, **options):
    return await way.perform(way.client(url).job("bill", period="daily", db=way.db, **options), Shop(way).book)


@contextlib.contextmanager
def billing_in(server, url):
    """Keeps a run open in another thread, until the event that it gives is set."""
    is_working = threading.Event()
    may_end = threading.Event()
    with ThreadPoolExecutor() as pool:
        run = pool.submit(bill_in, server, url, lambda: is_working.set() or may_end.wait(TIMEOUT))
        assert is_working.wait(TIMEOUT)
        try:
            yield may_end
        finally:
            may_end.set()
    assert run.result() == leasehold.Ran(None)


@everywhere
async def test_a_job_that_a_restore_has_removed_runs_again(way):
    shop = Shop(way)
    for number in [1, 2]:
        assert (await shop.report(), (await shop.report()).reason) == (leasehold.Ran(number), "done")
        assert way.server.effects == 1
        restore_backup(way.server)


@on(*each("driver", "django", "session", "async_session", servers=["postgres"]))
async def test_tenants_with_their_own_tables_each_run_the_job_once(way, url):
    async def bill_tenant(tenant):
        await way.execute(f"SET search_path = {tenant}")
        await way.result(way.db.commit())
        return isinstance(await bill(way, url), leasehold.Ran)

    with tenants(way.server, "north", "south") as effects:
        assert [await bill_tenant(tenant) for tenant in ["north", "south"] * 2] == [True, True, False, False]
        assert effects() == [1, 1]


@pytest.mark.parametrize("has_read", [False, True])
@on("django-postgres", "session-postgres", "async_session-postgres", "django-mysql", "session-mysql", "session-sqlite")
async def test_a_job_runs_after_that_of_another_tenant_which_has_its_lock(way, url, neighbour, has_read):
    if has_read:
        await way.execute("SELECT 1")
    with billing_in(neighbour, url) as may_end:
        threading.Timer(1.5, may_end.set).start()
        assert await bill(way, url) == leasehold.Ran(1)
    assert (way.server.effects, neighbour.effects) == (1, 1)


@on(*ASYNC_DRIVERS, *each("driver", "django", "session"), "core-postgres", "async_session-mysql")
async def test_a_job_that_is_running_in_the_same_database_is_skipped(way, url):
    with billing_in(way.server, url):
        assert (await bill(way, url)).reason == "held"
    assert ((await bill(way, url)).reason, await Shop(way).pay(), way.server.effects) == ("done", 1, 2)


@on("async_session-sqlite")
async def test_a_blocked_statement_leaves_no_cursor_to_the_garbage_collector(way, url):
    """The collector would close it in the event loop, and wait there for the connection's next statement."""

    def count_cursors():
        return sum(type(each) is sqlite3.Cursor for each in gc.get_objects())

    with billing_in(way.server, url):
        gc.collect()
        gc.disable()
        try:
            assert (await bill(way, url)).reason == "held"
            before = count_cursors()
            gc.collect()
            assert count_cursors() == before
        finally:
            gc.enable()


@on("session-mysql", "async_session-mariadb", "session-sqlite", "async_session-sqlite")
async def test_a_session_that_has_only_read_can_tell_that_too(way, url):
    await way.execute("SELECT count(*) FROM effects")
    with billing_in(way.server, url):
        assert (await bill(way, url)).reason == "held"
    assert ((await bill(way, url)).reason, await Shop(way).pay(), way.server.effects) == ("done", 1, 2)


@pytest.mark.parametrize("before", ["transaction", "read"])
@on("django-postgres", "session-postgres", "async_session-postgres")
async def test_that_leaves_the_callers_transaction_as_it_was(way, url, before):
    shop = Shop(way)
    async with way.transaction() if before == "transaction" else contextlib.nullcontext():
        await way.execute("SELECT 1")
        with billing_in(way.server, url):
            assert (await bill(way, url)).reason == "held"
        await shop.pay()
    assert way.server.effects == 2


@on("driver-postgres", "async_session-postgres")
async def test_a_retry_runs_although_another_tenant_has_succeeded_since(way, url, neighbour):
    shop = Shop(way)
    others = []

    async def work(run):
        if shop.runs:
            return await shop.book()
        others.append(pool.submit(bill_in, neighbour, url, wait="1m"))
        await shop.fail()

    with ThreadPoolExecutor() as pool:
        job = way.client(url).job("bill", period="daily", db=way.db, retries=1, retry_delay="1s")
        assert await way.perform(job, work) == leasehold.Ran(2)
    assert (others[0].result(), way.server.effects, neighbour.effects) == (leasehold.Ran(None), 1, 1)


@on("django-sqlite", "async_session-postgres")
async def test_the_schedules_of_two_tenants_both_run_a_firing(way, url, neighbour):
    stop = asyncio.Event() if way.is_async else threading.Event()
    has_ended = threading.Event()
    ours = set()
    theirs = set()

    def schedule_neighbour():
        with leasehold.connect(url) as client, contextlib.closing(neighbour.connect()) as db:
            job = client.job("bill", period="2s", db=db)
            job.schedule_with_lease(lambda run: theirs.add(run.period_start), stop=has_ended)

    def work(run):
        ours.add(run.period_start)
        if ours & theirs or len(ours) > 10:
            stop.set()

    with ThreadPoolExecutor() as pool:
        pool.submit(schedule_neighbour)
        try:
            job = way.client(url).job("bill", period="2s", db=way.db)
            await way.result(job.schedule_with_lease(work, stop=stop))
        finally:
            has_ended.set()
    assert ours & theirs


@on("django-sqlite", "async_session-sqlite")
async def test_a_schedule_outlasts_a_database_that_it_cannot_ask(way, url, neighbour, caplog, monkeypatch):
    bill_in(neighbour, url)
    way.server.sql("DROP TABLE leasehold_done")
    stop = asyncio.Event() if way.is_async else threading.Event()

    def stop_at_second_error(record):
        if "cannot ask its database" in record.getMessage() and "cannot ask its database" in caplog.text:
            stop.set()
        return True

    monkeypatch.setattr(caplog.handler, "filters", [stop_at_second_error])
    job = way.client(url).job("bill", period="daily", db=way.db)
    await way.result(job.schedule(pytest.fail, catch_up="2d", stop=stop))
    assert caplog.text.count("cannot ask its database") == 2


@pytest.mark.parametrize("options", [{}, {"remember": "1d"}], ids=str)
@on("driver-postgres", "async_session-sqlite")
async def test_the_row_of_a_key_is_kept_forever_by_default(way, options):
    shop = Shop(way)
    await shop.pay(**options)
    await way.perform(shop.client.job("report", key="k", db=way.db, **options), shop.book)
    rows = way.server.sql("SELECT expires_ms FROM leasehold_done")
    assert [expiry > time.time() * 1000 + TEN_YEARS_MS for (expiry,) in rows] == [not options] * 2
