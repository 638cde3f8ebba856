"""With three schedulers and a server, each problem gives one alert and one closing message."""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from guide import DEFAULT_URL, adapt, block
from hosts import Hosts, daily_at
from stores import url_of
from support import TIMEOUT, Processes, until
from webhooks import Webhook

# This line keeps the crontab from being empty, and its firings are the clock of the tests.
HEALTHY = '# leasehold: healthy\n@every 2s echo "$LEASE_PERIOD_START" >> healthy'
FAILING = '@every 2s echo "$LEASE_PERIOD_START" >> failures; exit 3'
FIXED = '@every 2s echo "$LEASE_PERIOD_START" >> successes'
# A firing that nobody starts is reported this long after its time.
ACCOUNTED_WITHIN = 600


@pytest.fixture(params=["redis", pytest.param("postgres", marks=pytest.mark.full)])
def hosts(request: pytest.FixtureRequest, processes: Processes, webhook: Webhook, name: str) -> Hosts:
    return Hosts(processes, webhook, url_of(request.param), name)


def await_failure(hosts: Hosts) -> str:
    """Returns the job's name, once a further firing has failed after its alert."""
    event, job, text = hosts.next_message()
    assert event == "failed" and text.endswith("exit 3"), text
    hosts.await_firings("failures", 1)
    return job


def finish(hosts: Hosts) -> None:
    hosts.await_firings("healthy", 2)
    hosts.assert_silence()
    hosts.stop()


@pytest.mark.parametrize(
    "retries",
    [
        # The third attempt would be due just after the next firing.
        pytest.param("--retries 3 --retry-delay 2s", id="cut short by the next firing"),
        pytest.param("--retries 1 --retry-delay 10ms", id="used up", marks=pytest.mark.full),
    ],
)
def test_a_job_fails_through_its_retries(hosts: Hosts, retries: str) -> None:
    work = '[ -e repaired ] || { echo "$LEASE_PERIOD_START" >> failures; exit 3; }'
    hosts.start(f"# leasehold: report {retries}\n@every 6s {work}\n{HEALTHY}")
    assert await_failure(hosts) == "report"
    until(lambda: len(hosts.lines("failures")) > len(set(hosts.lines("failures"))))

    (hosts.directory / "repaired").touch()
    event, job, text = hosts.next_message()
    assert (event, job) == ("recovered", "report") and "succeeded" in text
    finish(hosts)


def test_a_named_line_is_fixed(hosts: Hosts) -> None:
    hosts.start(f"# leasehold: report\n{FAILING}\n{HEALTHY}")
    assert await_failure(hosts) == "report"

    # The new command waits for the last reload. Otherwise the old one could rightly alert again after its success.
    hosts.reload(f"# leasehold: report\n{FIXED}; until [ -e reloaded ]; do sleep 0.1; done\n{HEALTHY}")
    (hosts.directory / "reloaded").touch()
    event, job, text = hosts.next_message()
    assert (event, job) == ("recovered", "report") and "succeeded" in text
    finish(hosts)


def test_an_unnamed_line_is_fixed(hosts: Hosts) -> None:
    hosts.start(f"{FAILING}\n{HEALTHY}")
    failing = await_failure(hosts)

    hosts.reload(f"{FIXED}\n{HEALTHY}")
    event, job, text = hosts.next_message()
    assert (event, job) == ("recovered", failing) and failing in text and "retired" in text
    hosts.await_firings("successes", 1)
    assert failing not in hosts.states()
    finish(hosts)


@pytest.mark.parametrize(
    "rest",
    [
        pytest.param(f"# leasehold: report\n# {FAILING}\n", id="commented out"),
        pytest.param("", id="removed", marks=pytest.mark.full),
    ],
)
def test_a_named_line_is_taken_out(hosts: Hosts, rest: str) -> None:
    # The name must not pass to this line.
    below = f"{FIXED}\n{HEALTHY}"
    hosts.start(f"# leasehold: report\n{FAILING}\n{below}")
    assert await_failure(hosts) == "report"

    hosts.reload(rest + below)
    event, job, text = hosts.next_message()
    assert (event, job) == ("recovered", "report") and "retired" in text
    assert any("retired" in scheduler.log() for scheduler in hosts.schedulers)

    failures = hosts.lines("failures")
    hosts.restart(0, rest + below)
    hosts.await_firings("successes", 1)
    assert "report" not in hosts.states()
    finish(hosts)
    assert hosts.lines("failures") == failures


@pytest.mark.full
def test_a_removed_line_with_an_overdue_limit_alerts_until_it_is_retired(hosts: Hosts) -> None:
    hosts.start(f"# leasehold: report --overdue 40s\n{FIXED}\n{HEALTHY}")
    hosts.await_firings("successes", 2)

    hosts.reload(HEALTHY)
    event, job, text = hosts.next_message()
    assert (event, job) == ("overdue", "report") and "jobs retire" in text

    hosts.operator("jobs", "retire", "report")
    event, job, text = hosts.next_message()
    assert (event, job) == ("recovered", "report") and "retired" in text
    finish(hosts)


def test_the_guides_line_pings_a_watcher_only_while_the_server_works(
    processes: Processes, webhook: Webhook, name: str
) -> None:
    hosts = Hosts(processes, webhook, url_of("redis"), name)
    # The webhook is also the watcher. It accepts only posts.
    watcher = f"--data '{{}}' http://127.0.0.1:{webhook.server_port}"
    places = {DEFAULT_URL: hosts.server.url, "https://watcher.example.org": watcher, "*/5 * * * *": "@every 1s"}
    scheduler = hosts.start_one(adapt(block("text", "watcher", "failures.md"), places))
    assert webhook.next()["path"] == "/ping/YOUR-ID"

    hosts.server.stop()
    until(lambda: hosts.states() == {"watcher": "failed"})
    pings = webhook.requests.qsize()
    failures = scheduler.log().count("exit code 7")
    until(lambda: scheduler.log().count("exit code 7") > failures)
    assert webhook.requests.qsize() == pings
    scheduler.stop()


@contextlib.contextmanager
def own_hosts(directory: Path, scheme: str, namespace: str) -> Iterator[Hosts]:
    directory.mkdir()
    with Processes(directory) as processes, Webhook() as webhook:
        threading.Thread(target=webhook.serve_forever, args=[0.05], daemon=True).start()
        yield Hosts(processes, webhook, url_of(scheme), namespace)
        webhook.shutdown()


@pytest.mark.full
def test_a_dead_fleet_has_only_a_nightly_job(tmp_path: Path, name: str) -> None:
    """The test takes eleven minutes, so both stores share it."""
    with contextlib.ExitStack() as stack:
        fleets = [stack.enter_context(own_hosts(tmp_path / scheme, scheme, name)) for scheme in ["redis", "postgres"]]
        firing = time.time() + TIMEOUT
        crontab = f'# leasehold: report\n{daily_at(firing)} echo "$LEASE_PERIOD_START" >> successes'
        for hosts in fleets:
            hosts.start(crontab)
            until(hosts.states)
            # This is last night's run.
            hosts.operator("trigger", "report", "--wait", "1m")
            for scheduler in hosts.schedulers:
                scheduler.kill()
        assert time.time() < firing

        for hosts in fleets:
            event, job, text = hosts.next_message(firing + ACCOUNTED_WITHIN + TIMEOUT - time.time())
            assert (event, job) == ("missed", "report") and "no scheduler has started it" in text

        for hosts in fleets:
            hosts.start(crontab)
            event, job, text = hosts.next_message()
            assert (event, job) == ("recovered", "report") and "succeeded" in text
            hosts.assert_silence()
            hosts.stop()
            assert len(set(hosts.lines("successes"))) == len(hosts.lines("successes")) == 2
