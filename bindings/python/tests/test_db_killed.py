"""Two processes that share only PostgreSQL book each payment once, while they are killed again and again."""

import contextlib
import textwrap
from collections import defaultdict

import pytest
from conftest import output
from databases import Server

# A host restarts its worker with a fork, which is far cheaper than a new interpreter. Each worker has a new store.
HOST = """
    import itertools, mmap, random, signal, traceback
    import psycopg

    def die_after(events):
        # Counting function calls makes each step of a payment as likely on a slow machine as on a fast one.
        count = itertools.count()
        sys.setprofile(lambda *_: next(count) == events and os.kill(os.getpid(), signal.SIGKILL))

    def work(first, last_safe, events):
        client = leasehold.connect("memory:")

        @client.idempotent(lambda order: f"pay:{order}", db=lambda db: db)
        def pay(db, order):
            return db.execute("INSERT INTO receipts (payment) VALUES (%s) RETURNING id", [order]).fetchone()[0]

        with psycopg.connect(LOGIN) as db:
            for order in range(first, PAYMENTS):
                os.write(1, f"{order}={pay(db, order)} ".encode())
                answered[0] = order
                if order == last_safe:
                    die_after(events)

    chance = random.Random(SEED)
    answered = memoryview(mmap.mmap(-1, 4)).cast("i")
    os.write(1, b"ready\\n")
    sys.stdin.readline()
    while True:
        # A cautious client repeats the last payment that was answered, too.
        plan = (answered[0], answered[0] + chance.randrange(16), chance.randrange(3000))
        if (child := os.fork()) == 0:
            try:
                work(*plan)
                os._exit(0)
            finally:
                traceback.print_exc()
                os._exit(1)
        if (status := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])) != -signal.SIGKILL:
            sys.exit(status)
        os.write(1, b"killed ")
"""


@pytest.mark.parametrize("payments", [100, pytest.param(300, marks=pytest.mark.full)])
def test_two_processes_without_a_lock_server_book_each_payment_once(payments, python, tmp_path, reserve):
    with contextlib.closing(Server("postgres", tmp_path, reserve)) as server:
        server.sql("DROP TABLE IF EXISTS receipts; CREATE TABLE receipts (id serial, payment integer)")
        login = server.url("psycopg").set(drivername="postgresql").render_as_string(hide_password=False)
        script = f"LOGIN = {login!r}\nPAYMENTS = {payments}\n{textwrap.dedent(HOST)}"
        hosts = [python(f"SEED = {seed}\n{script}") for seed in range(2)]
        assert [host.stdout.readline() for host in hosts] == ["ready\n"] * 2
        for host in hosts:
            print(file=host.stdin, flush=True)
        words = [word for host in hosts for word in output(host)]
        rows = server.sql("SELECT payment, id FROM receipts ORDER BY payment")
        server.sql("DROP TABLE receipts")

    receipts = defaultdict(set)
    for order, receipt in (word.split("=") for word in words if word != "killed"):
        receipts[int(order)].add(int(receipt))
    assert [payment for payment, _ in rows] == list(range(payments))
    assert receipts == {payment: {receipt} for payment, receipt in rows}
    # A gap in the ids is an insert whose process was killed before the commit.
    undone = max(receipt for _, receipt in rows) - payments
    print(f"{words.count('killed')} kills, {undone} of them between an insert and its commit")
    assert words.count("killed") >= payments // 15
