"""The circuit breaker of `fail_open`, on a real server."""

import asyncio
import contextlib

import pytest
from conftest import until
from relay import Relay
from stores import url_of

import leasehold


def is_locked(client, name):
    with client.lock(name).fail_open() as lease:
        return lease is not None


def test_an_open_breaker_skips_the_store_until_it_answers(name):
    with Relay(url_of("redis")) as relay, leasehold.connect(relay.url, timeout="1s", circuit_breaker="1h") as client:
        relay.cut()
        assert not is_locked(client, name)
        with pytest.raises(leasehold.StoreError):
            client.lock(name).acquire()
        for _ in range(500):  # Without the breaker, this would take as many seconds.
            assert not is_locked(client, name)
        relay.resume()

        def closes_the_breaker():
            with contextlib.suppress(leasehold.StoreError), client.lock(f"{name}:other"):
                return is_locked(client, name)

        until(closes_the_breaker)


def test_a_trial_finds_the_store_again(name):
    with Relay(url_of("postgres")) as relay, leasehold.connect(relay.url, timeout=1, circuit_breaker=0.1) as client:
        relay.cut()
        assert not is_locked(client, name)
        relay.resume()
        until(lambda: is_locked(client, name))


def test_asyncio_has_the_breaker_too(name):
    async def main(url):
        client = await leasehold.aio.connect(url, timeout="500ms", circuit_breaker="1h")
        for _ in range(500):
            async with client.lock(name).fail_open() as lease:
                assert lease is None
        await client.close()

    with Relay(url_of("redis")) as relay:
        relay.cut()
        asyncio.run(asyncio.wait_for(main(relay.url), 60))
