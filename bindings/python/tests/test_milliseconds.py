"""A bare number that looks like milliseconds keeps its meaning, and is reported."""

import asyncio
import re
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing
from datetime import timedelta
from decimal import Decimal

import pytest
import redis_servers
from conftest import TIMEOUT

import leasehold
from leasehold.redis import CompatLock

r, server = redis_servers.r, redis_servers.server


def reported(caplog):
    """Returns the option of each warning. All must point at this file."""
    messages = [message for message in caplog.messages if "bare number" in message]
    assert all(message.startswith(f"{__file__}:") for message in messages), messages
    return [re.search(r"`(\w+)=", message)[1] for message in messages]


def test_the_warning_is_visible_by_default_and_is_no_error(url, tmp_path):
    script = tmp_path / "ship.py"
    script.write_text(
        "import leasehold\n"
        f"client = leasehold.connect({url!r})\n"
        "for ttl in [30000, 30000, 40000]:\n"
        "    with client.lock('order', ttl=ttl):\n"
        "        print(round(client.inspect('order').holders[0].left / 1000))\n"
    )
    done = subprocess.run([sys.executable, "-W", "error", script], capture_output=True, text=True, timeout=TIMEOUT)
    assert (done.returncode, done.stdout.split()) == (0, ["30", "30", "40"])
    assert done.stderr == (
        f"{script}:4: `ttl=30000` means 8.3 hours, because a bare number is in seconds; for milliseconds write "
        '"30s", and for a time that is really that long write "30000s" or a timedelta (LH0586)\n'
    )


@pytest.mark.parametrize(
    ("option", "value", "meaning", "fix"),
    [
        ("wait", 1000, "17 minutes", "1s"),
        ("wait", 1500.0, "25 minutes", "1500ms"),
        ("ttl", 29_873, "8.3 hours", "29873ms"),
        ("ttl", Decimal(30_000), "8.3 hours", "30s"),
        ("at_most", 600_000, "6.9 days", "600s"),
        ("remember", 86_400_000, "1000.0 days", "86400s"),
    ],
)
def test_the_warning_names_a_fix_that_works(client, caplog, option, value, meaning, fix):
    client.job("report", period="daily", **{option: value})
    [message] = caplog.messages
    assert f"means {meaning}," in message
    assert re.findall(r'"(\w+)"', message) == [fix, f"{value:.0f}s"]
    assert leasehold._native.seconds(fix) == pytest.approx(float(value) / 1000)


@pytest.mark.parametrize(("value", "fix"), [(30, "30s"), (0.5, "500ms"), (1440, "1440s"), (600_000, "600000s")])
def test_a_bare_number_that_could_repeat_work_is_refused(client, value, fix):
    uses = [
        lambda value: client.idempotent("pay", remember=value),
        lambda value: client.job("report", key="k", remember=value),
        lambda value: client.job("report", at_least=value),
        lambda value: client.lock("report", at_least=value),
    ]
    for use in uses:
        with pytest.raises(leasehold.ConfigError, match=f'write "{fix}".*LH0531'):
            use(value)
        use(fix)


def test_a_bare_cooldown_is_logged_and_does_not_fail_the_release(client, caplog):
    client.lock("report").acquire().release(cooldown=600)
    assert "LH0531" in caplog.text
    assert 0 < client.inspect("report").cooldown.left <= 600


def test_usual_seconds_and_values_with_a_unit_are_quiet(client, caplog):
    for value in [30, 0.5, 900, 1800, 3600, 7200, "30000s", timedelta(seconds=30000), None]:
        client.lock("order", ttl=value, wait=value)
    for value in [43_200, 86_400, 604_800, 30 * 86_400, 365 * 86_400]:
        client.idempotent("pay", remember=value)
    client.job("report", period="daily", retries=1000)
    assert not caplog.records


@pytest.mark.parametrize("module", [leasehold, leasehold.aio], ids=["blocking", "asyncio"])
def test_every_option_that_is_a_duration_is_checked(module, url, caplog):
    client = module.Client(url)
    methods = [
        (lambda **option: client.lock("a", **option), leasehold.LockOptions),
        (lambda **option: client.semaphore("a", 2, **option), leasehold.LockOptions),
        (lambda **option: client.rwlock("a", **option).read(), leasehold.LockOptions),
        (lambda **option: client.lock_all("a", "b", **option), leasehold.LockOptions),
        (lambda **option: client.job("a", period="daily", **option), leasehold.JobOptions),
        (lambda **option: client.idempotent("a", **option), leasehold.IdempotentOptions),
    ]
    for describe, options in methods:
        durations = [name for name, kind in options.__annotations__.items() if "Duration" in str(kind)]
        assert "ttl" in durations
        # The next test covers `max_idle`, which needs `db`.
        durations = [name for name in durations if name != "max_idle"]
        caplog.clear()
        describe(**dict.fromkeys(durations, 18_000))
        assert reported(caplog) == durations


def test_the_arguments_of_blocking_methods_are_checked(url, caplog):
    stopped = threading.Event()
    stopped.set()
    with leasehold.connect(url, timeout=5000, circuit_breaker=5000) as client, closing(sqlite3.connect("")) as db:
        client.lock("a", db=db, max_idle=5000)
        lease = client.lock("a", ttl="3h").acquire(wait=5000)
        lease.ensure(5000)
        lease.set_deadline(5000)
        client.take_over(lease.export(within=5000)).acquire().release(cooldown=18_000)
        client.job("b", period="daily").schedule(print, catch_up=5000, stop_grace=5000, stop=stopped)
        term = client.election("c", ttl=5000).campaign()
        term.resign()
        assert not term.sleep(5000)
    expected = "timeout circuit_breaker max_idle wait validity after within cooldown catch_up stop_grace ttl time"
    assert reported(caplog) == expected.split()


def test_the_arguments_of_asyncio_methods_are_checked(url, caplog):
    async def main():
        stopped = asyncio.Event()
        stopped.set()
        async with await leasehold.aio.connect(url, timeout=5000) as client:
            lease = await client.lock("a", ttl="3h").acquire(wait=5000)
            await lease.ensure(5000)
            received = await client.take_over(await lease.export(within=5000)).acquire()
            await received.release(cooldown=18_000)
            schedule = client.job("b", period="daily").schedule(main, catch_up=5000, stop_grace=5000, stop=stopped)
            await asyncio.create_task(schedule)
            term = await client.election("c", ttl=5000).campaign()
            await term.resign()
            assert not await term.sleep(5000)

    asyncio.run(main())
    expected = "timeout wait validity within cooldown catch_up stop_grace ttl time"
    assert reported(caplog) == expected.split()


def test_a_decorator_is_reported_at_its_own_line_and_not_at_each_call(client, caplog):
    line = sys._getframe().f_lineno + 2

    @client.lock(lambda order: f"order:{order}", ttl=30000)
    def ship(order):
        pass

    ship(1)
    ship(2)
    [message] = caplog.messages
    assert message.startswith(f"{__file__}:{line}: `ttl=30000`")


def test_a_thread_without_code_of_the_program_is_reported_without_a_line(client, caplog):
    thread = threading.Thread(target=client.lock, args=["a"], kwargs={"ttl": 30000})
    thread.start()
    thread.join()
    [message] = caplog.messages
    assert message.startswith("`ttl=30000`")


def test_the_replacement_for_redis_py_keeps_its_units(r, server, caplog):
    with server.client(socket_timeout=5000) as slow, CompatLock(slow, "a", 30000, blocking_timeout=5000) as lock:
        lock.extend(30000)
    assert not caplog.records
