"""A decorator above one that registers the function would never run, so it is refused."""

import asyncio
import functools
import types

import celery.signals
import fastapi
import pytest
from conftest import call_asgi, output

import leasehold

FORMS = {
    "lock": lambda client: client.lock("x"),
    "job": lambda client: client.job("x"),
    "call": lambda client: client.idempotent("x"),
}


def refused(decorator):
    return pytest.raises(leasehold.ConfigError, match=f"below the {decorator} decorator.*LH0581")


def logged(function):
    @functools.wraps(function)
    def wrapper():
        return function()

    return wrapper


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("kind", [fastapi.FastAPI, fastapi.APIRouter])
def test_a_decorator_above_a_route_is_refused(client, url, form, kind):
    app = kind()
    with refused("route"):

        @FORMS[form](client)
        @app.post("/pay")
        def pay(): ...

    with refused("route"):

        @FORMS[form](leasehold.aio.Client(url))
        @app.websocket("/watch")
        async def watch(): ...


def test_a_route_is_found_at_import_through_a_wrapper_a_helper_and_a_module(python):
    script = """
        import fastapi, functools, types
        api = types.ModuleType("api")
        api.router = fastapi.APIRouter()
        def locked(function):
            return leasehold.connect(URL).lock("x")(functools.wraps(function)(lambda: function()))
        try:
            @locked
            @api.router.post("/pay")
            def pay(): ...
        except leasehold.ConfigError as error:
            print(error.code)
    """
    assert output(python(script)) == ["LH0581"]


def test_a_route_of_an_object_is_found(client):
    def add_routes(self):
        @client.lock("x")
        @logged
        @self.router.post("/pay")
        def pay(): ...

    with refused("route"):
        add_routes(types.SimpleNamespace(router=fastapi.APIRouter()))


def test_the_right_order_and_a_second_use_of_a_route_are_accepted(client):
    app = fastapi.FastAPI()

    @app.post("/refresh")
    def refresh():
        return client.list()

    @app.post("/pay")
    @client.lock("pay")
    def pay():
        return client.list()

    assert client.job("nightly")(refresh)() == leasehold.Ran(["nightly"])
    assert asyncio.run(call_asgi(app, "/pay")) == (200, ["pay"])


def test_a_decorator_above_a_receiver_is_refused(client):
    task_signal = celery.signals.Signal(name="test")
    with refused("receiver"):

        @client.lock("x")
        @task_signal.connect
        def on_task(**_): ...


def test_a_decorator_above_a_receiver_of_django_is_refused(python):
    script = """
        from django.db.models import signals
        from django.dispatch import receiver
        try:
            @leasehold.connect(URL).lock("x")
            @receiver(signals.post_save)
            def on_save(**_): ...
        except leasehold.ConfigError as error:
            print(error.code)
    """
    assert output(python(script)) == ["LH0581"]


def test_only_a_lock_may_be_above_a_view_decorator_of_django(python):
    script = """
        import django.conf
        django.conf.settings.configure()
        from django.contrib.auth.decorators import login_required, permission_required
        from django.views.decorators.csrf import csrf_protect
        from django.views.decorators.debug import sensitive_variables
        from django.views.decorators.http import require_POST
        client, aio = leasehold.connect(URL), leasehold.aio.Client(URL)
        def view(request): ...
        async def async_view(request): ...
        for decorator in [login_required, permission_required("pay"), require_POST, csrf_protect]:
            client.lock("x")(decorator(view))
            decorator(client.idempotent("x")(sensitive_variables()(view)))
            for each, function in [(client, view), (aio, async_view)]:
                for marking in [each.idempotent("y"), each.job("y", period="daily")]:
                    try:
                        marking(decorator(function))
                    except leasehold.ConfigError as error:
                        print(error.code)
    """
    assert output(python(script)) == ["LH0581"] * 16


@pytest.mark.full
@pytest.mark.parametrize(
    ("package", "registry", "decorator"),
    [
        ("flask", "flask.Flask('shop')", "post('/pay')"),
        ("flask", "flask.Blueprint('shop', 'shop')", "route('/pay')"),
        ("aiohttp.web", "aiohttp.web.RouteTableDef()", "post('/pay')"),
        ("ninja", "ninja.NinjaAPI()", "post('/pay')"),
        ("ninja", "ninja.Router()", "post('/pay')"),
        ("apscheduler.schedulers.blocking as module", "module.BlockingScheduler()", "scheduled_job('cron', hour=3)"),
    ],
)
def test_other_frameworks_accept_only_the_right_order(python, package, registry, decorator):
    script = f"""
        import django.conf
        django.conf.settings.configure()
        import {package}
        app = {registry}
        lock = leasehold.connect(URL).lock("x")
        @app.{decorator}
        @lock
        def right(request=None): ...
        try:
            @lock
            @app.{decorator.replace("/pay", "/refund")}
            def wrong(request=None): ...
        except leasehold.ConfigError as error:
            print(error.code)
    """
    assert output(python(script)) == ["LH0581"]
