"""A fleet of schedulers goes through deployments that change the path in every line of its crontab."""

import json
import signal
from datetime import datetime

import pytest
from stores import url_of
from support import TIMEOUT, until

HOSTS = 3
LINES = 20
# Each line fires at another second of this period, and works for two seconds. So every deployment meets runs.
PERIOD = 20
WORK = 'sleep 2; echo "$LEASE_PERIOD_START $(basename "$PWD")" >> "../../done-$1"\n'
# A job that no scheduler has any more would be reported within this many periods.
PERIODS_UNTIL_ALERT = 7


class Fleet:
    def __init__(self, processes, store, namespace):
        self.processes = processes
        self.store = store
        self.flags = ["--namespace", namespace]
        self.directory = processes.directory
        self.install(0)
        self.schedulers = [self.start() for _ in range(HOSTS)]

    def install(self, release):
        folder = self.directory / f"releases/{release}"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "work").write_text(WORK)
        lines = [f"{line}-59/{PERIOD} * * * * ? cd {folder} && sh work {line}" for line in range(LINES)]
        lines.append(f"@every {PERIOD}s cd {folder} && touch ../../ran-while-paused")
        # Only this release has it.
        lines.append(f"@every {PERIOD}s true {release}")
        (self.directory / "crontab").write_text("\n".join(lines))

    def lines(self, file):
        path = self.directory / file
        return path.read_text().splitlines() if path.exists() else []

    def loads(self):
        return sum(line.count("scheduling ") for line in self.lines("log"))

    def start(self):
        before = self.loads()
        arguments = ["cron", "--name", "app", "--drain", "1m", "--catch-up", "6h", *self.flags, "crontab"]
        with (self.directory / "log").open("a") as log:
            scheduler = self.processes.start(*arguments, store=self.store, cwd=self.directory, stderr=log)
        until(lambda: self.loads() > before)
        return scheduler

    def stop(self, host):
        self.schedulers[host].terminate()
        assert self.schedulers[host].wait(TIMEOUT) == 0

    def restart(self, host):
        self.stop(host)
        self.schedulers[host] = self.start()

    def reload(self, host):
        before = self.loads()
        self.schedulers[host].send_signal(signal.SIGHUP)
        until(lambda: self.loads() > before)

    def runs(self):
        return [run.split() for line in range(LINES) for run in self.lines(f"done-{line}")]

    def await_runs(self, count):
        expected = len(self.runs()) + count
        until(lambda: len(self.runs()) >= expected)

    def deploy(self, release, update):
        self.install(release)
        for host in range(HOSTS):
            update(host)
            self.await_runs(2)


@pytest.mark.full
@pytest.mark.parametrize("scheme", ["redis", "postgres"])
def test_each_firing_completes_once_and_nobody_is_alerted(processes, webhook, name, scheme):
    store = url_of(scheme)
    server = processes.serve("--namespace", name, "--notify-url", webhook.url, store=store)
    until(lambda: "this server sends the notifications" in server.stderr())

    def operator(*arguments):
        finished = processes.run(*arguments, "--namespace", name, "--json", store=store)
        assert finished.returncode == 0, finished
        return [json.loads(line) for line in finished.stdout.splitlines()]

    (processes.directory / "paused").write_text(
        f"@daily cd {processes.directory}/releases/0 && touch ../../ran-while-paused"
    )
    [paused] = operator("cron", "--check", "--name", "app", processes.directory / "paused")
    operator("pause", paused["name"], "--for", "1h")
    fleet = Fleet(processes, store, name)
    fleet.await_runs(LINES)

    for release in range(1, 11):
        fleet.deploy(release, fleet.reload if release % 2 else fleet.restart)
    fleet.deploy(9, fleet.restart)
    for _ in range(PERIODS_UNTIL_ALERT):
        fleet.await_runs(LINES)
    states = sorted(job["state"] for job in operator("jobs"))
    for host in range(HOSTS):
        fleet.stop(host)

    for line in range(LINES):
        times = [int(datetime.fromisoformat(run.split()[0]).timestamp()) for run in fleet.lines(f"done-{line}")]
        assert times == list(range(times[0], times[-1] + 1, PERIOD)), f"line {line}"
        assert len(times) > PERIODS_UNTIL_ALERT
    assert {int(release) for _, release in fleet.runs()} == set(range(11))
    assert not (processes.directory / "ran-while-paused").exists()
    assert states == ["ok"] * (LINES + 1) + ["paused"]
    assert [request["text"] for request in webhook.requests.queue] == []
    print(f"{len(fleet.runs())} firings on {scheme}")
