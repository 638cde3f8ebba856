"""A decorator that runs a Django view once for each `Idempotency-Key`. Copy this file into your project."""

import base64
import functools
import hashlib
import json
import logging
import re
from collections.abc import Callable
from typing import Any

from django.db import InterfaceError, OperationalError, connection, transaction
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.template.response import SimpleTemplateResponse

import leasehold

View = Callable[..., HttpResponse]

# Visible ASCII, perhaps in quotes. Commas are refused, because they join repeated headers.
KEY = re.compile(r'("?)([!#-+\--~]{1,255})\1')
MAX_STORED = 64_000  # Leasehold stores up to 64 KiB of JSON
OUTAGES = (leasehold.StoreError, leasehold.LeaseLost, OperationalError, InterfaceError)

locks = leasehold.connect()


class Rollback(Exception):
    def __init__(self, response: HttpResponse) -> None:
        self.response = response


def idempotent(route: str) -> Callable[[View], View]:
    """Put this below the decorator that authenticates. The view gets a key for other systems as its second argument."""

    def decorate(view: View) -> View:
        @transaction.non_atomic_requests  # so that a failed commit is handled here, also under ATOMIC_REQUESTS
        @functools.wraps(view)
        def wrapper(request: HttpRequest, /, *args: Any, **kwargs: Any) -> HttpResponse:
            if not request.user.is_authenticated:
                return refuse(401, "Authenticate first.")
            header = KEY.fullmatch(request.headers.get("Idempotency-Key", "").strip())
            if not header:
                return refuse(400, "Send one Idempotency-Key of 1 to 255 characters, such as a UUID.")
            key = digest(str(request.user.pk), route, header[2])
            content = digest(request.method, request.get_full_path(), hashlib.sha256(request.body).hexdigest())
            call = locks.idempotent(f"http:{key}", fingerprint=content, wait=0, db=connection)
            try:
                stored = call.run(lambda: to_stored(view(request, key, *args, **kwargs)))
            except Rollback as rollback:
                return rollback.response
            except leasehold.FingerprintMismatch:
                return refuse(422, "This Idempotency-Key was used for another request.")
            except leasehold.Busy:
                return refuse(409, "A request with this Idempotency-Key is in progress.")
            except OUTAGES:
                logging.getLogger(__name__).exception("%s is unavailable", route)
                return refuse(503, "Try again with the same Idempotency-Key.")
            return HttpResponse(base64.b64decode(stored["body"]), status=stored["status"], headers=stored["headers"])

        return wrapper

    return decorate


def to_stored(response: HttpResponse) -> dict[str, Any]:
    """Runs before the commit, so an exception here rolls the view's writes back."""
    if response.status_code >= 400:
        raise Rollback(response)
    if isinstance(response, SimpleTemplateResponse):
        response.render()
    headers = {name: response[name] for name in ("Content-Type", "Location") if name in response}
    stored = {"status": response.status_code, "headers": headers, "body": base64.b64encode(response.content).decode()}
    if len(json.dumps(stored)) > MAX_STORED:
        raise ValueError("the response is too large to store")
    return stored


def digest(*parts: str | None) -> str:
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()


def refuse(status: int, detail: str) -> HttpResponse:
    return JsonResponse({"detail": detail}, status=status, headers={"Retry-After": "1"} if status in (409, 503) else {})
