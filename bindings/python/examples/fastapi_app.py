"""A FastAPI endpoint that runs for one account at a time, across all workers.

gunicorn fastapi_app:app --preload --workers 4 --worker-class uvicorn_worker.UvicornWorker
curl -X POST 'localhost:8000/accounts/17/deposits?amount=100'
"""

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

import leasehold
import ledger

app = FastAPI()
locks = leasehold.connect()  # With --preload, this runs once, before gunicorn forks.


# FastAPI runs a plain `def` on a thread. For an `async def`, use a `leasehold.aio.Client()`.
@app.post("/accounts/{account}/deposits")
def deposit(account: int, amount: int) -> dict[str, int]:
    """Deposits the amount, and returns the new balance."""
    with locks.lock(f"account:{account}", wait="30s"):
        return {"balance": ledger.deposit(account, amount)}


@app.exception_handler(leasehold.Busy)
@app.exception_handler(leasehold.StoreError)
def try_later(request: Request, error: Exception) -> JSONResponse:
    """Tells the caller that nothing was done."""
    return JSONResponse({"detail": "try again later"}, status_code=503, headers={"Retry-After": "1"})
