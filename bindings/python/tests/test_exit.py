"""What the interpreter's exit does to the leases that are still held."""

import os
import subprocess
import sys
import time

import pytest
from conftest import TIMEOUT, output

import leasehold

DAEMON = "import threading; threading.Thread(target=time.sleep, args=(3600,), daemon=True).start()"


@pytest.fixture
def redis_url():
    """A store in which a lease outlives its process."""
    return next(url for url in os.environ["LEASEHOLD_TEST_URLS"].split() if url.startswith("redis"))


@pytest.fixture
def observer(redis_url):
    with leasehold.connect(redis_url) as client:
        yield client


def test_exit_sends_releases(python, redis_url):
    script = """
        client = leasehold.connect(URL)
        kept = client.lock("exit:global", ttl="1h").acquire()
        client.lock("exit:dropped", ttl="1h").acquire()
    """
    assert output(python(script, redis_url)) == []
    assert leasehold.connect(redis_url).list("exit:") == []


def test_exit_closes_the_lock_of_a_running_thread_for_a_moment(python, redis_url, observer, name):
    script = f"""
        client = leasehold.connect(URL)
        lease = client.lock({name!r}, ttl="1h").acquire()
        import threading
        threading.Thread(target=client.lock({name!r}).acquire, daemon=True).start()
        print(time.monotonic())
    """
    [before_exit] = output(python(script, redis_url))
    with observer.lock(name, wait=TIMEOUT):
        assert time.monotonic() - float(before_exit) > 2.9


def test_exit_on_sqlite_leaves_no_cooldown(python, client):
    assert output(python(f"lease = leasehold.connect(URL).lock('x').acquire()\n{DAEMON}")) == []
    with client.lock("x", wait=0) as lease:
        assert lease.token


def test_a_standby_takes_over_the_job_of_a_process_that_has_exited(python, redis_url, observer, name):
    script = f"""
        import threading
        working = threading.Event()
        job = leasehold.connect(URL).job({name!r}, key="k", standby="10m", ttl="1h")
        threading.Thread(target=job.run, args=[lambda *_: (working.set(), time.sleep(3600))], daemon=True).start()
        working.wait()
    """
    assert output(python(script, redis_url)) == []
    result = observer.job(name, key="k", standby=TIMEOUT).run_with_lease(lambda run: run.attempt)
    assert result == leasehold.Ran(2)


def test_a_forked_child_leaves_the_lease_of_its_parent(python, redis_url, name):
    script = f"""
        client = leasehold.connect(URL)
        with client.lock({name!r}) as lease:
            if (child := os.fork()) == 0:
                own = client.lock("{name}:child", ttl="1h").acquire()
                {DAEMON}
                sys.exit(0)
            os.waitpid(child, 0)
            assert client.inspect({name!r}).holders[0].token == lease.check()
            assert not client.inspect("{name}:child").holders
    """
    assert output(python(script, redis_url)) == []


def test_an_inner_job_leaves_the_lease_of_the_enclosing_run(redis_url, name):
    inner = f"""
import leasehold, threading, time
working = threading.Event()
job = leasehold.connect({redis_url!r}).job({name!r})
threading.Thread(target=job.run, args=[lambda *_: (working.set(), time.sleep(3600))], daemon=True).start()
assert working.wait({TIMEOUT})
"""
    executable = os.environ["LEASEHOLD_TEST_EXECUTABLE"]
    step = ["sh", "-c", '"$0" -c "$1" && "$2" check', sys.executable, inner, executable]
    environment = os.environ | {"LEASEHOLD_STORE": redis_url}
    subprocess.run([executable, "run", name, "--", *step], env=environment, check=True, timeout=TIMEOUT)


def test_exit_survives_a_thread_that_was_cancelled_as_uwsgi_does(python):
    script = """
        import ctypes, threading
        libc = ctypes.CDLL(None)
        threading.stack_size(64 << 20)  # Too large for glibc's cache, so the end of a later thread unmaps it.
        def run(target):
            thread = threading.Thread(target=target, daemon=True)
            thread.start()
            while os.path.exists(f"/proc/self/task/{thread.native_id}"):
                time.sleep(0.005)
        def cancel():
            threading.stack_size(1 << 20)
            libc.pthread_exit(None)
        run(cancel)
        run(int)
    """
    assert output(python(script)) == []
