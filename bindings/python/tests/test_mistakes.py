"""Natural spellings that would silently do something else, and the messages for common mistakes."""

import asyncio
import contextlib
import gc

import pytest
import sqlalchemy
import sqlalchemy.ext.asyncio
import sqlalchemy.orm
from conftest import output, until

import leasehold


def test_a_dropped_term_lasts_and_warns(url, client, caplog):
    for _ in client.election("kept"):
        break
    client.election("kept").campaign().resign()
    client.election("blocking").campaign()

    async def main():
        await leasehold.aio.Client(url).election("async").campaign()

    asyncio.run(main())
    gc.collect()
    assert client.list() == ["async", "blocking"]
    assert caplog.text.count("LH0589") == 2


def test_releasing_the_lease_of_a_job_does_not_repeat_it(url, client, caplog):
    def work(run):
        run.release()
        return run.state

    async def work_async(run):
        await run.release()
        return run.state

    assert client.job("a", key="k").run_with_lease(work) == leasehold.Ran("held")
    async_job = leasehold.aio.Client(url).job("b", key="k")
    assert asyncio.run(async_job.run_with_lease(work_async)) == leasehold.Ran("held")
    assert all(client.job(name, key="k").run(int).reason == "done" for name in "ab")
    assert caplog.text.count("LH0582") == 2


@pytest.mark.parametrize("kind", [leasehold.Client, leasehold.aio.Client])
def test_none_is_refused_by_name(url, kind):
    client = kind(url)
    for describe in [client.lock, client.rwlock, client.lock_all, client.job, client.election]:
        with pytest.raises(TypeError, match="a name must be a str, not NoneType"):
            describe(None)


def test_a_misspelt_period_names_no_flag(client):
    with pytest.raises(leasehold.ConfigError) as error:
        client.job("report", period="dayly").run(int)
    assert error.value.hint == "did you mean daily?"


def test_a_task_that_waits_for_itself_is_told(url, caplog):
    lock = leasehold.aio.Client(url).lock("x")

    async def nested():
        async with lock, lock:
            pass

    async def main():
        task = asyncio.create_task(nested())
        await asyncio.to_thread(until, lambda: "a lock that it acquired itself" in caplog.text)
        assert task.cancel()

    asyncio.run(main())


def test_a_lock_or_job_inside_a_django_transaction_warns(python):
    script = """
        import django, logging
        from django.conf import settings
        from django.db import transaction
        client = leasehold.connect(URL)
        logging.basicConfig(stream=sys.stdout, format="%(message)s")
        def use():
            with client.lock("x"), transaction.atomic():
                pass
            client.job("y").run(int)
        client.job("before the settings").run(int)
        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        django.setup()
        use()
        import django.test
        class Test(django.test.TestCase):
            def test(self):
                use()
        import unittest
        print(unittest.defaultTestLoader.loadTestsFromTestCase(Test).run(unittest.TestResult()).wasSuccessful())
        for _ in range(2):
            with transaction.atomic():
                use()
    """
    text = " ".join(output(python(script)))
    assert text.startswith("True a lock is released before its transaction commits, at <string>:10")
    assert "a job ends before its transaction commits" in text and "<string>:12" in text
    assert text.count("put `transaction.atomic()` inside it") == text.count("the option `db`") == 2


class Base(sqlalchemy.orm.DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: sqlalchemy.orm.Mapped[int] = sqlalchemy.orm.mapped_column(primary_key=True)


@pytest.mark.parametrize(
    ("begins", "steps", "warns"),
    [
        (True, [], True),
        (False, ["add"], True),
        (False, ["add", "flush"], True),
        (False, ["read", "add", "commit", "read"], False),
    ],
)
def test_a_lock_that_ends_before_a_sqlalchemy_commit_warns(client, caplog, begins, steps, warns):
    engine, order = sqlalchemy.create_engine("sqlite://"), Order()
    Base.metadata.create_all(engine)
    with sqlalchemy.orm.Session(engine) as session, session.begin() if begins else contextlib.nullcontext():
        actions = {"add": lambda: session.add(order), "read": session.query(Order).all}
        with client.lock("x"):
            for step in steps:
                (actions.get(step) or getattr(session, step))()
    engine.dispose()
    assert ("commit the session inside it" in caplog.text) == warns


def test_a_lock_that_its_scope_keeps_past_the_commit_does_not_warn(url, caplog):
    client, session = leasehold.aio.Client(url), sqlalchemy.ext.asyncio.AsyncSession()

    async def main():
        async with client.scope() as me, me.lock("x"), session.begin(), client.scope().lock("x", wait=0):
            pass
        assert client.scope() is not me

    asyncio.run(main())
    assert not caplog.records


def test_only_the_task_with_an_open_async_session_is_warned(url, caplog):
    lock, session = leasehold.aio.Client(url).lock("x"), sqlalchemy.ext.asyncio.AsyncSession()

    async def use():
        async with lock:
            pass

    async def main():
        other = asyncio.create_task(use())
        async with session.begin():
            await other
            await asyncio.create_task(use())
            assert not caplog.records
            await use()

    asyncio.run(main())
    assert "commit the session inside it" in caplog.text
