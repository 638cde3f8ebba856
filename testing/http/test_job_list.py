"""The list of jobs in `/v1/jobs` and `/metrics`."""

import contextlib
import sqlite3

from api import acquire, expect, output, problem
from support import until, until_sampled
from test_metrics import scrape

# A period that does not end during a test.
YEAR = "365d"


def jobs(server, query="", headers=None):
    return {job["name"]: job for job in expect(server.request("GET", f"/v1/jobs{query}", None, headers), 200)["jobs"]}


def states(server):
    return {name: job["state"] for name, job in jobs(server).items()}


def run(cli, name, *flags, code=0):
    assert cli("run", name, *flags, "-c", f"exit {code}").returncode == code


def execute(store, *statements):
    with contextlib.closing(sqlite3.connect(store.removeprefix("sqlite:"), timeout=60)) as database, database:
        for statement in statements:
            assert database.execute(statement).rowcount > 0


def test_each_state_has_its_gauges(serve, cli, tmp_path):
    config = tmp_path / "config.toml"
    config.write_text('[[lock]]\nmatch = "never-ran"\noverdue = "1s"\n')
    run(cli, "healthy", "--once", YEAR)
    run(cli, "failing", "--once", YEAR, code=3)
    run(cli, "late", "--once", "1s")
    run(cli, "paused", "--once", "1s", "--overdue", "1s", code=1)
    run(cli, "migration", "--once-key", "v2")
    assert cli("pause", "paused", "--for", "1h").returncode == 0
    server = serve("--config", config)
    acquire(server, "hanging", job=True, overdue="1s")

    # The state, and the gauges `overdue`, `job_late`, `job_failed` and `job_paused`.
    expected = {
        "failing": ("failed", 0, 0, 1, 0),
        "hanging": ("overdue", 1, 0, 0, 0),
        "healthy": ("ok", 0, 0, 0, 0),
        "late": ("late", 0, 1, 0, 0),
        "never-ran": ("overdue", 1, 0, 0, 0),
        "paused": ("paused", 0, 0, 0, 1),
    }
    until(lambda: states(server) == {name: row[0] for name, row in expected.items()})
    metric, gauges = scrape(server), ["overdue", "job_late", "job_failed", "job_paused"]
    for name, (_, *values) in expected.items():
        assert [metric(gauge, job=name) for gauge in gauges] == values, name
    assert metric("job_without_success_seconds", job="never-ran") >= 1
    assert metric("job_without_success_seconds", job="paused") == 0
    assert metric("job_last_duration_seconds", job="healthy") >= 0
    deadlines = [metric("job_deadline_timestamp_seconds", job=name) for name in ["late", "healthy"]]
    assert deadlines[0] < metric("sample_timestamp_seconds") + 3600 < deadlines[1]
    assert metric("last_success_timestamp_seconds", job="migration") > 0
    assert [metric(gauge, job="migration") for gauge in gauges] == [0, None, None, None]

    [printed], served = output(cli("--json", "jobs", "failing")), jobs(server)["failing"]
    assert served.keys() == printed.keys() and served["last_failure"]["reason"] == "exit 3"


def test_a_failed_job_is_not_next_due_in_the_past(cli):
    assert cli("run", "backup", "--once", "365d", "--", "false").returncode == 1
    assert "this period" in cli("jobs").stdout


def test_a_job_is_known_without_its_history_until_it_is_retired(serve, cli, processes):
    for name in ["backup", "old"]:
        run(cli, name, "--overdue", "1s")
    execute(processes.store, "DELETE FROM record WHERE name = 'backup'")
    server = serve()
    until(lambda: [scrape(server)("overdue", job=name) for name in ["backup", "old"]] == [1, 1])

    assert cli("jobs", "retire", "old").returncode == 0
    until(lambda: list(jobs(server)) == ["backup"])
    for each in [server, serve()]:
        until_sampled(lambda each=each: each.request("GET", "/v1/overview/locks").json["locks"][-1]["retired"])
        assert 'job="old"' not in each.request("GET", "/metrics").text
        assert scrape(each)("last_success_timestamp_seconds", job="backup") > 0


def test_a_job_that_the_store_loses_is_written_back(serve, cli):
    run(cli, "backup", "--once", YEAR, "--overdue", "1s")
    server = serve()
    until(lambda: states(server) == {"backup": "overdue"})
    before = scrape(server)("last_success_timestamp_seconds", job="backup")
    execute(server.store, "DELETE FROM record", "DELETE FROM mark")
    until(lambda: any(job["last_success"] for job in output(cli("--json", "jobs"))))

    restarted = serve()
    job = jobs(restarted)["backup"]
    assert (job["state"], job["period"], job["overdue_limit_ms"]) == ("overdue", jobs(server)["backup"]["period"], 1000)
    assert abs(scrape(restarted)("last_success_timestamp_seconds", job="backup") - before) < 30


def test_the_route_shows_only_matching_and_readable_jobs(serve, cli, tmp_path):
    for name in ["deploy:api", "deploy:web", "payroll"]:
        run(cli, name, "--once", YEAR)
    tokens, secret = tmp_path / "tokens.toml", "a-secret-for-the-list-of-jobs"
    tokens.write_text(f'[[token]]\nname = "viewer"\nsecret = "{secret}"\nread = ["deploy:*"]\n')
    server, viewer = serve("--auth-file", tokens), {"Authorization": f"Bearer {secret}"}
    assert list(jobs(server, "", viewer)) == ["deploy:api", "deploy:web"]
    assert list(jobs(server, "?match=*:web", viewer)) == ["deploy:web"]
    assert jobs(server, "?match=payroll", viewer) == {}
    problem(server.request("GET", "/v1/jobs?state=ok", None, viewer), 400)
