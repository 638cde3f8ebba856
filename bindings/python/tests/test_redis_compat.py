"""Where `CompatLock` has redis-py's meaning and `Lock` does not: the key's TTL, and tokens."""

import os
import random
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis_servers
from conftest import TIMEOUT, until
from redis.exceptions import LockError, LockNotOwnedError
from redis_servers import HOST, Server

from leasehold.redis import CompatLock, Lock

HOUR = 3600

r, script, server = redis_servers.r, redis_servers.script, redis_servers.server


def hours_left(r, name="job"):
    """A claim comes first, because it shortens a key that outlasts the TTL in its value."""
    assert not CompatLock(r, name).acquire(blocking_timeout=0.001)
    return round(r.ttl(name) / HOUR)


def test_the_timeout_is_the_ttl_of_the_key(r):
    lock = CompatLock(r, "job", timeout=2 * HOUR)
    assert lock.acquire() and hours_left(r) == 2
    for move, hours in [
        (lambda: lock.extend(3 * HOUR), 5),
        (lambda: lock.extend(-HOUR), 4),
        (lambda: lock.extend(20 * HOUR, replace_ttl=True), 20),
        (lambda: r.expire("job", HOUR) and lock.extend(2 * HOUR), 3),
        (lambda: lock.extend(97 * HOUR), 24),
        (lambda: lock.extend(-90 * HOUR), 10),
        (lock.reacquire, 2),
    ]:
        assert move() is True and hours_left(r) == hours
    assert not lock.local.lease.is_renewed
    lock.release()
    assert not r.exists("job")


@pytest.mark.parametrize("timeout", [0.001, 0.05, 0.5])
def test_a_short_timeout_is_not_rounded_up(r, timeout):
    assert CompatLock(r, "job", timeout).acquire() and r.pttl("job") <= 1000 * timeout


@pytest.mark.parametrize(("seconds", "replace"), [(0, True), (-1, True), (-2 * HOUR, False)])
def test_it_ends_if_no_time_is_left(r, seconds, replace):
    lock = CompatLock(r, "job", HOUR)
    assert lock.acquire() and lock.extend(seconds, replace) and not lock.locked()
    with pytest.raises(LockNotOwnedError):
        lock.release()


def test_concurrent_extensions_all_count(r):
    with CompatLock(r, "job", HOUR, thread_local=False) as lock, ThreadPoolExecutor(8) as pool:
        assert all(pool.map(lock.extend, [HOUR] * 16))
        assert hours_left(r) == 17


def test_the_ttl_of_a_lock_that_was_waited_for(r):
    with ThreadPoolExecutor(4) as pool:

        def work(label):
            lock = CompatLock(r, "job", HOUR)
            assert lock.acquire(token=label) and round(r.ttl("job") / HOUR) == 1
            CompatLock(r, "job").do_release(label)

        list(pool.map(work, map(str, range(20)), timeout=TIMEOUT))


@pytest.mark.full
def test_a_timeout_beyond_the_longest_ttl_is_renewed_until_its_end(r, monkeypatch):
    monkeypatch.setattr(CompatLock, "_LONGEST_TTL", 3)
    end = time.monotonic() + 4.5
    assert CompatLock(r, "job", 4.5).acquire() and r.pttl("job") <= 3000
    until(lambda: not r.exists("job"))
    assert time.monotonic() >= end - 0.01


def test_it_survives_the_death_of_its_process(r, script):
    script(f"lock = CompatLock(r, 'job', {HOUR}); lock.acquire(); lock.extend({HOUR}); os._exit(0)")
    assert hours_left(r) == 2
    r.delete("job")
    assert CompatLock(r, "job", HOUR).acquire(blocking=False)


def test_it_needs_no_server_while_it_is_held():
    with Server() as server, server.client(socket_timeout=0.5) as client:
        lock = CompatLock(client, "job", HOUR)
        until(lambda: succeeds(lock.acquire))
        server.process.send_signal(signal.SIGSTOP)
        with pytest.raises(redis.TimeoutError):
            lock.reacquire()
        assert not lock.local.lease.is_renewed
        server.process.send_signal(signal.SIGCONT)
        until(lambda: succeeds(lock.reacquire))
        server.process.send_signal(signal.SIGSTOP)
        with pytest.raises(redis.TimeoutError):
            lock.release()
        server.process.send_signal(signal.SIGCONT)
        until(lambda: not server.admin.exists("job"))
        until(lambda: succeeds(lock.release))


def succeeds(call):
    """A loaded machine can exceed a short timeout."""
    try:
        return call() is not False
    except redis.TimeoutError:
        return False


def test_a_full_server_extends_it():
    with Server() as server, server.client() as client, CompatLock(client, "job", HOUR) as lock:
        server.admin.config_set("maxmemory", 1)
        assert lock.extend(HOUR)
        server.admin.config_set("maxmemory", 0)
        assert hours_left(client) == 2


def test_the_command_line_is_excluded_for_the_extended_time(server, r):
    run = [os.environ["LEASEHOLD_TEST_EXECUTABLE"], "run", "--store", f"redis://{HOST}:{server.port}?prefix="]
    with CompatLock(r, "job", HOUR) as lock:
        lock.extend(HOUR)
        done = subprocess.run(
            [*run, "--wait", "10ms", "job", "--", "echo", "ran"], capture_output=True, timeout=TIMEOUT
        )
        assert done.returncode == 75 and not done.stdout and hours_left(r) == 2


@pytest.mark.parametrize("timeout", [None, HOUR])
@pytest.mark.parametrize("token", [None, "task-7", "", "é|%s\n\\", b"\xff\0", 17])
def test_another_object_releases_by_token(r, timeout, token):
    first, other = CompatLock(r, "job", timeout), CompatLock(r, "job")
    assert first.acquire(token=token) and type(first.local.token) is bytes
    with pytest.raises(LockNotOwnedError):
        other.do_release(first.local.token + b"x")
    other.local.token = first.local.token if token is None else token
    assert other.owned() and first.owned()
    other.release()
    assert other.local.token is None and not first.owned() and not first.locked()
    with pytest.raises(LockNotOwnedError):
        first.release()


def test_another_process_extends_and_releases_by_token(r, script):
    (token,) = script(f"lock = CompatLock(r, 'job', {HOUR}); lock.acquire(); print(lock.local.token.decode())")
    lock = CompatLock(r, "job", 5 * HOUR)
    lock.local.token = token
    assert lock.extend(HOUR) and hours_left(r) == 2 and lock.reacquire() and hours_left(r) == 5
    script(f"CompatLock(r, 'job').do_release({token!r})")
    assert not lock.locked()


def test_a_forked_child_can_extend_and_release(r, script):
    assert script(
        f"lock = CompatLock(r, 'job', {HOUR}); lock.acquire()",
        "if os.fork() == 0:",
        f"    print(lock.owned(), lock.extend({HOUR}), round(r.ttl('job') / {HOUR}), lock.release()); sys.exit()",
        "print(os.wait()[1], lock.owned(), lock.locked())",
    ) == ["True", "True", "2", "None", "0", "False", "False"]


@pytest.mark.parametrize("timeout", [None, HOUR])
def test_holders_with_the_same_token_do_not_release_each_other(r, timeout):
    for release in [CompatLock.release, lambda lock: lock.do_release("same")]:
        first, second = CompatLock(r, "job", timeout), CompatLock(r, "job", timeout)
        assert first.acquire(token="same") and not second.acquire(token="same", blocking=False)
        r.delete("job")
        assert second.acquire(token="same", blocking=False) and not first.owned()
        with pytest.raises(LockError):
            first.extend(1)
        with pytest.raises(LockNotOwnedError):
            release(first)
        assert second.owned()
        second.release()


def test_the_token_of_a_process_that_still_uses_redis_py(r):
    assert r.lock("job", HOUR).acquire(token="task-7")
    lock = CompatLock(r, "job", 3 * HOUR)
    lock.local.token = "task-7"
    assert lock.owned() and lock.extend(HOUR) and hours_left(r) == 2 and lock.reacquire() and hours_left(r) == 3
    lock.release()
    assert not lock.locked() and lock.local.token is None


def test_bad_tokens(r):
    lock = CompatLock(r, "job")
    with pytest.raises(ValueError, match="too long"):
        lock.acquire(token="x" * 1000)
    with pytest.raises(TypeError, match="token must be"):
        lock.acquire(token=object())
    with pytest.raises(LockNotOwnedError):
        lock.do_release("x" * 1000)
    assert r.keys() == []


def test_an_unknown_extend_script_is_reported(r, caplog):
    with CompatLock(r, "job", HOUR) as lock:
        lock.lua_extend = r.register_script("return 1")
        assert lock.extend(1) and "does not run the script" in caplog.text


def take_turns(r, lock_classes, sleep, hold):
    """Returns the class that took each of 200 turns. Each worker has one, and `None` is redis-py's."""
    turns = []

    def work(lock_class):
        while len(turns) < 200:
            with r.lock("job", timeout=60, sleep=sleep, lock_class=lock_class):
                turns.append(lock_class)
                time.sleep(hold * random.uniform(0.5, 1.5))
            time.sleep(hold * random.uniform(0.5, 1.5))

    with ThreadPoolExecutor(len(lock_classes)) as pool:
        list(pool.map(work, lock_classes))
    return turns


@pytest.mark.full
@pytest.mark.parametrize("kind", [Lock, CompatLock])
@pytest.mark.parametrize(("sleep", "hold"), [(0.1, 0.05), (0.01, 0.02)])
def test_it_gets_its_share_among_workers_of_redis_py(kind, r, sleep, hold):
    turns = take_turns(r, [kind, None, None, None], sleep, hold)
    ours, each_other = turns.count(kind), turns.count(None) / 3
    assert ours >= each_other / 2 and each_other >= ours / 8


@pytest.mark.full
@pytest.mark.parametrize("kind", [Lock, CompatLock])
def test_the_last_worker_of_redis_py_gets_its_share(kind, r):
    # Its first turn tells the others that it exists.
    with r.lock("job"):
        assert not kind(r, "job").acquire(blocking_timeout=0.5)
    turns = take_turns(r, [kind, kind, kind, None], sleep=0.1, hold=0.05)
    each_of_ours = turns.count(kind) / 3
    assert turns.count(None) >= each_of_ours / 2 and each_of_ours >= turns.count(None) / 4


def test_a_lock_from_the_callers_own_connection_is_extended_and_found_like_any_other(r):
    """Such a lock is the only kind without a tombstone."""
    locks = (CompatLock(r, f"job:{number}", timeout=HOUR) for number in range(100_000))

    def take_directly():
        lock = next(locks)
        assert lock.acquire(token="mine")
        return lock if not r.keys(f"lh:{{{lock.name}}}:x:*") else None

    own, shared = until(take_directly), until(take_directly)
    assert own.extend(HOUR) and hours_left(r, own.name) == 2
    own.release()
    other = CompatLock(r, shared.name)
    other.local.token = b"mine"
    other.release()
    assert not r.exists(own.name, shared.name)
    with pytest.raises(LockNotOwnedError):
        shared.release()
