"""Creating `leasehold_done`, and keeping a call in it for ever."""

import contextlib
import time

import pytest
from databases import ASYNC_DRIVERS, each, on
from databases import way as way
from django.db.migrations import RunSQL
from test_db import refused
from test_db_joining import Shop

import leasehold
from leasehold.testing import Sim

YEAR = 365 * 24 * 3600


def drop_table(server):
    """Returns the statement that creates it again."""
    server.sql("DROP TABLE leasehold_done")
    return leasehold.done_table(server.dialect)


async def check_table(way):
    assert [await Shop(way).pay(), await Shop(way).pay(), way.server.effects] == [1, 1, 1]
    if way.server.dialect == "postgres":
        indexes = "SELECT count(*) FROM pg_index WHERE indrelid = 'leasehold_done'::regclass"
        assert way.server.sql(indexes) == [(2,)]


@on("driver-sqlite", "driver-postgres-pg8000", "async_session-postgres-asyncpg", "session-mysql")
async def test_the_table_is_one_statement_that_may_be_repeated(way):
    statement = drop_table(way.server)
    for _ in range(2):
        await way.execute(statement)
        await way.result(way.db.commit())
    await check_table(way)


@pytest.mark.parametrize("is_list", [False, True])
@on(*each("django", servers=["sqlite", "postgres"]), full=each("django"))
async def test_a_migration_of_django_creates_the_table(way, is_list):
    statement = drop_table(way.server)
    with way.db.schema_editor() as editor:
        RunSQL([statement] if is_list else statement).database_forwards("shop", editor, None, None)
    await check_table(way)


@on(*each("driver"))
async def test_a_program_may_split_the_statement_at_semicolons(way):
    for part in drop_table(way.server).split(";"):
        if part.strip():
            way.server.sql(part)
    await check_table(way)


@on("driver-sqlite", "django-mysql", *ASYNC_DRIVERS)
async def test_a_call_is_remembered_forever_until_it_is_forgotten(way):
    shop = Shop(way)
    assert await shop.pay(remember="forever") == 1
    [(expires_ms,)] = way.server.sql("SELECT expires_ms FROM leasehold_done")
    assert expires_ms / 1000 > time.time() + 48 * YEAR
    shop.sim.advance("3d")
    assert (await way.sweep(), await shop.pay(remember=" Forever ")) == (0, 1)
    assert await way.result(shop.client.idempotent("pay", remember="forever", db=way.db).forget())
    assert await shop.pay(remember="forever") == 2


@pytest.mark.parametrize("word", ["forever", " FOREVER "])
def test_forever_without_db_is_refused_before_a_function_is_decorated(word):
    for client in [Sim().client(), Sim().aio_client()]:
        with refused("pass `db` too"):
            client.idempotent(lambda order: f"pay:{order}", remember=word)
        with pytest.raises(ValueError, match="invalid duration"):
            client.job("report", key="k", remember="forever")


def test_a_connection_that_was_not_entered_is_refused():
    @contextlib.contextmanager
    def connection():
        yield

    with refused("enter it first"):
        Sim().client().idempotent("pay", db=connection())
