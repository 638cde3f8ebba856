"""An application on sqlite3, psycopg or PyMySQL, with a pool of its own."""

import contextlib
import queue
import sqlite3
import time
from typing import Any

import psycopg
import pymysql
from steps import NO_TLS, POOL_SIZE, Caller, PlannedFailure, Request, Step, run_in_threads

_pools: dict[str, queue.SimpleQueue[Any]] = {}


def _connect(request: Request) -> Any:
    login = {key: value for key, value in request.database.items() if key not in ("name", "dialect")}
    if request.dialect == "sqlite":
        return sqlite3.connect(login["database"], timeout=60, check_same_thread=False)
    if request.dialect == "mysql":
        set_level = f"SET SESSION TRANSACTION ISOLATION LEVEL {request.isolation}"
        return pymysql.connect(**login, **NO_TLS, init_command=set_level)
    connection = psycopg.connect(dbname=login.pop("database"), **login)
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

    def serve(self, steps: list[Step]) -> None:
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

    def sql(self, statement: str) -> None:
        self._execute(statement)

    def _execute(self, statement: str, *parameters: object) -> Any:
        if self.request.dialect == "sqlite":
            statement = statement.replace("%s", "?")
        with contextlib.closing(self.db.cursor()) as cursor:
            cursor.execute(statement, parameters)
            return cursor.fetchall() if cursor.description else None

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
        with contextlib.closing(_connect(self.request)) as other:
            other.cursor().execute("INSERT INTO notes VALUES (%s)", [name])
            other.commit()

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
