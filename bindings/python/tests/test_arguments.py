"""Bad arguments, and exceptions."""

import pickle
from datetime import timedelta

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
        lambda: client.once("x", remember=value),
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
        lambda client: client.once_per("daily", "x", tz="Nowhere/Else").run(int),
        lambda client: client.once("x", remember=0).run(int),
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
        lambda client: client.once("x", keep="1d"),
        lambda client: client.once("x").run(None),
        lambda client: leasehold.connect(6379),
    ],
)
def test_bad_types_are_type_errors(client, call):
    with pytest.raises(TypeError):
        call(client)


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
