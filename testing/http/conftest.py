"""The executable is in LEASEHOLD_TEST_EXECUTABLE, and one URL per store is in LEASEHOLD_TEST_URLS."""

import threading
import uuid

import pytest

pytest.register_assert_rewrite("support", "api", "recipes")

from support import Processes  # noqa: E402
from webhooks import Webhook  # noqa: E402


@pytest.fixture
def processes(tmp_path_factory):
    """The test's `leasehold` processes. By default they share one SQLite file."""
    with Processes(tmp_path_factory.mktemp("leasehold")) as processes:
        yield processes


@pytest.fixture
def serve(processes):
    """`serve(*flags, store=None)` starts a server on a free port, unless the flags have `--listen`."""
    return processes.serve


@pytest.fixture
def cli(processes):
    """`cli(*arguments, store=None)` runs the CLI, and returns a `CompletedProcess` with any exit code."""
    return processes.run


@pytest.fixture
def webhook():
    with Webhook() as webhook:
        threading.Thread(target=webhook.serve_forever, args=[0.05], daemon=True).start()
        yield webhook
        webhook.shutdown()


@pytest.fixture
def name():
    """A lock name that no other test uses, for the stores that tests share."""
    return f"test-{uuid.uuid4().hex[:12]}"
