"""`Idempotency-Key`."""

import time
import uuid

import pytest
from api import (
    LONG,
    acquire,
    enqueue,
    expect,
    path,
    post,
    problem,
    refused,
    release,
    renew,
    start_waiting,
    status,
    waiting,
)
from relay import Relay
from stores import on_stores, scheme, url_of
from support import until


def new_key():
    return {"Idempotency-Key": str(uuid.uuid4())}


def identity(lease):
    return lease["name"], lease["token"]


@on_stores(without=["zookeeper"])
def test_a_retry_returns_the_same_lease_without_extending_it(serve, store, name):
    first, second = serve(store=store), serve(store=store)
    key = new_key()
    lease = acquire(first, name, key)
    # etcd reports the time left in whole seconds.
    time.sleep(1.1 if scheme(store) == "etcd" else 0.1)
    [before] = status(first, name)["holders"]
    for server in [first, second]:
        again = acquire(server, name, key)
        assert identity(again) == identity(lease) and again["left_ms"] <= before["left_ms"]
        [after] = status(first, name)["holders"]
        assert after["left_ms"] <= before["left_ms"] and after["renewals"] == before["renewals"]
    refused(second, name, "held", new_key())
    refused(second, name, "held")
    elsewhere = acquire(second, f"{name}:other", key)

    expect(release(second, again), 204)
    problem(post(first, name, key), 410, "LH0031")
    problem(post(second, name, key), 410, "LH0031")
    assert status(first, name)["state"] == "free"
    expect(renew(first, elsewhere), 200)


@on_stores(without=["zookeeper"])
def test_a_key_is_not_used_up_by_a_refusal_or_a_closed_wait(serve, store, name):
    first, second = serve(store=store), serve(store=store)
    blocker, key = acquire(first, name), new_key()
    refused(first, name, "held", key)
    refused(second, name, "held", key)
    expect(release(first, blocker), 204)
    blocker, key = acquire(second, name, key), new_key()

    # Both requests wait with one claim, and the first one closes.
    original = enqueue(first, name, key)
    retry = start_waiting(second, name, key)
    original.close()
    until(lambda: waiting(first) == 0)
    expect(release(first, blocker), 204)
    lease = expect(retry.response(), 201)
    assert identity(acquire(first, name, key)) == identity(lease)
    expect(renew(first, lease), 200)


@on_stores(without=["zookeeper"], default_tier=[])
def test_a_retry_after_the_lease_lapsed_is_410_and_a_closed_wait_leaves_the_queue(serve, store, name):
    server, key = serve(store=store), new_key()
    acquire(server, name, key, ttl="3s")
    until(lambda: status(server, name)["state"] in ("free", "expired"))
    problem(post(server, name, key, ttl="3s"), 410)

    blocker, key = acquire(server, name), new_key()
    refused(server, name, "held", key, wait="200ms")
    enqueue(server, name, new_key()).close()
    until(lambda: not status(server, name)["waiters"])
    expect(release(server, blocker), 204)
    acquire(server, name, key)


@on_stores(without=["sqlite", "zookeeper"])
@pytest.mark.parametrize("waits", [False, True], ids=["at_once", "after_a_wait"])
def test_a_closed_request_does_not_release_what_its_retry_holds(serve, store, name, waits):
    with Relay(store) as relay:
        slow, fast, key = serve(store=relay.url), serve(store=store), new_key()
        blocker = acquire(slow, name, holder="blocker")

        def is_granted():
            return any(holder["host"] == "client" for holder in status(fast, name)["holders"])

        # The store grants the claim, but the first server does not learn of it until its client has gone.
        relay.stall(when=is_granted)
        if waits:
            original = enqueue(slow, name, key, holder="client")
        expect(release(fast, blocker), 204)
        if not waits:
            original = slow.send("POST", path(name), {"ttl": LONG, "holder": "client"}, key)
        until(is_granted)
        lease = acquire(fast, name, key, holder="client", wait=LONG if waits else "0s")
        original.close()
        # A wrong release gives no sign to wait for, so each step is given some time.
        time.sleep(0.2)
        relay.resume()
        until(lambda: waiting(slow) == 0)
        time.sleep(0.2)
        assert slow.stop() == 0
    assert expect(renew(fast, lease), 200)["token"] == lease["token"]


@on_stores(without=["sqlite", "zookeeper"])
def test_a_closed_request_without_a_key_releases_its_grant(serve, store, name):
    with Relay(store) as relay:
        slow, fast = serve(store=relay.url), serve(store=store)
        # The server learns of the grant and of the close at about the same time, in either order.
        for closes_first in [True, False] * 5:
            expect(release(slow, acquire(slow, name)), 204)
            relay.stall(when=lambda: status(fast, name)["holders"])
            hold = slow.send("POST", path(name, "/hold"), {"ttl": LONG})
            until(lambda: status(fast, name)["holders"])
            if closes_first:
                hold.close()
            relay.resume()
            time.sleep(0.0005)
            hold.close()
            until(lambda: status(fast, name)["state"] == "free")


@on_stores(without=["zookeeper"], default_tier=["sqlite"])
def test_a_waiting_retry_gets_its_lease_although_others_wait_at_its_server(serve, store, name):
    first, second, key = serve(store=store), serve(store=store), new_key()
    blocker = acquire(first, name)
    original = enqueue(first, name, key)
    for _ in range(8):
        start_waiting(second, name)
    retry = start_waiting(second, name, key)
    expect(release(first, blocker), 204)
    assert identity(expect(original.response(), 201)) == identity(expect(retry.response(), 201))


@on_stores(without=["sqlite", "zookeeper"], default_tier=[])
def test_a_request_that_times_out_does_not_release_what_its_retry_holds(serve, store, name):
    with Relay(store) as relay:
        slow, fast, key = serve(store=relay.url), serve(store=store), new_key()
        expect(release(slow, acquire(slow, name)), 204)
        relay.stall(when=lambda: status(fast, name)["holders"])
        original = slow.send("POST", path(name), {"ttl": LONG}, key)
        until(lambda: status(fast, name)["holders"])
        lease = acquire(fast, name, key)
        problem(original.response(), 503)
        relay.resume()
        until(lambda: slow.request("GET", path(name)).status == 200)
        time.sleep(2)
        assert slow.stop() == 0
    assert expect(renew(fast, lease), 200)["token"] == lease["token"]


def test_a_key_must_be_a_random_uuid(serve):
    server = serve()
    named = str(uuid.uuid5(uuid.NAMESPACE_DNS, "job"))
    for key in ["", "1", "retry-of-job", str(uuid.UUID(int=0)), named, f"{uuid.uuid4()}0"]:
        problem(post(server, "job", {"Idempotency-Key": key}), 400, "LH0400")
    key = str(uuid.uuid4())
    lease = acquire(server, "job", {"Idempotency-Key": key})
    assert identity(acquire(server, "job", {"Idempotency-Key": key.upper()})) == identity(lease)
    refused(server, "job", "held", {"Idempotency-Key": key}, ttl="11m")
    refused(server, "job", "held", {"Idempotency-Key": key}, shared=True)
    expect(renew(server, lease), 200)


@pytest.mark.full
def test_zookeeper_refuses_a_key(serve, name):
    server = serve(store=url_of("zookeeper"))
    assert "Idempotency-Key" in str(problem(post(server, name, new_key(), ttl="5s"), 400))
    assert status(server, name)["state"] == "free"


def test_a_header_that_is_part_of_the_work_s_key_is_ignored(serve):
    server = serve()
    customer = uuid.uuid4()
    header = {"Idempotency-Key": str(customer)}
    for name, fields in [
        (f"charge:{customer}", {"idempotent": True}),
        (f"charge / {customer.hex.upper()}", {"idempotent": True}),
        (f"mail:{customer}", {"once_key": "sent"}),
        ("import", {"once_key": f"order-{customer}"}),
        (f"account:{customer}", {}),
    ]:
        expect(post(server, name, header, **fields), 201)
        assert problem(post(server, name, header, wait="0s", **fields), 409)["reason"] == "held"
    until(lambda: "is ignored" in server.stderr())
    assert server.stderr().count("is ignored") == 1


def test_a_header_repeats_a_grant_only_for_the_same_fingerprint(serve):
    server = serve()
    key = new_key()
    lease = acquire(server, "k", key, idempotent=True, fingerprint="49.90")
    assert identity(acquire(serve(), "k", key, idempotent=True, fingerprint="49.90")) == identity(lease)
    refused(server, "k", "held", key, idempotent=True, wait="0s")
    other = start_waiting(server, "k", key, idempotent=True, fingerprint="4.99")
    expect(release(server, lease, {"result": 1}), 204)
    problem(other.response(), 422, "LH0071")


@on_stores(without=["zookeeper"])
def test_the_header_of_a_finished_call_gets_no_second_lease_once_the_result_is_forgotten(serve, store, name):
    server = serve(store=store)
    key = new_key()
    lease = acquire(server, name, key, idempotent=True, remember="1s")
    expect(release(server, lease, {"result": 1}), 204)
    until(lambda: post(server, name, key, idempotent=True).status != 409)
    problem(post(server, name, key, idempotent=True), 410)
    assert status(server, name)["state"] == "free"


@on_stores(without=["zookeeper"])
def test_the_retry_of_a_call_gets_its_lease_and_then_its_result(serve, store, name):
    first = serve(store=store)
    second = serve(store=store)
    key = new_key()
    lease = acquire(first, name, key, idempotent=True)
    for server in [first, second]:
        assert identity(acquire(server, name, key, idempotent=True)) == identity(lease)
    [holder] = status(first, name)["holders"]
    assert holder["renewals"] == 0
    expect(release(second, lease, {"result": 1}), 204)
    assert status(first, name)["state"] == "free"
    assert refused(first, name, "done", key, idempotent=True)["result"] == 1


@on_stores(without=["zookeeper"])
def test_the_header_of_a_failed_call_gets_no_second_lease(serve, store, name):
    server = serve(store=store)
    key = new_key()
    expect(release(server, acquire(server, name, key, idempotent=True), {"succeeded": False}), 204)
    problem(post(server, name, key, idempotent=True), 410)
    acquire(server, name, new_key(), idempotent=True)


@on_stores(without=["zookeeper"])
def test_a_pause_neither_uses_up_the_header_of_a_call_nor_refuses_its_retry(serve, store, name):
    server = serve("--allow", "pause", store=store)
    key = new_key()
    pause = f"/v1/pauses/{name}"
    expect(server.request("PUT", pause, {"for": "1h"}), 200)
    refused(server, name, "paused", key, idempotent=True, wait="0s")
    assert not status(server, name)["holders"]
    waiter = start_waiting(server, name, key, idempotent=True)
    expect(server.request("DELETE", pause), 200)
    lease = expect(waiter.response(), 201)
    expect(server.request("PUT", pause, {"for": "1h"}), 200)
    assert identity(acquire(server, name, key, idempotent=True)) == identity(lease)


@on_stores(without=["sqlite", "zookeeper"])
def test_a_call_whose_grant_is_not_answered_keeps_the_lease_of_its_retry(serve, store, name):
    with Relay(store) as relay:
        slow = serve(store=relay.url)
        fast = serve(store=store)
        key = new_key()
        expect(release(slow, acquire(slow, f"{name}:first", idempotent=True), {"result": 1}), 204)
        relay.stall(when=lambda: status(fast, name)["holders"])
        original = slow.send("POST", path(name), {"ttl": LONG, "idempotent": True}, key)
        until(lambda: status(fast, name)["holders"])
        lease = acquire(fast, name, key, idempotent=True)
        relay.cut()
        relay.resume()
        assert identity(expect(original.response(), 201)) == identity(lease)
        assert slow.stop() == 0
    assert expect(renew(fast, lease), 200)["token"] == lease["token"]
