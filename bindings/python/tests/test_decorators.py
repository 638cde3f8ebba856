"""Decorators: names from arguments, the frameworks that read a signature, and spellings that do something else."""

import asyncio
import contextlib
import functools
import inspect
import json
from typing import Annotated

import celery
import fastapi
import kombu.utils.json
import pytest
from conftest import TIMEOUT, call_asgi

import leasehold

FORMS = {
    "lock": lambda client, name, **options: client.lock(name, **options),
    "scope": lambda client, name, **options: client.scope().lock(name, **options),
    "read": lambda client, name, **options: client.rwlock(name, **options).read(),
    "write": lambda client, name, **options: client.rwlock(name).write(**options),
    "semaphore": lambda client, name, **options: client.semaphore(name, 2, **options),
    "lock_all": lambda client, name, **options: client.lock_all(name, **options),
    "job": lambda client, name, **options: client.job(name, **options),
    "keyed job": lambda client, name, **options: client.job(name, key="k", **options),
    "periodic job": lambda client, name, **options: client.job(name, period="daily", **options),
}


@pytest.fixture
def app():
    with celery.Celery(broker="memory://", set_as_current=False) as app:
        yield app


@pytest.mark.parametrize("form", FORMS)
def test_every_form_takes_its_name_from_the_call(url, client, form):
    held = []

    def ship(order_id):
        held.extend(client.list())

    async def ship_async(order_id):
        ship(order_id)

    FORMS[form](client, lambda order_id: f"order:{order_id}")(ship)(1)
    asyncio.run(FORMS[form](leasehold.aio.Client(url), lambda order_id: f"order:{order_id}")(ship_async)(order_id=2))
    assert held == ["order:1", "order:2"]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (lambda order, shop: f"{shop}:{order}", "eu:7"),
        (lambda mode: mode, "fast"),
        (lambda *, order: f"{order}", "7"),
        (lambda order, /: f"{order}", "7"),
        (lambda self, order: f"{self.tenant}:{order}", "acme:7"),
        (lambda _, order, *rest, **others: f"{order}:{others['shop']}", "7:eu"),
        (lambda **given: f"{given['order']}", "7"),
        (lambda order, prefix="p": f"{prefix}:{order}", "p:7"),
        (lambda shop="other": shop, "eu"),
        (lambda: "constant", "constant"),
        ("{shop}:{order}".format, "eu:7"),
        (functools.partial(lambda prefix, order: f"{prefix}:{order}", "p"), "p:7"),
    ],
)
def test_a_name_does_not_depend_on_how_the_arguments_are_passed(client, name, expected):
    class Orders:
        tenant = "acme"

        @client.lock(name)
        def ship(self, order, shop="eu", *, mode="fast"):
            return client.list()

    ship = Orders().ship
    assert ship(7) == ship(order=7) == ship(7, "eu") == ship(mode="fast", shop="eu", order=7) == [expected]


def test_variadic_parameters(client):
    @client.lock(lambda *args, **kwargs: f"{args[0]}:{kwargs['b']}")
    @client.lock(lambda a, *rest: f"rest:{a}:{rest[0]}")
    @client.lock(lambda b: f"keyword:{b}")
    def work(a, *rest, **options):
        return client.list()

    assert work(1, 2, b=3) == ["1:3", "keyword:3", "rest:1:2"]


def test_several_names_and_a_key(client):
    @client.lock_all("bank", lambda source: f"a:{source}", lambda targets: (f"a:{target}" for target in targets))
    def transfer(source, targets):
        return client.list()

    def welcome(user):
        return user

    assert transfer(1, [2, 1]) == ["a:1", "a:2", "bank"]
    job = client.job(lambda user: f"welcome:{user}", key="first")
    assert [job(welcome)("ann"), job.run(welcome, user="bob")] == [leasehold.Ran("ann"), leasehold.Ran("bob")]
    assert job(welcome)("ann").reason == "done"


def test_mistakes_fail_early(client):
    def ship(order_id):
        pytest.fail("it ran")

    async def name(order_id):
        return "x"

    for misspelt in [lambda order: order, lambda order=None: str(order), "{order}".format]:
        with pytest.raises(TypeError, match=r"needs 'order', which is not a parameter of .*ship\(order_id\)"):
            client.lock(misspelt)(ship)
    with pytest.raises(TypeError, match="async def"):
        client.job(name)(ship)
    with pytest.raises(TypeError, match="compute the name instead"):
        client.job("ship", key=lambda order_id: order_id)
    with pytest.raises(TypeError, match="tll"):
        client.lock(lambda: "x", tll="1s")
    lock = client.lock(lambda order_id: order_id)
    for use in [lock.__enter__, lock.acquire, lock.if_free, client.job(lambda: "x").forget]:
        with pytest.raises(TypeError, match="only in a decorator"):
            use()
    for arguments, error, message in [
        ([], TypeError, "missing the argument 'order_id'"),
        ([None], TypeError, "must be a str, not NoneType"),
        ([f"order:{object()}"], ValueError, "differs in each process"),
        ([""], leasehold.ConfigError, "empty"),
    ]:
        with pytest.raises(error, match=message):
            lock(ship)(*arguments)


def test_fastapi_sees_the_parameters(url, client):
    app, aio = fastapi.FastAPI(), leasehold.aio.Client(url)

    @app.post("/blocking/{order_id}")
    @client.lock(lambda order_id: f"order:{order_id}")
    def blocking(order_id: int, count: int = 1):
        return [count, *client.list()]

    @app.post("/async/{order_id}")
    @aio.lock(lambda order_id: f"order:{order_id}")
    async def awaiting(order_id: int, count: int = 1):
        return [count, *await aio.list()]

    for path in ["blocking", "async"]:
        assert asyncio.run(call_asgi(app, f"/{path}/007?count=2")) == (200, [2, "order:7"])


def test_celery_sees_the_parameters(client, app):
    @app.task(bind=True)
    @client.lock(lambda order_id: f"order:{order_id}")
    def ship(self, order_id):
        return client.list()

    assert ship.apply((7,)).get() == ship.apply(kwargs={"order_id": 7}).get() == ["order:7"]
    assert list(inspect.signature(ship.run).parameters) == ["order_id"]
    with pytest.raises(TypeError, match="order_id"):
        ship.delay()


def test_celery_can_store_every_outcome(client, other):
    def stored(outcome):
        return json.loads(kombu.utils.json.dumps(outcome))

    job = client.job("report", period="365d")
    assert stored(job.run(list)) == {"outcome": "ran", "value": []}
    assert stored(job.run(list))["reason"] == "done"
    with other.lock("x") as lease:
        skipped = stored(client.job("x").run(list))
        assert (skipped["outcome"], skipped["busy"]["holder"]["token"]) == ("skipped", lease.token)
        assert stored(client.inspect("x"))["holders"][0]["token"] == lease.token


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("name", ["welcome:{user}", "welcome:%(user)s"])
def test_a_template_is_refused_unless_it_is_verbatim(client, form, name):
    held = []
    FORMS[form](client, "welcome:{tag}")(lambda user: None)
    with pytest.raises(leasehold.ConfigError, match=r"write `lambda user: f'welcome:\{user\}'`.*verbatim"):
        FORMS[form](client, name)(lambda user: None)
    FORMS[form](client, name, verbatim=True)(lambda user: held.extend(client.list()))("ann")
    assert held == [name]


@pytest.mark.parametrize("form", ["lock", "job"])
def test_a_decorator_above_a_task_or_a_context_manager_is_refused(client, app, form):
    with pytest.raises(leasehold.ConfigError, match=r"report runs without its lock.*below the task decorator"):

        @FORMS[form](client, "x")
        @app.task
        def report():
            pass

    with pytest.raises(leasehold.ConfigError, match="session runs without its lock; take the lock inside it"):

        @FORMS[form](client, "x")
        @contextlib.contextmanager
        def session():
            yield


def test_a_loss_in_a_dependency_cancels_the_endpoint(leasehold_sim):
    app = fastapi.FastAPI()

    async def locked():
        async with leasehold_sim.aio_client().lock("x") as lease:
            yield lease

    @app.post("/import")
    async def run_import(lease: Annotated[object, fastapi.Depends(locked)]):
        leasehold_sim.break_lease(lease)
        leasehold_sim.advance("11s")
        await asyncio.sleep(TIMEOUT)
        pytest.fail("the endpoint went on")

    app.add_exception_handler(leasehold.LeaseLost, lambda request, error: fastapi.responses.JSONResponse("lost", 503))
    assert asyncio.run(call_asgi(app, "/import")) == (503, "lost")
