"""An application with a SQLAlchemy session for each request."""

import contextlib
import time
from typing import Any

from sqlalchemy import URL, Engine, create_engine, insert, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from steps import NO_TLS, POOL_SIZE, Caller, PlannedFailure, Request, Step, run_in_threads

_DRIVERS = {"sqlite": "sqlite", "postgres": "postgresql+psycopg", "mysql": "mysql+pymysql"}
_engines: dict[str, Engine] = {}


class Base(DeclarativeBase):
    pass


class Booking(Base):
    __tablename__ = "bookings"
    receipt: Mapped[str] = mapped_column(primary_key=True)
    payment: Mapped[str]


class Account(Base):
    __tablename__ = "accounts"
    name: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]


class Note(Base):
    __tablename__ = "notes"
    name: Mapped[str] = mapped_column(primary_key=True)


def engine_arguments(request: Request, driver: str) -> dict[str, Any]:
    login = request.database
    address = {key: login.get(key) for key in ("password", "host", "port", "database")}
    options = {"timeout": 60} if request.dialect == "sqlite" else {}
    return {
        "url": URL.create(driver, login.get("user"), **address),
        "connect_args": NO_TLS if driver == "mysql+pymysql" else options,
        "isolation_level": request.isolation.upper(),
        "pool_size": POOL_SIZE,
        "max_overflow": 0,
        "pool_timeout": 300,
    }


def pool_names(request: Request) -> tuple[str, str]:
    """Returns the name of the request's pool, and that of the pool for other connections."""
    return request.pool_name, f"{request.database['name']} elsewhere"


class SessionCaller(Caller):
    db: Session

    def serve(self, steps: list[Step]) -> None:
        with Session(_engines[self.request.pool_name]) as self.db:
            self.run(steps)
            self.db.commit()

    def sql(self, statement: str) -> None:
        self.db.execute(text(statement))

    def tenant(self, name: str) -> None:
        self.sql(f"SET LOCAL search_path = {name}")

    def book(self, payment: str, receipt: str, flush: bool) -> str:
        self.db.add(Booking(receipt=receipt, payment=payment))
        if flush:
            self.db.flush()
        return receipt

    def debit(self, account: str, flush: bool) -> None:
        loaded = self.db.get_one(Account, account)
        time.sleep(0.001)
        loaded.balance -= 1
        if flush:
            self.db.flush()

    def note(self, name: str) -> None:
        self.db.add(Note(name=name))
        self.db.flush()

    def note_elsewhere(self, name: str) -> None:
        with _engines[pool_names(self.request)[1]].begin() as other:
            other.execute(insert(Note).values(name=name))

    def transaction(self, read_only: bool, body: list[Step]) -> None:
        with self.db.begin():
            if read_only:
                self.sql("SET TRANSACTION READ ONLY")
            self.run(body)

    def savepoint(self, body: list[Step]) -> object:
        with contextlib.suppress(PlannedFailure), self.db.begin_nested():
            return self.run(body)
        return None


def run(request: Request) -> list[dict[str, Any]]:
    for name in pool_names(request):
        if name not in _engines:
            _engines[name] = create_engine(**engine_arguments(request, _DRIVERS[request.dialect]))
    return run_in_threads(request, SessionCaller)
