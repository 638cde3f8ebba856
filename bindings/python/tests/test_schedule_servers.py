"""A schedule inside a server: Django's connections, forks, and errors that a thread or a task would hide."""

import asyncio
import sys
import threading
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, output
from stores import url_of

import leasehold

EACH_SECOND = "* * * * * *"
DJANGO = """
    import asyncio, django, psycopg, threading
    from asgiref.sync import sync_to_async
    from django.db import connection, transaction
    login = psycopg.conninfo.conninfo_to_dict({url!r}.partition("?")[0])
    database = dict(ENGINE="django.db.backends.postgresql", NAME=login.pop("dbname"), OPTIONS=login)
    django.conf.settings.configure(DATABASES=dict(default=database | dict(CONN_MAX_AGE={max_age})))
    outcomes = []
    stop = threading.Event()

    def query(sql="SELECT pg_backend_pid()"):
        with connection.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchone()[0]

    def work():
        try:
            query("SELECT 1" if outcomes else "SELECT pg_terminate_backend(pg_backend_pid())")
            outcomes.append("ok")
        except django.db.Error:
            outcomes.append("dropped")
            raise
        finally:
            if len(outcomes) == 2:
                stop.set()
"""
FORMS = {
    "schedule": "leasehold.connect(URL).job('a', period='1s').schedule(work, stop=stop)",
    "retry": "leasehold.connect(URL).job('a', key='k', retries=1, retry_delay='10ms').run(work)",
    "async schedule": """
    async def main():
        ended = asyncio.Event()
        job = leasehold.aio.Client(URL).job("a", period="1s")
        await asyncio.gather(job.schedule(sync_to_async(work), stop=ended), end(ended))
    async def end(ended):
        await asyncio.to_thread(stop.wait)
        ended.set()
    asyncio.run(main())""",
    "async retry": """
    job = leasehold.aio.Client(URL).job("a", key="k", retries=1, retry_delay="10ms")
    asyncio.run(job.run(sync_to_async(work)))""",
}


def django_program(code, max_age=None):
    return f"{DJANGO.format(url=url_of('postgres'), max_age=max_age)}\n    {code}"


@pytest.mark.parametrize("form", FORMS)
def test_the_next_run_replaces_a_dropped_django_connection(python, form):
    assert output(python(django_program(f"{FORMS[form]}\n    print(*outcomes[:2])"))) == ["dropped", "ok"]


def test_a_schedule_obeys_conn_max_age_outside_atomic_blocks(python):
    code = """
    def fire(name):
        stop = threading.Event()
        leasehold.connect(URL).job(name, period="1s", db=False).schedule(lambda: (query(), stop.set()), stop=stop)
    fire("a")
    print(connection.connection is None)
    with transaction.atomic():
        before = query()
        fire("b")
        print(query() == before)
    """
    assert output(python(django_program(code, max_age=0))) == ["True", "True"]


def test_a_forked_copy_of_a_greenlet_leaves_the_schedule_to_its_parent(python):
    """As under ``gunicorn --preload`` with gevent. The parent is late, so the child sees the wake-up first."""
    script = f"""
        import gevent, logging
        logging.basicConfig(stream=sys.stdout, format="%(message)s")
        runs = []
        job = leasehold.connect(URL).job("a", period={EACH_SECOND!r})
        loop = gevent.spawn(job.schedule, lambda: runs.append(1))
        client = leasehold.connect(URL)
        while not runs or client.inspect("a").holders:
            gevent.sleep(0.01)
        gevent.sleep(0.1)
        if (child := os.fork()) == 0:
            gevent.reinit()
            loop.join()
            os._exit(0)
        os.waitpid(child, 0)
        runs.clear()
        while len(runs) < 2:
            gevent.sleep(0.01)
        print("fired")
    """
    text = " ".join(output(python(script)))
    assert "the schedule of 'a' does not fire in this forked process" in text and text.endswith("fired")


@pytest.mark.parametrize(
    ("has_threads", "options", "is_refused"), [(0, [], True), (1, [], False), (0, ["gevent"], False)]
)
def test_uwsgi_without_threads_is_refused(client, monkeypatch, caplog, has_threads, options, is_refused):
    monkeypatch.setitem(sys.modules, "uwsgi", types.SimpleNamespace(has_threads=has_threads, opt=options))
    stop = threading.Event()
    stop.set()
    with ThreadPoolExecutor() as pool:
        error = pool.submit(client.job("a", period="daily").schedule, print, stop=stop).exception(TIMEOUT)
    assert getattr(error, "code", error) == ("LH0590" if is_refused else None)
    assert ("--enable-threads" in caplog.text) == is_refused


def test_an_error_that_ends_a_task_is_logged_before_it_is_awaited(url, caplog):
    async def main():
        task = asyncio.create_task(leasehold.aio.Client(url).job("a").schedule(asyncio.Event().wait))
        await asyncio.wait([task], timeout=TIMEOUT)
        assert "the schedule of 'a' has ended" in caplog.text
        assert isinstance(task.exception(), leasehold.ConfigError)

    asyncio.run(main())


def test_an_exit_that_ends_a_thread_is_logged(client, caplog):
    with ThreadPoolExecutor() as pool:
        loop = pool.submit(client.job("a", period=EACH_SECOND).schedule, sys.exit)
        assert isinstance(loop.exception(TIMEOUT), SystemExit)
    assert "the schedule of 'a' has ended, because its function has called `sys.exit`" in caplog.text


def test_a_run_that_outlasts_its_client_is_marked_as_done(client, other):
    def stopped():
        raise KeyboardInterrupt

    # The schedule takes this attempt over at once.
    with pytest.raises(KeyboardInterrupt):
        other.job("a", period="365d", standby="1m").run(stopped)
    with ThreadPoolExecutor() as pool:
        loop = pool.submit(client.job("a", period="365d").schedule, client.close)
        try:
            loop.result(TIMEOUT)
        finally:
            client.close()
    assert other.job("a", period="365d").run(print).reason == "done"
