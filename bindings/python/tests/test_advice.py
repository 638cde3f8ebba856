"""What a report says about a slip, and where it points."""

import fastapi
import pytest
import sqlalchemy as sa
import sqlalchemy.orm
from databases import on
from databases import way as way
from fastapi.testclient import TestClient

import leasehold


@pytest.mark.parametrize("kind", ["idempotent", "job", "lock"])
def test_a_function_that_lacks_its_f_is_refused(client, kind):
    def deposit(account, key):
        return account

    def name(account):
        """Has a docstring, as a lambda cannot."""
        return "deposit:{account.id}"

    describe = getattr(client, kind)
    for forgetful in [lambda account, key: "deposit:{account}:{key}", name]:
        with pytest.raises(leasehold.ConfigError, match=r"add the missing `f`.*LH0587"):
            describe(forgetful)(deposit)
        describe(forgetful, verbatim=True)(deposit)
    describe(lambda account: "deposit:{account}".format(account=account))(deposit)  # noqa: UP032
    describe(lambda account: f"deposit:{{account}}:{account}")(deposit)
    describe(lambda account: "{shop}:deposits")(deposit)


@on("session-sqlite")
async def test_the_message_of_a_refusal_has_its_fix(way, client):
    with pytest.raises(leasehold.ConfigError) as error:
        client.lock("stock", db=way.db).acquire()
    assert "use a `with` block" in error.value.args[0]
    with pytest.raises(leasehold.ConfigError) as error:
        client.idempotent("pay", db=way.db).run(way.db.commit)
    assert "use `flush()`; Leasehold commits" in error.value.args[0]


class Account:
    """Has no JSON, like a model of Django."""


def test_a_declared_result_is_not_told_to_declare_its_type(client, caplog):
    def load() -> Account:
        return Account()

    client.idempotent("load").run(load)
    assert "codec=(encode, decode)" in caplog.text
    assert "annotation" not in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
def test_a_report_names_the_endpoint_instead_of_fastapi(client, url, is_async):
    app = fastapi.FastAPI()
    session = sa.orm.Session(sa.create_engine("sqlite://", connect_args={"check_same_thread": False}))
    outer = leasehold.aio.Client(url) if is_async else client

    def pay(): ...

    async def async_pay(): ...

    def key():
        """Opens a transaction around the call, on the endpoint's own thread or task."""
        session.begin()
        return "pay"

    endpoint = async_pay if is_async else pay
    app.post("/pay")(outer.idempotent(key)(endpoint))
    with session, pytest.raises(leasehold.ConfigError, match=f"test_advice.py:{endpoint.__code__.co_firstlineno}"):
        TestClient(app).post("/pay")
