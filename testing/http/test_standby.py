"""Standby and retries in an acquire."""

from api import SHORT, acquire, expect, history, path, post, problem, refused, release, start_waiting, status
from support import until

DAILY = {"once": "0 0 29 2 *", "standby": "10m"}


def job(server, name):
    [found] = [job for job in expect(server.request("GET", "/v1/jobs"), 200)["jobs"] if job["name"] == name]
    return found


def test_a_standby_takes_over_an_expired_lease_through_another_server(serve):
    server, other = serve(), serve()
    first = acquire(server, "a", ttl=SHORT, **DAILY)
    second = acquire(other, "a", ttl=SHORT, **DAILY)
    assert (first["attempt"], second["attempt"]) == (1, 2)
    assert second["period_start"] == first["period_start"] == first["slot"]
    assert second["period_date"] == first["period_date"] == first["slot"][:10]
    expect(release(server, second, {"succeeded": True}), 204)
    runs = [(run["outcome"], run["attempt"], run["takeover"]) for run in history(server, "a")]
    assert runs == [("ok", 2, True), ("vanished", 1, False)]
    refused(server, "a", "done", **DAILY)


def test_a_standby_takes_no_place_in_the_queue_and_ends_as_done(serve):
    server = serve()
    lease = acquire(server, "a", **DAILY)
    standby = start_waiting(server, "a", **DAILY)
    assert expect(server.request("GET", path("a")), 200)["waiters"] == []
    expect(release(server, lease, {"succeeded": True}), 204)
    assert problem(standby.response(), 409)["reason"] == "done"


def test_a_client_retries_by_repeating_its_acquire(serve):
    server = serve()
    # A client that has failed leaves the retry to others for half a TTL.
    fields = {**DAILY, "ttl": SHORT, "retries": 1, "retry_delay": "100ms"}
    for attempt in (1, 2):
        lease = acquire(server, "a", **fields)
        assert lease["attempt"] == attempt
        expect(release(server, lease, {"succeeded": False}), 204)
    assert not refused(server, "a", "gave_up", **fields)["retryable"]
    found = job(server, "a")
    assert (found["failed"], found["retrying"], found["last_start"]["attempt"]) == (True, False, 2)
    # A request without a standby or retries always tries.
    acquire(server, "a", once=DAILY["once"])


def test_a_retry_that_is_not_due_and_may_not_wait_is_not_given_up(serve):
    server = serve("--max-waiters", 1)
    fields = {"once": DAILY["once"], "retries": 1, "retry_delay": "10m"}
    expect(release(server, acquire(server, "a", **fields), {"succeeded": False}), 204)
    start_waiting(server, "a", **fields)
    problem(post(server, "a", **fields), 429, "LH0429")
    found = job(server, "a")
    assert (found["retrying"], found["last_start"]["attempt"]) == (True, 1)


def test_a_late_success_counts_only_with_a_standby_that_has_not_taken_over(serve):
    server = serve()
    jobs = {"unclaimed": DAILY, "taken": DAILY, "without": {"once": DAILY["once"]}}
    leases = {name: acquire(server, name, ttl=SHORT, **fields) for name, fields in jobs.items()}
    until(lambda: all(status(server, name)["state"] == "free" for name in jobs))
    successor = acquire(server, "taken", **DAILY)
    hints = {name: problem(release(server, lease, {"succeeded": True}), 410)["hint"] for name, lease in leases.items()}
    assert [name for name, hint in hints.items() if "marked as done" in (hint or "")] == ["unclaimed"]
    refused(server, "unclaimed", "done", **DAILY)
    assert [run["outcome"] for run in history(server, "unclaimed")] == ["ok"]
    expect(release(server, successor, {"succeeded": False}), 204)
    refused(server, "taken", "gave_up", **DAILY)
    acquire(server, "without", **jobs["without"])


def test_a_refusal_says_if_the_holder_does_other_work(serve):
    server = serve()
    acquire(server, "a", once_key="1")
    assert refused(server, "a", "held", once_key="1")["hint"] is None
    assert "wait" in refused(server, "a", "held", once_key="2")["hint"]


def test_invalid_combinations_are_refused(serve):
    server = serve()
    for fields in [{"standby": "1m"}, {"retries": 1}, {**DAILY, "standby": "25h"}, {**DAILY, "retries": -1}]:
        problem(post(server, "a", **fields), 400)
