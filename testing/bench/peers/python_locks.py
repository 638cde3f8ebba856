"""The Python package and the blocking lock of redis-py, as benchmark subjects. `protocol.rs` has the protocol.

Usage: python_locks.py SUBJECT URL
"""

import asyncio
import functools
import json
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager

import laps
import redis

import leasehold
import leasehold.redis


def serve_blocking(lock: Callable[[str], AbstractContextManager[object]]) -> None:
    """Runs each round on one thread."""
    print("ready", flush=True)
    for line in sys.stdin:
        begun, latencies = time.monotonic(), []
        until = begun + json.loads(line)["millis"] / 1000
        while (since := time.monotonic()) < until:
            with lock(laps.new_name()):
                pass
            latencies.append((time.monotonic() - since) * 1e6)
        laps.tell([latencies], time.monotonic() - begun)


async def serve_asyncio(url: str) -> None:
    """Runs each round in as many tasks as it asks for."""
    client = await leasehold.aio.connect(url)

    async def task(until: float) -> list[float]:
        latencies = []
        while (since := time.monotonic()) < until:
            async with client.lock(laps.new_name()):
                pass
            latencies.append((time.monotonic() - since) * 1e6)
        return latencies

    print("ready", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request, begun = json.loads(line), time.monotonic()
        tasks = (task(begun + request["millis"] / 1000) for _ in range(request["tasks"]))
        laps.tell(await asyncio.gather(*tasks), time.monotonic() - begun)


subject, url = sys.argv[1:]
if subject == "asyncio":
    asyncio.run(serve_asyncio(url))
elif subject == "blocking":
    serve_blocking(leasehold.connect(url).lock)
else:
    lock_class = {"redis-py": None, "replacement": leasehold.redis.Lock}[subject]
    serve_blocking(functools.partial(redis.Redis.from_url(url).lock, timeout=laps.TTL_SECONDS, lock_class=lock_class))
