"""A call that returns the object of an ORM, where it declares a model."""

import dataclasses
import types
from datetime import date
from decimal import Decimal
from typing import TypedDict

import pydantic
import pytest
import sqlalchemy
import sqlmodel
from databases import on
from databases import way as way
from sqlalchemy import orm
from starlette.responses import JSONResponse
from test_db import Effect
from test_idempotent_values import returning

from leasehold import ResultUnavailable
from leasehold.testing import Sim

ROW = types.SimpleNamespace(id=1, total=Decimal("1.50"), secret="pin")


class Receipt(pydantic.BaseModel):
    id: int
    total: Decimal = Decimal(0)


class Account(pydantic.BaseModel):
    id: int
    secret: str


@dataclasses.dataclass
class Slip:
    id: int
    total: Decimal


@dataclasses.dataclass
class Envelope:
    slip: Slip


class Fields(TypedDict):
    total: Decimal


class Defaults(pydantic.BaseModel):
    note: str = ""


class Rows:
    """Like Django's `QuerySet`."""

    def __init__(self, *rows):
        self._rows = rows

    def __len__(self):
        return len(self._rows)

    def __iter__(self):
        return iter(self._rows)


RECEIPT = Receipt(id=1, total="1.50")


@pytest.mark.parametrize(
    ("value", "kind", "expected"),
    [
        (ROW, Receipt, RECEIPT),
        (ROW, Receipt | None, RECEIPT),
        (ROW, Slip, Slip(1, ROW.total)),
        (ROW, Fields, {"total": ROW.total}),
        (types.SimpleNamespace(slip=ROW), Envelope, Envelope(Slip(1, ROW.total))),
        (Account(id=1, secret="pin"), Receipt, Receipt(id=1)),
        ([ROW], list[Receipt], [RECEIPT]),
        (Rows(ROW), list[Receipt], [RECEIPT]),
        (Rows(), list[Receipt], []),
        ((ROW, 201), tuple[Receipt, int], (RECEIPT, 201)),
        ({"a": ROW}, dict[str, Receipt], {"a": RECEIPT}),
    ],
)
@pytest.mark.parametrize("by_codec", [False, True])
def test_a_repeat_gets_the_declared_model(caplog, value, kind, expected, by_codec):
    client = Sim().client()
    work = client.idempotent("k", codec=kind if by_codec else None)(returning(value, object if by_codec else kind))
    assert work() is value
    assert work() == expected
    assert not caplog.records
    assert "pin" not in repr(client.idempotent("k").run(pytest.fail))


@pytest.mark.parametrize(
    ("value", "kind"), [(types.SimpleNamespace(id=1), Slip), (JSONResponse({}), Receipt), (JSONResponse({}), Defaults)]
)
def test_an_object_without_the_fields_reaches_only_the_first_caller(caplog, value, kind):
    work = Sim().client().idempotent("k")(returning(value, kind))
    assert work() is value
    assert "LH0521" in caplog.text
    with pytest.raises(ResultUnavailable):
        work()


def test_a_codec_for_a_class_without_equality_does_not_warn(caplog):
    codec = (lambda response: response.status_code, lambda status: JSONResponse({}, status))
    work = Sim().client().idempotent("k", codec=codec)(lambda: JSONResponse({}, 201))
    assert [work().status_code, work().status_code] == [201, 201]
    assert not caplog.records


@on("session-sqlite", "async_session-sqlite")
async def test_the_model_is_read_before_the_commit_expires_the_object(way):
    async def work(lease):
        way.db.add(effect := Effect(id=1))
        return effect

    key = way.client("memory:", strict=True).idempotent("pay", db=way.db, codec=Receipt)
    first = await way.perform(key, work)
    assert (type(first), first.id) == (Effect, 1)
    assert await way.perform(key, work) == Receipt(id=1)


def test_a_value_of_one_type_of_a_union_is_not_stored_as_another():
    accounts = [Account(id=1, secret="pin")]
    client = Sim().client()
    call = client.idempotent("k", codec=list[Slip] | list[Account])
    assert call.run(lambda: accounts) is accounts
    assert call.run(pytest.fail) == accounts
    ambiguous = client.idempotent("other", codec=list[Receipt] | list[Account])
    assert ambiguous.run(lambda: accounts) is accounts
    with pytest.raises(ResultUnavailable):
        ambiguous.run(pytest.fail)


class Table(sqlmodel.SQLModel, registry=orm.registry()):
    pass


class Refund(Table, table=True):
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    day: date
    state: str | None = sqlmodel.Field(default=None, sa_column_kwargs={"server_default": "open"})


@pytest.mark.parametrize("is_listed", [False, True])
@on("session-sqlite", "async_session-sqlite")
async def test_the_first_caller_s_object_of_sqlmodel_has_its_fields(way, is_listed):
    way.server.sql(str(sqlalchemy.schema.CreateTable(Refund.__table__)))

    async def work(lease):
        way.db.add(refund := Refund(day=date(2027, 1, 1)))
        return [refund] if is_listed else refund

    key = way.client("memory:", strict=True).idempotent("pay", db=way.db, codec=list[Refund] if is_listed else Refund)
    for _ in range(2):
        result = await way.perform(key, work)
        refund = result[0] if is_listed else result
        assert refund.model_dump() == {"id": 1, "day": date(2027, 1, 1), "state": "open"}


@on("session-sqlite", "async_session-sqlite")
async def test_the_first_caller_s_object_stays_in_its_session(way):
    way.server.sql(str(sqlalchemy.schema.CreateTable(Refund.__table__)))

    async def work(lease):
        way.db.add(refund := Refund(day=date(2027, 1, 1)))
        return refund

    refund = await way.perform(way.client("memory:").idempotent("pay", db=way.db, codec=Refund), work)
    refund.state = "sent"
    await way.result(way.db.commit())
    assert way.server.sql("SELECT state FROM refund") == [("sent",)]


class Mapped(orm.MappedAsDataclass, orm.DeclarativeBase):
    pass


class Transfer(Mapped):
    __tablename__ = "transfer"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, init=False)
    day: orm.Mapped[date]


@on("session-sqlite", "async_session-sqlite")
async def test_every_caller_s_dataclass_of_sqlalchemy_has_its_fields(way):
    way.server.sql(str(sqlalchemy.schema.CreateTable(Transfer.__table__)))

    async def work(lease) -> Transfer:
        way.db.add(transfer := Transfer(date(2027, 1, 1)))
        return transfer

    key = way.client("memory:", strict=True).idempotent("pay", db=way.db, codec=Transfer)
    for _ in range(2):
        fields = vars(await way.perform(key, work))
        assert (fields["id"], fields["day"]) == (1, date(2027, 1, 1))
