"""The `db` option: runs the native module's statements in the transaction of the user's work.

The steps around the work exist once, as coroutines that wait only through their `Link`. With an async driver they are
awaited. A `BlockingLink` never suspends them, so `run_blocking` runs them without an event loop. SQLAlchemy's async
sessions use that inside `run_sync`.

The layers, from top to bottom. A module imports nothing from a layer above it, and `cargo xtask lint structure` refuses
any import cycle, even one under `TYPE_CHECKING` or inside a function.

1. `table`, `uses`: what locks, jobs, idempotent calls and `sweep` do with `db`.
2. `option`, `work`: the choice of a link, and the phases of one transaction.
3. `session`, `sqlalchemy`, `django`, `django_watch`, `async_drivers`, `psycopg`, `dbapi`, `versions`: the drivers.
4. `lock_block`, `owners`, `pending`: the block of a lock inside work, which work a caller is in, and unawaited tasks.
5. `blocking`, `link`: what each kind of connection provides, and the record of its transaction.
6. `kept`, `pause`, `failures`, `writes`: parts that know nothing of the others.
"""
