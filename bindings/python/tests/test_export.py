"""Handing a lease to another process."""

import asyncio
import base64
import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import is_free, output, until
from stores import REDLOCK, URLS, scheme, url_of

import leasehold

WITHOUT_TRANSFER = ("etcd", "zookeeper")
with_transfer = pytest.mark.parametrize("url", [url for url in URLS if scheme(url) not in WITHOUT_TRANSFER], ids=scheme)


@with_transfer
def test_the_lock_is_never_free_between_sender_and_receiver(client, other, name, caplog):
    with client.lock(name, ttl="60s", note="order") as lease:
        ticket = lease.export("5m")
        with pytest.raises(leasehold.LeaseLost):
            lease.check()
    assert other.lock(name).try_acquire() is None
    assert client.lock(name).try_acquire() is None
    assert other.inspect(name).holders[0].left > 200

    with other.take_over(json.loads(json.dumps(ticket)) + "\n") as taken:
        assert (taken.name, taken.check() > lease.token) == (name, True)
        assert 0 < taken.remaining <= 60
        assert client.inspect(name).holders[0].note == "order"
        with pytest.raises(leasehold.LeaseLost), client.take_over(ticket):
            pytest.fail("a second receiver entered")
        taken.check()
    client.lock(name).try_acquire().release()
    with pytest.raises(leasehold.LeaseLost):
        other.take_over(ticket).acquire()
    assert is_free(client, name)
    assert not caplog.records


@with_transfer
def test_one_of_many_receivers_wins(client, other, name):
    ticket = client.lock(name).acquire().export()

    def receive(receiver):
        try:
            return receiver.take_over(ticket).acquire()
        except leasehold.LeaseLost:
            return None

    with ThreadPoolExecutor(8) as pool:
        [winner] = [lease for lease in pool.map(receive, [client, other] * 4) if lease]
    assert [holder.token for holder in client.inspect(name).holders] == [winner.check()]
    winner.release()


@pytest.mark.parametrize(("within", "seconds"), [(None, 30), ("10m", 600)])
def test_a_ticket_lasts_its_time_and_is_not_renewed(leasehold_sim, within, seconds):
    client = leasehold_sim.client()
    ticket = client.lock("x").acquire().export(within)
    leasehold_sim.advance(seconds - 1)
    assert not is_free(client, "x")
    leasehold_sim.advance(2)
    assert is_free(client, "x")
    with pytest.raises(leasehold.LeaseLost):
        client.take_over(ticket).acquire()


@pytest.mark.full
@with_transfer
def test_an_unused_ticket_frees_the_lock(client, other, name):
    ticket = client.lock(name).acquire().export("5s")
    until(lambda: is_free(other, name))
    with pytest.raises(leasehold.LeaseLost):
        other.take_over(ticket).acquire()
    client.lock(name).acquire(wait="20s").release()


@with_transfer
@pytest.mark.parametrize("end", ["sys.exit()", "os._exit(0)"])
def test_the_ticket_outlives_its_sender(client, python, name, end):
    [ticket] = output(python(f"print(leasehold.connect(URL).lock({name!r}).acquire().export('5m')); {end}"))
    assert client.lock(name).try_acquire() is None
    client.take_over(ticket).acquire().release()
    assert is_free(client, name)


def test_the_lock_ends_with_its_receiver_on_sqlite(client, python):
    ticket = client.lock("x", ttl="1h").acquire().export()
    output(python(f"lease = leasehold.connect(URL).take_over({ticket!r}).acquire(); os._exit(0)"))
    assert is_free(client, "x")


def test_a_waiter_of_the_sender_follows_the_receiver(client, other):
    lease = client.lock("x").acquire()
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(client.lock("x").acquire, "50s")
        ticket = lease.export()
        until(lambda: other.inspect("x").waiters)
        with other.take_over(ticket) as taken:
            assert not waiter.done()
        assert waiter.result().check() > taken.token
        waiter.result().release()


def test_a_permit_stays_one_permit(client, other):
    with other.take_over(client.semaphore("x", 2).acquire().export()), client.semaphore("x", 2, wait=0):
        assert client.semaphore("x", 2).try_acquire() is None


@pytest.mark.parametrize("url", [*map(url_of, WITHOUT_TRANSFER), REDLOCK], ids=scheme)
def test_a_store_without_transfer_refuses_and_the_lease_stays(client, name):
    with client.lock(name) as lease:
        with pytest.raises(leasehold.Unsupported):
            lease.export()
        lease.check()
    assert is_free(client, name)


@pytest.mark.parametrize("within", [0, "2d", "soon", -1])
def test_a_bad_time_leaves_the_lease_held(client, within):
    with client.lock("x") as lease:
        with pytest.raises(ValueError):
            lease.export(within)
        lease.check()


def test_an_ended_lease_has_no_ticket(client):
    lease = client.lock("x").acquire()
    lease.export()
    with pytest.raises(leasehold.LeaseLost):
        lease.export()


def test_a_damaged_ticket_is_refused_without_being_shown(client):
    ticket = client.lock("x").acquire().export()
    for damaged in ["", ticket[:-9], ticket[5:], ticket * 1000]:
        with pytest.raises(leasehold.ConfigError, match="not a lease's ticket") as refused:
            client.take_over(damaged)
        assert ticket[5:40] not in str(refused.value)


def test_the_receiver_needs_the_namespace(url):
    with leasehold.connect(url, namespace="a") as ours, leasehold.connect(url, namespace="b") as theirs:
        ticket = ours.lock("x").acquire().export()
        with pytest.raises(leasehold.ConfigError, match="namespace"):
            theirs.take_over(ticket).acquire()
        with ours.take_over(ticket) as lease:
            assert lease.name == "x"


def test_the_first_format_is_still_read(client):
    fields = {"name": "x", "id": [7] * 16, "owner": ["web-1", "app", 0, "exported", "a1"], "share": [1, 1]}
    fields |= {"reshape": 0, "ttl_ns": 30 * 10**9, "delay_ns": 0, "at_least_ns": 0, "anchored": False}
    fields |= {"given": True, "note": "", "tenure": 1, "token": 5}
    ticket = "lht1." + base64.urlsafe_b64encode(json.dumps(fields).encode()).decode().rstrip("=")
    with pytest.raises(leasehold.LeaseLost):
        client.take_over(ticket).acquire()


def test_asyncio_exports_without_cancelling_its_block(url):
    async def main():
        async with await leasehold.aio.connect(url) as client:
            async with client.lock("x", on_lost="cancel") as lease:
                ticket = await lease.export()
                await asyncio.sleep(0.05)
            async with client.take_over(ticket, on_lost="cancel") as taken:
                assert taken.check() > lease.token
            assert await client.list() == []

    asyncio.run(main())
