"""Emptying the store `memory:` between tests."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import TIMEOUT
from pages import block

import leasehold

GUIDE = ["docs/guide/python.md"]
TWO_TESTS = """
import leasehold, pytest
from app import send_report

@pytest.mark.parametrize("number", [1, 2])
def test_the_report_is_sent(number):
    assert isinstance(send_report(), leasehold.Ran)
"""


def test_the_fixture_of_the_guide_lets_a_daily_job_run_in_each_test(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text("import leasehold\nclient = leasehold.connect()\n" + block(GUIDE, "send_report()"))
    (tmp_path / "conftest.py").write_text("from app import client\n" + block(GUIDE, "client.reset()"))
    (tmp_path / "test_app.py").write_text(TWO_TESTS)
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    command = ["sh", "-c", block(GUIDE, "pytest", "console")]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=TIMEOUT)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


def test_a_holder_is_told_and_tokens_keep_increasing() -> None:
    with leasehold.connect("memory:") as client:
        lock = client.lock("a", at_least="1h", wait=0)
        old = lock.acquire()
        client.reset()
        assert old.lost.wait(TIMEOUT)
        assert not any(number for metric in client.metrics().values() for number in metric.series.values())
        with lock as new:
            assert new.token > old.token


def test_a_later_test_may_decorate_another_function_with_the_same_key() -> None:
    with leasehold.connect("memory:") as client:

        @client.idempotent("charge:17")
        def first() -> int:
            return 1

        assert first() == 1
        client.reset()

        @client.idempotent("charge:17")
        def second() -> int:
            return 2

        assert second() == 2


def test_an_asyncio_client_is_reset_from_another_loop_and_cancels_a_holder() -> None:
    client = leasehold.aio.Client("memory:")
    results = iter([1, 2])

    @client.idempotent("charge:17")
    async def charge() -> int:
        return next(results)

    async def outlast_reset() -> None:
        async with client.lock("a"):
            await client.reset()
            await asyncio.sleep(TIMEOUT)

    for expected in [1, 2]:
        asyncio.run(client.reset())
        assert asyncio.run(charge()) == asyncio.run(charge()) == expected
    with pytest.raises(leasehold.LeaseLost):
        asyncio.run(outlast_reset())


def test_another_store_refuses_and_keeps_everything(client: leasehold.Client) -> None:
    job = client.job("import", key="17")
    job.run(int)
    with client.lock("a"), pytest.raises(leasehold.Unsupported, match="memory:"):
        client.reset()
    assert isinstance(job.run(int), leasehold.Skipped)
