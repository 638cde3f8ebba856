"""The oracle's own connections, which see what has committed."""

import contextlib
import sqlite3
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import psycopg
import pymysql
from programs import TENANTS
from stores import urls_by_name

import leasehold

_TABLES = (
    "CREATE TABLE IF NOT EXISTS bookings (receipt varchar(80) PRIMARY KEY, payment varchar(80) NOT NULL)",
    "CREATE TABLE IF NOT EXISTS accounts (name varchar(80) PRIMARY KEY, balance integer NOT NULL)",
    "CREATE TABLE IF NOT EXISTS notes (name varchar(80) PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS settings (name varchar(80) PRIMARY KEY)",
)


class Database:
    """`login` is what an interpreter needs to connect."""

    def __init__(self, name: str, directory: Path) -> None:
        self.dialect = name.replace("mariadb", "mysql")
        self.login: dict[str, Any] = {"name": name, "dialect": self.dialect}
        self._connection: Any
        if name == "sqlite":
            self.login["database"] = str(directory / "shop.db")
            self._connection = sqlite3.connect(self.login["database"], timeout=60, isolation_level=None)
            self.sql("PRAGMA journal_mode = WAL")
            return
        url = urlsplit(urls_by_name()[name])
        address = {"host": url.hostname, "port": url.port, "user": url.username, "password": unquote(url.password)}
        self.login |= address | {"database": url.path[1:]}
        if name == "postgres":
            self._connection = psycopg.connect(**address, dbname=url.path[1:], autocommit=True)
        else:
            self._connection = pymysql.connect(**address, database=url.path[1:], autocommit=True, ssl_disabled=True)

    def create_tables(self) -> None:
        scripts = [*_TABLES, leasehold.done_table(self.dialect), leasehold.fence_table(self.dialect)]
        if self.dialect == "sqlite":
            self._connection.executescript(";\n".join(scripts))
        elif self.dialect == "mysql":
            for script in scripts:
                self.sql(script)
        else:
            with self._connection.transaction():
                # Another process of the test may be doing the same.
                self.sql("SELECT pg_advisory_xact_lock(1)")
                for schema in ("public", *TENANTS):
                    self.sql(f"CREATE SCHEMA IF NOT EXISTS {schema}")
                    self.sql(f"SET LOCAL search_path = {schema}")
                    self._create_missing(schema, scripts)

    def _create_missing(self, schema: str, scripts: list[str]) -> None:
        """`CREATE INDEX IF NOT EXISTS` would wait for the transactions of the other process."""
        if self.sql("SELECT to_regclass(%s)", f"{schema}.leasehold_fence") == [(None,)]:
            for script in scripts:
                self.sql(script)

    def sql(self, statement: str, *parameters: str) -> list[tuple[Any, ...]]:
        if self.dialect == "sqlite":
            statement = statement.replace("%s", "?")
        with contextlib.closing(self._connection.cursor()) as cursor:
            cursor.execute(statement, *([parameters] if parameters else []))
            return [tuple(row) for row in cursor.fetchall()] if cursor.description else []

    def close(self) -> None:
        self._connection.close()


def table(tenant: str, name: str) -> str:
    return f"{tenant}.{name}" if tenant else name
