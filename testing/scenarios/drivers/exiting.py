"""Exits while it holds a lock. `test_exits.py` describes the protocol."""

import atexit
import sys
import threading
import time

ROLE, NAME, FILE, HOOK = sys.argv[1:]

# Exit handlers run in reverse order, so this one follows those of the package.
if HOOK == "slow":
    atexit.register(time.sleep, 4)

import leasehold  # noqa: E402

client = leasehold.connect()


def keep_writing() -> None:
    print("held", flush=True)
    with open(FILE, "ab", buffering=0) as file:
        while True:
            file.write(b".")
            time.sleep(0.01)


def work() -> None:
    if ROLE == "lead":
        for _ in client.election(NAME):
            keep_writing()
    with client.lock(NAME):
        keep_writing()


if HOOK == "handler":
    work()
else:
    threading.Thread(target=work, daemon=True).start()
    input()
    sys.exit(0)
