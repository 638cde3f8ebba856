"""A FastAPI endpoint that charges once for each key, and gives every request the same response.

uvicorn fastapi_payments:app
curl -X POST 'localhost:8000/accounts/17/charges?amount=100' -H 'Idempotency-Key: order-10017'
"""

import asyncio
import uuid
from typing import Annotated

from fastapi import FastAPI, Header, Request
from fastapi.responses import JSONResponse

import leasehold
import ledger

app = FastAPI()
locks = leasehold.aio.Client()


# Clients choose their keys, so the account is part of the key. Otherwise one client could get another's response.
@locks.idempotent(
    lambda account, idempotency_key: f"charge:{account}:{idempotency_key}", fingerprint=lambda amount: amount
)
async def charge(account: int, amount: int, idempotency_key: str) -> dict[str, str | int]:
    """Charges the amount, and returns a receipt."""
    async with locks.lock(f"account:{account}", wait="30s"):
        balance = await asyncio.to_thread(ledger.deposit, account, -amount)
    return {"receipt": str(uuid.uuid4()), "balance": balance}


@app.post("/accounts/{account}/charges")
async def post_charge(account: int, amount: int, idempotency_key: Annotated[str, Header()]) -> dict[str, str | int]:
    """A cancellation would not stop the thread, but would release the lock and leave the charge without a record."""
    return await leasehold.aio.uninterrupted(charge(account, amount, idempotency_key))


@app.exception_handler(leasehold.FingerprintMismatch)
def key_is_reused(request: Request, error: Exception) -> JSONResponse:
    """Refuses a different request with the same key."""
    return JSONResponse({"detail": "this key was used for another amount"}, status_code=422)


@app.exception_handler(leasehold.Busy)
@app.exception_handler(leasehold.StoreError)
def try_later(request: Request, error: Exception) -> JSONResponse:
    """Asks the caller to repeat the request with the same key."""
    return JSONResponse({"detail": "try again later"}, status_code=503, headers={"Retry-After": "1"})
