"""The frameworks that run the generated programs, and what an application can do in each."""

from dataclasses import dataclass
from typing import Literal

Feature = Literal[
    "transactions",
    "callbacks",
    "callback_transactions",
    "begins_by_itself",
    "refuses_open_reads",
    "refuses_open_writes",
    "tenants_without_transaction",
    "fails_after_any_error",
    "shows_other_connections",
    "sends_commit",
    "only_schedules_jobs",
    "joins_only_locks",
    "always_joins",
]
"""
| feature | meaning |
|---|---|
| `transactions` | The caller can open a transaction that the work joins. |
| `callbacks` | It can register code to run after the commit. |
| `callback_transactions` | That code can begin a transaction of its own. |
| `begins_by_itself` | The first statement begins a transaction, in which the work continues. |
| `refuses_open_reads`, `refuses_open_writes` | Such a statement leaves a transaction open that cannot be joined. |
| `tenants_without_transaction` | A tenant can be chosen outside a transaction, by a setting or by a pool of its own. |
| `fails_after_any_error` | It marks the transaction for rollback after an error, even if the database could go on. |
| `shows_other_connections` | Leasehold can see that the work writes through another connection. |
| `sends_commit` | The work can send `COMMIT` as a statement. |
| `only_schedules_jobs` | A scheduler begins each job that runs once, so none is inside a transaction or another call. |
| `always_joins` | The framework begins each transaction, so Leasehold cannot tell a new one from the caller's. |
| `joins_only_locks` | A call or job inside other work has its own transaction, and cannot be given the work's. |
"""

SERVERS = ("postgres", "mysql", "mariadb")
ALL_DATABASES = (*SERVERS, "sqlite")


@dataclass(frozen=True)
class Framework:
    name: str
    language: str
    databases: tuple[str, ...]
    features: tuple[Feature, ...]

    def has(self, feature: Feature) -> bool:
        return feature in self.features


_POOL: tuple[Feature, ...] = ("tenants_without_transaction", "sends_commit")
_DBAPI: tuple[Feature, ...] = (*_POOL, "refuses_open_reads", "refuses_open_writes")
_DJANGO: tuple[Feature, ...] = (*_POOL, "transactions", "callbacks", "callback_transactions")
_SQLALCHEMY: tuple[Feature, ...] = (*_POOL, "transactions", "begins_by_itself", "refuses_open_writes")
_SPRING: tuple[Feature, ...] = (*_POOL, "transactions", "callbacks", "shows_other_connections")
_NODE: tuple[Feature, ...] = (*_POOL, "shows_other_connections")

FRAMEWORKS = [
    Framework("django", "python", ALL_DATABASES, _DJANGO),
    Framework("sqlalchemy", "python", ALL_DATABASES, _SQLALCHEMY),
    Framework("sqlalchemy-asyncio", "python", ALL_DATABASES, _SQLALCHEMY),
    Framework("sqlalchemy-2.0", "python", ALL_DATABASES, _SQLALCHEMY),
    Framework("sqlalchemy-2.0-asyncio", "python", ALL_DATABASES, _SQLALCHEMY),
    Framework("dbapi", "python", ALL_DATABASES, _DBAPI),
    Framework("psycopg-asyncio", "python", ("postgres",), _DBAPI),
    Framework("asyncpg", "python", ("postgres",), _POOL),
    Framework("spring-jpa", "java", SERVERS, (*_SPRING, "only_schedules_jobs", "fails_after_any_error")),
    Framework("spring-jdbc", "java", SERVERS, (*_SPRING, "only_schedules_jobs")),
    Framework("spring-mybatis", "java", SERVERS, (*_SPRING, "only_schedules_jobs")),
    Framework("spring-programmatic", "java", SERVERS, (*_SPRING, "always_joins")),
    Framework("jdbc", "java", SERVERS, (*_POOL, "joins_only_locks")),
    Framework("pg", "node", ("postgres",), _NODE),
    Framework("mysql2", "node", ("mysql", "mariadb"), _NODE),
    Framework("prisma", "node", SERVERS, _NODE),
    Framework("drizzle", "node", SERVERS, _NODE),
    Framework("knex", "node", SERVERS, _NODE),
    Framework("typeorm", "node", SERVERS, _NODE),
    Framework("kysely", "node", SERVERS, _NODE),
    Framework("sequelize", "node", SERVERS, _POOL),
    Framework("rust", "rust", ALL_DATABASES, _POOL),
]
