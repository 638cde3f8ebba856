"""What a call with `db` sends to its database."""

from unittest import mock

import psycopg
import pytest
from databases import on, tenants
from databases import way as way
from test_db_joining import Shop

from leasehold import _native

PREPARED = "SELECT count(*) FROM pg_prepared_statements WHERE strpos(statement, 'INTO leasehold_done') > 0"
with_psycopg = on("driver-postgres", "async_psycopg-postgres")


async def warm_up(way):
    """Makes enough calls for psycopg to prepare their statements."""
    shop = Shop(way)
    for order in range(15):
        await way.perform(shop.client.idempotent(f"order:{order}", db=way.db), shop.book)
    return shop


@on("driver-postgres")
async def test_postgres_gets_five_round_trips_for_a_first_call_and_one_for_a_repeat(way, tmp_path):
    shop = await warm_up(way)

    async def trace_payment():
        path = tmp_path / "trace"
        with path.open("w") as file:
            way.db.pgconn.trace(file.fileno())
            try:
                await shop.pay()
            finally:
                way.db.pgconn.untrace()
        return path.read_text()

    first = await trace_payment()
    assert first.count("ReadyForQuery") == 5
    assert "Parse" not in first
    repeat = await trace_payment()
    assert repeat.count("ReadyForQuery") == 1
    assert not way.db.autocommit
    assert await way.execute(PREPARED) == 2


@on("driver-mysql", "driver-mariadb")
async def test_mysql_gets_twelve_round_trips_for_a_first_call(way):
    with mock.patch.object(way.db, "_execute_command", wraps=way.db._execute_command) as send:
        await Shop(way).pay()
    assert send.call_count == 12, send.call_args_list


@on("driver-postgres", "driver-mysql")
async def test_nested_work_leaves_no_transaction_open(way):
    shop = Shop(way)
    await shop.report(lambda _: shop.pay())
    # An open transaction would be refused.
    assert await shop.pay() == 1


@with_psycopg
async def test_psycopg_prepares_the_claim_and_the_result(way):
    await warm_up(way)
    assert await way.execute(PREPARED) == 2


@pytest.mark.parametrize("reason", ["pooler", "threshold", "client-side binding"])
@with_psycopg
async def test_psycopg_prepares_nothing_where_that_may_fail(way, monkeypatch, reason):
    if reason == "pooler":
        monkeypatch.setattr(_native, "PROCESS_SQL", "SELECT CAST(pg_backend_pid() + 1 AS text)")
    elif reason == "threshold":
        way.db.prepare_threshold = None
    else:
        way.db.cursor_factory = psycopg.AsyncClientCursor if way.is_async else psycopg.ClientCursor
    await warm_up(way)
    assert await way.execute(PREPARED) == 0


@on("driver-postgres")
async def test_prepared_statements_follow_the_tenant(way):
    with tenants(way.server, "north") as effects:
        await warm_up(way)
        await way.execute("SET search_path = north")
        way.db.commit()
        await warm_up(way)
        assert effects() == [15]
