"""A fleet of schedulers goes through deployments that change the path in every line of its crontab, and canaries."""

from datetime import datetime

import pytest
from hosts import HOSTS, Hosts
from stores import url_of
from support import TIMEOUT, Processes, until
from webhooks import Webhook

pytestmark = pytest.mark.full

LINES = 20
# Each line fires at another second of this period, and works for two seconds. So every deployment meets runs.
PERIOD = 20
WORK = 'sleep 2; echo "$LEASE_PERIOD_START $(basename "$PWD")" >> "../../done-$1"\n'
# A job that no scheduler has any more would be reported within this many periods.
PERIODS_UNTIL_ALERT = 7
CANARY_LINE = '@every 2s echo "$LEASE_PERIOD_START" >> canary'


@pytest.fixture(params=["redis", "postgres"])
def hosts(request: pytest.FixtureRequest, processes: Processes, webhook: Webhook, name: str) -> Hosts:
    return Hosts(processes, webhook, url_of(request.param), name)


def install(hosts: Hosts, release: int) -> str:
    """Creates the release's folder, and returns its crontab."""
    folder = hosts.directory / f"releases/{release}"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "work").write_text(WORK)
    lines = [f"{line}-59/{PERIOD} * * * * ? cd {folder} && sh work {line}" for line in range(LINES)]
    lines.append(f"@every {PERIOD}s cd {folder} && touch ../../ran-while-paused")
    # Only this release has it.
    lines.append(f"@every {PERIOD}s true {release}")
    return "\n".join(lines)


def runs(hosts: Hosts) -> list[list[str]]:
    return [run.split() for line in range(LINES) for run in hosts.lines(f"done-{line}")]


def await_runs(hosts: Hosts, count: int) -> None:
    expected = len(runs(hosts)) + count
    until(lambda: len(runs(hosts)) >= expected)


def deploy(hosts: Hosts, release: int, *, reloads: bool) -> None:
    crontab = install(hosts, release)
    for host in range(HOSTS):
        if reloads:
            hosts.schedulers[host].reload(crontab)
        else:
            hosts.restart(host, crontab)
        await_runs(hosts, 2)


def test_ten_deployments_and_a_withdrawn_canary_complete_each_firing_once_and_alert_nobody(hosts: Hosts) -> None:
    (hosts.directory / "paused").write_text(f"@daily cd {hosts.directory}/releases/0 && touch ../../ran-while-paused")
    [paused] = hosts.operator("cron", "--check", "--name", "app", hosts.directory / "paused")
    hosts.operator("pause", paused["name"], "--for", "1h")
    hosts.start(install(hosts, 0))
    await_runs(hosts, LINES)

    for release in range(1, 11):
        deploy(hosts, release, reloads=release % 2 == 1)
    deploy(hosts, 9, reloads=False)

    canary = hosts.start_one(f"{install(hosts, 11)}\n{CANARY_LINE}")
    hosts.await_firings("canary", 3)
    canary.stop()

    for _ in range(PERIODS_UNTIL_ALERT):
        await_runs(hosts, LINES)
    states = sorted(hosts.states().values())
    hosts.assert_silence()
    hosts.stop()

    for line in range(LINES):
        times = [int(datetime.fromisoformat(run.split()[0]).timestamp()) for run in hosts.lines(f"done-{line}")]
        assert times == list(range(times[0], times[-1] + 1, PERIOD)), f"line {line}"
        assert len(times) > PERIODS_UNTIL_ALERT
    # The canary may have lost every race for the lines that it shares.
    assert {int(release) for _, release in runs(hosts)} - {11} == set(range(11))
    assert not (hosts.directory / "ran-while-paused").exists()
    assert states == ["ok"] * (LINES + 1) + ["paused"]
    print(f"{len(runs(hosts))} firings")


def test_a_killed_canary_alerts(hosts: Hosts) -> None:
    stable = '@every 2s echo "$LEASE_PERIOD_START" >> stable'
    hosts.start(stable)
    hosts.await_firings("stable", 2)
    known = hosts.states().keys()
    canary = hosts.start_one(f"{stable}\n{CANARY_LINE}")
    hosts.await_firings("canary", 2)
    [added] = hosts.states().keys() - known

    canary.kill()
    assert hosts.next_message(3 * TIMEOUT)[:2] == ("missed", added)
    assert sorted(hosts.states().values()) == ["late", "ok"]

    hosts.operator("jobs", "retire", added)
    event, job, text = hosts.next_message()
    assert (event, job) == ("recovered", added) and "retired" in text
    hosts.assert_silence()
    hosts.stop()
