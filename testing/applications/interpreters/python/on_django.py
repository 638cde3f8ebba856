"""A Django application. Each thread has its own connection, and each database and level is an alias."""

import contextlib
import contextvars
import copy
import sys
import time
import types
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

import django
import psycopg
import pymysql
from django.conf import settings
from django.db import connections, models, transaction
from django.http import JsonResponse
from django.utils import timezone
from django.utils.connection import ConnectionProxy
from steps import NO_TLS, Caller, PlannedFailure, Request, Step, run_in_threads

_replica = contextvars.ContextVar[str | None]("replica", default=None)
_primary = contextvars.ContextVar[str]("primary")


class Router:
    """The documentation's router for a primary and a replica. Without a replica, it chooses the caller's alias."""

    def db_for_read(self, model: object, **hints: object) -> str:
        return _replica.get() or _primary.get()

    def db_for_write(self, model: object, **hints: object) -> str:
        return _primary.get()


pymysql.install_as_MySQLdb()
# A reverse relation needs an installed app.
sys.modules["shop"] = types.ModuleType("shop")
sys.modules["shop"].__file__ = __file__
settings.configure(INSTALLED_APPS=["shop"], LOGGING_CONFIG=None, DATABASE_ROUTERS=[Router()])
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


class Invoice(models.Model):
    name = models.CharField(primary_key=True, max_length=80)
    account = models.ForeignKey(Account, models.DO_NOTHING, related_name="invoices", db_column="account")
    cents = models.IntegerField()
    paid = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "invoices"


class Note(models.Model):
    name = models.CharField(primary_key=True, max_length=80)

    class Meta:
        app_label = "shop"
        db_table = "notes"


_OPTIONS = {
    "server-side binding": {"server_side_binding": True},
    "immediate transactions": {"transaction_mode": "IMMEDIATE"},
    "short timeouts": {"options": "-c lock_timeout=50s -c statement_timeout=70s"},
}
"""The database's `OPTIONS` for each value of the axis `connection`."""


def _settings(request: Request, kind: str | None) -> dict[str, Any]:
    login = {key.upper(): request.database.get(key, "") for key in ("host", "port", "user", "password")}
    level = psycopg.IsolationLevel[request.isolation.upper().replace(" ", "_")]
    backend, options = {
        "sqlite": ("sqlite3", {"timeout": 60}),
        "mysql": ("mysql", {"isolation_level": request.isolation, **NO_TLS}),
        "postgres": ("postgresql", {"isolation_level": level}),
    }[request.dialect]
    options |= _OPTIONS[kind] if kind else {}
    return login | {"ENGINE": f"django.db.backends.{backend}", "NAME": request.database["database"], "OPTIONS": options}


class DjangoCaller(Caller):
    has_tenant = False
    earlier: Any = None
    invoices: Any = None

    def serve(self, steps: list[Step]) -> None:
        self.alias = _alias_of(self.request)
        _primary.set(self.alias)
        # The type of `django.db.connection`.
        self.db = ConnectionProxy(connections, self.alias)
        try:
            self.run(steps)
        finally:
            if self.invoices is not None:
                # Django keeps a failed request's exception, and with it this iterator. The garbage collector would
                # later close its cursor inside another request's transaction, and abort that.
                self.invoices.close()
            if self.has_tenant:
                self.sql("RESET search_path")
            if self.option("connection"):
                # One for each kind and thread would use up the server's connections.
                self.db.close()

    def plain_transaction(self) -> AbstractContextManager[object]:
        return transaction.atomic(self.alias)

    def value_of(self, query: str) -> object:
        with self.db.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchone()[0]

    def sql(self, statement: str) -> None:
        with self.db.cursor() as cursor:
            cursor.execute(statement)

    def tenant(self, name: str) -> None:
        self.has_tenant = True
        self.sql(f"SET {'LOCAL' if self.db.in_atomic_block else ''} search_path = {name}")

    def book(self, payment: str, receipt: str, flush: bool) -> str:
        return Booking.objects.using(self.alias).create(receipt=receipt, payment=payment).receipt

    def debit(self, account: str, flush: bool) -> None:
        match self.option("update"):
            case "in SQL":
                Account.objects.filter(name=account).update(balance=models.F("balance") - 1)
                return
            case "row lock":
                loaded = Account.objects.select_for_update().get(name=account)
            case "refresh_from_db":
                loaded = self.earlier
                loaded.refresh_from_db()
            case _:
                loaded = Account.objects.get(name=account)
        time.sleep(0.001)
        loaded.balance -= 1
        loaded.save()

    def note(self, name: str) -> None:
        Note.objects.using(self.alias).create(name=name)

    def note_elsewhere(self, name: str) -> None:
        Note.objects.using(f"{self.request.database['name']} elsewhere").create(name=name)

    def rival(self, statement: str) -> None:
        with connections[f"{self.request.database['name']} elsewhere"].cursor() as cursor:
            cursor.execute(statement)

    def elsewhere(self, body: list[Step]) -> None:
        other = copy.copy(self)
        other.alias = f"{self.request.database['name']} elsewhere"
        other.db = ConnectionProxy(connections, other.alias)
        other.run(body)

    def transaction(self, read_only: bool, body: list[Step]) -> None:
        with transaction.atomic(self.alias, durable=self.option("outer atomic") == "durable"):
            if read_only:
                self.sql("SET TRANSACTION READ ONLY")
            self.run(body)

    def savepoint(self, body: list[Step]) -> object:
        kind = self.option("inner atomic")
        atomic = transaction.atomic(self.alias, savepoint=kind != "savepoint=False", durable=kind == "durable")
        with contextlib.suppress(PlannedFailure), atomic:
            return self.run(body)
        return None

    def after_commit(self, body: list[Step]) -> None:
        transaction.on_commit(lambda: self.run(body), self.alias)

    def look_up(self, account: str) -> None:
        unpaid = models.Q(invoices__paid=0)
        accounts = Account.objects.filter(name=account)
        queries = {
            "get": accounts,
            "defer": accounts.defer("balance"),
            "annotate": accounts.annotate(due=models.Sum("invoices__cents", filter=unpaid)),
            "prefetch_related": accounts.prefetch_related("invoices"),
            "Prefetch with a filter": accounts.prefetch_related(
                models.Prefetch("invoices", Invoice.objects.filter(paid=0))
            ),
            "select_for_update": accounts.select_for_update(),
        }
        self.earlier = queries[self.request.options["earlier read"]].get()

    def charge(self, attribute: str, receipt: str) -> None:
        if attribute == "invoices":
            amount = sum(invoice.cents for invoice in self.earlier.invoices.all())
        else:
            amount = getattr(self.earlier, attribute)
        self.note(f"{receipt}-charged-{amount}")

    def open_iterator(self, account: str) -> None:
        """On PostgreSQL, this leaves a server-side cursor open."""
        self.invoices = Invoice.objects.filter(account=account).order_by("name").iterator(chunk_size=1)
        next(self.invoices)

    def finish_iterator(self) -> None:
        self.mark(f"{len(list(self.invoices))} more invoices")

    def with_replica(self, body: list[Step]) -> None:
        """The replica lags: it shows the rows from the start of the request."""
        alias = f"{self.request.database['name']} replica"
        _replica.set(alias)
        with contextlib.closing(connections[alias]), connections[alias].cursor() as cursor:
            cursor.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            self.run(body)

    def with_wrapper(self, body: list[Step]) -> None:
        """Comments each statement, as sqlcommenter does."""

        def comment(execute: Callable[..., object], sql: str, *arguments: object) -> object:
            return execute(f"/* route=pay */ {sql}", *arguments)

        with self.db.execute_wrapper(comment):
            self.run(body)

    def with_time_zone(self, body: list[Step]) -> None:
        with timezone.override("Asia/Tokyo"):
            self.run(body)

    def show_time_zone(self) -> None:
        self.mark(timezone.get_current_timezone_name())

    def on_commit(self, fails: bool, robust: bool) -> None:
        def callback() -> None:
            self.mark(f"on_commit, in a transaction: {self.db.in_atomic_block}")
            if fails:
                self.fail()

        transaction.on_commit(callback, self.alias, robust=robust)

    def set_rollback(self) -> None:
        transaction.set_rollback(True, self.alias)

    def duplicate(self, account: str) -> None:
        Account.objects.create(name=account, balance=0)

    def entity_of(self, form: str, receipt: str) -> object:
        if form == "JsonResponse":
            return JsonResponse({"receipt": receipt}, status=201)
        return Booking.objects.using(self.alias).get(receipt=receipt)


def _alias_of(request: Request) -> str:
    return f"{request.pool_name} {request.options.get('connection', '')}"


def run(request: Request) -> list[dict[str, Any]]:
    name = request.database["name"]
    kinds = {_alias_of(request): request.options.get("connection"), f"{name} elsewhere": None, f"{name} replica": None}
    for alias, kind in kinds.items():
        if alias not in connections.settings:
            configured = connections.configure_settings({"default": _settings(request, kind)})
            connections.settings[alias] = configured["default"]
    return run_in_threads(request, DjangoCaller)
