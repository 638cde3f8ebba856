"""Python beside Rust and the CLI, on every store."""

import contextlib
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from conftest import SHORT, TIMEOUT, output, until
from relay import Relay
from stores import url_of

import leasehold

URLS = os.environ["LEASEHOLD_TEST_URLS"].split()
EXECUTABLE = os.environ["LEASEHOLD_TEST_EXECUTABLE"]
HARNESS = os.environ["LEASEHOLD_TEST_HARNESS"]
ROUNDS = 10


def contend_in_rust(store, log):
    """Locks with the Rust library, through a program that executes one command per line."""
    pipe = subprocess.PIPE
    with subprocess.Popen([HARNESS, "lock-process", store], stdin=pipe, stdout=pipe, text=True) as process:

        def ask(command, expected):
            print(command, file=process.stdin, flush=True)
            response = process.stdout.readline()
            assert response.startswith(expected), response
            return response

        assert process.stdout.readline().startswith("ready")
        for _ in range(ROUNDS):
            token = re.search(r"token=(\d+)", ask("acquire shared 30000", "granted"))[1]
            with log.open("a") as file:
                print(token, file=file, flush=True)
                time.sleep(0.005)
                print(token, file=file)
            ask("release", "released")
        ask("close", "closed")


@pytest.mark.parametrize("store", URLS, ids=lambda url: url.partition(":")[0])
@pytest.mark.full
def test_threads_tasks_forks_rust_and_the_cli_never_overlap(python, store, tmp_path):
    log = tmp_path / "log"
    record = f"""
        import asyncio
        def write(text):
            with open({str(log)!r}, "a") as file:
                print(text, file=file)
    """
    blocking = f"""{record}
        client = leasehold.connect(URL)
        client.inspect("shared")
        child = os.fork()
        for _ in range({ROUNDS}):
            with client.lock("shared") as lease:
                write(lease.token)
                time.sleep(0.005)
                write(lease.token)
        sys.exit(child and os.waitstatus_to_exitcode(os.wait()[1]))
    """
    tasks = f"""{record}
        async def work(client):
            for _ in range({ROUNDS}):
                async with client.lock("shared") as lease:
                    write(lease.token)
                    await asyncio.sleep(0.005)
                    write(lease.token)
        async def main():
            client = await leasehold.aio.connect(URL)
            await asyncio.gather(work(client), work(client))
        asyncio.run(main())
    """
    processes = [python(script, store) for script in [blocking, tasks]]
    until(log.exists)
    job = 'echo $LEASE_TOKEN >> "$0"; sleep 0.005; echo $LEASE_TOKEN >> "$0"'
    run = [EXECUTABLE, "run", "--store", store, "--wait", "60s", "shared", "--", "sh", "-c", job, log]
    with ThreadPoolExecutor() as pool:
        rust = pool.submit(contend_in_rust, store, log)
        for _ in range(ROUNDS):
            subprocess.run(run, check=True, timeout=TIMEOUT)
        rust.result(TIMEOUT)
    for process in processes:
        output(process)
    tokens = [int(token) for token in log.read_text().split()]
    assert tokens[::2] == tokens[1::2] == sorted(set(tokens))
    assert len(tokens) == 2 * 6 * ROUNDS


@pytest.mark.full
def test_parent_child_and_grandchild_have_their_own_zookeeper_sessions(python):
    """Each renews after its child has ended. The grandchild just exits, and the child closes the client first."""
    script = """
        client = leasehold.connect(URL)
        for name in ["parent", "child", "grandchild"]:
            lease = client.lock(name, ttl="5s").acquire()
            if name == "grandchild":
                break
            if os.fork():
                assert os.wait()[1] == 0
                break
        before = lease.remaining
        while (now := lease.remaining) <= before:
            lease.check()
            before = now
            time.sleep(0.01)
        [holder] = client.inspect(name).holders
        assert (holder.pid, holder.token) == (os.getpid(), lease.check())
        assert client.scope().lock("parent").try_acquire() is None
        print(name)
        if name == "child":
            client.close()
    """
    store = next(url for url in URLS if url.startswith("zookeeper"))
    assert output(python(script, store)) == ["grandchild", "child", "parent"]


def test_the_cli_and_python_share_the_mark_of_a_job(client, url):
    # A day could end between the two runs.
    assert client.job("report", period="365d").run(int) == leasehold.Ran(0)
    run = [EXECUTABLE, "run", "--store", url, "--once", "365d", "report", "--", "echo", "ran"]
    assert subprocess.run(run, stdout=subprocess.PIPE, timeout=TIMEOUT, check=True).stdout == b""


@pytest.mark.parametrize("store", URLS, ids=lambda url: url.partition(":")[0])
def test_a_background_release_blocks_no_try_of_its_client_and_survives_an_exit(python, store, name):
    script = f"""
        lock = leasehold.connect(URL).lock({name!r}, ttl="1m", release_in_background=True)
        with lock:
            pass
        for _ in range({ROUNDS}):
            lock.try_acquire().release()

        def work():
            worker = leasehold.connect(URL)
            worker.lock({name!r} + ":worker", ttl="1m", release_in_background=True).acquire().release()
            globals()["kept"] = worker

        import multiprocessing
        process = multiprocessing.get_context("fork").Process(target=work)
        process.start()
        process.join()
        lock.try_acquire().release()
        print(process.exitcode)
    """
    assert output(python(script, store)) == ["0"]
    with leasehold.connect(store) as client:
        assert not client.inspect(name).holders
        assert not client.inspect(name + ":worker").holders


@pytest.mark.parametrize(
    ("options", "lock", "is_refused"),
    [
        ({}, "lock:x", True),
        ({}, "locks:x", False),
        ({"prefix": "lock:"}, "lock:x", False),
        ({"prefix": ""}, "lock:x", False),
    ],
)
def test_a_name_that_repeats_the_key_prefix_is_refused(options, lock, is_refused, name, caplog):
    parts = urlsplit(url_of("redis"))
    query = {key: value for key, value in parse_qsl(parts.query) if key != "prefix"} | options
    with leasehold.connect(parts._replace(query=urlencode(query)).geturl()) as client:
        for _ in range(2):
            refused = pytest.raises(leasehold.ConfigError, match=f"name the lock x{name};")
            with refused if is_refused else contextlib.nullcontext():
                client.lock(lock + name).acquire().release()
    assert not caplog.records


@pytest.mark.installed
@pytest.mark.parametrize("command", [[EXECUTABLE], [sys.executable, "-m", "leasehold"]])
def test_the_installed_executable_stops_its_job_after_kill_9(client, url, command):
    assert Path(EXECUTABLE).read_bytes()[:4] == b"\x7fELF"
    run = [*command, "run", "--store", url, "job", "--", "sh", "-c", "echo started; exec sleep 3600"]
    with subprocess.Popen(run, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"started\n"
        assert client.lock("job").try_acquire() is None
        process.kill()
        assert process.communicate(timeout=TIMEOUT)[0] == b""
    assert client.lock("job").acquire(TIMEOUT).token


def test_a_release_that_fails_after_the_work_is_only_logged(name, caplog):
    with Relay(url_of("redis")) as relay, leasehold.connect(relay.url, timeout=SHORT) as client:

        @client.lock(name, ttl="10m")
        def charge():
            relay.cut()
            return "paid"

        assert charge() == "paid"
        relay.resume()
    assert "could not be released" in caplog.text
