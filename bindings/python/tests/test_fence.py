"""Fencing on DB-API connections."""

import contextlib
import os
import sqlite3
from urllib.parse import urlsplit

import psycopg
import pymysql
import pytest

import leasehold


def connect(dialect):
    if dialect == "sqlite":
        return sqlite3.connect(":memory:")
    url = urlsplit(next(url for url in os.environ["LEASEHOLD_TEST_URLS"].split() if url.startswith(dialect)))
    login = {"host": url.hostname, "port": url.port, "user": url.username, "password": url.password or ""}
    if dialect == "postgres":
        return psycopg.connect(dbname=url.path[1:], **login)
    return pymysql.connect(database=url.path[1:], **login)


@pytest.mark.parametrize("dialect", ["sqlite", "postgres", "mysql"])
def test_only_a_lower_token_is_stale(dialect):
    resource = "payment:'%s?é"
    with contextlib.closing(connect(dialect)) as connection:
        connection.cursor().execute(leasehold.fence_table(dialect))
        for token in [5, 5, 2**53 - 1]:
            leasehold.fence(connection, resource, token)
            connection.commit()
        with pytest.raises(leasehold.StaleToken) as stale:
            leasehold.fence(connection, resource, 6)
        leasehold.fence(connection, resource.upper(), 1)
    assert stale.value.code == "LH0061"


def test_bad_arguments():
    with contextlib.closing(connect("sqlite")) as connection:
        for arguments in [(connection.cursor(), "x", 1), (None, "x", 1), (connection, "x", "1")]:
            with pytest.raises(TypeError):
                leasehold.fence(*arguments)
        with pytest.raises(ValueError):
            leasehold.fence(connection, "x", 2**63)
    with pytest.raises(ValueError):
        leasehold.fence_table("oracle")
