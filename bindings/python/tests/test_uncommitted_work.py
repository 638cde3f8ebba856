"""A call or job without `db`, whose own work leaves writes that are not committed."""

import contextlib
import gc
import threading
from typing import Annotated

import fastapi
import pytest
import sqlalchemy as sa
from databases import EFFECT, each, on
from databases import way as way
from fastapi.testclient import TestClient
from test_db import Effect
from test_db_frameworks import COUNT
from test_db_joining import Failed, Shop
from test_without_db import run

import leasehold

kinds = pytest.mark.parametrize("kind", ["call", "job"])


@kinds
@pytest.mark.parametrize("ending", ["commit", "rollback", "close"])
@on(*each("session", "async_session", "core", "async_core", servers=["postgres"]))
async def test_it_is_done_only_once_its_writes_commit(way, kind, ending, caplog):
    shop = Shop(way)
    await way.execute(COUNT)
    await run(shop, kind)
    assert shop.held == ["pay" if kind == "call" else "report"]
    await way.result(getattr(way.db, ending)())
    assert shop.held == []
    assert (any(shop.take_markers()), way.server.effects, caplog.text) == (ending == "commit", ending == "commit", "")


@kinds
@on("session-postgres", "async_session-postgres")
async def test_unrelated_work_is_done_at_once(way, kind):
    shop = Shop(way)
    await run(shop, kind, db=False)
    await way.result(way.db.rollback())
    assert shop.take_markers() == (kind == "call", kind == "job")


@kinds
@on("session-sqlite")
async def test_a_session_that_is_dropped_fails_the_run(way, client, kind):
    runner = client.idempotent("pay") if kind == "call" else client.job("pay", key="k")
    session = sa.orm.Session(way.engine)
    runner.run(session.add, Effect(id=1))
    assert client.inspect("pay").holders
    del session
    gc.collect()
    await way.until(lambda: not client.inspect("pay").holders)
    assert not runner.forget()


@pytest.mark.parametrize("first_ending", ["commit", "rollback"])
@on("session-postgres")
async def test_work_in_two_sessions_needs_both_commits(way, client, first_ending):
    with sa.orm.Session(way.engine) as second:
        client.idempotent("pay").run(lambda: [session.add(Effect(id=n)) for n, session in enumerate([way.db, second])])
        getattr(way.db, first_ending)()
        assert client.inspect("pay").holders
        second.commit()
    assert client.idempotent("pay").forget() == (first_ending == "commit")


@on("session-postgres")
async def test_a_job_that_has_lost_its_lease_cannot_commit(way):
    shop = Shop(way)

    async def work(lease):
        await shop.book()
        shop.sim.break_lease(lease)

    await run(shop, "job", work)
    with pytest.raises(leasehold.LeaseLost):
        way.db.commit()
    assert (way.server.effects, shop.take_markers()) == (0, (False, False))


@on("session-postgres")
async def test_a_scheduled_run_ends_with_a_warning(way, client, caplog):
    stop = threading.Event()

    def work():
        way.db.execute(sa.text(EFFECT))
        stop.set()

    client.job("report", period="1s").schedule(work, stop=stop)
    assert "LH0542" in caplog.text
    assert not client.inspect("report").holders


@on("session-postgres")
async def test_a_retry_books_what_a_fastapi_dependency_has_rolled_back(way, client, caplog):
    app = fastapi.FastAPI()
    way.db.add(Effect(id=1))
    way.db.commit()
    failures = [Failed()]

    def open_session():
        with way.db.begin():
            yield way.db
            if failures:
                raise failures.pop()

    @app.post("/pay")
    @client.idempotent("pay")
    def pay(session: Annotated[sa.orm.Session, fastapi.Depends(open_session, scope="function")]):
        effect = session.scalars(sa.select(Effect)).one()
        effect.id += 1
        return effect.id

    with contextlib.suppress(Failed):
        TestClient(app).post("/pay")
    assert [TestClient(app).post("/pay").json() for _ in range(2)] == [2, 2]
    assert (failures, way.server.sql("SELECT id FROM effects"), caplog.text) == ([], [(2,)], "")
