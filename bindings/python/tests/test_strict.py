"""Under `strict`, a mistake in the program raises every time, unless that would make somebody repeat finished work."""

import asyncio
import contextlib
import sys
import threading
import types
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import celery
import pydantic
import pytest
import starlette.responses
from conftest import TIMEOUT
from databases import EFFECT, Session, on
from databases import way as way

import leasehold
from leasehold.testing import Sim

with_db = on("driver-sqlite", "async_session-sqlite")
both_apis = pytest.mark.parametrize("kind", [leasehold.Client, leasehold.aio.Client])


def raises(code):
    return pytest.raises(leasehold.ConfigError, match=code, check=lambda error: error.code == code)


class Receipt(pydantic.BaseModel):
    id: int


@both_apis
@pytest.mark.parametrize(
    ("variable", "option", "is_strict"),
    [(None, None, False), (None, True, True), ("1", None, True), ("1", False, False), ("0", None, False)],
)
def test_the_option_overrides_the_variable_which_applies_with_a_url(kind, monkeypatch, variable, option, is_strict):
    if variable is not None:
        monkeypatch.setenv("LEASEHOLD_STRICT", variable)
    with raises("LH0586") if is_strict else contextlib.nullcontext():
        kind("memory:", strict=option).lock("a", ttl=30000)


def test_connect_and_a_simulation_have_the_setting(monkeypatch):
    clients = [leasehold.connect("memory:", strict=True), asyncio.run(leasehold.aio.connect("memory:", strict=True))]
    monkeypatch.setenv("LEASEHOLD_STRICT", "1")
    for client in [*clients, Sim().client()]:
        with raises("LH0586"):
            client.lock("a", ttl=30000)
    with pytest.raises(TypeError, match="strict must be a bool"):
        leasehold.connect("memory:", strict="0")


def functions(kind):
    def charge(order): ...

    def refund(order): ...

    async def charge_async(order): ...

    async def refund_async(order): ...

    return (charge, refund) if kind is leasehold.Client else (charge_async, refund_async)


DECLARATIONS = {
    "lock's duration": ("LH0586", lambda client, work: client.lock("a", wait=5000)),
    "job's duration": ("LH0586", lambda client, work: client.job("a", at_most=600000)),
    "call's duration": ("LH0586", lambda client, work: client.idempotent("a", ttl=30000)),
    "election's duration": ("LH0586", lambda client, work: client.election("a", ttl=30000)),
    "client's duration": ("LH0586", lambda client, work: type(client)("memory:", timeout=5000, strict=True)),
    "lock's template": ("LH0587", lambda client, work: client.lock("order:{order}")(work[0])),
    "job's template": ("LH0587", lambda client, work: client.job("order:{order}")(work[0])),
    "call's template": ("LH0587", lambda client, work: client.idempotent("order:{order}")(work[0])),
    "shared key": ("LH0502", lambda client, work: [client.idempotent("order")(each) for each in work]),
    "task": ("LH0581", lambda client, work: client.lock("a")(celery.Celery(set_as_current=False).task(work[0]))),
    "context manager": ("LH0581", lambda client, work: client.lock("a")(contextlib.contextmanager(work[0]))),
}


@both_apis
@pytest.mark.parametrize("mistake", DECLARATIONS)
def test_a_wrong_declaration_raises_every_time(kind, mistake, caplog):
    code, declare = DECLARATIONS[mistake]
    client = kind("memory:", strict=code == "LH0586")
    for _ in range(2):
        with raises(code):
            declare(client, functions(kind))
    assert not caplog.records


@with_db
async def test_a_wrong_key_raises_before_the_work(way):
    def work(user, coupon):
        pytest.fail("the work has run")

    call = way.client("memory:").idempotent(lambda user, coupon: f"charge:{user}:{coupon}", db=way.db)
    for _ in range(2):
        with raises("LH0501"):
            await way.result(call.run(work, 7, None))


def test_the_blocking_api_raises_in_an_event_loop():
    client = leasehold.connect("memory:", strict=True)
    calls = [
        client.lock("a").__enter__,
        client.lock("a").acquire,
        client.election("a").campaign,
        lambda: client.job("a").run(pytest.fail),
        lambda: client.idempotent("a").run(pytest.fail),
    ]

    async def main():
        for call in calls:
            with raises("LH0584"):
                call()

    asyncio.run(main())
    assert client.list() == []


def test_a_schedule_that_cannot_fire_raises(monkeypatch):
    monkeypatch.setitem(sys.modules, "uwsgi", types.SimpleNamespace(has_threads=0, opt=[]))
    job = leasehold.connect("memory:").job("a", period="daily")
    stop = threading.Event()
    stop.set()
    with ThreadPoolExecutor() as pool, raises("LH0590"):
        pool.submit(job.schedule, print, stop=stop).result(TIMEOUT)


UNSTORABLE = {
    "Decimal": ("LH0521", None, lambda: Decimal(1)),
    "model": ("LH0521", None, lambda: Receipt(id=1)),
    "response": ("LH0521", None, lambda: starlette.responses.JSONResponse({})),
    "too large": ("LH0522", None, lambda: "x" * 70_000),
    "changed": ("LH0521", dict[str, object], lambda: {"total": Decimal(1)}),
}


@pytest.mark.parametrize("result", UNSTORABLE)
@with_db
async def test_a_result_that_cannot_be_replayed_rolls_back(way, result):
    code, codec, make = UNSTORABLE[result]

    async def work(lease):
        await way.execute(EFFECT)
        return make()

    key = way.client("memory:", strict=True).idempotent("pay", db=way.db, codec=codec)
    for _ in range(2):
        with raises(code):
            await way.perform(key, work)
    assert way.server.sql("SELECT * FROM leasehold_done") == way.server.sql("SELECT * FROM effects") == []


@with_db
async def test_the_result_of_an_inner_call_stops_the_outer_commit_although_its_error_is_caught(way):
    client = way.client("memory:", strict=True)

    async def too_large(lease):
        return "x" * 70_000

    async def work(lease):
        await way.execute(EFFECT)
        with raises("LH0522"):
            await way.perform(client.idempotent("inner", db=way.db), too_large)

    with raises("LH0522"):
        await way.perform(client.idempotent("outer", db=way.db), work)
    assert way.server.sql("SELECT * FROM leasehold_done") == way.server.sql("SELECT * FROM effects") == []


@pytest.mark.parametrize("is_in_work_with_db", [False, True])
@on("driver-sqlite", "asyncpg-postgres")
async def test_without_db_such_a_result_marks_its_key_and_warns(way, caplog, is_in_work_with_db):
    client = way.client("memory:", strict=True)

    async def charge(lease):
        return Decimal(1)

    async def work(lease):
        assert await way.perform(client.idempotent("charge", db=False), charge) == 1

    await (way.perform(client.idempotent("pay", db=way.db), work) if is_in_work_with_db else work(None))
    assert "LH0521" in caplog.text
    with pytest.raises(leasehold.ResultUnavailable):
        await way.perform(client.idempotent("charge"), charge)


@pytest.mark.parametrize("describe", ["idempotent", "job"])
@with_db
async def test_a_mistake_inside_work_without_db_only_warns(way, caplog, describe):
    client = way.client("memory:", strict=True)
    runs = []

    async def work(lease):
        runs.append(client.lock("a", ttl=30000))

    await way.perform(getattr(client, describe)("charge"), work)
    assert len(runs) == 1 and "LH0586" in caplog.text
    with raises("LH0586"):
        client.lock("a", ttl=30000)


@pytest.mark.parametrize("describe", ["idempotent", "job", "lock"])
@with_db
async def test_a_mistake_that_the_work_swallows_still_stops_the_commit(way, describe):
    client = way.client("memory:", strict=True)

    async def work(lease):
        await way.execute(EFFECT)
        with raises("LH0586"):
            client.lock("a", ttl=30000)

    runner = getattr(client, describe)("pay", db=way.db)
    with raises("LH0586"):
        if describe == "lock":
            async with way.enter(runner):
                await work(None)
        else:
            await way.perform(runner, work)
    assert way.server.effects == 0


@on("driver-postgres")
async def test_a_write_on_another_connection_is_not_sent(way):
    other = Session(way.server, None)

    async def work(lease):
        with raises("LH0561"):
            await other.execute(EFFECT)
        other.db.commit()

    with raises("LH0561"):
        other.run(lambda: way.perform(way.client("memory:", strict=True).idempotent("pay", db=way.db), work))
    assert way.server.effects == 0


@with_db
async def test_a_release_in_a_job_raises_only_with_db(way, caplog):
    client = way.client("memory:", strict=True)

    async def work(run):
        await way.result(run.release())

    with raises("LH0582"):
        await way.perform(client.job("a", db=way.db), work)
    assert await way.perform(client.job("b"), work) == leasehold.Ran(None)
    assert "LH0582" in caplog.text


@on("session-sqlite")
async def test_a_transaction_that_the_work_leaves_open_is_no_mistake(way, caplog):
    async def work(lease):
        await way.execute(EFFECT)
        return "paid"

    key = way.client("memory:", strict=True).idempotent("pay")
    assert await way.perform(key, work) == "paid"
    way.db.commit()
    assert await way.perform(key, work) == "paid"
    assert await way.execute("SELECT count(*) FROM effects") == 1
    assert "LH0542" not in caplog.text
