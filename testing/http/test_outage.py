"""A store that cannot be reached."""

import itertools
import threading
import time
import uuid

import pytest
from api import acquire, enqueue, next_event, path, post, problem, renew, status
from relay import Relay
from stores import on_stores, scheme, url_of
from support import until

JOB = {"once_key": "k", "retries": 0}


@on_stores(without=["sqlite"])
def test_an_unreachable_store_is_503_and_never_409_or_410(serve, store, name):
    with Relay(store) as relay:
        server = serve("--allow", "break,pause", "--timeout", "500ms", store=relay.url)
        until(lambda: server.request("GET", "/readyz").status == 200)
        # ZooKeeper's leases end with a session, which is short.
        ttl = "9s" if scheme(store) == "zookeeper" else "10m"
        direct = serve(store=store)
        lease, spare = acquire(direct, name, ttl=ttl), acquire(direct, f"{name}:spare", ttl=ttl)

        relay.cut()
        calls = [
            server.send("POST", path(name), {"ttl": ttl}),
            server.send("POST", path(name), {"ttl": ttl, "wait": "100ms"}),
            server.send("POST", path(f"{name}:free"), {"ttl": ttl}),
            server.send("POST", path(f"{name}:free"), {"ttl": ttl, "once_key": "k"}),
            server.send("POST", path(name, "/hold"), {"ttl": ttl}),
            server.send("PUT", path(name, "/lease"), None, {"Lease": lease["lease"]}),
            server.send("DELETE", path(spare["name"], "/lease"), None, {"Lease": spare["lease"]}),
            server.send("POST", path(spare["name"], "/break"), {"token": spare["token"]}),
            server.send("PUT", f"/v1/pauses/{name}:paused", {"for": "1m"}),
            *(server.send("GET", target) for target in ["/v1/locks", path(name), path(name, "/history")]),
        ]
        for call in calls:
            problem(call.response(), 503, "LH0101")
        until(lambda: server.request("GET", "/readyz").status == 503)
        assert server.request("GET", "/healthz").status == 200

        relay.resume()
        until(lambda: server.request("GET", "/readyz").status == 200)
        until(lambda: post(server, f"{name}:{uuid.uuid4()}", ttl=ttl).status == 201)
        if scheme(store) != "zookeeper":
            until(lambda: renew(server, lease).status == 200)


def post_during_stall(server, relay, when, name):
    """Asks for a job. Once `when()` is true at a reply of the store, withholds the replies for longer than the TTL.

    Returns `None` if no reply was withheld.
    """
    stalled = threading.Event()
    response = None

    def resume_later():
        stalled.wait()
        if response is None:
            time.sleep(1.2)
        relay.resume()

    def is_withheld():
        if when():
            stalled.set()
        return stalled.is_set()

    relay.stall(is_withheld)
    resumer = threading.Thread(target=resume_later, daemon=True)
    resumer.start()
    response = post(server, name, ttl="1s", **JOB)
    was_stalled = stalled.is_set()
    stalled.set()
    resumer.join()
    return response if was_stalled else None


def test_a_job_keeps_its_attempt_whichever_reply_is_late(serve, name):
    with Relay(url_of("redis")) as relay:
        server = serve(store=relay.url)
        acquire(server, name)
        for number in itertools.count(1):
            is_stalled = itertools.chain([False] * (number - 1), itertools.repeat(True))
            response = post_during_stall(server, relay, is_stalled.__next__, f"{name}:{number}")
            if response is None:
                break
            if response.status != 201:
                problem(response, 503)
                assert acquire(server, f"{name}:{number}", wait="1m", **JOB)["attempt"] == 1
    assert number > 1


def test_a_job_whose_lease_ends_before_the_response_is_503_and_keeps_its_attempt(serve, name):
    start_sent = threading.Event()

    def note_start(request):
        if b'{"run":' in request:
            start_sent.set()
        return 0

    with Relay(url_of("redis")) as relay:
        server = serve(store=relay.url)
        # Loads the scripts, so that storing the start takes one request.
        acquire(server, f"{name}:first", **JOB)
        relay.delay_of = note_start
        body = problem(post_during_stall(server, relay, start_sent.is_set, name), 503, "LH0429")
        assert body["detail"] == "the store is too slow: the lease ended before it could be returned"
        assert acquire(server, name, wait="1m", **JOB)["attempt"] == 1


@pytest.mark.full
def test_a_server_starts_while_its_store_is_down(serve, name):
    with Relay(url_of("redis")) as relay:
        relay.cut()
        server = serve("--timeout", "500ms", store=relay.url)
        assert server.request("GET", "/healthz").status == 200
        problem(server.request("GET", "/readyz"), 503)
        relay.resume()
        until(lambda: post(server, f"{name}:{uuid.uuid4()}").status == 201)


@pytest.mark.full
def test_a_wait_that_ends_during_an_outage_is_503(serve, name):
    with Relay(url_of("redis")) as relay:
        server = serve(store=relay.url)
        acquire(server, name)
        waiter = enqueue(server, name, wait="15s")
        relay.cut()
        problem(waiter.response(), 503, "LH0101")


@pytest.mark.full
def test_a_leader_and_a_hold_end_by_the_local_deadline_during_an_outage(serve, name):
    with Relay(url_of("redis")) as relay:
        server = serve("--lead", name, "--lead-ttl", "3s", store=relay.url)
        other = serve(store=url_of("redis"))
        until(lambda: server.request("GET", f"/v1/leader/{name}").status == 200)
        sent = time.monotonic()
        hold = server.send("POST", path(f"{name}:hold", "/hold"), {"ttl": "3s"})
        promises = [next_event(hold)[1]]

        relay.cut()
        acquire(other, name, wait="1m")
        problem(server.request("GET", f"/v1/leader/{name}"), 409)
        acquire(other, f"{name}:hold", wait="1m")
        taken = time.monotonic()
        *renewals, (kind, _) = hold.events()
        assert kind == "lost"
        for promise in promises + [body for _, body in renewals]:
            assert sent + (promise["waited_ms"] + promise["left_ms"]) / 1000 <= taken
        assert status(other, name)["state"] == "held"
