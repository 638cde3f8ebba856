"""A FastAPI application that books payments with SQLAlchemy. `payments.py` describes its protocol."""

import asyncio
import os
import uuid
from pathlib import Path

from fastapi import FastAPI, HTTPException
from fastapi.responses import PlainTextResponse
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import leasehold

SERIALIZATION_FAILURE = "40001"

app = FastAPI(default_response_class=PlainTextResponse)
locks = leasehold.aio.Client(os.environ["STORE_URL"])
Session = async_sessionmaker(create_async_engine(os.environ["DATABASE_URL"].replace(":", "ql+asyncpg:", 1)))
OPTIONS = {"db": lambda session: session} if os.environ["USE_DB"] == "true" else {"db": False}


class Base(DeclarativeBase):
    pass


class Booking(Base):
    __tablename__ = "bookings"
    receipt: Mapped[str] = mapped_column(primary_key=True)
    payment: Mapped[str]


@locks.idempotent(lambda payment: f"payment:{payment}", ttl=os.environ["TTL"], **OPTIONS)
async def book(session, payment, pause):
    receipt = str(uuid.uuid4())
    session.add(Booking(receipt=receipt, payment=payment))
    await session.flush()
    if pause:
        Path(pause).touch()
        while Path(pause).exists():
            await asyncio.sleep(0.01)
    return receipt


@app.post("/pay")
async def pay(payment: str, pause: str = "", rollback: bool = False):
    async with Session() as session, session.begin():
        receipt = await book(session, payment, pause)
        if rollback:
            raise HTTPException(409)
    return receipt


@app.exception_handler(leasehold.LeaseholdError)
def try_later(request, error):
    return PlainTextResponse(str(error), status_code=503)


@app.exception_handler(DBAPIError)
def try_again_after_a_conflict(request, error):
    is_conflict = getattr(error.orig, "sqlstate", None) == SERIALIZATION_FAILURE
    return PlainTextResponse(str(error), status_code=503 if is_conflict else 500)
