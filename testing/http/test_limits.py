"""The limits on bodies, headers, connections and waiters, and connections that are half closed."""

import contextlib
import json
import socket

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
    status,
    take_answered,
    waiting,
)
from relay import Relay
from stores import url_of
from support import TIMEOUT, Call, Response, until

BODY_LIMIT = 16 * 1024


def connect(server):
    return socket.create_connection(("127.0.0.1", server.port), TIMEOUT)


def read_to_end(connection):
    received = b""
    with contextlib.suppress(ConnectionResetError):
        while data := connection.recv(65536):
            received += data
    return received


def test_a_large_body_is_413(serve):
    server = serve()
    body = json.dumps({"ttl": LONG})
    expect(server.request("POST", path("fits"), body.ljust(BODY_LIMIT)), 201)
    large = body.ljust(BODY_LIMIT + 1)
    problem(server.request("POST", path("large"), large), 413)
    chunked = f"{len(large):x}\r\n{large}\r\n0\r\n\r\n"
    problem(server.request("POST", path("large"), chunked, {"Transfer-Encoding": "chunked"}), 413)
    assert status(server, "large")["state"] == "free"


@pytest.mark.full
def test_a_slow_request_is_closed_but_a_wait_is_not(serve):
    server = serve("--header-timeout", "2s")
    lease = acquire(server, "job")
    waiter = enqueue(server, "job")
    start = b"POST /v1/locks/slow HTTP/1.1\r\nHost: localhost\r\n"
    with connect(server) as silent, connect(server) as slow_head, connect(server) as slow_body:
        slow_head.sendall(start)
        slow_body.sendall(start + b"Content-Length: 20\r\n\r\n{")
        for connection in [silent, slow_head, slow_body]:
            answer = read_to_end(connection)
            assert not answer or answer.startswith(b"HTTP/1.1 4"), answer
    assert status(server, "slow")["state"] == "free"
    expect(release(server, lease), 204)
    expect(waiter.response(), 201)


def test_the_queue_drains_while_waiters_fill_the_waiter_limit(serve):
    server = serve("--max-waiters", 3)
    lease = acquire(server, "job")
    first, closing, _ = enqueue(server, "job"), enqueue(server, "job"), enqueue(server, "job", suffix="/hold")
    for suffix in ["", "/hold"]:
        problem(server.request("POST", path("job", suffix), {"wait": LONG}), 429, "LH0429")
    refused(server, "job", "held")
    acquire(server, "other")
    assert server.request("GET", "/healthz").status == 200
    expect(renew(server, lease), 200)

    closing.close()
    until(lambda: waiting(server) == len(status(server, "job")["waiters"]) == 2)
    enqueue(server, "job")
    expect(release(server, lease), 204)
    expect(first.response(), 201)
    until(lambda: post(server, "job", wait="1ms").status == 409)


def test_the_queue_drains_while_waiters_fill_the_connection_limit(serve):
    limit = 6
    server = serve("--max-connections", limit)
    with contextlib.ExitStack() as stack:
        control, *others = (stack.enter_context(contextlib.closing(server.connect())) for _ in range(limit))

        def ask(connection, *request):
            connection.request(*request)
            return Response(connection.getresponse())

        for connection in [control, *others]:
            assert ask(connection, "GET", "/healthz").status == 200
        lease = expect(ask(control, "POST", path("job"), json.dumps({"ttl": LONG})), 201)
        for connection in others:
            connection.request("POST", path("job"), json.dumps({"ttl": LONG, "wait": LONG}))
        until(lambda: ask(control, "GET", "/v1/overview").json["handled"]["waiting"] == len(others))

        # Each of these requests needs a connection above the limit.
        for suffix in ["", "/hold"]:
            problem(server.request("POST", path("job", suffix), {"wait": LONG}), 503, "LH0429")
        problem(server.request("GET", "/v1/events"), 503, "LH0429")
        waiters = [Call(connection) for connection in others]
        while waiters:
            assert server.request("GET", "/healthz").status == 200
            expect(renew(server, lease), 200)
            expect(release(server, lease), 204)
            lease = expect(take_answered(waiters), 201)
    until(lambda: post(server, "other").status == 201)


def test_large_headers_are_refused(serve):
    server = serve()
    with connect(server) as connection:
        with contextlib.suppress(ConnectionError):
            connection.sendall(b"POST /v1/locks/job HTTP/1.1\r\nHost: localhost\r\nX: " + b"x" * 2**20 + b"\r\n\r\n")
        answer = read_to_end(connection)
    assert not answer or answer.startswith(b"HTTP/1.1 431"), answer
    assert status(server, "job")["state"] == "free"


def half_closed(server, line, body="", headers=""):
    connection = connect(server)
    connection.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode())
    connection.sendall(body.encode())
    connection.shutdown(socket.SHUT_WR)
    return connection


def test_a_client_that_half_closes_gets_its_response(serve):
    server = serve()

    def ask(*request):
        with half_closed(server, *request) as connection:
            head, _, body = read_to_end(connection).decode().partition("\r\n\r\n")
        return head[:12], body

    for _ in range(10):
        line, body = ask("POST /v1/locks/job", json.dumps({"ttl": LONG}))
        assert line == "HTTP/1.1 201"
        assert ask("POST /v1/locks/job")[0] == "HTTP/1.1 409"
        lease = f"Lease: {json.loads(body)['lease']}\r\n"
        assert ask("PUT /v1/locks/job/lease", "", lease)[0] == "HTTP/1.1 200"
        assert ask("DELETE /v1/locks/job/lease", "", lease)[0] == "HTTP/1.1 204"
    assert ask("GET /readyz") == ("HTTP/1.1 200", "ok\n")
    assert "paths" in json.loads(ask("GET /openapi.json")[1])

    acquire(server, "job")
    assert ask("POST /v1/locks/job", json.dumps({"wait": LONG})) == ("", "")
    until(lambda: waiting(server) == 0)


def test_a_slow_grant_reaches_a_half_closed_client_but_not_one_that_left(serve, name):
    with Relay(url_of("redis")) as relay:
        slow, fast = serve("--access-log", "--timeout", "1m", store=relay.url), serve(store=url_of("redis"))
        expect(release(slow, acquire(slow, name)), 204)
        relay.stall(when=lambda: status(fast, name)["holders"])
        with slow.send("POST", path(name), {"ttl": LONG}):
            until(lambda: status(fast, name)["holders"])
        until(lambda: " closed " in slow.stderr())
        relay.resume()
        until(lambda: status(fast, name)["state"] == "free")

        relay.stall(when=lambda: status(fast, name)["holders"])
        with half_closed(slow, f"POST {path(name)}", json.dumps({"ttl": LONG})) as connection:
            until(lambda: status(fast, name)["holders"])
            start = connection.recv(1)
            relay.resume()
            assert (start + read_to_end(connection)).startswith(b"HTTP/1.1 201 Created\r\n")
        assert status(fast, name)["state"] == "held"
