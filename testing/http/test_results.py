"""Idempotent acquires: a result at the release, which a repeated acquire gets."""

import json
import subprocess
import threading

import pytest
from api import (
    SHORT,
    acquire,
    expect,
    history,
    next_event,
    path,
    post,
    problem,
    refused,
    release,
    renew,
    start_waiting,
    status,
)
from guide import DEFAULT_URL, adapt, block
from relay import Relay
from stores import on_stores
from support import TIMEOUT, until

RECEIPT = {"receipt": "top-secret", "lines": [1, None]}
LIMIT = 64 << 10


def begin(server, key, headers=None, **fields):
    return expect(post(server, key, headers, idempotent=True, **fields), 201)


def repeat(server, key, headers=None, **fields):
    return refused(server, key, "done", headers, idempotent=True, **fields)


@on_stores()
def test_waiters_and_later_requests_on_any_server_get_the_result(serve, store, name):
    server = serve(store=store)
    other = serve(store=store)
    # ZooKeeper refuses a long TTL.
    lease = begin(server, name, ttl=None, fingerprint="49.90")
    refused(other, name, "held", idempotent=True, ttl=None, wait="0s")
    # It has the default wait.
    waiter = start_waiting(other, name, idempotent=True, ttl=None, wait=None)
    expect(renew(other, lease), 200)
    expect(release(other, lease, {"result": RECEIPT}), 204)
    assert problem(waiter.response(), 409)["result"] == RECEIPT
    assert repeat(server, name, ttl=None, fingerprint="49.90")["result"] == RECEIPT
    assert "result" not in problem(post(server, name, idempotent=True, ttl=None, fingerprint="4.99"), 422, "LH0071")
    # The first response to the release may have been lost.
    expect(release(server, lease, {"result": RECEIPT}), 204)
    until(lambda: status(server, name)["state"] == "free")


@on_stores()
def test_a_result_frees_the_key_and_names_its_holder_through_any_server(serve, store, name):
    server = serve(store=store)
    other = serve(store=store)
    lease = begin(server, name, ttl=None, holder="till-7")
    expect(release(other, lease, {"result": 1}), 204)
    assert status(server, name)["state"] == "free"
    assert "done by till-7" in repeat(server, name, ttl=None)["detail"]
    problem(renew(server, lease), 410)


@on_stores()
def test_a_pause_refuses_a_call_and_its_repeat_and_leaves_no_lease(serve, store, name):
    server = serve("--allow", "pause", store=store)
    done = f"{name}:done"
    new = f"{name}:new"
    expect(release(server, begin(server, done, ttl=None), {"result": 1}), 204)
    expect(server.request("PUT", f"/v1/pauses/{name}:*", {"for": "1h"}), 200)
    for key in [done, new]:
        assert "result" not in refused(server, key, "paused", idempotent=True, ttl=None, wait="0s")
    waiter = start_waiting(server, new, idempotent=True, ttl=None)
    expect(server.request("DELETE", f"/v1/pauses/{name}:*"), 200)
    expect(release(server, expect(waiter.response(), 201), {"result": 2}), 204)
    assert repeat(server, new, ttl=None)["result"] == 2


@on_stores(without=["sqlite"])
def test_a_result_outlasts_a_short_outage(serve, store, name):
    with Relay(store) as relay:
        server = serve(store=relay.url)
        lease = begin(server, name, ttl=None)
        relay.cut()
        threading.Timer(0.2, relay.resume).start()
        expect(release(server, lease, {"result": 1}), 204)
        assert repeat(server, name, ttl=None)["result"] == 1


def test_a_lease_and_its_result_are_refused_for_another_key(serve):
    server = serve()
    lease = begin(server, "pay:1")
    for body in [{"result": RECEIPT}, {"succeeded": True}, {"succeeded": False}]:
        problem(release(server, {**lease, "name": "pay:2"}, body), 410)
    expect(release(server, lease, {"result": RECEIPT}), 204)
    # A released lease still works for its own key, and for no other.
    expect(release(server, lease, {"result": RECEIPT}), 204)
    problem(release(server, {**lease, "name": "pay:2"}, {"result": RECEIPT}), 410)
    begin(server, "pay:2")


def test_a_job_is_not_marked_with_the_lease_of_another(serve):
    server = serve()
    job = {"once_key": "1", "standby": "1m"}
    lease = acquire(server, "a", **job)
    acquire(server, "b", ttl=SHORT, **job)
    until(lambda: status(server, "b")["state"] == "free")
    problem(release(server, {**lease, "name": "b"}, {"succeeded": True}), 410)
    assert acquire(server, "b", **job)["attempt"] == 2


def test_a_result_is_returned_as_it_was_sent(serve):
    server = serve()
    largest = json.dumps("x" * (LIMIT - 2))
    for index, text in enumerate(["null", '{"b": 1.10,\n"a":123456789012345678901234567890}', largest]):
        expect(release(server, begin(server, f"k{index}"), f'{{"result":{text}}}'), 204)
        assert f'"result":{text}' in post(server, f"k{index}", idempotent=True).text
    expect(release(server, begin(server, "none"), {"succeeded": True}), 204)
    assert repeat(server, "none")["result"] is None


@pytest.mark.parametrize(
    ("result", "why"),
    [
        pytest.param(json.dumps("x" * (LIMIT - 1)), "larger than 64 KiB", id="one byte more"),
        pytest.param(json.dumps(["x"] * 1_000_000), "larger than 64 KiB", id="megabytes"),
        pytest.param("[NaN]", "encoded as JSON", id="not JSON"),
    ],
)
def test_a_result_that_cannot_be_stored_still_marks_the_key(serve, result, why):
    server = serve()
    lease = begin(server, "k", fingerprint="1")
    for _ in range(2):
        assert why in expect(release(server, lease, f'{{"result":{result}}}'), 200)["detail"]
    body = repeat(server, "k")
    assert body["code"] == "LH0072" and why in body["detail"] and "result" not in body
    problem(post(server, "k", idempotent=True, fingerprint="2"), 422)


def test_a_failure_or_an_unclear_release_stores_nothing(serve):
    server = serve()
    lease = begin(server, "k")
    too_large = "x" * 200_000
    for body in [
        None,
        {"result": 1, "succeeded": False},
        {"result": 1, "sucseeded": True},
        {"succeeded": False, "result": too_large},
        {"error": ""},
    ]:
        problem(release(server, lease, body), 400)
    expect(release(server, lease, {"succeeded": False}), 204)
    expect(release(server, begin(server, "k"), {"result": 2}), 204)
    assert repeat(server, "k")["result"] == 2


def test_an_error_without_a_result_is_a_failure_at_any_length(serve):
    server = serve()
    trace = 'Zoë said "no"\n' * 20_000
    for body in [
        {"result": None, "error": "timeout"},
        {"error": "timeout"},
        {"result": None, "succeeded": False, "error": ""},
        {"result": None, "error": trace},
        {"error": trace, "result": None, "succeeded": False},
        {"result": None, "error": "half of \ud83e"},
        '{"result":null,"error":"a script\'s "unescaped" text"}',
    ]:
        # The acquire shows that the previous release has stored nothing, and has freed the key.
        expect(release(server, begin(server, "k", wait="0s"), body), 204)
    begin(server, "k", wait="0s")

    for index, body in enumerate(
        [
            {"result": None, "error": ""},
            {"result": None, "error": None},
            {"error": trace, "result": None, "succeeded": True},
            {"error": trace, "result": {"error": "x" * 20_000}},
        ]
    ):
        expect(release(server, begin(server, f"k{index}"), body), 204)
        assert repeat(server, f"k{index}")["result"] == body["result"]


def test_work_is_marked_after_its_lease_has_ended_unless_another_was_first(serve):
    server = serve()
    late = begin(server, "late", ttl=SHORT)
    second = begin(server, "twice", ttl=SHORT)
    expect(release(server, begin(server, "twice"), {"result": "takeover"}), 204)
    assert "ran twice" in problem(release(server, second, {"result": "late"}), 410)["detail"]
    assert repeat(server, "twice")["result"] == "takeover"
    problem(renew(server, late), 410)
    expect(release(server, late, {"result": "late"}), 204)
    assert repeat(server, "late")["result"] == "late"


def test_a_key_is_any_text_and_is_forgotten_in_time(serve):
    server = serve()
    key = "charge:Zoë / " + "x" * 1000
    lease = begin(server, key, remember=SHORT)
    assert lease["name"].startswith("charge:Zo@sha256=")
    expect(renew(server, lease), 200)
    expect(release(server, lease | {"name": key}, {"result": 1}), 204)
    assert problem(post(server, key, idempotent=True), 409)["result"] == 1
    until(lambda: post(server, key, idempotent=True).status == 201)


def test_a_closed_hold_stores_nothing_and_a_later_hold_gets_the_result(serve):
    server = serve()
    with server.send("POST", path("k", "/hold"), {"idempotent": True}) as hold:
        assert next_event(hold)[0] == "held"
    expect(release(server, begin(server, "k"), {"result": 1}), 204)
    kind, body = next_event(server.send("POST", path("k", "/hold"), {"idempotent": True}))
    assert (kind, body["reason"], body["result"]) == ("error", "done", 1)


def test_options_that_do_not_fit_are_refused(serve):
    server = serve()
    for fields in [{"once": "daily"}, {"job": True}, {"slots": 2}, {"remember": "0s"}, {"remember": "long"}]:
        problem(post(server, "k", idempotent=True, **fields), 400)
    for fields in [{"fingerprint": "1"}, {"remember": "1h"}]:
        problem(post(server, "k", **fields), 400)
    lease = acquire(server, "k", once_key="done")
    problem(release(server, lease, {"succeeded": True, "result": 1}), 400)
    problem(release(server, lease, {"result": "x" * 20_000}), 413)


def test_only_an_idempotent_acquire_with_the_right_gets_the_result(serve, cli, tmp_path):
    rights = {"shop": 'lock = ["charge:*"]', "viewer": 'read = ["*"]', "ci": 'lock = ["deploy:*"]'}
    tokens = tmp_path / "tokens.toml"
    tokens.touch(0o600)
    entries = [f'[[token]]\nname = "{user}"\nsecret = "{user * 16}"\n{line}\n' for user, line in rights.items()]
    tokens.write_text("".join(entries))
    shop, viewer, ci = ({"Authorization": f"Bearer {user * 16}"} for user in rights)
    server = serve("--auth-file", tokens, "--access-log", "-vv")
    for key in ["charge:1", "charge:a b"]:
        lease = begin(server, key, shop)
        problem(release(server, lease, {"result": 1}, viewer), 403)
        expect(release(server, lease, {"result": RECEIPT}, shop), 204)
        assert problem(post(server, key, shop, idempotent=True), 409)["result"] == RECEIPT
        for headers in [viewer, ci]:
            assert "top-secret" not in str(problem(post(server, key, headers, idempotent=True), 403))
    assert "result" not in refused(server, "charge:1", "done", shop, once_key="done")
    routes = ["/v1/locks?all=true", "/v1/jobs", "/v1/overview", "/v1/overview/locks", "/v1/overview/locks/charge:1"]
    for route in [*routes, path("charge:1"), path("charge:1", "/history"), "/metrics"]:
        response = server.request("GET", route, None, viewer)
        assert response.status == 200 and "top-secret" not in response.text, response
    assert "top-secret" not in server.stdout() + server.stderr()


def test_the_guide_s_sample_charges_once_and_leaves_no_history(serve):
    server = serve()
    script = adapt(block("sh", "idempotent", "../reference/idempotent.md"), {DEFAULT_URL: server.url})
    command = ["env", "no_proxy=*", "bash", "-e", "-o", "pipefail", "-c", script]
    run = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True)
    assert run.stdout.split() == ['{"receipt":4711}']
    assert history(server, "charge:10017") == []


@pytest.mark.parametrize("is_retried", [False, True])
def test_at_most_frees_the_key_and_a_late_result_is_stored_unless_a_retry_has_one(serve, is_retried):
    server = serve()
    late = begin(server, "pay", at_most="1s")
    assert late["left_ms"] <= 1000
    until(lambda: renew(server, late).status == 410)
    until(lambda: status(server, "pay")["state"] == "free")
    if is_retried:
        expect(release(server, begin(server, "pay"), {"result": "retry"}), 204)
    expect(release(server, late, {"result": "late"}), 410 if is_retried else 204)
    assert repeat(server, "pay")["result"] == ("retry" if is_retried else "late")
    assert history(server, "pay") == []


def test_max_hold_is_refused_with_the_right_name(serve):
    assert "at_most" in problem(post(serve(), "pay", idempotent=True, max_hold="1m"), 400)["hint"]
