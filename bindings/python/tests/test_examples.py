"""The examples, under their real frameworks."""

import contextlib
import datetime
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import celery
import pytest
from conftest import TIMEOUT, is_free, output, until

import leasehold

EXAMPLES = Path(__file__).parents[1] / "examples"
REDIS = next(url for url in os.environ["LEASEHOLD_TEST_URLS"].split() if url.startswith("redis"))
LOCK = "account:17"


@pytest.fixture
def start(url, tmp_path, monkeypatch):
    """Starts a Python module in the test's directory, with the examples on its path."""
    monkeypatch.setenv("LEASEHOLD_STORE", url)
    monkeypatch.setenv("PYTHONPATH", str(EXAMPLES), prepend=os.pathsep)
    processes = []

    def start(command, **options):
        options |= {"cwd": tmp_path, "stdout": subprocess.PIPE, "text": True, "start_new_session": True}
        processes.append(subprocess.Popen([sys.executable, "-m", *command.split()], **options))
        return processes[-1]

    yield start
    for process in processes:
        with process:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)


@pytest.fixture
def balance(tmp_path):
    return tmp_path / "account-17.txt"


@pytest.fixture
def blocked_balance(balance):
    """A named pipe, on which a deposit blocks until `finish_deposit`."""
    os.mkfifo(balance)
    return balance


def finish_deposit(pipe):
    """Gives the deposit a balance of 100, and turns the pipe into an ordinary file."""
    with contextlib.ExitStack() as stack:

        def open_pipe():
            with contextlib.suppress(OSError):  # It has no reader yet.
                return stack.enter_context(open(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK), "w"))

        writer = until(open_pipe)
        pipe.unlink()
        writer.write("100")


def waiters(client, name):
    return {waiter.pid for waiter in client.inspect(name).waiters}


def check_forked_after_connecting(parent, workers):
    """An example connects when it is imported, and nothing else loads the native module."""
    assert "leasehold/_native" in Path(f"/proc/{parent.pid}/maps").read_text()
    for pid in workers:
        assert f"\nPPid:\t{parent.pid}\n" in Path(f"/proc/{pid}/status").read_text()


@pytest.mark.full
def test_celery_prefork_workers_exclude_each_other(start, client, balance, monkeypatch):
    monkeypatch.setenv("CELERY_BROKER_URL", urlsplit(REDIS)._replace(path="/9", query="").geturl())
    with client.lock(LOCK), celery.Celery() as app:
        worker = start("celery --app celery_task worker --pool prefork --concurrency 3 --without-mingle")
        for _ in range(12):
            app.send_task("celery_task.deposit", (17, 1))
        workers = until(lambda: len(pids := waiters(client, LOCK)) == 3 and pids)
        check_forked_after_connecting(worker, workers)
        assert not balance.exists()
    until(lambda: balance.exists() and balance.read_text() == "12")
    until(lambda: is_free(client, LOCK))


def test_preloaded_gunicorn_workers_exclude_each_other(start, balance, monkeypatch):
    monkeypatch.setenv("LEASEHOLD_STORE", REDIS)
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(leasehold.connect(REDIS))
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        options = f"--preload --workers 2 --worker-class uvicorn_worker.UvicornWorker --bind fd://{listener.fileno()}"
        master = start(f"gunicorn fastapi_app:app {options}", pass_fds=[listener.fileno()])

        def post():
            connection = http.client.HTTPConnection(*listener.getsockname(), timeout=TIMEOUT)
            stack.callback(connection.close)
            connection.request("POST", "/accounts/17/deposits?amount=1")
            return connection

        with client.lock(LOCK):
            requests = [post()]
            [first] = until(lambda: waiters(client, LOCK))
            os.kill(first, signal.SIGSTOP)  # The other worker must accept the next request.
            requests.append(post())
            [second] = until(lambda: waiters(client, LOCK) - {first})
            os.kill(first, signal.SIGCONT)
            check_forked_after_connecting(master, [first, second])
            requests += [post() for _ in range(10)]
            assert not balance.exists()
        assert sorted(json.load(request.getresponse())["balance"] for request in requests) == list(range(1, 13))
    master.terminate()
    output(master)


def test_a_second_django_command_is_refused(start, client, blocked_balance, tmp_path):
    (tmp_path / "settings.py").write_text("INSTALLED_APPS = ['shop']")
    command = "django pay_bonus 17 --settings settings"
    first = start(command)
    until(lambda: client.inspect("pay-bonus").holders)
    second = start(command, stderr=subprocess.STDOUT)
    assert str(first.pid) in second.communicate(timeout=TIMEOUT)[0]
    assert second.returncode == 75
    finish_deposit(blocked_balance)
    assert output(first) == ["paid"]
    assert blocked_balance.read_text() == "110"
    assert is_free(client, "pay-bonus")


def test_five_processes_run_a_daily_job_once_although_the_first_dies(start, client, blocked_balance):
    at_noon = f"Etc/GMT{datetime.datetime.now(datetime.timezone.utc).hour - 12:+}"
    processes = {process.pid: process for process in [start(f"daily_job --tz {at_noon}") for _ in range(5)]}
    [name] = until(client.list)
    until(lambda: len(waiters(client, name)) == 4)
    first = processes.pop(client.inspect(name).holders[0].pid)
    first.kill()
    first.wait()
    finish_deposit(blocked_balance)
    assert sorted(output(process)[0] for process in processes.values()) == ["already"] * 3 + ["paid,"]
    assert blocked_balance.read_text() == "101"
