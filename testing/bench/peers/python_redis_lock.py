"""The lock of python-redis-lock, with a thread for each task, measured: see `protocol.rs` for what is said.

    python_redis_lock.py URL
"""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis
import redis_lock

import laps


def task(until):
    took = []
    while (since := time.monotonic()) < until:
        with redis_lock.Lock(connection, laps.new_name(), expire=laps.TTL_SECONDS):
            pass
        took.append((time.monotonic() - since) * 1e6)
    return took


connection = redis.Redis.from_url(sys.argv[1], max_connections=1024)
connection.ping()
# They outlive a lap: the kernel does not tell what a thread has used once it has ended.
threads = ThreadPoolExecutor(1024)
print("ready", flush=True)
for order in map(json.loads, sys.stdin):
    begun = time.monotonic()
    until = begun + order["millis"] / 1000
    each = list(threads.map(lambda _: task(until), range(order["tasks"])))
    laps.tell(each, time.monotonic() - begun)
