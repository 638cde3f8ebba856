"""An application on sqlite3, psycopg or PyMySQL, with a pool of its own."""

import contextlib
import queue
import sqlite3
import time
from collections.abc import Iterator
from typing import Any

import pg8000.dbapi
import psycopg
import psycopg.rows
import psycopg2.extras
import pymysql
from steps import NO_TLS, POOL_SIZE, Caller, PlannedFailure, Request, Step, run_in_threads

_pools: dict[str, queue.SimpleQueue[Any]] = {}
_ARGUMENTS: dict[tuple[str, str | None], dict[str, Any]] = {
    ("sqlite", "autocommit"): {"isolation_level": None},
    ("sqlite", "immediate transactions"): {"isolation_level": "IMMEDIATE"},
    ("mysql", "autocommit"): {"autocommit": True},
    ("mysql", "rows as dicts"): {"cursorclass": pymysql.cursors.DictCursor},
    ("mysql", "unbuffered cursors"): {"cursorclass": pymysql.cursors.SSCursor},
    ("mysql", "text as bytes"): {"use_unicode": False},
    ("mysql", "found rows"): {"client_flag": pymysql.constants.CLIENT.FOUND_ROWS},
    ("postgres", "autocommit"): {"autocommit": True},
    ("postgres", "rows as dicts"): {"row_factory": psycopg.rows.dict_row},
    ("postgres", "client-side binding"): {"cursor_factory": psycopg.ClientCursor},
    ("postgres", "always prepared"): {"prepare_threshold": 0},
    ("postgres", "short timeouts"): {"options": "-c lock_timeout=50s -c statement_timeout=70s"},
}
"""The driver's arguments for each dialect and value of the axis `connection`."""


def _connect(request: Request, kind: str | None = None) -> Any:
    login = {key: value for key, value in request.database.items() if key not in ("name", "dialect")}
    arguments = _ARGUMENTS.get((request.dialect, kind), {})
    if request.dialect == "sqlite":
        connection = sqlite3.connect(login["database"], timeout=60, check_same_thread=False, **arguments)
        if kind == "rows as dicts":
            connection.row_factory = lambda cursor, row: dict(sqlite3.Row(cursor, row))
        if kind == "text as bytes":
            connection.text_factory = bytes
        return connection
    if request.dialect == "mysql":
        set_level = f"SET SESSION TRANSACTION ISOLATION LEVEL {request.isolation}"
        return pymysql.connect(**login, **NO_TLS, init_command=set_level, **arguments)
    if kind == "pg8000":
        return pg8000.dbapi.connect(**login, startup_params={"default_transaction_isolation": request.isolation})
    if kind == "psycopg2":
        connection = psycopg2.connect(**login, cursor_factory=psycopg2.extras.RealDictCursor)
        connection.isolation_level = request.isolation
        return connection
    connection = psycopg.connect(dbname=login.pop("database"), **login, **arguments)
    connection.isolation_level = psycopg.IsolationLevel[request.isolation.upper().replace(" ", "_")]
    return connection


def _is_closed(connection: Any) -> bool:
    try:
        connection.rollback()
    except Exception:
        return True
    return False


class DbapiCaller(Caller):
    has_tenant = False
    depth = 0
    """The number of plain transactions and savepoints that are open."""

    def serve(self, steps: list[Step]) -> None:
        if kind := self.option("connection"):
            # A pool for each kind would use up the server's connections.
            with contextlib.closing(_connect(self.request, kind)) as self.db:
                self.run(steps)
                self.db.commit()
            return
        pool = _pools[self.request.pool_name]
        self.db = pool.get() or _connect(self.request)
        try:
            self.run(steps)
            self.db.commit()
        finally:
            if _is_closed(self.db):
                self.db = None
            elif self.has_tenant:
                self.tenant("public")
            pool.put(self.db)

    @contextlib.contextmanager
    def plain_transaction(self) -> Iterator[None]:
        savepoint = f"SAVEPOINT plain{self.depth}" if self.depth else None
        if savepoint:
            self.sql(savepoint)
        elif self.option("connection") == "autocommit" or not getattr(self.db, "in_transaction", True):
            self.sql("BEGIN")
        self.depth += 1
        try:
            yield
            if savepoint:
                self.sql(f"RELEASE {savepoint}")
            else:
                self.db.commit()
        except Exception:
            # The work may have ended the transaction.
            with contextlib.suppress(Exception):
                self.sql(f"ROLLBACK TO {savepoint}" if savepoint else "ROLLBACK")
            raise
        finally:
            self.depth -= 1

    def sql(self, statement: str) -> None:
        self._execute(statement)

    def value_of(self, query: str) -> object:
        [(value,)] = self._execute(query)
        return value

    def _execute(self, statement: str, *parameters: object) -> Any:
        if self.request.dialect == "sqlite":
            statement = statement.replace("%s", "?")
        with contextlib.closing(self.db.cursor()) as cursor:
            cursor.execute(statement, parameters)
            rows = cursor.fetchall() if statement.startswith(("SELECT", "PRAGMA")) else []
            return [tuple(row.values()) if isinstance(row, dict) else row for row in rows]

    def in_pipeline(self, body: list[Step]) -> None:
        with self.db.pipeline():
            self.run(body)

    def tenant(self, name: str) -> None:
        self.has_tenant = True
        self.sql(f"SET search_path = {name}")
        self.db.commit()

    def book(self, payment: str, receipt: str, flush: bool) -> str:
        self._execute("INSERT INTO bookings VALUES (%s, %s)", receipt, payment)
        return receipt

    def debit(self, account: str, flush: bool) -> None:
        [(balance,)] = self._execute("SELECT balance FROM accounts WHERE name = %s", account)
        time.sleep(0.001)
        self._execute("UPDATE accounts SET balance = %s WHERE name = %s", balance - 1, account)

    def note(self, name: str) -> None:
        self._execute("INSERT INTO notes VALUES (%s)", name)

    def note_elsewhere(self, name: str) -> None:
        self.rival(f"INSERT INTO notes VALUES ('{name}')")

    def rival(self, statement: str) -> None:
        with contextlib.closing(_connect(self.request)) as other:
            other.cursor().execute(statement)
            other.commit()

    def load_versioned(self, account: str) -> None:
        super().load_versioned(account)
        self.db.commit()

    def savepoint(self, body: list[Step]) -> object:
        self.sql("SAVEPOINT own")
        try:
            value = self.run(body)
        except PlannedFailure:
            self.sql("ROLLBACK TO SAVEPOINT own")
            return None
        self.sql("RELEASE SAVEPOINT own")
        return value


def run(request: Request) -> list[dict[str, Any]]:
    if request.pool_name not in _pools:
        _pools[request.pool_name] = queue.SimpleQueue()
        for _ in range(POOL_SIZE):
            # Its first user connects.
            _pools[request.pool_name].put(None)
    return run_in_threads(request, DbapiCaller)
