"""The oracle's own connections, which see what has committed."""

import contextlib
import sqlite3
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

import psycopg
import pymysql
from programs import OWN_TENANTS, SHARING_TENANTS
from stores import urls_by_name

import leasehold

_TABLES = (
    "CREATE TABLE IF NOT EXISTS bookings (receipt varchar(80) PRIMARY KEY, payment varchar(80) NOT NULL)",
    "CREATE TABLE IF NOT EXISTS accounts (name varchar(80) PRIMARY KEY, balance integer NOT NULL,"
    " version integer NOT NULL DEFAULT 0)",
    "CREATE TABLE IF NOT EXISTS invoices (name varchar(80) PRIMARY KEY, account varchar(80) NOT NULL,"
    " cents integer NOT NULL, paid integer NOT NULL)",
    "CREATE TABLE IF NOT EXISTS notes (name varchar(80) PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS settings (name varchar(80) PRIMARY KEY)",
)
_KEYS = {"bookings": "receipt", "accounts": "name", "invoices": "name", "notes": "name"}
"""The tables that programs write, and the primary key of each."""


class Row(NamedTuple):
    tenant: str
    table: str
    values: tuple[Any, ...]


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
                for schema in ("public", *OWN_TENANTS, *SHARING_TENANTS):
                    self.sql(f"CREATE SCHEMA IF NOT EXISTS {schema}")
                    self.sql(f"SET LOCAL search_path = {schema}")
                    self._create_missing(schema, _TABLES if schema in SHARING_TENANTS else scripts)

    def _create_missing(self, schema: str, scripts: Iterable[str]) -> None:
        """`CREATE INDEX IF NOT EXISTS` would wait for the transactions of the other process."""
        if self.sql("SELECT to_regclass(%s)", f"{schema}.invoices") == [(None,)]:
            for script in scripts:
                self.sql(script)

    def rows(self, prefix: str, schemas: Iterable[str]) -> set[Row]:
        """Returns a program's rows in the default schema and in these."""
        tenants = ("", *schemas)
        found = set()
        for name, key in _KEYS.items():
            selects = [f"SELECT '{each}', t.* FROM {table(each, name)} t WHERE {key} LIKE %s" for each in tenants]
            rows = self.sql(" UNION ALL ".join(selects), *[f"{prefix}%"] * len(tenants))
            found |= {Row(row[0], name, row[1:]) for row in rows}
        return found

    def insert(self, rows: Iterable[Row]) -> None:
        for row in rows:
            places = ", ".join(["%s"] * len(row.values))
            self.sql(f"INSERT INTO {table(row.tenant, row.table)} VALUES ({places})", *row.values)

    def delete(self, rows: Iterable[Row]) -> None:
        """Deletes each row by its key, because MySQL would lock the gaps of a range."""
        for row in rows:
            self.sql(f"DELETE FROM {table(row.tenant, row.table)} WHERE {_KEYS[row.table]} = %s", row.values[0])

    def sql(self, statement: str, *parameters: object) -> list[tuple[Any, ...]]:
        if self.dialect == "sqlite":
            statement = statement.replace("%s", "?")
        with contextlib.closing(self._connection.cursor()) as cursor:
            cursor.execute(statement, *([parameters] if parameters else []))
            return [tuple(row) for row in cursor.fetchall()] if cursor.description else []

    def close(self) -> None:
        self._connection.close()


def table(tenant: str, name: str) -> str:
    return f"{tenant}.{name}" if tenant else name
