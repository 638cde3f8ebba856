"""Clients contend through HAProxy and two servers on Redis, while one server is killed again and again."""

import http.client
import itertools
import os
import signal
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
from proxies import HOST, haproxy, reserved_port
from support import TIMEOUT, until
from test_access import secret, write_tokens

CLIENTS, KILLS, TERMS_PER_STEP = 4, 6, 10
TOKEN = secret("ci")


class Term(NamedTuple):
    """The time in which a client that follows the guide believed that it held the lock."""

    start: float
    end: float
    token: int


def answered(proxy, *request):
    """Repeats a request until a server answers it. Returns when that attempt was sent, and the response."""

    def attempt():
        sent = time.monotonic()
        try:
            response = proxy.request(*request)
        except OSError, http.client.HTTPException:
            return None
        return None if response.status in (502, 503) else (sent, response)

    return until(attempt)


def take_turn(proxy, path):
    key = {"Idempotency-Key": str(uuid.uuid4())}
    sent, response = answered(proxy, "POST", path, {"ttl": "3s", "wait": "5s"}, key)
    start = time.monotonic()
    # 410: the claim of an attempt through the killed server has ended.
    if response.status in (409, 410):
        return None
    assert response.status == 201, response
    grant = response.json
    lease = {"Lease": grant["lease"]}
    deadline = sent + (grant["waited_ms"] + grant["left_ms"]) / 1000

    time.sleep(0.02)
    sent, response = answered(proxy, "PUT", f"{path}/lease", None, lease)
    if response.status == 200:
        assert response.json["token"] == grant["token"]
        deadline = sent + response.json["left_ms"] / 1000
    else:
        assert response.status == 410 and time.monotonic() > deadline, f"the lease ended early: {response}"

    time.sleep(0.02)
    end = min(time.monotonic(), deadline)
    assert answered(proxy, "DELETE", f"{path}/lease", None, lease)[1].status in (204, 410)
    return Term(start, end, grant["token"]) if start < end else None


@pytest.mark.full
def test_no_overlap_while_a_server_is_killed(serve, tmp_path):
    store = next(url for url in os.environ["LEASEHOLD_TEST_URLS"].split() if url.startswith("redis://"))
    path, terms, stop = f"/v1/locks/failover-{uuid.uuid4()}", [], threading.Event()
    tokens = tmp_path / "tokens.toml"
    write_tokens(tokens, {"ci": 'lock = ["*"]'})

    def start(port):
        server = serve("--listen", f"127.0.0.1:{port}", "--allow-host", HOST, "--auth-file", tokens, store=store)
        server.token = TOKEN
        return server

    def contend():
        while not stop.is_set():
            if term := take_turn(proxy, path):
                terms.append(term)

    def progress(condition=lambda: True):
        goal = len(terms) + TERMS_PER_STEP
        until(lambda: any(client.done() for client in clients) or (len(terms) >= goal and condition()))

    def is_in_use():
        return victim.request("GET", "/v1/overview").json["handled"]["acquired"] > 0

    with reserved_port() as port:
        victim = start(port)
        with haproxy(tmp_path, [start(0), victim]) as proxy, ThreadPoolExecutor(CLIENTS) as pool:
            proxy.token = TOKEN
            clients = [pool.submit(contend) for _ in range(CLIENTS)]
            try:
                for _ in range(KILLS):
                    progress(is_in_use)
                    victim.stop(signal.SIGKILL)
                    progress()
                    victim = start(port)
            finally:
                stop.set()
            for client in clients:
                client.result(TIMEOUT)

    assert len(terms) >= 2 * KILLS * TERMS_PER_STEP
    for earlier, later in itertools.pairwise(sorted(terms)):
        assert earlier.end <= later.start and earlier.token < later.token, (earlier, later)
