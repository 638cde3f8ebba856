"""The asyncio lock of redis-py, measured: see `protocol.rs` for what is said.

    redis_py.py URL
"""

import asyncio
import json
import sys
import time

import redis.asyncio

import laps


async def lap(connection, order):
    begun = time.monotonic()
    until = begun + order["millis"] / 1000

    async def task(_):
        took = []
        while (since := time.monotonic()) < until:
            lock = connection.lock(laps.new_name(), timeout=laps.TTL_SECONDS)
            assert await lock.acquire()
            await lock.release()
            took.append((time.monotonic() - since) * 1e6)
        return took

    each = await asyncio.gather(*map(task, range(order["tasks"])))
    laps.tell(each, time.monotonic() - begun)


async def main():
    connection = redis.asyncio.Redis.from_url(sys.argv[1], max_connections=1024)
    await connection.ping()
    print("ready", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        await lap(connection, json.loads(line))


asyncio.run(main())
