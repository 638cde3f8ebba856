"""Celery tasks that increment the counter."""

import os
import time

import psycopg
from celery import Celery

import leasehold

DATABASE = os.environ["DATABASE_URL"]
locks = leasehold.connect(DATABASE)
app = Celery(broker=os.environ["BROKER_URL"], backend=os.environ["BROKER_URL"])


@app.task(name="increment")
@locks.lock("counter")
def increment(request: str, seconds: float) -> None:
    with psycopg.connect(DATABASE) as db:
        [(value,)] = db.execute("SELECT value FROM counter").fetchall()
        time.sleep(seconds)
        db.execute("UPDATE counter SET value = %s", [value + 1])
        db.execute("INSERT INTO increments VALUES (%s, %s)", [request, os.environ["INSTANCE"]])


@app.task(name="ship")
@locks.lock(lambda order: f"order:{order}")
def ship(order: int, seconds: float) -> None:
    time.sleep(seconds)
