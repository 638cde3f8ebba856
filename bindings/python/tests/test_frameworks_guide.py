"""Runs each sample of the pages on frameworks and transactions under its framework."""

import asyncio
import contextlib
import os
import sqlite3
import subprocess
import sys
import textwrap
import time
import types
from pathlib import Path

import psycopg
import pytest
import sqlalchemy.ext.asyncio
from conftest import call_asgi, is_free, output, until
from pages import FRAMEWORKS, block, blocks
from relay import Relay
from stores import url_of

import leasehold

SAMPLES = {
    "FastAPI": block(FRAMEWORKS, "/ship"),
    "dependency": block(FRAMEWORKS, "Depends(import_lease)"),
    "lifespan": block(FRAMEWORKS, "def lifespan"),
    "Celery": block(FRAMEWORKS, "Celery("),
    "Django": block(FRAMEWORKS, "HttpRequest"),
    "SQLAlchemy": block(FRAMEWORKS, "AsyncSession"),
    "psycopg": block(FRAMEWORKS, "import psycopg"),
}
# The samples that begin with the name of their file.
FILES = {
    file: block(FRAMEWORKS, f"# {file}\n") for file in ["main.py", "test_main.py", "shop/models.py", "shop/tests.py"]
}
FASTAPI_COMMANDS = block(FRAMEWORKS, "alembic", "console")
DJANGO_COMMANDS = block(FRAMEWORKS, "manage.py", "console")


FASTAPI_DEPOSITS = """
from fastapi.testclient import TestClient
from main import Account, Session, app, engine, open_session

with Session(engine) as session, session.begin():
    session.add(Account(id=1, balance=0))

def session_with_an_earlier_read():
    with Session(engine) as session:
        account = session.get(Account, 1)
        yield session

def send(key):
    response = TestClient(app).post("/accounts/1/deposits?cents=100", headers={"Idempotency-Key": key})
    return response.raise_for_status().json()["balance"]

def balance():
    assert TestClient(app).post("/accounts/1/deposits?cents=1", headers={"Idempotency-Key": "k0"}).status_code == 422
    return Session(engine).get(Account, 1).balance

app.dependency_overrides[open_session] = session_with_an_earlier_read
"""
DJANGO_DEPOSITS = """
import django
django.setup()
from django.db import connection
from shop.models import Account, deposit

account = Account.objects.create()

def send(key):
    try:
        return deposit(account.pk, key, 100)["balance"]
    finally:
        connection.close()

def balance():
    return Account.objects.get().balance
"""
CONCURRENT_DEPOSITS = """
from concurrent.futures import ThreadPoolExecutor

with ThreadPoolExecutor(8) as pool:
    balances = list(pool.map(send, [f"k{number // 2}" for number in range(100)]))
assert sorted(balances) == sorted(2 * list(range(100, 5100, 100))), balances
print(balance())
"""


@pytest.fixture(autouse=True)
def configured(isolated, url, monkeypatch):
    monkeypatch.setenv("LEASEHOLD_STORE", url)
    monkeypatch.setenv("LEASEHOLD_STRICT", "1")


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
    published = [code for page in FRAMEWORKS for code in blocks(page)]
    assert sorted(published) == sorted([*SAMPLES.values(), *FILES.values()])


@pytest.fixture
def project(tmp_path, monkeypatch):
    """An empty working directory, and the commands of this virtual environment."""
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)


@pytest.fixture(params=["postgres", pytest.param("sqlite", marks=pytest.mark.full)])
def empty_database(request, name, monkeypatch):
    """Its URL for SQLAlchemy."""
    if request.param == "sqlite":
        yield "sqlite:///shop.db"
        return
    url = url_of("postgres").partition("?")[0]
    schema = name.replace("-", "_")
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(f"CREATE SCHEMA {schema}")
        monkeypatch.setenv("PGOPTIONS", f"-c search_path={schema}")
        yield "postgresql+psycopg:" + url.partition(":")[2]
        connection.execute(f"DROP SCHEMA {schema} CASCADE")


def shell(commands):
    done = subprocess.run(["sh", "-ec", commands], capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def edit(file, old, new):
    text = Path(file).read_text()
    assert old in text
    Path(file).write_text(text.replace(old, new))


def test_a_new_fastapi_project(project, empty_database, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", empty_database)
    shell("alembic init migrations")
    edit("alembic.ini", "driver://user:pass@localhost/dbname", empty_database.replace("%", "%%"))
    edit("migrations/env.py", "target_metadata = None", "from main import Base\ntarget_metadata = Base.metadata")
    for file in ["main.py", "test_main.py"]:
        Path(file).write_text(FILES[file])
    assert shell(FASTAPI_COMMANDS + "alembic check; pytest").count("1 passed") == 2
    with sqlalchemy.create_engine(empty_database, poolclass=sqlalchemy.NullPool).connect() as connection:
        for table in ["account", "leasehold_done"]:
            assert connection.exec_driver_sql(f"SELECT * FROM {table}").all() == []
    Path("deposits.py").write_text(FASTAPI_DEPOSITS + CONCURRENT_DEPOSITS)
    assert shell("python deposits.py").split() == ["5000"]


def start_django_project():
    shell("django-admin startproject config .; django-admin startapp shop")
    edit("config/settings.py", "INSTALLED_APPS = [", 'INSTALLED_APPS = ["leasehold.django", "shop",')
    for file in ["shop/models.py", "shop/tests.py"]:
        Path(file).write_text(FILES[file])


def test_concurrent_deposits_in_a_new_django_project(project, empty_database, monkeypatch):
    start_django_project()
    if (url := sqlalchemy.make_url(empty_database)).host:
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": url.database, "HOST": url.host}
        database |= {"PORT": url.port, "USER": url.username, "PASSWORD": url.password}
        edit("config/settings.py", "USE_TZ = True", f"USE_TZ = True\nDATABASES['default'] = {database}")
    Path("deposits.py").write_text(DJANGO_DEPOSITS + CONCURRENT_DEPOSITS)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "config.settings")
    shell("python manage.py makemigrations shop; python manage.py migrate")
    assert shell("python deposits.py").split() == ["5000"]


def test_a_new_django_project(project):
    start_django_project()
    assert "Ran 1 test" in shell(DJANGO_COMMANDS + "python manage.py makemigrations --check")
    # These runs commit, and share a lock store.
    edit("shop/tests.py", "TestCase", "TransactionTestCase")
    edit("shop/tests.py", "locks.reset()", "pass")
    for _ in range(2):
        assert "Ran 1 test" in shell("python manage.py test")


def test_fastapi(client):
    shipping, importing = load("FastAPI").app, load("dependency").app
    requests = [(shipping, "/orders/17/ship"), (shipping, "/orders/18/ship"), (importing, "/import")]

    def statuses():
        return [asyncio.run(call_asgi(app, path))[0] for app, path in requests]

    with client.lock_all("order:17", "import"):
        assert statuses() == [503, 200, 409]
    assert statuses() == [200, 200, 200]


@pytest.mark.parametrize("state", ["leading", "waiting", "elected unawares"])
def test_fastapi_leaves_the_election_before_its_lifespan_ends(state, name, monkeypatch, capsys):
    sample = SAMPLES["lifespan"].replace('"indexer"', repr(name)).replace('sleep("5s")', 'sleep("10ms")')
    monkeypatch.setitem(SAMPLES, "lifespan", sample)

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

    # The rival blocks the event loop on purpose.
    with Relay(url_of("redis")) as relay, leasehold.connect(url_of("redis"), strict=False) as other:
        monkeypatch.setenv("LEASEHOLD_STORE", relay.url)
        asyncio.run(serve(load("lifespan").app))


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


@pytest.mark.parametrize("empty_database", ["postgres"], indirect=True)
def test_psycopg(empty_database):
    async def main():
        refund = load("psycopg").refund
        async with await psycopg.AsyncConnection.connect(empty_database.replace("+psycopg", "")) as db:
            await db.execute(leasehold.done_table("postgres"))
            await db.execute("CREATE TABLE payment (order_id integer, cents integer)")
            await db.commit()
            for _ in range(2):
                await refund(db, 17, 4990)
            return await (await db.execute("SELECT * FROM payment")).fetchall()

    assert asyncio.run(main()) == [(17, -4990)]


def test_a_lock_inside_a_call_with_sqlite3(client, shop):
    @client.idempotent(lambda key: f"deposit:{key}", db=lambda db: db, remember="forever")
    def deposit(db, key):
        with client.lock("account:17", db=db):
            [balance] = db.execute("SELECT balance FROM account").fetchone()
            db.execute("UPDATE account SET balance = ?", (balance + 1,))
        return balance + 1

    with contextlib.closing(sqlite3.connect(shop)) as db:
        assert deposit(db, "a") == deposit(db, "a") == 1
