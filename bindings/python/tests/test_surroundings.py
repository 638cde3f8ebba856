"""The process changes around a client: its directory, environment, descriptors, logging and shutdown."""

import asyncio
import gc
import logging
import textwrap
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
import trio
from conftest import TIMEOUT, is_free, output, until
from stores import url_of

import leasehold

COUNT = """
def count():
    return len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task"))
"""


@pytest.mark.parametrize("given", ["'sqlite:locks.db'", "None"])
@pytest.mark.parametrize("create", ["connect", "Client"])
def test_a_child_keeps_the_store_after_a_change_of_directory_and_environment(python, client, tmp_path, create, given):
    script = f"""
        os.chdir({str(tmp_path)!r})
        os.environ["LEASEHOLD_STORE"] = "sqlite:locks.db"
        client = leasehold.{create}({given})
        os.mkdir("elsewhere")
        os.chdir("elsewhere")
        os.environ.update(LEASEHOLD_STORE="memory:", LEASEHOLD_NAMESPACE="other")
        if os.fork() == 0:
            print(client.lock("x").try_acquire())
            sys.exit()
        print(os.wait()[1], *os.listdir())
    """
    with client.lock("x"):
        assert output(python(script)) == ["None", "0"]


def test_an_asyncio_client_from_import_time_serves_forked_workers(python, tmp_path):
    script = f"""
        import asyncio
        client = leasehold.aio.Client(URL)
        @client.lock(lambda name: name)
        async def work(name):
            return (await client.inspect(name)).holders[0].pid == os.getpid()
        print(os.path.exists({str(tmp_path / "locks.db")!r}))
        for _ in range(2):
            if os.fork() == 0:
                print(asyncio.run(work("x")))
                sys.exit()
            print(os.wait()[1], asyncio.run(work("x")))
    """
    assert output(python(script)) == ["False", *["True", "0", "True"] * 2]
    with pytest.raises(leasehold.ConfigError):
        leasehold.aio.Client("no URL")


@pytest.mark.parametrize("store", ["sqlite", "redis"])
@pytest.mark.parametrize("is_noticed_late", [False, True])
def test_closing_all_descriptors_stops_the_old_client_and_spares_the_programs_files(
    python, url, tmp_path, name, store, is_noticed_late
):
    script = f"""
        old, unused = leasehold.connect(URL), leasehold.Client(URL)
        for _ in range(70):  # These make the embedded store plan a cleanup.
            old.lock("{name}").acquire().release()
        lease = old.lock("{name}:held", ttl="1s").acquire()
        time.sleep(0.1)
        os.closerange(3, 1024)
        files = [open(f"{tmp_path}/own-{{number}}", "w+b", buffering=0) for number in range(40)]
        time.sleep(1.3 if {is_noticed_late} else 0)  # The renewal and the cleanup are due.
        for use in [old.lock("{name}").acquire, lease.check]:
            try:
                use()
            except leasehold.LeaseholdError as error:
                print(type(error).__name__, "descriptors" in str(error))
        for client in [leasehold.connect(URL), unused]:
            with client.lock("{name}") as new:
                print(new.state)
        old.close()
        del old, lease, use
        if os.fork() == 0:
            os._exit(any(os.fstat(file.fileno()).st_size for file in files))
        print(os.wait()[1], all(os.path.samestat(os.fstat(file.fileno()), os.stat(file.name)) for file in files))
    """
    words = output(python(script, url if store == "sqlite" else url_of(store)))
    assert words == ["ConfigError", "True", "LeaseLost", "False", "held", "held", "0", "True"]
    assert [file.name for file in tmp_path.glob("own-*") if file.stat().st_size] == []


def test_unreferenced_clients_are_reclaimed(python):
    script = """
        import asyncio
        async def use():
            async with leasehold.aio.Client(URL).lock("x"):
                pass
        leasehold.Client(URL)
        descriptors, threads = count()
        for _ in range(10):
            asyncio.run(use())
            with leasehold.connect(URL).scope() as scope, scope.lock("x"):
                pass
            leasehold.connect(URL).lock("x").acquire().release()
        del scope
        while count()[0] > descriptors + 2 or count()[1] > threads:  # Tokio may keep a pair of sockets.
            time.sleep(0.01)
    """
    assert output(python(COUNT + textwrap.dedent(script))) == []


def test_threads_leak_nothing_if_gevent_and_eventlet_are_only_imported(python):
    script = """
        import threading, warnings
        warnings.simplefilter("ignore")
        import eventlet.hubs, gevent
        lock = leasehold.connect(URL).lock("x")
        def request():
            with lock:
                pass
        request()
        before = count()[0]
        for _ in range(100):
            thread = threading.Thread(target=request)
            thread.start()
            thread.join()
        print(count()[0] - before < 10)
    """
    assert output(python(COUNT + textwrap.dedent(script))) == ["True"]


@pytest.mark.parametrize("patch", ["", "eventlet.monkey_patch()"])
def test_eventlet(python, patch):
    script = f"""
        import logging, warnings
        warnings.simplefilter("ignore")
        import eventlet
        {patch}
        client, records = leasehold.connect(URL), []
        logging.getLogger("leasehold").addFilter(records.append)
        def work(name):
            with client.lock("x") as lease:
                print(name, lease.lost.wait(0.05))
                eventlet.sleep(0.05)
                print(name)
        for thread in [eventlet.spawn(work, name) for name in "ab"]:
            thread.wait()
        client.lock("dropped").__enter__()
        while not records:
            eventlet.sleep(0.01)
    """
    assert output(python(script)) == ["a", "False", "a", "b", "False", "b"]


def test_trio_is_refused_with_advice(url, client):
    with pytest.raises(RuntimeError, match="with trio, use"):
        trio.run(leasehold.aio.Client(url).lock("x").acquire)
    assert trio.run(trio.to_thread.run_sync, client.lock("x")(client.list)) == ["x"]


def test_an_anyio_cancellation_releases_without_a_warning(url, client, caplog):
    aio = leasehold.aio.Client(url)

    async def cancel(scope):
        scope.cancel()
        await anyio.sleep_forever()

    async def main():
        with anyio.CancelScope() as scope:
            async with aio.lock("block"), aio.lock_all("a", "b"):
                await cancel(scope)
        with anyio.CancelScope() as scope:
            lease = await aio.lock("manual").acquire()
            try:
                await cancel(scope)
            finally:
                await lease.release()
        with anyio.CancelScope() as scope:
            await aio.job("job").run(cancel, scope)
        with anyio.CancelScope() as scope:
            async for _ in aio.election("leader"):
                await cancel(scope)

    anyio.run(main)
    gc.collect()
    until(lambda: not client.list())
    client.lock("last").__enter__()
    until(lambda: "name=last" in caplog.text)
    assert caplog.text.count("garbage collected") == 1


def test_a_later_change_of_the_log_level_takes_effect(client, caplog):
    with caplog.at_level(logging.DEBUG, "leasehold"), client.lock("logged"):
        until(lambda: "name=logged" in caplog.text)


def test_a_client_works_in_an_exit_hook_and_in_a_thread_that_outlives_main(python):
    script = """
        import atexit, threading
        client = leasehold.Client(URL)
        def use(client):
            print(client.job("x").run(int))
        atexit.register(lambda: use(leasehold.connect(URL)))
        atexit.register(use, client)
        threading.Thread(target=lambda: (threading.main_thread().join(), use(client))).start()
    """
    assert output(python(script)) == ["Ran(value=0)"] * 3


def test_every_lease_is_renewed_after_close(leasehold_sim):
    client, other = leasehold_sim.client(), leasehold_sim.client("b")

    def work(run):
        with client.lock("block", ttl="10s") as lease:
            manual, term = client.lock("manual", ttl="10s").acquire(), client.election("e", ttl="10s").campaign()
            client.close()
            with pytest.raises(leasehold.ConfigError, match="closed"):
                client.lock("later").acquire()
            leasehold_sim.advance("1m")
            assert other.list() == ["block", "e", "job", "manual"]
            assert (run.state, lease.state, manual.state, term.leading) == ("held", "held", "held", False)
            manual.release()
            term.resign()

    assert client.job("job", key="k", ttl="10s").run_with_lease(work) == leasehold.Ran(None)
    assert other.list() == []
    assert other.job("job", key="k").run(int).reason == "done"


def test_close_ends_waits_and_a_later_release_works(url, client, other):
    lease = client.lock("x").acquire()
    with ThreadPoolExecutor(1) as pool, other.lock("y"):
        waiter = pool.submit(client.lock("y").acquire)
        until(lambda: other.inspect("y").waiters)
        client.close()
        assert isinstance(waiter.exception(TIMEOUT), leasehold.ConfigError)
    lease.release()
    assert is_free(other, "x")

    async def main():
        aio = leasehold.aio.Client(url)
        async with aio.lock("x") as lease:
            await aio.close()
            assert lease.state == "held"

    asyncio.run(main())
    assert is_free(other, "x")


def test_a_daemon_that_reuses_the_runtimes_socket_number_gets_a_clear_error(python, url):
    script = """
        import socket
        leasehold.connect("memory:").close()
        # The number is taken first. Otherwise a background thread may restore the socket while it is free.
        receiver, sender = (end.detach() for end in socket.socketpair())
        for number in range(480, 496):
            os.dup2(receiver, number)
        os.write(os.dup2(sender, 500), b"x")
        os.closerange(3, 480)
        try:
            leasehold.connect("memory:").lock("a").acquire()
        except leasehold.ConfigError as error:
            print("reused its descriptor" in str(error))
        print(socket.fromfd(480, socket.AF_UNIX, socket.SOCK_STREAM).recv(1, socket.MSG_DONTWAIT) == b"x")
    """
    assert output(python(script, url)) == ["True", "True"]
