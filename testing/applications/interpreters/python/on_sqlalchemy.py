"""An application with a SQLAlchemy session for each request."""

import asyncio
import contextlib
import time
from collections.abc import Iterator
from typing import Any

import on_fastapi
import sqlalchemy_habits as habits
from sqlalchemy import URL, Engine, create_engine, insert, text
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from sqlalchemy_habits import Booking, Note
from steps import NO_TLS, POOL_SIZE, Caller, PlannedFailure, Request, Step, run_in_threads

_DRIVERS = {"sqlite": "sqlite", "postgres": "postgresql+psycopg", "mysql": "mysql+pymysql"}
_engines: dict[str, Engine] = {}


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
    session: Session
    earlier: Any = None
    is_in_block = False
    """Whether the caller, or the plain twin of a call, has begun the session's transaction."""

    def serve(self, steps: list[Step]) -> None:
        engine = _engines[self.request.pool_name]
        binding = self.option("binding")
        arguments = habits.SESSION_ARGUMENTS.get(self.option("session"), {})
        with contextlib.ExitStack() as cleanup:
            if binding == "get_bind":
                self.db = self.session = habits.RoutingSession(info={"engine": engine}, **arguments)
            elif binding == "scoped_session":
                self.db = scoped_session(sessionmaker(engine, **arguments))
                self.session = self.db()
            else:
                bind = cleanup.enter_context(engine.connect()) if binding == "connection" else engine
                self.db = self.session = Session(bind, **arguments)
            with self.session:
                self.run(steps)
                if self.session.in_transaction():
                    self.session.commit()

    @contextlib.contextmanager
    def plain_transaction(self) -> Iterator[None]:
        if self.is_in_block:
            habits.begin_on_sqlite(self.session)
            with self.session.begin_nested():
                yield
            return
        # A session that has read continues in that transaction.
        with self.session.get_transaction() or self.session.begin(), self._in_block():
            habits.begin_on_sqlite(self.session)
            yield

    @contextlib.contextmanager
    def _in_block(self) -> Iterator[None]:
        self.is_in_block = True
        try:
            yield
        finally:
            self.is_in_block = False

    def sql(self, statement: str) -> None:
        self.session.execute(text(statement))

    def value_of(self, query: str) -> object:
        return self.session.scalar(text(query))

    def tenant(self, name: str) -> None:
        habits.choose_tenant(self.session, self.option("tenant"), name)

    def book(self, payment: str, receipt: str, flush: bool) -> str:
        self.session.add(Booking(receipt=receipt, payment=payment))
        if flush:
            self.session.flush()
        return receipt

    def debit(self, account: str, flush: bool) -> None:
        if self.option("update") == "in SQL":
            return habits.debit_in_sql(self.session, account)
        loaded, attribute = habits.load_for_debit(self.session, self.option("update"), account, self.earlier)
        amount = getattr(loaded, attribute)
        time.sleep(0.001)
        setattr(loaded, attribute, amount - 1)
        if flush:
            self.session.flush()

    def note(self, name: str) -> None:
        self.session.add(Note(name=name))
        self.session.flush()

    def note_elsewhere(self, name: str) -> None:
        with _engines[pool_names(self.request)[1]].begin() as other:
            other.execute(insert(Note).values(name=name))

    def rival(self, statement: str) -> None:
        with _engines[pool_names(self.request)[1]].begin() as other:
            other.execute(text(statement))

    def load_versioned(self, account: str) -> None:
        self.versioned = self.session.get_one(habits.VersionedAccount, account)
        self.sum = self.versioned.balance - 1

    def store_versioned(self, account: str) -> None:
        self.versioned.balance = self.sum

    def transaction(self, read_only: bool, body: list[Step]) -> None:
        def handle() -> None:
            if read_only:
                self.sql("SET TRANSACTION READ ONLY")
            with self._in_block():
                self.run(body)

        if scope := self.option("FastAPI scope"):
            asyncio.run(on_fastapi.post(f"/blocking/{scope}", self.session.begin, handle, self.events))
            return
        with self.session.begin():
            handle()

    def savepoint(self, body: list[Step]) -> object:
        with contextlib.suppress(PlannedFailure), self.session.begin_nested():
            return self.run(body)
        return None

    def choose_isolation(self, level: str) -> None:
        self.session.connection(execution_options={"isolation_level": level})

    def show_isolation(self) -> None:
        self.mark(self.session.connection().get_isolation_level())

    def look_up(self, account: str) -> None:
        self.earlier = habits.look_up(self.session, self.request.options["earlier read"], account)

    def charge(self, attribute: str, receipt: str) -> None:
        self.session.add(Note(name=f"{receipt}-charged-{habits.amount_of(self.earlier, attribute)}"))

    def show_earlier(self, attribute: str) -> None:
        self.mark(f"{attribute} {habits.amount_of(self.earlier, attribute)}")

    def change_earlier(self) -> None:
        self.earlier.version = 7

    def listen(self, receipt: str) -> None:
        habits.listen(self.session, self.request.options["listener"], receipt, self.events)

    def duplicate(self, account: str) -> None:
        self.session.add(habits.VersionedAccount(name=account, balance=0))

    def entity_of(self, form: str, receipt: str) -> object:
        return habits.entity_of(self.session, form, receipt)

    def declared_type(self) -> type | None:
        return habits.entity_class(self.option("result")) or super().declared_type()


def run(request: Request) -> list[dict[str, Any]]:
    for name in pool_names(request):
        if name not in _engines:
            _engines[name] = create_engine(**engine_arguments(request, _DRIVERS[request.dialect]))
    return run_in_threads(request, SessionCaller)
