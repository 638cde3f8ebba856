"""Runs the work of a FastAPI endpoint once for each `Idempotency-Key`. Copy this file into your project."""

import base64
import hashlib
import json
import logging
import re
from collections.abc import Callable
from typing import Any

from anyio import from_thread
from fastapi import Request, Response
from fastapi.responses import JSONResponse
from sqlalchemy import exc
from sqlalchemy.orm import Session

import leasehold

Work = Callable[[str, bytes], Response]

# Visible ASCII, perhaps in quotes. Commas are refused, because they join repeated headers.
KEY = re.compile(r'("?)([!#-+\--~]{1,255})\1')
MAX_STORED = 64_000  # Leasehold stores up to 64 KiB of JSON
OUTAGES = (leasehold.StoreError, leasehold.LeaseLost, exc.OperationalError, exc.InterfaceError, exc.TimeoutError)

locks = leasehold.connect()


class Rollback(Exception):
    def __init__(self, response: Response) -> None:
        self.response = response


def idempotent(request: Request, route: str, account: str, session: Session, work: Work) -> Response:
    """Call this in a `def` endpoint, whose thread no disconnect can cancel.

    `work` gets a key for other systems, and the request's body.
    """
    header = KEY.fullmatch(",".join(request.headers.getlist("Idempotency-Key")).strip())
    if not header:
        return refuse(400, "Send one Idempotency-Key of 1 to 255 characters, such as a UUID.")
    key = digest(account, route, header[2])
    body = from_thread.run(request.body)
    query = request.scope["query_string"].decode("latin-1")
    content = digest(request.method, request.scope["path"], query, hashlib.sha256(body).hexdigest())
    call = locks.idempotent(f"http:{key}", fingerprint=content, wait=0, db=session)
    try:
        stored = call.run(lambda: to_stored(work(key, body)))
    except Rollback as rollback:
        return rollback.response
    except leasehold.FingerprintMismatch:
        return refuse(422, "This Idempotency-Key was used for another request.")
    except leasehold.Busy:
        return refuse(409, "A request with this Idempotency-Key is in progress.")
    except OUTAGES:
        logging.getLogger(__name__).exception("%s is unavailable", route)
        return refuse(503, "Try again with the same Idempotency-Key.")
    return Response(base64.b64decode(stored["body"]), stored["status"], stored["headers"])


def to_stored(response: Response) -> dict[str, Any]:
    """Runs before the commit, so an exception here rolls the work back."""
    if response.status_code >= 400:
        raise Rollback(response)
    headers = {name: response.headers[name] for name in ("Content-Type", "Location") if name in response.headers}
    stored = {"status": response.status_code, "headers": headers, "body": base64.b64encode(response.body).decode()}
    if len(json.dumps(stored)) > MAX_STORED:
        raise ValueError("the response is too large to store")
    return stored


def digest(*parts: str) -> str:
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()


def refuse(status: int, detail: str) -> Response:
    return JSONResponse({"detail": detail}, status, {"Retry-After": "1"} if status in (409, 503) else {})
