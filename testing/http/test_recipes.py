"""Runs the recipes for database migrations and backups, with the real tools."""

import json
import os
import select
import subprocess
import sys
import uuid
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest
from guide import adapt, block
from stores import url_of
from support import TIMEOUT, Processes, until

pytestmark = pytest.mark.full

EXECUTABLE = Path(os.environ["LEASEHOLD_TEST_EXECUTABLE"])
# Maven may first have to download Flyway.
TOOL_TIMEOUT = 10 * TIMEOUT
FLYWAY = f"""#!/bin/sh
exec mvn --batch-mode --quiet --file '{Path(__file__).with_name("flyway")}' \\
  '-Dmaven.repo.local={EXECUTABLE.parents[1] / "java/repository"}' "flyway:$1"
"""
ALEMBIC_ENV = """
import sqlalchemy as sa
from alembic import context

metadata = sa.MetaData()
sa.Table("orders", metadata, sa.Column("id", sa.Integer))
with sa.create_engine("postgresql+psycopg://").begin() as connection:
    context.configure(connection=connection, target_metadata=metadata)
    context.run_migrations()
"""
ALEMBIC_REVISION = """
from alembic import op

revision, down_revision = "1", None

def upgrade():
    op.execute("CREATE TABLE orders (id int)")
"""


class Shell:
    """Runs shell text in the test's directory, with the variables by which the tools find one database."""

    def __init__(self, processes: Processes, scheme: str) -> None:
        self.directory = processes.directory
        self.url = url_of(scheme).partition("?")[0]
        self.parts = urlsplit(self.url)
        self.database = self.parts.path[1:]
        self.user, self.password = self.parts.username, unquote(self.parts.password or "")
        self.table = f"shop_{uuid.uuid4().hex[:12]}"
        path = [self.directory, EXECUTABLE.parent, Path(sys.executable).parent, os.environ["PATH"]]
        self.environment = {
            **processes.environment,
            "PATH": os.pathsep.join(map(str, path)),
            "LEASEHOLD_STORE": self.url,
            "PGHOST": self.parts.hostname,
            "PGPORT": str(self.parts.port),
            "PGUSER": self.user,
            "PGPASSWORD": self.password,
            "PGDATABASE": self.database,
        }

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def start(self, text: str) -> subprocess.Popen[str]:
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(["sh", "-ec", text], cwd=self.directory, env=self.environment, text=True, **streams)

    def run(self, text: str, *, succeeds: bool = True) -> str:
        return finish(self.start(text), succeeds=succeeds)


def finish(process: subprocess.Popen[str], *, succeeds: bool = True) -> str:
    output = process.communicate(timeout=TOOL_TIMEOUT)[0]
    assert (process.returncode == 0) == succeeds, output
    return output


def migration(shell: Shell, tool: str, schema: str) -> str:
    """Returns the recipe for a tool, with Leasehold's tables in `schema`."""
    page = "../recipes/README.md"
    text = block("sh", "leasehold init", page) + block("sh", tool, page)
    return adapt(text, {"postgres://app@db-1/shop?schema=leasehold": f"{shell.url}?schema={schema}"})


def application_schema(shell: Shell) -> str:
    """Creates an empty default schema, because other tests share the database."""
    shell.run(f"psql -c 'CREATE SCHEMA {shell.table}'")
    shell.environment["PGOPTIONS"] = f"-csearch_path={shell.table}"
    return shell.table


def test_flyway_migrates_a_new_database(processes: Processes) -> None:
    shell = Shell(processes, "postgres")
    schema = application_schema(shell)
    shell.write("flyway", FLYWAY).chmod(0o755)
    shell.write("sql/V1__orders.sql", "CREATE TABLE orders (id int);")
    shell.environment |= {
        "FLYWAY_URL": f"jdbc:postgresql://{shell.parts.hostname}:{shell.parts.port}/{shell.database}"
        f"?currentSchema={schema}",
        "FLYWAY_USER": shell.user,
        "FLYWAY_PASSWORD": shell.password,
        "FLYWAY_LOCATIONS": f"filesystem:{shell.directory}/sql",
        "REDGATE_DISABLE_TELEMETRY": "true",
    }
    shell.run(migration(shell, "flyway", f"{schema}_locks"))
    assert shell.run("psql -Atc 'SELECT count(*) FROM orders'") == "0\n"

    # What the separate schema prevents.
    shell.run("psql -c 'DROP TABLE orders, flyway_schema_history'")
    assert "non-empty schema" in shell.run(migration(shell, "flyway", schema), succeeds=False)


def test_alembic_migrates_once_and_proposes_no_change(processes: Processes) -> None:
    shell = Shell(processes, "postgres")
    schema = application_schema(shell)
    shell.write("alembic.ini", "[alembic]\nscript_location = migrations\n")
    shell.write("migrations/env.py", ALEMBIC_ENV)
    shell.write("migrations/versions/1.py", ALEMBIC_REVISION)
    for replica in [shell.start(migration(shell, "alembic", f"{schema}_locks")) for _ in range(3)]:
        finish(replica)
    assert "No new upgrade operations" in shell.run("alembic check")

    # What the separate schema prevents.
    shell.run(migration(shell, "alembic", schema))
    assert "leasehold_claim" in shell.run("alembic check", succeeds=False)


def slow_backup(shell: Shell, tool: str, name: str) -> str:
    """Runs the recipe into a pipe that is not read until the lease has been renewed twice. Returns the dump."""
    pipe = shell.directory / "dump"
    os.mkfifo(pipe)
    edits = {"run backup": f"run {name} --ttl 15s", "/backup/shop.sql shop": f"{pipe} {shell.database}"}
    backup = shell.start(adapt(block("sh", tool, "../recipes/README.md"), edits))
    # A blocking open would wait forever for a tool that has failed.
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), errors="replace") as reader:
        until(lambda: backup.poll() is not None or select.select([reader], [], [], 0)[0])
        assert backup.poll() is None, backup.communicate()[0]
        os.set_blocking(reader.fileno(), True)
        start = reader.read(100_000)

        def renewals() -> int:
            return json.loads(shell.run(f"leasehold status {name} --json"))["holders"][0]["renewals"]

        before = renewals()
        until(lambda: renewals() >= before + 2)
        dump = start + reader.read()
    assert finish(backup) == ""
    return dump


def test_mariadb_dump_does_not_block_its_own_lease(processes: Processes, name: str) -> None:
    # The first of the two servers is MariaDB.
    shell = Shell(processes, "mysql")
    login = f"host={shell.parts.hostname}\nport={shell.parts.port}\nuser={shell.user}\npassword='{shell.password}'"
    shell.write(".my.cnf", f"[client]\nprotocol=tcp\n{login}\n")
    create = f"CREATE TABLE {shell.table} AS SELECT REPEAT('x', 1000) AS x FROM seq_1_to_2000"
    shell.run(f'mariadb {shell.database} -e "{create}"')
    assert slow_backup(shell, "mariadb-dump", name).count("x" * 1000) >= 2000


def test_pg_dump_does_not_block_its_own_lease(processes: Processes, name: str) -> None:
    shell = Shell(processes, "postgres")
    shell.run(f"psql -c \"CREATE TABLE {shell.table} AS SELECT repeat('x', 1000) FROM generate_series(1, 2000)\"")
    shell.run(f"psql -c 'CREATE TABLE leasehold_fence_{shell.table} ()'")
    dump = slow_backup(shell, "pg_dump", name)
    assert dump.count("x" * 1000) >= 2000
    assert f"leasehold_fence_{shell.table}" in dump
    assert "leasehold_" not in dump.replace("leasehold_fence", "")
