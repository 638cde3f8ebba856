"""Increments the counter beside the Express instances, until SIGTERM. It takes their TTL and their mode."""

import contextlib
import os
import signal
import sys
import time
import uuid

import psycopg

import leasehold

DATABASE, INSTANCE = os.environ["DATABASE_URL"], os.environ["INSTANCE"]
ttl, mode = sys.argv[1:]
signals = []
signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))

with leasehold.connect(DATABASE) as locks, psycopg.connect(DATABASE, autocommit=True) as db:
    print(INSTANCE, "is ready", flush=True)
    while not signals:
        with locks.lock("counter", ttl=ttl) if mode == "locked" else contextlib.nullcontext():
            [(value,)] = db.execute("SELECT value FROM counter").fetchall()
            time.sleep(0.005)
            with db.transaction():
                db.execute("UPDATE counter SET value = %s", [value + 1])
                db.execute("INSERT INTO increments VALUES (%s, %s)", [uuid.uuid4().hex, INSTANCE])
        time.sleep(0.02)
