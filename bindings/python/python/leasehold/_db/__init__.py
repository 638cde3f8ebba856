"""The `db` option: runs the native module's statements in the transaction of the user's work.

The steps around the work exist once, as coroutines that wait only through their `Link`. With an async driver they are
awaited. A `BlockingLink` never suspends them, so `run_blocking` runs them without an event loop. SQLAlchemy's async
sessions use that inside `run_sync`.
"""
