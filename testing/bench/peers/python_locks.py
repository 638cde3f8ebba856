"""The Python package and the locks of redis-py, as benchmark subjects. `protocol.rs` has the protocol.

Usage: python_locks.py SUBJECT URL
"""

import asyncio
import functools
import itertools
import json
import sys
import time
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager

import redis
import redis.asyncio
import redis.utils

import leasehold
import leasehold.redis

TTL_SECONDS = 30
NAMES = (f"order:{number}" for number in itertools.count())


def report(latencies: list[float], begun: float) -> None:
    """Prints a round's result. The latencies are in seconds."""
    spent = time.monotonic() - begun
    latencies.sort()
    result = {
        "pairs": len(latencies),
        "spent_us": round(spent * 1e6),
        "p50_us": latencies[len(latencies) // 2] * 1e6,
        "p99_us": latencies[len(latencies) * 99 // 100] * 1e6,
    }
    print(json.dumps(result), flush=True)


def serve_blocking(lock: Callable[[str], AbstractContextManager[object]]) -> None:
    """Runs each round on one thread."""
    print("ready", flush=True)
    for line in sys.stdin:
        begun, latencies = time.monotonic(), []
        until = begun + json.loads(line)["millis"] / 1000
        while (since := time.monotonic()) < until:
            with lock(next(NAMES)):
                pass
            latencies.append(time.monotonic() - since)
        report(latencies, begun)


async def serve_asyncio(subject: str, url: str) -> None:
    """Runs each round in as many tasks as it asks for."""
    lock: Callable[[str], AbstractAsyncContextManager[object]]
    if subject == "asyncio":
        lock = (await leasehold.aio.connect(url)).lock
    else:
        # The default pool refuses to open a connection for every task.
        lock = functools.partial(redis.asyncio.Redis.from_url(url, max_connections=1024).lock, timeout=TTL_SECONDS)

    async def task(until: float, latencies: list[float]) -> None:
        while (since := time.monotonic()) < until:
            async with lock(next(NAMES)):
                pass
            latencies.append(time.monotonic() - since)

    print("ready", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request, begun = json.loads(line), time.monotonic()
        latencies: list[float] = []
        await asyncio.gather(*(task(begun + request["millis"] / 1000, latencies) for _ in range(request["tasks"])))
        report(latencies, begun)


if not redis.utils.HIREDIS_AVAILABLE:
    sys.exit("redis-py does not find hiredis")
subject, url = sys.argv[1:]
if subject in ("asyncio", "redis-py-asyncio"):
    asyncio.run(serve_asyncio(subject, url))
elif subject == "blocking":
    serve_blocking(leasehold.connect(url).lock)
else:
    lock_class = {"redis-py": None, "compat": leasehold.redis.CompatLock, "replacement": leasehold.redis.Lock}[subject]
    serve_blocking(functools.partial(redis.Redis.from_url(url).lock, timeout=TTL_SECONDS, lock_class=lock_class))
