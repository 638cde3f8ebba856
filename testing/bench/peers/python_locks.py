"""The Python package and its peers, as benchmark subjects. `protocol.rs` has the protocol.

Usage: python_locks.py SUBJECT URL

For the subjects that insert rows, a blank and the URL of their database follow within URL.
"""

import asyncio
import functools
import itertools
import json
import secrets
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass
from decimal import Decimal
from types import SimpleNamespace
from typing import Any

import redis
import redis.asyncio
import redis.utils

import leasehold
import leasehold.redis

TTL_SECONDS = 30
MAX_THREADS = 64
# No other process may have used a key, because a repeat is not a first call.
PROCESS = secrets.token_hex(4)
# Unlike a generator, this can be shared by threads.
NAMES = map(f"order:{PROCESS}:{{}}".format, itertools.count())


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


def charge(key: str) -> dict[str, str]:
    """The work of an idempotent call."""
    return {"receipt": key}


@dataclass
class Line:
    sku: str
    quantity: int
    price: Decimal


def with_large_result(subject: str, url: str) -> Callable[..., object]:
    """Returns an idempotent call whose result has about 60 kB, and is converted by its type or by a codec."""
    lines = [Line(f"sku-{number:06}", number, Decimal(number) / 100) for number in range(1150)]

    def invoice(key: str) -> list[Line]:
        return lines

    def to_data(lines: list[Line]) -> list[dict[str, Any]]:
        return [{"sku": line.sku, "quantity": line.quantity, "price": str(line.price)} for line in lines]

    def from_data(rows: list[dict[str, Any]]) -> list[Line]:
        return [Line(row["sku"], row["quantity"], Decimal(row["price"])) for row in rows]

    codec = (to_data, from_data) if subject == "codec" else None
    return leasehold.connect(url).idempotent(lambda key: key, codec=codec)(invoice)


def with_powertools(url: str) -> Callable[..., object]:
    """Makes `charge` idempotent as the guide of Powertools shows."""
    # These imports take a second, which the other subjects need not spend.
    from aws_lambda_powertools.utilities.idempotency import IdempotencyConfig, idempotent_function
    from aws_lambda_powertools.utilities.idempotency.persistence.cache import CachePersistenceLayer

    config = IdempotencyConfig()
    # A call in progress expires with its Lambda invocation.
    config.register_lambda_context(SimpleNamespace(get_remaining_time_in_millis=lambda: TTL_SECONDS * 1000))
    store = CachePersistenceLayer(client=redis.Redis.from_url(url, decode_responses=True))
    return idempotent_function(charge, data_keyword_argument="key", persistence_store=store, config=config)


def with_insert(subject: str, locks_url: str, data_url: str) -> Callable[..., object]:
    """Returns an idempotent call that commits one row, with `db` or by itself."""
    import psycopg

    locks = leasehold.connect(locks_url)
    connection = psycopg.connect(data_url)

    def book(key: str) -> dict[str, str]:
        connection.execute("INSERT INTO payment VALUES (%s)", [key])
        return {"receipt": key}

    def book_and_commit(key: str) -> dict[str, str]:
        receipt = book(key)
        connection.commit()
        return receipt

    if subject == "inserts-db":
        return locks.idempotent(lambda key: key, db=connection)(book)
    return locks.idempotent(lambda key: key)(book_and_commit)


def with_unique_constraint(data_url: str) -> Callable[..., object]:
    """Returns a call that commits one row, unless the primary key shows that it is a repeat."""
    import psycopg

    connection = psycopg.connect(data_url)

    def book(key: str) -> dict[str, str]:
        connection.execute("INSERT INTO payment VALUES (%s) ON CONFLICT DO NOTHING", [key])
        connection.commit()
        return {"receipt": key}

    return book


def serve_calls(call: Callable[..., object]) -> None:
    """Runs each round on as many threads as it asks for."""

    def work(until: float) -> list[float]:
        latencies = []
        while (since := time.monotonic()) < until:
            call(key=next(NAMES))
            latencies.append(time.monotonic() - since)
        return latencies

    print("ready", flush=True)
    with ThreadPoolExecutor(MAX_THREADS) as threads:
        for line in sys.stdin:
            request = json.loads(line)
            begun = time.monotonic()
            ends = [begun + request["millis"] / 1000] * request["tasks"]
            report(list(itertools.chain.from_iterable(threads.map(work, ends))), begun)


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
elif subject == "calls":
    serve_calls(leasehold.connect(url).idempotent(lambda key: key)(charge))
elif subject in ("inserts", "inserts-db"):
    serve_calls(with_insert(subject, *url.split()))
elif subject in ("typed", "codec"):
    serve_calls(with_large_result(subject, url))
elif subject == "unique":
    serve_calls(with_unique_constraint(url.split()[1]))
elif subject == "powertools":
    serve_calls(with_powertools(url))
else:
    lock_class = {"redis-py": None, "compat": leasehold.redis.CompatLock, "replacement": leasehold.redis.Lock}[subject]
    serve_blocking(functools.partial(redis.Redis.from_url(url).lock, timeout=TTL_SECONDS, lock_class=lock_class))
