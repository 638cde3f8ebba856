"""Natural spellings that would silently do something else, and the messages for common mistakes."""

import asyncio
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


def test_a_job_is_refused_in_a_transaction_of_django_but_not_in_that_of_a_test_case(python):
    script = """
        import django
        from django.conf import settings
        from django.db import transaction
        client = leasehold.connect(URL)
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
            try:
                with transaction.atomic():
                    use()
            except leasehold.ConfigError as error:
                print(error.code, "<string>:11" in str(error))
    """
    assert output(python(script)) == ["True", *["LH0542", "True"] * 2]


def test_a_lock_that_its_scope_holds_around_a_transaction_ends_with_the_outer_block(url):
    client, session = leasehold.aio.Client(url), sqlalchemy.ext.asyncio.AsyncSession()

    async def main():
        async with client.scope() as me, me.lock("x"):
            async with session.begin(), client.scope().lock("x", wait=0):
                pass
            assert await client.list() == ["x"]
        assert await client.list() == []

    asyncio.run(main())
