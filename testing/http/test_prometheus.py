"""Checks a real scrape, and the manual's scrape configuration and alert rules, with promtool."""

import re
import subprocess
from pathlib import Path

import pytest
from crontabs import rare_line, start_scheduler
from guide import DIRECTORY, adapt, block
from support import TIMEOUT, until

pytestmark = pytest.mark.full

PAGE = DIRECTORY.parent / "reference/metrics.md"
RULES = DIRECTORY / "alerts.yml"


def promtool(*arguments, stdin=""):
    result = subprocess.run(["promtool", *arguments], input=stdin, capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == 0, result.stdout + result.stderr


def scrape(server, containing):
    return until(lambda: containing in (text := server.request("GET", "/metrics").text) and text)


def test_scrape_is_valid_and_has_the_documented_metrics(serve, cli, processes, tmp_path):
    start_scheduler(processes, tmp_path / "crontab", rare_line("backup"), "--name", "shop")
    assert cli("run", "report", "--once", "daily", "--overdue", "26h", "--", "true").returncode == 0
    server = serve("--allow", "break")
    for is_broken in [False, True]:
        grant = server.request("POST", "/v1/locks/a", {"ttl": "1h"}).json
        lease = {"Lease": grant["lease"]}
        if is_broken:
            server.request("POST", "/v1/locks/a/break", {"token": grant["token"], "note": "test", "by": "ann"})
        statuses = [server.request(method, "/v1/locks/a/lease", headers=lease).status for method in ["PUT", "DELETE"]]
        assert statuses == ([410, 410] if is_broken else [200, 204])

    scrape(server, 'crontab="shop"')
    text = scrape(server, 'job="report"')
    promtool("check", "metrics", stdin=text)
    about_the_server, _ = PAGE.read_text().split("\n## In Python and Node.js\n")
    documented = set(re.findall(r"leasehold_\w+", about_the_server + RULES.read_text()))
    assert documented == set(re.findall(r"^# TYPE (\w+)", text, re.MULTILINE))


def test_counters_of_alerts_start_at_zero(serve):
    # `increase` does not see the event that creates a series.
    text = serve().request("GET", "/metrics").text
    promtool("check", "metrics", stdin=text)
    counters = re.findall(r"increase\((\w+)", RULES.read_text())
    assert counters
    for counter in counters:
        assert re.search(rf"^{counter}(\{{.*\}})? 0$", text, re.MULTILINE), counter


def test_scrape_configuration_and_rules_are_valid(tmp_path):
    secret, config = tmp_path / "secret", tmp_path / "prometheus.yml"
    secret.touch()
    paths = {"/etc/prometheus/leasehold.secret": secret, "alerts.yml": RULES}
    config.write_text(adapt(block("yaml", page=PAGE), paths))
    promtool("check", "config", config)
    promtool("check", "rules", "--lint-fatal", RULES)


def test_alerts_fire_only_when_they_should():
    cases = Path(__file__).with_name("alert_cases.yml")
    promtool("test", "rules", cases)
    for alert in re.findall(r"alert: (\w+)", RULES.read_text()):
        assert alert in cases.read_text()
