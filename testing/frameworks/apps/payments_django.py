"""A Django application that books payments under ATOMIC_REQUESTS. `payments.py` describes its protocol."""

import os
import time
import uuid
from pathlib import Path
from urllib.parse import unquote, urlsplit

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models
from django.http import HttpResponse
from django.urls import path
from django.utils.deprecation import MiddlewareMixin
from psycopg.errors import SerializationFailure

import leasehold

URL = urlsplit(os.environ["DATABASE_URL"])
DATABASE = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": URL.hostname,
    "PORT": URL.port,
    "NAME": URL.path[1:],
    "USER": URL.username,
    "PASSWORD": unquote(URL.password),
    "ATOMIC_REQUESTS": True,
    "CONN_MAX_AGE": None,
}
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": DATABASE},
    MIDDLEWARE=[f"{__name__}.Errors"],
    ROOT_URLCONF=__name__,
    LOGGING_CONFIG=None,
)
locks = leasehold.connect(os.environ["STORE_URL"])
OPTIONS = {"db": connection} if os.environ["USE_DB"] == "true" else {"db": False}


class Declined(Exception):
    pass


class Errors(MiddlewareMixin):
    def process_exception(self, request, error):
        if isinstance(error, Declined):
            return HttpResponse(status=409)
        if isinstance(error, leasehold.LeaseholdError) or isinstance(error.__cause__, SerializationFailure):
            return HttpResponse(str(error), status=503)
        return None


application = get_wsgi_application()


class Booking(models.Model):
    receipt = models.CharField(primary_key=True, max_length=36)
    payment = models.CharField(max_length=64)

    class Meta:
        app_label = "payments"
        db_table = "bookings"


@locks.idempotent(lambda payment: f"payment:{payment}", ttl=os.environ["TTL"], **OPTIONS)
def book(payment, pause):
    booking = Booking.objects.create(receipt=str(uuid.uuid4()), payment=payment)
    if pause:
        Path(pause).touch()
        while Path(pause).exists():
            time.sleep(0.01)
    return booking.receipt


def pay(request):
    receipt = book(request.GET["payment"], request.GET.get("pause"))
    if "rollback" in request.GET:
        raise Declined
    return HttpResponse(receipt)


urlpatterns = [path("pay", pay)]
