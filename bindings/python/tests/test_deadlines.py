"""A call to a store that accepts connections and never answers ends after one timeout."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from relay import Relay
from stores import on_stores

import leasehold

DEFAULT_TIMEOUT = 5
CALLS = ["first try", "try", "multi", "fail_open", "job", "release"]


def timeouts_taken(store: str, name: str, call: str) -> int:
    with Relay(store) as relay:
        client = leasehold.connect(relay.url)
        lease = None if call == "first try" else client.lock(f"{name}:held").acquire()
        relay.stall()
        started = time.monotonic()
        if call == "fail_open":
            with client.lock(name).fail_open() as protection:
                assert protection is None
        else:
            with pytest.raises(leasehold.StoreError):
                if call == "release":
                    lease.release()
                elif call == "job":
                    client.job(name, key="k").run(int)
                else:
                    (client.lock_all(name, f"{name}:2") if call == "multi" else client.lock(name)).try_acquire()
        taken = time.monotonic() - started
        relay.resume()
        # The store may have ended the session by now.
        with client, contextlib.suppress(leasehold.LeaseholdError):
            if lease:
                lease.release()
    return round(taken / DEFAULT_TIMEOUT)


@on_stores(without=["sqlite"])
@pytest.mark.full
def test_each_call_takes_one_timeout(store: str, name: str) -> None:
    with ThreadPoolExecutor(len(CALLS)) as pool:
        runs = {call: pool.submit(timeouts_taken, store, f"{name}:{index}", call) for index, call in enumerate(CALLS)}
    assert {call: run.result() for call, run in runs.items()} == dict.fromkeys(CALLS, 1)
