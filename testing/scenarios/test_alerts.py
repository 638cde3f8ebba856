"""A real Prometheus evaluates the shipped alert rules, for jobs from every front end."""

import contextlib
import http.client
import json
import re
import sqlite3
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
from front_ends import FRONT_ENDS, Call, CliCall, Ending, HttpCall, LibraryCall, Options, Request
from guide import DIRECTORY, adapt, block
from programs import Program, library_drivers
from proxies import program, reserved_port
from rows import MINUTE, PERIOD, SECOND
from support import TIMEOUT, Processes, until

import leasehold

pytestmark = pytest.mark.full

OVERDUE, FAILED, LATE = "LeaseholdJobOverdue", "LeaseholdJobFailed", "LeaseholdJobLate"
# The alerts of each front end's jobs. The others, `healthy`, `paused` and `retired`, have none.
ALERTS = {"stops": [OVERDUE], "fails": [OVERDUE, FAILED], "hangs": [OVERDUE], "never-ran": [OVERDUE], "late": [LATE]}
JOB_ALERTS = 'ALERTS{alertname=~"LeaseholdJob.+", job!=""}'
FIRING = JOB_ALERTS.replace("}", ', alertstate="firing"}')
OTHER_JOBS, OTHER_RECORDS, DOWNTIME = 2000, 21_000, 12


class Prometheus:
    """Runs with the guide's scrape configuration, and the shipped rules with shorter waits."""

    def __init__(self, target: int, directory: Path, cleanup: contextlib.ExitStack, environment: dict[str, str]):
        rules, secret, config = (directory / name for name in ["rules.yml", "secret", "prometheus.yml"])
        shipped = adapt((DIRECTORY / "alerts.yml").read_text(), {"8 * 86400": "1"})
        rules.write_text(re.sub(r"for: \w+", "for: 2s", shipped))
        secret.write_text("unused")
        places = {
            "alerts.yml": rules,
            "/etc/prometheus/leasehold.secret": secret,
            '"10.0.0.11:7070", "10.0.0.12:7070"': f'"127.0.0.1:{target}"',
        }
        scrape = adapt(block("yaml", page="../reference/metrics.md"), places)
        config.write_text(f"global: {{scrape_interval: 10s, evaluation_interval: 2s}}\n{scrape}")
        self._port = cleanup.enter_context(reserved_port())
        flags = [f"--config.file={config}", f"--storage.tsdb.path={directory / 'data'}"]
        command = [program("prometheus"), *flags, f"--web.listen-address=127.0.0.1:{self._port}"]
        self._program = cleanup.enter_context(Program(command, environment, directory))
        until(lambda: self.query("up"))

    def query(self, expression: str) -> list[dict[str, Any]]:
        """Returns nothing until Prometheus is ready."""
        assert self._program.process.poll() is None, self._program.stderr()
        time.sleep(0.5)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=TIMEOUT)) as connection:
            try:
                connection.request("GET", f"/api/v1/query?{urlencode({'query': expression})}")
            except ConnectionRefusedError:
                return []
            response = connection.getresponse()
            return [] if response.status == 503 else list(json.load(response)["data"]["result"])

    def alerts(self, expression: str) -> dict[tuple[str, str], str]:
        """Returns the values by alert and job."""
        found = self.query(f"max by (alertname, job) ({expression})")
        return {(each["metric"]["alertname"], each["metric"]["job"]): each["value"][1] for each in found}

    def firing(self) -> dict[tuple[str, str], str]:
        """Returns when each firing alert of a job became active."""
        return self.alerts('ALERTS_FOR_STATE{job!=""} and on (alertname, job) ' + FIRING)

    def await_evaluation(self, condition: str) -> None:
        """Waits until the condition holds, and every rule has seen that."""
        [first, *_] = until(lambda: self.query(condition))
        # The rules write their alerts in turn, so the first may be one round ahead of the last.
        until(lambda: self.query(f"max(timestamp(ALERTS)) > {first['value'][0] + 4}"))


def run_jobs(processes: Processes, client: leasehold.Client, cleanup: contextlib.ExitStack) -> None:
    """Leaves one job of each kind from each front end."""
    directory, server = processes.directory, processes.serve(store="")
    drivers = library_drivers(directory, with_java=True)

    def launch(command: Sequence[str]) -> Program:
        return cleanup.enter_context(Program(command, processes.environment, directory))

    def run(front_end: str, kind: str, ending: Ending | None, options: Options) -> None:
        request = Request("job", f"{kind}:{front_end}", options)
        call: Call
        if front_end == "cli":
            call = CliCall(request, launch, directory)
        elif front_end == "http":
            call = HttpCall(request, lambda: server)
        else:
            call = LibraryCall(request, launch, drivers[front_end])
        call.start()
        assert call.outcome() == ("skipped" if kind == "never-ran" else "held"), call.messages()
        assert ending is None or call.end(ending) == "released", call.messages()

    limit = Options(overdue=SECOND, ttl=30 * MINUTE)
    for front_end in FRONT_ENDS:
        run(front_end, "stops", "succeed", limit)
        run(front_end, "fails", "fail", limit)
        run(front_end, "hangs", None, limit)
        with client.lock(f"never-ran:{front_end}"):
            run(front_end, "never-ran", None, limit)
        run(front_end, "late", "succeed", Options(period="1s"))
        run(front_end, "healthy", "succeed", Options(period=PERIOD, overdue=60 * MINUTE))
        run(front_end, "paused", "fail", limit)
        run(front_end, "retired", "fail", limit)
        assert processes.run("jobs", "retire", f"retired:{front_end}").returncode == 0
    assert processes.run("pause", "paused:*", "--for=1h").returncode == 0
    assert processes.run("run", "migration", "--once-key=v2", "--", "true").returncode == 0
    assert server.stop() == 0


def bury_history(processes: Processes) -> None:
    """Copies the record of a plain run, which is much quicker than so many runs."""
    assert processes.run("run", "plain", "--", "true").returncode == 0
    copy = """
        INSERT INTO record (kind, name, made_by, text, made, made_wall)
        SELECT kind, ?, made_by, text, made, made_wall FROM record WHERE name = 'plain' AND kind = 'run'
    """
    path = processes.store.removeprefix("sqlite:")
    with contextlib.closing(sqlite3.connect(path, timeout=TIMEOUT)) as database, database:
        names = [(f"plain:{number % 30}",) for number in range(OTHER_RECORDS)]
        assert database.executemany(copy, names).rowcount == OTHER_RECORDS


def test_dead_jobs_alert_through_a_restart_and_no_others(tmp_path: Path) -> None:
    with contextlib.ExitStack() as cleanup:
        processes = cleanup.enter_context(Processes(tmp_path))
        config = tmp_path / "config.toml"
        config.write_text(f'store = "{processes.store}"\n[[lock]]\nmatch = "only-a-rule"\noverdue = "1s"\n')
        processes.environment["LEASEHOLD_CONFIG"] = str(config)
        client = cleanup.enter_context(leasehold.connect(processes.store, timeout=TIMEOUT))
        run_jobs(processes, client, cleanup)
        with ThreadPoolExecutor(8) as pool:
            outcomes = pool.map(lambda n: client.job(f"other:{n}", overdue="1h").run(int), range(OTHER_JOBS))
            assert all(isinstance(outcome, leasehold.Ran) for outcome in outcomes)
        expected = {(alert, f"{kind}:{end}") for kind in ALERTS for alert in ALERTS[kind] for end in FRONT_ENDS}
        expected.add((OVERDUE, "only-a-rule"))

        port = cleanup.enter_context(reserved_port())
        server = processes.serve(f"--listen=127.0.0.1:{port}", store="")
        until(lambda: 'leasehold_overdue{job="only-a-rule"} 1' in server.request("GET", "/metrics").text)
        prometheus = Prometheus(port, tmp_path, cleanup, processes.environment)
        prometheus.await_evaluation(f'count(leasehold_overdue{{job=~"other:.+"}}) == {OTHER_JOBS}')
        until(lambda: len(prometheus.firing()) >= len(expected))
        before = prometheus.firing()
        assert before.keys() == expected

        assert server.stop() == 0
        stopped = time.time()
        bury_history(processes)
        prometheus.await_evaluation("up == 0")
        time.sleep(max(0, stopped + DOWNTIME - time.time()))
        processes.serve(f"--listen=127.0.0.1:{port}", store="")
        prometheus.await_evaluation(f"leasehold_jobs_timestamp_seconds > {stopped}")
        assert prometheus.firing() == before
        assert prometheus.alerts(f"count_over_time({JOB_ALERTS}[1h])").keys() == expected
