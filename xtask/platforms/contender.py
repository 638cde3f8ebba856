"""Takes a lock a few times and records each hold in the file `journal`, for `cargo xtask test platforms`."""

import time

import leasehold


def note(event: str, token: int) -> None:
    with open("journal", "a") as journal:
        print(event, "package", token, file=journal)


client = leasehold.connect()
for _ in range(5):
    with client.lock("contended", wait="2m") as lease:
        note("enter", lease.token)
        time.sleep(0.2)
        note("leave", lease.token)
