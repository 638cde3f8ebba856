"""How the locks of `leasehold.redis` follow a client's connection settings, or refuse them."""

import asyncio
import contextlib
import re
import ssl
import traceback
from pathlib import Path

import pytest
import redis
import redis.asyncio
from conftest import TIMEOUT, until
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis_servers import HOST, Server, free_port, make_certificates

import leasehold.redis.asyncio
from leasehold.redis import CompatLock, Lock

PASSWORD = "hunter2 :/?#@%41&+é"
LOGIN = {"username": "a@b", "password": PASSWORD}
ONCE = {"retry": Retry(NoBackoff(), 0)}


def add_user(server, name="a@b", *rules):
    server.admin.execute_command("ACL", "SETUSER", name, "on", "~*", "&*", "+@all", *(rules or [f">{PASSWORD}"]))


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    make_certificates(directory)
    return directory


@pytest.fixture(scope="module")
def tls(certificates):
    files = {"ssl_ca_certs": "ca.pem", "ssl_certfile": "cert.pem", "ssl_keyfile": "key.pem"}
    return {"ssl": True, **{name: str(certificates / file) for name, file in files.items()}}


@pytest.fixture(scope="module", autouse=True)
def nodes(certificates):
    """Starts first, because a new cluster refuses writes for 2 s."""
    with contextlib.ExitStack() as stack:
        nodes = []
        for slots in [(0, 8191), (8192, 16383)]:
            bus = free_port()
            nodes.append(stack.enter_context(Server("cluster-enabled yes", f"cluster-port {bus}", tls=certificates)))
            add_user(nodes[-1])
            nodes[-1].admin.execute_command("CLUSTER", "ADDSLOTSRANGE", *slots)
        nodes[0].admin.execute_command("CLUSTER", "MEET", HOST, nodes[1].port, bus)
        yield nodes


@pytest.fixture(scope="module")
def server():
    with Server(password="admin") as server:
        add_user(server)
        yield server


@pytest.fixture(scope="module")
def secure(certificates):
    with Server(tls=certificates) as server:
        yield server


def check(client, name="job"):
    """Checks that the lock is the key which the client sees."""
    for kind in [Lock, CompatLock]:
        with client.lock(name, timeout=3600, lock_class=kind) as lock:
            assert lock.owned() and lock.extend(1) and not client.lock(name).acquire(blocking=False)
        with client.lock(name, blocking=False):
            assert not lock.acquire(blocking=False)


def check_async(connect, others=()):
    """The same for the client of `redis.asyncio` that `connect` returns."""

    async def main():
        client = connect()
        try:
            async with client.lock("job", timeout=3600, lock_class=leasehold.redis.asyncio.CompatLock) as lock:
                assert await lock.extend(1) and not await client.lock("job").acquire(blocking=False)
        finally:
            for each in [client, *others]:
                await each.aclose()

    asyncio.run(main())


def failure(kind, client, match=None):
    with pytest.raises(kind, match=match) as caught:
        Lock(client, "job").acquire()
    error = caught.value
    assert "hunter2" not in "".join(traceback.format_exception(error)) + repr(error.args) + repr(error.__context__)


def test_database_and_login(server):
    add_user(server, "open", "nopass")
    pool = redis.BlockingConnectionPool(host=HOST, port=str(server.port), db="5", **LOGIN)
    for client in [
        server.client(db=3, **LOGIN),
        server.client(password=b"admin", protocol=2),
        server.client(username="open"),
        redis.Redis(unix_socket_path=server.socket, db=2, **LOGIN),
        redis.Redis.from_url(f"redis://:admin@{HOST}:{server.port}/4"),
        redis.Redis.from_pool(pool),
    ]:
        with client:
            check(client)
            lock = Lock(client, "job")
            assert "hunter2" not in repr(lock) + repr(lock._engine)


def test_clients_of_asyncio(server, secure, tls):
    check_async(lambda: redis.asyncio.Redis(host=HOST, port=server.port, db=3, **LOGIN))
    check_async(lambda: redis.asyncio.Redis(unix_socket_path=server.socket, **LOGIN))
    check_async(lambda: redis.asyncio.Redis(host=HOST, port=secure.port, **tls))
    with pytest.raises(ValueError, match=r"use leasehold\.redis\.asyncio\.CompatLock"):
        CompatLock(redis.asyncio.Redis(host=HOST, port=server.port), "job")
    with pytest.raises(ValueError, match=r"use leasehold\.redis\.CompatLock"):
        leasehold.redis.asyncio.CompatLock(server.client(), "job")


def test_the_documented_permissions_are_enough(server):
    page = (Path(__file__).parents[3] / "docs/stores/redis.md").read_text()
    server.admin.execute_command(*re.search(r"ACL SETUSER locks [^`]+", page)[0].split())
    with server.client(username="locks", password="password") as client:
        first, other = CompatLock(client, "lock:job", 60), CompatLock(client, "lock:job", 60)
        assert first.acquire(token="a") and first.extend(3600) and first.reacquire() and first.locked()
        assert not other.acquire(blocking_timeout=0.01)
        other.local.token = "b"
        assert not other.owned()
        other.local.token = "a"
        assert other.owned() and other.extend(200 * 3600)
        other.release()
        assert not first.owned()
    assert not [entry for entry in server.admin.acl_log() if entry["username"] == "locks" and entry["context"] == "lua"]


def test_a_change_of_the_pool_is_followed(server):
    with server.client(**LOGIN) as client:
        check(client)
        client.connection_pool.disconnect()
        client.connection_pool.reset()
        client.connection_pool.connection_kwargs["db"] = 7
        check(client)


def test_refusals_of_the_server(server):
    add_user(server, "limited", f">{PASSWORD}", "-@scripting")
    for kind, settings in [
        (redis.AuthenticationError, {}),
        (redis.AuthenticationError, {"password": PASSWORD}),
        (redis.ResponseError, {"db": 99, **LOGIN}),
        (redis.exceptions.NoPermissionError, {**LOGIN, "username": "limited"}),
    ]:
        with server.client(**settings, **ONCE) as client:
            failure(kind, client)


def test_tls(secure, tls, certificates):
    for settings in [
        {"ssl_min_version": ssl.TLSVersion.TLSv1_2},
        {"ssl_certfile": certificates / "both.pem", "ssl_keyfile": None},
        {"host": "localhost", "ssl_check_hostname": False},
        {"ssl_cert_reqs": "none", "ssl_ca_certs": None},
        {"ssl_cert_reqs": None, "ssl_ca_certs": None},
    ]:
        with secure.client(**{**tls, **settings}) as client:
            check(client)


def test_tls_is_verified(secure, tls, certificates):
    other = str(certificates / "other-ca.pem")
    for settings in [
        {"host": "localhost"},
        {"ssl_ca_certs": None},
        {"ssl_ca_certs": other, "ssl_cert_reqs": "optional"},
        {"ssl_ca_certs": other, "ssl_check_hostname": False},
    ]:
        with secure.client(**{**tls, **settings}, **ONCE) as client:
            failure(redis.ConnectionError, client, "certificate")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ssl_ca_data", "PEM"),
        ("ssl_ca_path", "certificates"),
        ("ssl_password", PASSWORD),
        ("ssl_ciphers", "HIGH"),
        ("ssl_min_version", ssl.TLSVersion.TLSv1_3),
        ("ssl_min_version", ssl.TLSVersion.MAXIMUM_SUPPORTED),
        ("ssl_include_verify_flags", [ssl.VERIFY_CRL_CHECK_LEAF]),
        ("ssl_validate_ocsp", True),
        ("ssl_validate_ocsp_stapled", True),
        ("ssl_cert_reqs", "maybe"),
        ("credential_provider", redis.UsernamePasswordCredentialProvider("a", PASSWORD)),
        ("redis_connect_func", print),
        ("password", b"hunter2\xff"),
        ("password", "hunter2\ud800"),
        ("host", f"{HOST}/1"),
    ],
)
def test_a_setting_that_cannot_be_followed_is_refused(secure, tls, name, value):
    with secure.client(**{**tls, name: value}) as client:
        failure(ValueError, client, f"cannot reproduce.*{name}")


def test_other_classes_are_refused(server):
    class Connection(redis.Connection):
        pass

    class Pool(redis.ConnectionPool):
        pass

    class Prefixing(redis.Redis):
        def execute_command(self, command, key, *args, **options):
            return super().execute_command(command, f"app:{key}", *args, **options)

    class Harmless(redis.Redis):
        pass

    settings = {"host": HOST, "port": server.port, **LOGIN}
    for client in [
        redis.Redis(connection_pool=redis.ConnectionPool(connection_class=Connection, **settings)),
        redis.Redis(connection_pool=redis.ConnectionPool(ssl=True, **settings)),
        redis.Redis(connection_pool=Pool(**settings)),
        Prefixing(**settings),
        redis.Redis(**settings).pipeline(),
        redis.asyncio.Redis(**settings),
        f"redis://:hunter2@{HOST}:{server.port}",
    ]:
        failure(ValueError, client, "cannot reproduce")
    with Harmless(**settings) as client:
        check(client)


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_sentinel(certificates, tls, is_encrypted):
    files, tls = (certificates, tls) if is_encrypted else (None, {})
    with (
        Server(tls=files) as primary,
        Server(f"sentinel monitor main {HOST} {primary.port} 1", tls=files, sentinel=True, password="s3") as sentinel,
    ):
        add_user(primary)
        add_user(sentinel, "watcher")

        def manager(own=tls, **settings):
            own = {**own, "username": "watcher", "password": PASSWORD, "socket_timeout": TIMEOUT}
            return redis.Sentinel([(HOST, sentinel.port)], sentinel_kwargs=own, **LOGIN, **tls, **settings)

        with manager().master_for("main", db=2, socket_timeout=TIMEOUT) as client:
            check(client)
        own = {**tls, "username": "watcher", "password": PASSWORD}
        watchers = redis.asyncio.Sentinel([(HOST, sentinel.port)], sentinel_kwargs=own, **LOGIN, **tls)
        check_async(lambda: watchers.master_for("main"), watchers.sentinels)
        failure(ValueError, manager().slave_for("main"), "replica")
        failure(ValueError, manager(force_master_ip=HOST).master_for("main"), "force_master_ip")
        failure(ValueError, manager(min_other_sentinels=1).master_for("main"), "min_other_sentinels")
        failure(ValueError, manager({"ssl": not is_encrypted}).master_for("main"), "different TLS")


def test_cluster(nodes, tls):
    until(lambda: all(node.admin.execute_command("CLUSTER INFO")["cluster_state"] == "ok" for node in nodes))
    settings = {"host": HOST, "port": nodes[0].port, "socket_timeout": TIMEOUT, **LOGIN, **tls}
    with redis.RedisCluster(**settings) as client:
        assert client.get_node_from_key("a") != client.get_node_from_key("b")
        for name in ["a", "b", "{a}:1"]:
            check(client, name)
        assert Lock(client, "a")._engine is Lock(client, "b")._engine
    check_async(lambda: redis.asyncio.RedisCluster(**settings))
    for name, hook in [("address_remap", lambda address: address), ("redis_connect_func", lambda _: None)]:
        with redis.RedisCluster(**settings, **{name: hook}) as client:
            failure(ValueError, client, name)
