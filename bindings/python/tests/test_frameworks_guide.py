"""Runs each sample of the guide to frameworks under its framework."""

import asyncio
import contextlib
import re
import sqlite3
import textwrap
import time
import types
from pathlib import Path

import pytest
import sqlalchemy.ext.asyncio
from conftest import call_asgi, is_free, output, until
from relay import Relay
from stores import url_of

import leasehold

# test_redis_frameworks.py runs the samples of the last section.
GUIDE = (Path(__file__).parents[3] / "docs/guide/python-frameworks.md").read_text().partition("\n## redis-py\n")[0]
SAMPLES = dict(re.findall(r"^## (\w+)\n.*?^```python\n(.*?)^```", GUIDE, re.DOTALL | re.MULTILINE))


@pytest.fixture(autouse=True)
def configured(isolated, url, monkeypatch):
    monkeypatch.setenv("LEASEHOLD_STORE", url)


@pytest.fixture
def shop(tmp_path):
    """A database with the account 17. Afterwards, the test must have made one deposit."""
    with contextlib.closing(sqlite3.connect(path := tmp_path / "shop.db")) as db:
        db.executescript(f"{leasehold.fence_table('sqlite')}; {leasehold.done_table('sqlite')}")
        db.execute("CREATE TABLE account AS SELECT 17 AS id, 0 AS balance")
        yield path
        assert db.execute("SELECT balance FROM account").fetchall() == [(1,)]


def load(section):
    module = types.ModuleType("sample")
    exec(SAMPLES[section], vars(module))
    return module


def test_every_sample_is_tested():
    assert list(SAMPLES) == ["FastAPI", "Celery", "Django", "SQLAlchemy"]
    assert GUIDE.count("```python") == len(SAMPLES)


def test_fastapi(client):
    app = load("FastAPI").app

    def statuses():
        return [asyncio.run(call_asgi(app, path))[0] for path in ["/orders/17/ship", "/orders/18/ship", "/import"]]

    with client.lock_all("order:17", "import"):
        assert statuses() == [503, 200, 409]
    assert statuses() == [200, 200, 200]


@pytest.mark.parametrize("state", ["leading", "waiting", "elected unawares"])
def test_fastapi_leaves_the_election_before_its_lifespan_ends(state, name, monkeypatch, capsys):
    sample = SAMPLES["FastAPI"].replace('"indexer"', repr(name)).replace('sleep("5s")', 'sleep("10ms")')
    monkeypatch.setitem(SAMPLES, "FastAPI", sample)

    async def serve(app):
        rival = other.lock(name).acquire()
        async with app.router.lifespan_context(app):
            await asyncio.to_thread(until, lambda: other.inspect(name).waiters)
            if state == "leading":
                rival.release()
                await asyncio.to_thread(until, lambda: "indexing" in capsys.readouterr().out)
            # A request that is left to the background would arrive after the assertion.
            relay.before_request = lambda: time.sleep(0.2)
            if state == "elected unawares":
                # The task does not run again before its cancellation.
                rival.release()
        rival.release()
        assert is_free(other, name)

    with Relay(url_of("redis")) as relay, leasehold.connect(url_of("redis")) as other:
        monkeypatch.setenv("LEASEHOLD_STORE", relay.url)
        asyncio.run(serve(load("FastAPI").app))


@pytest.mark.full
def test_celery(python):
    script = """
        from celery.contrib.testing.worker import start_worker
        app.conf.update(broker_url="memory://", result_backend="cache+memory://")
        app.conf.broker_transport_options = {"polling_interval": 0.01}
        with start_worker(app, perform_ping_check=False):
            results = [deposit.delay(17, amount=5), report.delay(), report.delay()]
            amount, first, second = (result.get(interval=0.01) for result in results)
            print(amount, first["outcome"], first["value"], second["outcome"], file=sys.__stdout__)
    """
    # No day ends between the two runs.
    sample = SAMPLES["Celery"].replace('"daily"', '"3650d"')
    assert output(python(sample + textwrap.dedent(script))) == ["5", "ran", "report.pdf", "skipped"]


def test_django(python, shop):
    script = f"""
        import django, django.test, django.urls, logging
        database = {{"ENGINE": "django.db.backends.sqlite3", "NAME": {str(shop)!r}, "ATOMIC_REQUESTS": True}}
        django.conf.settings.configure(DATABASES={{"default": database}}, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
        django.setup()
        logging.basicConfig(stream=sys.stdout)
        urlpatterns = [django.urls.path("<int:account>", deposit)]
        for _ in range(2):
            print(django.test.Client().post("/17", headers={{"Idempotency-Key": "a"}}).status_code)
    """
    assert output(python(SAMPLES["Django"] + textwrap.dedent(script))) == ["200", "200"]


def test_sqlalchemy(shop, caplog):
    async def main():
        engine = sqlalchemy.ext.asyncio.create_async_engine(f"sqlite+aiosqlite:///{shop}")
        deposit = load("SQLAlchemy").deposit
        async with sqlalchemy.ext.asyncio.AsyncSession(engine) as session:
            assert await deposit(session, 17, "a") == await deposit(session, 17, "a")
        await engine.dispose()

    asyncio.run(main())
    assert not caplog.records
