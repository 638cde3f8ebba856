"""Two processes that share only PostgreSQL book each payment once, while they are killed again and again."""

import contextlib
import random
import selectors
import subprocess
import sys
import time
from collections import defaultdict

import pytest
from conftest import TIMEOUT
from databases import Server

WORKER = """
import os, sys, time
import leasehold, psycopg

client = leasehold.connect("memory:")

@client.idempotent(lambda order: f"pay:{order}", db=lambda connection: connection)
def pay(connection, order):
    [receipt] = connection.execute("INSERT INTO receipts (payment) VALUES (%s) RETURNING id", [order]).fetchone()
    time.sleep(0.002)
    return receipt

with psycopg.connect(sys.argv[1]) as connection:
    for order in map(int, sys.argv[2:]):
        # A kill cannot split a single write.
        os.write(1, f"{order} {pay(connection, order)}\\n".encode())
"""


class Worker:
    """Sends every payment. After a kill, it goes on with the last one that was answered, as a cautious client does."""

    def __init__(self, login, payments, receipts):
        self._login = login
        self._payments = payments
        self._receipts = receipts
        self.answered = 0
        self.process = None

    def start(self):
        orders = map(str, range(max(self.answered - 1, 0), self._payments))
        command = [sys.executable, "-c", WORKER, self._login, *orders]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=0)

    def read(self):
        """Notes the next receipt, and returns whether there was one."""
        if not (line := self.process.stdout.readline()):
            return False
        order, receipt = map(int, line.split())
        self._receipts[order].add(receipt)
        self.answered = order + 1
        return True

    def kill(self):
        with self.process:
            self.process.kill()
            while self.read():
                pass


def run_workers(login, payments, kills, seed):
    """Returns all receipts by payment, and the number of processes that were killed before they had finished."""
    chance = random.Random(seed)
    receipts = defaultdict(set)
    workers = [Worker(login, payments, receipts) for _ in range(2)]
    # A restart takes as long as many payments, so both start together, and each dies after its own number of answers.
    killed = 0
    while running := [worker for worker in workers if worker.answered < payments]:
        with contextlib.ExitStack() as stack:
            selector = stack.enter_context(selectors.DefaultSelector())
            last = {}
            for worker in running:
                worker.start()
                stack.callback(worker.process.wait)
                stack.callback(worker.process.kill)
                selector.register(worker.process.stdout, selectors.EVENT_READ, worker)
                last[worker] = worker.answered + chance.randint(1, 4 * payments // kills)
            while selector.get_map():
                ready = selector.select(TIMEOUT)
                assert ready, "the workers hang"
                worker = ready[0][0].data
                if not worker.read():
                    assert worker.process.wait() == 0
                elif worker.answered < last[worker]:
                    continue
                selector.unregister(worker.process.stdout)
                # This is about the length of two calls, so the kill falls on any step of one.
                time.sleep(chance.uniform(0, 0.01))
                worker.kill()
                killed += worker.answered < payments
    return receipts, killed


@pytest.mark.parametrize(("payments", "kills"), [(60, 8), pytest.param(300, 60, marks=pytest.mark.full)])
def test_two_processes_without_a_lock_server_book_each_payment_once(payments, kills, tmp_path, reserve):
    with contextlib.closing(Server("postgres", tmp_path, reserve)) as server:
        server.sql("DROP TABLE IF EXISTS receipts; CREATE TABLE receipts (id serial, payment integer)")
        login = server.url("psycopg").set(drivername="postgresql").render_as_string(hide_password=False)
        receipts, killed = run_workers(login, payments, kills, seed=payments)
        rows = server.sql("SELECT payment, id FROM receipts ORDER BY payment")
        server.sql("DROP TABLE receipts")
    print(f"{payments} payments, {killed} kills, {max(id for _, id in rows) - len(rows)} inserts rolled back")
    assert [payment for payment, _ in rows] == list(range(payments))
    assert receipts == {payment: {receipt} for payment, receipt in rows}
    assert killed > 0
