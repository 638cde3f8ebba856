"""Bad arguments, and exceptions."""

import asyncio
import pickle
import traceback
from datetime import UTC, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

import leasehold

BAD_DURATIONS = ["", "30", "soon", "-1s", "5M", -1, float("nan"), float("inf"), 1e300, 10**400, timedelta(-1)]


@pytest.mark.parametrize("ttl", ["90s", "1m30s", " 1 min 30 s ", 90, 90.0, timedelta(seconds=90)])
def test_every_form_of_a_duration_means_the_same(leasehold_sim, ttl):
    client = leasehold_sim.client()
    with client.lock("x", ttl=ttl):
        assert client.inspect("x").holders[0].left == 90


@pytest.mark.parametrize("value", BAD_DURATIONS, ids=lambda value: repr(value)[:30])
def test_bad_durations_are_value_errors(client, value):
    lease = client.lock("held").acquire()
    for call in [
        lambda: client.lock("x", ttl=value),
        lambda: client.lock("x").acquire(value),
        lambda: client.job("x", key="k", remember=value),
        lambda: client.election("x", ttl=value),
        lambda: lease.ensure(value),
        lambda: lease.release(cooldown=value),
        lambda: leasehold.connect("memory:", timeout=value),
    ]:
        with pytest.raises(ValueError):
            call()
    assert lease.state == "held"


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.lock(""),
        lambda client: client.lock("a\0b"),
        lambda client: client.lock("\ud800"),
        lambda client: client.lock("x" * 1_000_000),
        lambda client: client.lock("x", ttl=0).acquire(),
        lambda client: client.lock("x", ttl="36500d").acquire(),
        lambda client: client.lock("x", note="n" * 1_000_000).acquire(),
        lambda client: client.lock_all(),
        lambda client: client.lock_all(*map(str, range(65))).acquire(),
        lambda client: client.lock_all("a", "b").fail_open().__enter__(),
        lambda client: client.semaphore("x", 0),
        lambda client: client.semaphore("x", 2**64),
        lambda client: client.semaphore("x", 2**32 - 1).acquire(),
        lambda client: client.job("x", period="daily", tz="Nowhere/Else").run(int),
        lambda client: client.job("x", key="k", remember=0).run(int),
        lambda client: leasehold.connect("nonsense://"),
    ],
)
def test_bad_values_are_value_errors(client, call):
    with pytest.raises(ValueError):
        call(client)


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.lock(17),
        lambda client: client.lock(b"x"),
        lambda client: client.lock("x", ttl=True),
        lambda client: client.lock("x", ttl=[30]),
        lambda client: client.lock("x", timeout=5),
        lambda client: client.lock("x", timeout=None),
        lambda client: client.lock("x", fair="no"),
        lambda client: client.lock_all(["a", "b"]),
        lambda client: client.semaphore("x", "5"),
        lambda client: client.job("x", key="k", keep="1d"),
        lambda client: client.job("x", key="k").run(None),
        lambda client: leasehold.connect(6379),
    ],
)
def test_bad_types_are_type_errors(client, call):
    with pytest.raises(TypeError):
        call(client)


@pytest.mark.parametrize("kind", [leasehold.Client, leasehold.aio.Client])
@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda client: client.job("x", key=42), r"key must be a str, as in `key=str\(value\)`, not int"),
        (lambda client: client.job("x", period=900), "period must be .* or a timedelta, not int"),
        (lambda client: client.job("x", period=timedelta(0)), "period must be a positive"),
        (lambda client: client.job("x", period=timedelta(microseconds=1500)), "period must be .* milliseconds"),
        (lambda client: client.job("x", period="daily", tz=timezone(timedelta(hours=1))), "tz must be .*ZoneInfo"),
        (lambda client: client.job("x", key="k", standby="1m", at_most=[1]), "at_most: a duration"),
        (lambda client: client.job("x", timeout=5), "'timeout': `wait` limits"),
        (lambda client: client.lock("x", ttl=5, wait=-1), "wait: a duration"),
        (lambda client: client.lock("x", timeout=5), "'timeout': `wait` limits"),
        (lambda client: client.lock("x", fair="no"), "fair must be a bool"),
        (lambda client: client.lock_all("x", blocking=False), "'blocking': `wait=0`"),
        (lambda client: client.idempotent("x", timeout=5), "'timeout': `wait` limits"),
        (lambda client: client.idempotent("x", max_hold=5), "'max_hold': .* is `at_most`"),
        (lambda client: client.job("x", max_hold=5), "'max_hold': .* is `at_most`"),
        (lambda client: client.lock("x", at_most=5), "'at_most': .* is `max_hold`"),
        (lambda client: client.lock_all("x", at_most=5), "'at_most': .* is `max_hold`"),
        (lambda client: client.idempotent("x", note=5), "note must be a str"),
        (lambda client: asyncio.run(client.lock("x").acquire(timeout=5)), "'timeout': `wait` limits"),
        (lambda client: asyncio.run(client.lock("x").acquire(blocking=False)), "'blocking': .*try_acquire"),
    ],
)
def test_a_refused_option_is_named_with_its_fix(url, kind, call, message):
    with pytest.raises((TypeError, ValueError), match=message):
        call(kind(url))


@pytest.mark.parametrize(
    ("objects", "texts"),
    [
        ({"period": timedelta(days=3650)}, {"period": "3650d"}),
        ({"period": timedelta(days=3650, minutes=1)}, {"period": "3650d1m"}),
        ({"period": "monthly", "tz": ZoneInfo("Asia/Tokyo")}, {"period": "monthly", "tz": "Asia/Tokyo"}),
        ({"period": "monthly", "tz": UTC}, {"period": "monthly", "tz": "UTC"}),
    ],
)
def test_periods_and_zones_of_the_standard_library_mean_their_text(leasehold_sim, objects, texts):
    client = leasehold_sim.client()
    starts = [
        client.job(name, **options).run_with_lease(lambda run: run.period_start)
        for name, options in [("x", objects), ("y", texts)]
    ]
    assert starts[0] == starts[1]
    assert client.job("x", **texts).run(int).reason == "done"


@pytest.mark.parametrize(
    "call", [lambda client: client.job("x", period="dayly").run(int), lambda _: leasehold.connect("amqp://127.0.0.1:1")]
)
def test_a_traceback_shows_the_hint_once(client, call):
    with pytest.raises(leasehold.ConfigError) as raised:
        call(client)
    for error in [raised.value, pickle.loads(pickle.dumps(raised.value))]:
        assert "".join(traceback.format_exception(error)).count(f"hint: {error.hint}") == 1


@pytest.mark.parametrize("kind", [leasehold.Client, leasehold.aio.Client])
def test_descriptions_show_their_names(url, kind):
    client = kind(url)
    described = [client.lock, client.rwlock, client.job, client.idempotent, client.election]
    names = ["Lock", "RwLock", "Job", "Idempotent", "Election"]
    assert [repr(describe("x")) for describe in described] == [f"<{name} 'x'>" for name in names]
    assert repr(client.lock_all("x", str)) == "<Lock 'x', named by str>"


def test_exceptions_survive_pickling(client, other):
    lease = client.lock("x").acquire()
    with pytest.raises(leasehold.TimedOut) as timed_out:
        other.lock("x").acquire("1ms")
    lease.release()
    with pytest.raises(leasehold.LeaseLost) as lost:
        lease.check()
    with pytest.raises(leasehold.ConfigError) as invalid:
        client.lock("")
    for error in [timed_out.value, lost.value, invalid.value]:
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_the_exceptions_of_a_mock_have_all_attributes():
    assert leasehold.TimedOut("busy").busy.holder is None
    assert leasehold.LeaseLost().reason == "expired"
    assert leasehold.ForkedLease().reason == "forked"


def test_a_password_is_never_shown():
    client = leasehold.connect("redis://user:hunter2@127.0.0.1:1", timeout="100ms")
    with pytest.raises(leasehold.StoreError) as error:
        client.inspect("x")
    assert "hunter2" not in f"{client!r} {error.value} {error.value.hint}"


def test_a_closed_client_refuses_locks(client):
    client.close()
    client.close()
    with pytest.raises(leasehold.ConfigError, match="closed"):
        client.lock("x").acquire()
