"""Python beside the CLI, on every store."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import TIMEOUT, output, until

import leasehold

URLS = os.environ["LEASEHOLD_TEST_URLS"].split()
EXECUTABLE = os.environ["LEASEHOLD_TEST_EXECUTABLE"]
ROOT = Path(__file__).parents[3]
ROUNDS = 10


@pytest.mark.parametrize("store", URLS, ids=lambda url: url.partition(":")[0])
def test_threads_tasks_forks_and_the_cli_never_overlap(python, store, tmp_path):
    log = tmp_path / "log"
    record = f"""
        import asyncio
        def write(text):
            with open({str(log)!r}, "a") as file:
                print(text, file=file)
    """
    blocking = f"""{record}
        client = leasehold.connect(URL)
        if not URL.startswith("zookeeper"):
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
    for _ in range(ROUNDS):
        run = [EXECUTABLE, "run", "--store", store, "--wait", "60s", "shared", "--", "sh", "-c", job, log]
        subprocess.run(run, check=True, timeout=TIMEOUT)
    for process in processes:
        output(process)
    tokens = [int(token) for token in log.read_text().split()]
    assert tokens[::2] == tokens[1::2] == sorted(set(tokens))
    assert len(tokens) == 2 * 5 * ROUNDS


def test_a_child_of_a_process_that_used_zookeeper_gets_a_clear_error(python):
    script = """
        client = leasehold.connect(URL)
        client.inspect("x")
        if os.fork() == 0:
            try:
                client.lock("x").acquire()
            except leasehold.StoreError as error:
                print(error.code, error.retryable)
        else:
            os.wait()
            print(client.lock("x").acquire().state)
    """
    store = next(url for url in URLS if url.startswith("zookeeper"))
    assert output(python(script, store)) == ["LH0140", "False", "held"]


def test_the_cli_and_python_share_the_mark_of_a_job(client, url):
    assert client.once_per("daily", "report").run(int) == leasehold.Ran(0)
    run = [EXECUTABLE, "run", "--store", url, "--once", "daily", "report", "--", "echo", "ran"]
    assert subprocess.run(run, stdout=subprocess.PIPE, timeout=TIMEOUT, check=True).stdout == b""


@pytest.mark.parametrize("page", ["README.md", "docs/guide/python.md"])
def test_the_samples_run(page, tmp_path):
    samples = re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    assert samples
    subprocess.run([sys.executable, "-c", "\n".join(samples)], cwd=tmp_path, check=True, timeout=TIMEOUT)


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
