"""Real gunicorn and Celery under `leasehold lead`: a reload or a shutdown drops no work."""

import json
import signal
import subprocess
import sys

import pytest
from support import TIMEOUT, Call, UnixConnection, until

pytestmark = pytest.mark.full

WORK = """
import os, pathlib, time

def work():
    pathlib.Path("started").touch()
    while not os.path.exists("proceed"):
        time.sleep(0.02)
    pathlib.Path("finished").touch()
"""
WEB = """
def app(environ, start_response):
    if environ["PATH_INFO"] == "/work":
        work()
    start_response("200 OK", [])
    return [str(os.getpid()).encode()]
"""
TASKS = """
from celery import Celery

app = Celery(broker="filesystem://")
app.conf.broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue"}
app.task(name="work")(work)
"""
GUNICORN = "-m gunicorn --bind unix:web.sock --workers 1 --timeout 600 --graceful-timeout 600 service:app"
CELERY = "-m celery --app service worker --concurrency 1 --without-mingle --without-gossip --without-heartbeat"
ORDERLY = ["--signal-scope", "main", "--stop-grace", "10m"]


class Service:
    """A Python program under `lead`, without a terminal. Its work goes on until `proceed` is called."""

    def __init__(self, processes, source, command, flags):
        self.processes, self.directory = processes, processes.directory
        (self.directory / "service.py").write_text(WORK + source)
        (self.directory / "queue").mkdir()
        self.leader = self.lead(*flags, "--", sys.executable, *command.split())

    def lead(self, *arguments):
        with (self.directory / "log").open("a") as log:
            options = {"cwd": self.directory, "stdout": log, "stderr": log, "start_new_session": True}
            return self.processes.start("lead", "service", *arguments, **options)

    def wait_for_log(self, text):
        until(lambda: text in (self.directory / "log").read_text())

    def wait_for_work(self):
        until((self.directory / "started").exists)

    def proceed(self):
        (self.directory / "proceed").touch()

    def get(self, path):
        connection = UnixConnection(str(self.directory / "web.sock"))
        connection.request("GET", path)
        return Call(connection)

    def shut_down(self, message):
        """Stops the leader during its work, and asserts that a standby starts only when the work is finished."""
        standby = self.lead("--", "test", "-e", "finished")
        until(lambda: json.loads(self.processes.run("status", "service", "--json").stdout)["waiters"])
        self.leader.send_signal(signal.SIGTERM)
        self.wait_for_log(message)
        self.proceed()
        assert self.leader.wait(TIMEOUT) == 0
        assert (self.directory / "finished").exists()
        assert standby.wait(TIMEOUT) == 0
        assert "rejoining" not in (self.directory / "log").read_text()


@pytest.fixture
def service(processes):
    yield lambda *arguments: Service(processes, *arguments)
    # pytest shows this with a failure.
    print((processes.directory / "log").read_text())


@pytest.mark.parametrize("flags", [[], ORDERLY, ["--on-elected", "true"]], ids=["default", "main", "hooks"])
def test_gunicorn_reloads_without_dropping_a_request(service, flags):
    web = service(WEB, GUNICORN, flags)
    web.wait_for_log("Listening at")
    request = web.get("/work")
    web.wait_for_work()
    web.leader.send_signal(signal.SIGHUP)
    new_worker = web.get("/").response()
    web.proceed()
    old_worker = request.response()
    assert (old_worker.status, new_worker.status) == (200, 200)
    assert old_worker.text != new_worker.text
    assert web.leader.poll() is None


def test_gunicorn_finishes_its_request_before_the_standby_starts(service):
    web = service(WEB, GUNICORN, ORDERLY)
    web.wait_for_log("Listening at")
    request = web.get("/work")
    web.wait_for_work()
    web.shut_down("Handling signal: term")
    assert request.response().status == 200


def test_celery_finishes_its_task_before_the_standby_starts(service):
    worker = service(TASKS, CELERY + " --loglevel info", ORDERLY)
    worker.wait_for_log(" ready.")
    call = [sys.executable, "-m", "celery", "--app", "service", "call", "work"]
    subprocess.run(call, cwd=worker.directory, check=True, timeout=TIMEOUT)
    worker.wait_for_work()
    worker.shut_down("Warm shutdown")
