"""What the server logs about its store and its requests."""

import re

import pytest
from api import acquire, enqueue, expect, post, release
from relay import Relay
from stores import url_of
from support import until

FAILING, WORKING = "the store is failing: ", "the store works again"


def lines(server, text):
    return [line for line in server.stderr().splitlines() if text in line]


def test_a_wrong_password_is_logged_without_a_request(serve):
    server = serve(store=re.sub(r"//([^@/]*@)?", "//nobody:not-the-password@", url_of("redis"), count=1))
    until(lambda: lines(server, FAILING))
    for _ in range(3):
        expect(post(server, "job"), 503)
    assert len(lines(server, FAILING)) == 1 and "not-the-password" not in server.stderr()


@pytest.mark.full
def test_each_outage_has_one_line_at_its_start_and_one_at_its_end(serve, name):
    with Relay(url_of("redis")) as relay:
        server = serve("--namespace", name, store=relay.url)
        acquire(server, "job")
        for outages, requests in [(1, 3), (2, 0)]:
            relay.cut()
            for _ in range(requests):
                expect(post(server, "other"), 503)
            until(lambda outages=outages: len(lines(server, FAILING)) == outages)
            relay.resume()
            until(lambda outages=outages: len(lines(server, WORKING)) == outages)
            assert len(lines(server, FAILING)) == outages


def test_the_access_log_has_each_request_and_no_secret(serve, tmp_path):
    quiet = serve()
    acquire(quiet, "quiet")
    assert not lines(quiet, "POST")

    tokens, secret = tmp_path / "tokens.toml", "the-secret-of-this-test"
    tokens.write_text(f'[[token]]\nname = "ci"\nsecret = "{secret}"\nlock = ["*"]\n')
    server, auth = serve("--access-log", "--auth-file", tokens), {"Authorization": f"Bearer {secret}"}
    lease = acquire(server, "a/b", auth)
    expect(release(server, lease, None, auth), 204)
    expect(server.request("GET", f"/v1/locks?token={secret}"), 401)
    assert [re.sub(r" \d+ms$", "", line) for line in lines(server, "/v1/")] == [
        'leasehold: 127.0.0.1 "ci" POST /v1/locks/a%2Fb 201',
        'leasehold: 127.0.0.1 "ci" DELETE /v1/locks/a%2Fb/lease 204',
        'leasehold: 127.0.0.1 "-" GET /v1/locks 401',
    ]
    assert secret not in server.stderr() and lease["lease"] not in server.stderr()


def test_the_access_log_shows_a_client_that_left(serve):
    server = serve("--access-log")
    acquire(server, "job")
    enqueue(server, "job").close()
    until(lambda: lines(server, "POST /v1/locks/job closed"))
