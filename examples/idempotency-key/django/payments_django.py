"""A Django application that books payments and refunds, and answers with its gateway's reply."""

import os
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import unquote, urlsplit

from django.conf import settings
from django.contrib.auth import get_user_model
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path

from idempotent_view import idempotent

ACCOUNTS = {"Bearer ada": 1, "Bearer bob": 2}
GATEWAY = urlsplit(os.environ["GATEWAY_URL"])
URL = urlsplit(os.environ["DATABASE_URL"])
DATABASE = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": URL.hostname,
    "PORT": URL.port,
    "NAME": URL.path[1:],
    "USER": URL.username,
    "PASSWORD": unquote(URL.password or ""),
    "ATOMIC_REQUESTS": True,
}


def authenticate(get_response: Callable[[HttpRequest], HttpResponse]) -> Callable[[HttpRequest], HttpResponse]:
    """Stands in for your authentication."""

    def middleware(request: HttpRequest) -> HttpResponse:
        account = ACCOUNTS.get(request.headers.get("Authorization", ""))
        if account is None:
            return HttpResponse(status=401)
        request.user = get_user_model()(pk=account)
        return get_response(request)

    return middleware


@idempotent("payments")
def pay(request: HttpRequest, key: str, order: str) -> HttpResponse:
    return book(request, key, "payment", order)


@idempotent("refunds")
def refund(request: HttpRequest, key: str, order: str) -> HttpResponse:
    return book(request, key, "refund", order)


def book(request: HttpRequest, key: str, kind: str, order: str) -> HttpResponse:
    with connection.cursor() as cursor:
        insert = "INSERT INTO booking (account, kind, order_id) VALUES (%s, %s, %s) RETURNING id"
        cursor.execute(insert, [str(request.user.pk), kind, order])
        [booking] = cursor.fetchone()
    # A rollback cannot undo the charge, so the gateway must recognize a retry by its key.
    with closing(HTTPConnection(GATEWAY.netloc, timeout=30)) as gateway:
        gateway.request("POST", f"/{kind}", request.body, {"Idempotency-Key": key})
        reply = gateway.getresponse()
        headers = {"Content-Type": "application/octet-stream", "Location": f"/bookings/{booking}"}
        return HttpResponse(reply.read(), status=reply.status, headers=headers)


urlpatterns = [path("orders/<order>/payments", pay), path("orders/<order>/refunds", refund)]
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": DATABASE},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    LOGGING_CONFIG=None,
    MIDDLEWARE=[f"{__name__}.authenticate"],
    ROOT_URLCONF=__name__,
)
application = get_wsgi_application()
