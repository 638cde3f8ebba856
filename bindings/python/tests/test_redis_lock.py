"""The behaviour of `leasehold.redis.Lock`."""

import gc
import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from conftest import TIMEOUT, output, until
from redis.exceptions import LockError, LockNotOwnedError
from redis_servers import HOST, Server

from leasehold.redis import Lock
from leasehold.redis._shared import unreleased

HOUR = 3600


@pytest.fixture(scope="module")
def server():
    with Server() as server:
        yield server


@pytest.fixture
def r(server):
    server.admin.flushall()
    with server.client() as client:
        yield client


@pytest.fixture
def script(server, python):
    prelude = f"import redis\nfrom leasehold.redis import Lock\nr = redis.Redis({HOST!r}, {server.port})\n"
    return lambda *lines: output(python(prelude + "\n".join(lines)))


def in_thread(function, *args):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *args).result(TIMEOUT)


@pytest.mark.parametrize("name", ["job", b"job", memoryview(b"job"), " Job ", "e\u0301", "a{b}c", "lh:x", 17])
def test_it_and_the_lock_of_redis_py_exclude_each_other(r, name):
    ours, theirs = r.lock(name, lock_class=Lock, blocking=False), r.lock(name, blocking=False)
    assert not ours.locked()
    with ours as entered:
        assert entered is ours and ours.owned() and ours.locked() and theirs.locked()
        assert not theirs.acquire() and not Lock(r, name).acquire(blocking=False)
    assert not r.exists(name) and ours.local.token is None
    with theirs:
        assert not ours.acquire() and not ours.owned() and ours.locked()


def test_the_key_is_in_the_encoding_of_the_client(server, r):
    with server.client(encoding="latin-1", decode_responses=True) as client:
        with Lock(client, "Ã©") as lock:
            assert r.exists("é") and lock.owned()
        with pytest.raises(ValueError, match="not UTF-8"):
            Lock(client, "é")


@pytest.mark.parametrize("name", ["", "a\n", "a\0b", "x" * 513, b"\xff", "\ud800", "leasehold:tokens", "lh:{a}:p"])
def test_a_name_that_cannot_be_the_key_is_refused(r, name):
    with pytest.raises(ValueError) as caught:
        Lock(r, name).acquire()
    assert not isinstance(caught.value, LockError)
    assert r.keys() == []


def test_bad_arguments(r):
    with pytest.raises(ValueError, match="token="):
        Lock(r, "job").acquire(token="mine")
    for timeout in [-1, 0.0001, float("nan"), float("inf")]:
        with pytest.raises(ValueError):
            Lock(r, "job", timeout)
    with pytest.raises(TypeError):
        Lock(r, None)
    assert r.keys() == []


def test_it_waits_for_the_lock_of_redis_py(r):
    theirs, ours = r.lock("job"), Lock(r, "job", blocking=False, thread_local=False)
    with ThreadPoolExecutor(1) as pool:
        with theirs:
            waiter = pool.submit(ours.acquire, blocking=True, blocking_timeout=float("inf"))
            until(lambda: ours._engine.inspect("job").waiters)
            assert not waiter.done()
        assert waiter.result(TIMEOUT)
    ours.release()


def test_a_wait_that_ends_between_two_polls_gets_a_free_lock(r):
    ours, end = Lock(r, "job", thread_local=False), time.monotonic() + 0.2
    with ThreadPoolExecutor(1) as pool:
        with r.lock("job"):
            waiter = pool.submit(ours.acquire, blocking_timeout=0.2)
            until(lambda: waiter.done() or ours._engine.inspect("job").waiters)
        was_too_late = time.monotonic() >= end
        if waiter.result(TIMEOUT):
            ours.release()
        else:
            assert was_too_late


@pytest.mark.parametrize("wait", [-1, 0, 0.02])
def test_a_wait_ends(r, wait):
    with Lock(r, "job"):
        assert Lock(r, "job").acquire(blocking_timeout=wait) is False
        with pytest.raises(LockError) as caught, Lock(r, "job", blocking_timeout=wait):
            pass
    assert caught.value.lock_name == "job"


def test_without_a_timeout_it_is_a_renewed_lease(r):
    with Lock(r, "job") as lock:
        assert 0 < r.ttl("job") <= 30 and lock.local.lease.deadline is None
        for call in [lock.reacquire, lambda: lock.extend(1)]:
            with pytest.raises(LockError, match="no timeout"):
                call()
    with Lock(r, "job", timeout=0) as lock:
        assert lock.reacquire() and lock.local.lease.deadline is None
        with pytest.raises(LockNotOwnedError):
            lock.extend(1)


def test_it_ends_at_its_timeout(r):
    lock = Lock(r, "job", timeout=0.05)
    assert lock.acquire()
    until(lambda: not lock.locked())
    assert not lock.owned()
    for call in [lock.reacquire, lambda: lock.extend(1), lock.release]:
        with pytest.raises(LockNotOwnedError):
            call()
    for call in [lock.reacquire, lambda: lock.extend(1), lock.release]:
        with pytest.raises(LockError, match="unlocked"):
            call()


def test_the_timeout_moves(r):
    lock = Lock(r, "job", timeout=100 * HOUR)
    assert lock.acquire() and r.ttl("job") <= 30
    for move, hours in [
        (lambda: lock.extend(HOUR), 101),
        (lambda: lock.extend(-2 * HOUR), 99),
        (lambda: lock.extend(5 * HOUR, replace_ttl=True), 5),
        (lambda: lock.extend(0, replace_ttl=True), 5),
        (lock.reacquire, 100),
    ]:
        assert move() is True
        assert round(lock.local.lease.deadline / HOUR) == hours
    lock.extend(0.01, replace_ttl=True)
    until(lambda: not lock.locked())


def test_a_replaced_key_is_noticed_at_once_and_left_alone(r):
    lock = Lock(r, "job", timeout=HOUR)
    assert lock.acquire()
    r.set("job", "theirs")
    assert not lock.owned()
    for call in [lock.reacquire, lambda: lock.extend(1), lock.release]:
        with pytest.raises(LockNotOwnedError):
            call()
    assert r.get("job") == b"theirs" and lock.local.token is None


def test_deleting_the_key_frees_the_lock(r):
    first, second = Lock(r, "job", timeout=HOUR), Lock(r, "job", timeout=HOUR)
    assert first.acquire()
    r.delete("job")
    assert second.acquire(blocking=False)
    assert second.owned() and not first.owned() and second.local.token > first.local.token
    with pytest.raises(LockNotOwnedError):
        first.release()
    second.release()


def test_leaving_a_block_after_a_loss(r, caplog):
    with pytest.raises(LockNotOwnedError), Lock(r, "job"):
        r.delete("job")
    with Lock(r, "quiet", raise_on_release_error=False):
        r.delete("quiet")
    with pytest.raises(KeyError), Lock(r, "failing"):
        r.delete("failing")
        raise KeyError
    assert "'quiet' could not be released" in caplog.text and "'failing' could not be released" in caplog.text


def test_thread_local(r):
    with Lock(r, "job") as lock:
        assert not in_thread(lock.owned)
        with pytest.raises(LockError, match="unlocked"):
            in_thread(lock.release)
    shared = Lock(r, "job", thread_local=False)
    assert in_thread(shared.acquire) and shared.owned()
    shared.release()
    assert not shared.locked()


@pytest.mark.parametrize("timeout", [None, HOUR])
def test_it_stays_held_when_its_object_client_and_thread_are_gone(server, r, timeout):
    def take():
        with server.client() as client:
            return client.lock("dropped", timeout=timeout, lock_class=Lock).acquire()

    assert in_thread(take)
    gc.collect()
    (lease,) = [lease for lease in unreleased._leases if lease.name == "dropped"]
    assert lease.state == "held" and r.exists("dropped")
    lease.release()
    unreleased.discard(lease)


def test_ended_leases_are_forgotten(r):
    for _ in range(30):
        assert Lock(r, "job", timeout=0.001).acquire()
    assert len(unreleased._leases) < 10


def test_a_pool_has_one_engine_which_ends_with_it():
    with Server() as server:
        pool = redis.ConnectionPool(host=HOST, port=server.port)
        locks = [Lock(redis.Redis(connection_pool=pool), name) for name in "ab"]
        assert locks[0]._engine is locks[1]._engine
        with locks[0]:
            assert server.admin.info("clients")["connected_clients"] > 1
        del pool, locks
        gc.collect()
        until(lambda: server.admin.info("clients")["connected_clients"] == 1)


def test_a_forked_child_has_locks_of_its_own(r, script):
    assert script(
        "lock = Lock(r, 'job', 3600); lock.acquire()",
        "if os.fork() == 0:",
        "    print(lock.owned(), Lock(r, 'job').acquire(blocking=False))",
        "    with Lock(r, 'child') as own: print(own.owned())",
        "    try: lock.reacquire()",
        "    except redis.exceptions.LockNotOwnedError: sys.exit()",
        "    sys.exit(1)",
        "print(os.wait()[1], lock.owned()); lock.release()",
    ) == ["False", "False", "True", "0", "True"]
    assert not r.exists("job", "child")


def test_a_timeout_outlasts_the_process(server, r, script):
    script(f"Lock(r, 'job', {1000 * HOUR}).acquire()", "Lock(r, 'renewed').acquire()")
    assert round(r.ttl("job") / HOUR) == 1000 and r.ttl("renewed") <= 30
    assert not r.lock("job").acquire(blocking=False) and not Lock(r, "job").acquire(blocking=False)
    end = [os.environ["LEASEHOLD_TEST_EXECUTABLE"], "break", "job", "--yes"]
    subprocess.run([*end, "--store", f"redis://{HOST}:{server.port}?prefix="], check=True, timeout=TIMEOUT)
    assert not r.exists("job")


def test_the_sample_runs(server, r, script):
    page = Path(__file__).parents[3] / "docs/guide/python-redis.md"
    sample = page.read_text().split("```python")[1].split("```")[0]
    assert script(sample.replace("localhost:6379", f"{HOST}:{server.port}"))[0] == "shipping"


def test_an_unreachable_server_is_an_error_of_redis_py():
    with Server() as server, server.client(socket_timeout=0.1) as client:
        server.process.send_signal(signal.SIGSTOP)
        with pytest.raises(redis.TimeoutError):
            Lock(client, "job").acquire(blocking=False)
        server.process.kill()
        with pytest.raises(redis.ConnectionError):
            Lock(client, "job").acquire()


def test_a_key_that_holds_data_is_a_response_error(r):
    r.rpush("job", "data")
    with pytest.raises(redis.ResponseError):
        Lock(r, "job").acquire()


def test_leasehold_does_not_need_redis_py(python):
    code = """
        print("redis" in sys.modules)
        sys.modules["redis"] = None
        try:
            import leasehold.redis
        except ImportError as error:
            print(error.name)
    """
    assert output(python(code)) == ["False", "redis"]
