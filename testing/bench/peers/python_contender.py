"""One contender for a lock, with the Python package or a peer. `protocol.rs` has the protocol.

Usage: python_contender.py SUBJECT URL
"""

import json
import sys
import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager

import redis
import redis_lock

import leasehold

TTL_SECONDS = 30

type Lock = AbstractContextManager[object]


def connect(subject: str, url: str) -> Callable[[str], Lock]:
    """Returns a function that makes the lock of a name."""
    if subject == "leasehold":
        return leasehold.connect(url).lock
    if subject == "redis-py":
        client = redis.Redis.from_url(url)
        return lambda name: client.lock(name, timeout=TTL_SECONDS)
    # redis-py's default timeout of a read is shorter than a wait for a dead holder.
    client = redis.Redis.from_url(url, socket_timeout=None)
    return lambda name: redis_lock.Lock(client, name, expire=TTL_SECONDS)


def contend(lock: Callable[[str], Lock], name: str, seconds: float, hold: float) -> dict[str, object]:
    """Takes the lock again and again. Returns the round's result."""
    waits = []
    begun = time.monotonic()
    while (since := time.monotonic()) < begun + seconds:
        with lock(name):
            waits.append((time.monotonic() - since) * 1e6)
            time.sleep(hold)
    spent_us = round((time.monotonic() - begun) * 1e6)
    return {"pairs": len(waits), "least": len(waits), "most": len(waits), "spent_us": spent_us, "waits_us": waits}


def keep(lock: Lock) -> dict[str, object]:
    """Takes the lock in a daemon thread, which the exit will cut off."""
    is_held = threading.Event()

    def work() -> None:
        with lock:
            is_held.set()
            threading.Event().wait()

    threading.Thread(target=work, daemon=True).start()
    is_held.wait()
    return {}


def main(subject: str, url: str) -> None:
    lock = connect(subject, url)
    print("ready", flush=True)
    while line := sys.stdin.readline().strip():
        request = json.loads(line)
        if request["keep"]:
            result = keep(lock(request["name"]))
        else:
            result = contend(lock, request["name"], request["millis"] / 1000, request["hold_ms"] / 1000)
        print(json.dumps(result), flush=True)


main(*sys.argv[1:])
