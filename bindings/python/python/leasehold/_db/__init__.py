"""The `db` option: runs the native module's statements in the transaction of the user's work.

The steps around the work exist once, as coroutines that wait only through their `Link`. With an async driver they are
awaited. A `BlockingLink` never suspends them, so `run_blocking` runs them without an event loop. SQLAlchemy's async
sessions use that inside `run_sync`.

The layers, from top to bottom. A module imports nothing from a layer above it, and `cargo xtask lint structure` refuses
any import cycle, even one under `TYPE_CHECKING` or inside a function.

1. `table`, `uses`, `plain_block`: what locks, jobs, idempotent calls and `sweep` do with `db`, and a lock without it.
2. `option`, `work`, `lock_block`: the choice of a link, the phases of one transaction, and the block of a lock in one.
3. `around`: which transactions a caller is in.
4. `session`, `sqlalchemy`, `django`, `async_drivers`, `psycopg`, `dbapi`, `versions`: the drivers.
5. `django_watch`, `sqlalchemy_watch`: the hooks in the frameworks.
6. `owners`, `application`, `pending`: the work with `db`, the application's own transactions, and unawaited tasks.
7. `blocking`, `link`: what each kind of connection provides, and the record of its transaction.
8. `kept`, `sections`, `pause`, `failures`, `writes`: parts that know nothing of the others.
"""
