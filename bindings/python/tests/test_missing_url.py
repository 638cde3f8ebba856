"""A program that tries to choose a store, but gets the host's own file, is told so."""

import os
import subprocess
import sys

import pytest
from support import TIMEOUT

LOCAL = "which locks on this machine only"


def errors_of(connect, **variables):
    """Returns what a program without any logging set-up prints to standard error."""
    script = f"import asyncio, leasehold, leasehold.aio\n{connect}"
    environment = {**os.environ, **variables}
    command = [sys.executable, "-W", "error", "-c", script]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=True).stderr


@pytest.mark.parametrize(
    "connect",
    [
        "leasehold.connect(None).inspect('a')",
        "leasehold.connect(url=None).inspect('a')",
        "leasehold.Client(None).inspect('a')",
        "asyncio.run(leasehold.aio.connect(None))",
        "asyncio.run(leasehold.aio.Client(url=None).inspect('a'))",
    ],
)
def test_an_explicit_none_warns_once(connect):
    [warning] = errors_of(connect).splitlines()
    assert "URL is missing" in warning
    assert LOCAL in warning


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        (
            "LEASEHOLD_URL",
            "redis://:secret@redis-1",
            "LEASEHOLD_URL is set, but this program reads only LEASEHOLD_STORE",
        ),
        ("LEASEHOLD_STORE", "", "LEASEHOLD_STORE is set but empty"),
    ],
)
def test_a_variable_that_selects_no_store_warns_once(name, value, reason):
    [warning] = errors_of("leasehold.connect()", **{name: value}).splitlines()
    assert warning.startswith(reason)
    assert LOCAL in warning
    assert "secret" not in warning


@pytest.mark.parametrize("connect", ["leasehold.connect()", "asyncio.run(leasehold.aio.connect())"])
def test_a_plain_connect_is_quiet(connect):
    assert errors_of(connect) == ""


def test_nothing_is_said_if_a_store_is_chosen(url):
    assert errors_of("leasehold.connect(None)", LEASEHOLD_STORE=url, LEASEHOLD_URL=url) == ""
    assert errors_of("leasehold.connect('sqlite:')", LEASEHOLD_URL=url) == ""
