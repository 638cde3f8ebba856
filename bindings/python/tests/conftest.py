import contextlib
import functools
import json
import os
import subprocess
import sys
import tempfile
import textwrap
import traceback
import uuid

import pytest
from support import TIMEOUT
from support import until as until

import leasehold
from leasehold import _process

# In seconds: a TTL or time limit that a test waits out, and that a stall of a busy machine does not reach.
SHORT = 5


@pytest.fixture(autouse=True)
def isolated(tmp_path, monkeypatch):
    """Keeps the user's configuration and default store out of the tests."""
    for name in [name for name in os.environ if name.startswith("LEASEHOLD_") and "TEST" not in name]:
        monkeypatch.delenv(name)
    for name in ["HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME", "XDG_RUNTIME_DIR"]:
        monkeypatch.setenv(name, str(tmp_path))


@pytest.fixture(autouse=True)
def repeat_warnings():
    leasehold._native.forget_warnings()


@pytest.fixture(autouse=True)
def own_log_records():
    """A thread logs the engine's records. On a busy machine, it could do so during the next test."""
    yield
    _process._deliver()
    until(lambda: not is_delivering())


def is_delivering():
    frames = [frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top)]
    return any(frame.f_code is _process._deliver.__code__ for frame in frames)


@pytest.fixture
def url(tmp_path):
    return f"sqlite:{tmp_path}/locks.db"


@pytest.fixture
def name() -> str:
    """A lock name that no other test uses, for the stores that tests share."""
    return f"test-{uuid.uuid4().hex[:12]}"


@pytest.fixture
def client(url):
    with leasehold.connect(url) as client:
        yield client


@pytest.fixture
def other(url):
    """A second client, which stands for another process."""
    with leasehold.connect(url) as client:
        yield client


@pytest.fixture
def reserve():
    """Gives the test sole use of the fence and done tables on the server with a port. Some tests drop them."""
    import fcntl

    with contextlib.ExitStack() as stack:

        @functools.cache
        def reserve(port):
            file = stack.enter_context(open(f"{tempfile.gettempdir()}/leasehold-tables-{os.getuid()}-{port}", "w"))
            fcntl.flock(file, fcntl.LOCK_EX)

        yield reserve


@pytest.fixture
def python(url):
    """Starts a script that has `leasehold`, `os`, `sys`, `time` and `URL`, with its output in a pipe."""
    processes = []

    def start(script, store=url):
        prelude = f"import leasehold, os, sys, time\nURL = {store!r}\n"
        command = [sys.executable, "-u", "-c", prelude + textwrap.dedent(script)]
        processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        return processes[-1]

    yield start
    for process in processes:
        with process:
            process.kill()


def output(process):
    """Returns the words that a successful process printed."""
    text, _ = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 0, text
    return text.split()


def is_free(client, name):
    snapshot = client.inspect(name)
    return not snapshot.holders and not snapshot.waiters


async def call_asgi(app, target):
    """Posts to an ASGI application, and returns the status and the JSON of its response."""
    path, _, query = target.partition("?")
    messages = []

    async def receive():
        return {"type": "http.request"}

    async def send(message):
        messages.append(message)

    await app(
        {"type": "http", "method": "POST", "path": path, "query_string": query.encode(), "headers": []}, receive, send
    )
    return messages[0]["status"], json.loads(messages[1]["body"])
