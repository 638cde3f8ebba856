"""A Django application. Each thread has its own connection, and each database and level is an alias."""

import contextlib
import copy
import time
from typing import Any

import django
import psycopg
import pymysql
from django.conf import settings
from django.db import connections, models, transaction
from django.utils.connection import ConnectionProxy
from steps import NO_TLS, Caller, PlannedFailure, Request, Step, run_in_threads

pymysql.install_as_MySQLdb()
settings.configure(LOGGING_CONFIG=None)
django.setup()


class Booking(models.Model):
    receipt = models.CharField(primary_key=True, max_length=80)
    payment = models.CharField(max_length=80)

    class Meta:
        app_label = "shop"
        db_table = "bookings"


class Account(models.Model):
    name = models.CharField(primary_key=True, max_length=80)
    balance = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "accounts"


class Note(models.Model):
    name = models.CharField(primary_key=True, max_length=80)

    class Meta:
        app_label = "shop"
        db_table = "notes"


def _settings(request: Request) -> dict[str, Any]:
    login = {key.upper(): request.database.get(key, "") for key in ("host", "port", "user", "password")}
    level = psycopg.IsolationLevel[request.isolation.upper().replace(" ", "_")]
    backend, options = {
        "sqlite": ("sqlite3", {"timeout": 60}),
        "mysql": ("mysql", {"isolation_level": request.isolation, **NO_TLS}),
        "postgres": ("postgresql", {"isolation_level": level}),
    }[request.dialect]
    return login | {"ENGINE": f"django.db.backends.{backend}", "NAME": request.database["database"], "OPTIONS": options}


class DjangoCaller(Caller):
    has_tenant = False

    def serve(self, steps: list[Step]) -> None:
        self.alias = self.request.pool_name
        # The type of `django.db.connection`.
        self.db = ConnectionProxy(connections, self.alias)
        try:
            self.run(steps)
        finally:
            if self.has_tenant:
                self.sql("RESET search_path")

    def sql(self, statement: str) -> None:
        with self.db.cursor() as cursor:
            cursor.execute(statement)

    def tenant(self, name: str) -> None:
        self.has_tenant = True
        self.sql(f"SET {'LOCAL' if self.db.in_atomic_block else ''} search_path = {name}")

    def book(self, payment: str, receipt: str, flush: bool) -> str:
        return Booking.objects.using(self.alias).create(receipt=receipt, payment=payment).receipt

    def debit(self, account: str, flush: bool) -> None:
        loaded = Account.objects.using(self.alias).get(name=account)
        time.sleep(0.001)
        loaded.balance -= 1
        loaded.save()

    def note(self, name: str) -> None:
        Note.objects.using(self.alias).create(name=name)

    def note_elsewhere(self, name: str) -> None:
        Note.objects.using(f"{self.request.database['name']} elsewhere").create(name=name)

    def elsewhere(self, body: list[Step]) -> None:
        other = copy.copy(self)
        other.alias = f"{self.request.database['name']} elsewhere"
        other.db = ConnectionProxy(connections, other.alias)
        other.run(body)

    def transaction(self, read_only: bool, body: list[Step]) -> None:
        with transaction.atomic(self.alias):
            if read_only:
                self.sql("SET TRANSACTION READ ONLY")
            self.run(body)

    def savepoint(self, body: list[Step]) -> object:
        with contextlib.suppress(PlannedFailure), transaction.atomic(self.alias):
            return self.run(body)
        return None

    def after_commit(self, body: list[Step]) -> None:
        transaction.on_commit(lambda: self.run(body), self.alias)


def run(request: Request) -> list[dict[str, Any]]:
    for alias in (request.pool_name, f"{request.database['name']} elsewhere"):
        if alias not in connections.settings:
            connections.settings[alias] = connections.configure_settings({"default": _settings(request)})["default"]
    return run_in_threads(request, DjangoCaller)
