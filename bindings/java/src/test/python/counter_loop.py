"""Increments a counter under a lock. CounterWorker.java has the protocol, and CounterFile.java the format.

Usage: counter_loop.py COUNTER URL LOCK TTL_MS
"""

import os
import sys
import time

import leasehold

ENTRY_BYTES = 64


def increment(path, token):
    with open(path, "rb") as counter:
        counter.seek(-ENTRY_BYTES, os.SEEK_END)
        value = int(counter.read().split()[1])
    if os.path.exists("stall"):
        print("stalled", flush=True)
        while os.path.exists("stall"):
            time.sleep(0.005)
    time.sleep(0.005)
    with open(path, "ab", buffering=0) as counter:
        counter.write(f"{'python':<15} {value + 1:15} {token:31}\n".encode())


def main(path, url, name, ttl_ms):
    client = leasehold.connect(url)
    print("ready", flush=True)
    while not os.path.exists("stop"):
        if not os.path.exists("pause"):
            with client.lock(name, ttl=f"{ttl_ms}ms") as lease:
                increment(path, lease.token)
        time.sleep(0.01)


if __name__ == "__main__":
    main(*sys.argv[1:])
