"""Follows the production guides where their samples need a webhook, a file or a store that is down."""

import shlex

from guide import adapt, block
from proxies import reserved_port
from support import until
from test_sessions import has_lines

PAGE = "production.md"


def arguments_of(line):
    """Returns the arguments of the `leasehold` command in a line."""
    return shlex.split(line.split("leasehold ", 1)[1])


def test_a_failed_job_sends_the_message_that_the_guide_shows(processes, webhook):
    setting, command = block("console", "leasehold serve", PAGE).split(maxsplit=1)
    assert arguments_of(command) == ["serve"]
    processes.environment[setting.split("=")[0]] = webhook.url
    server = processes.serve()
    until(lambda: "this server sends the notifications" in server.stderr())

    failing = block("console", "run alert-test", PAGE).splitlines()[0]
    assert processes.run(*arguments_of(failing)).returncode == 1
    assert has_lines(webhook.next()["text"], block("text", "has failed", PAGE).splitlines())


def test_the_crontab_line_lists_its_job_with_a_limit(cli):
    line = adapt(block("text", "0 2 * * *", PAGE), {"/opt/app/report.sh": "false"})
    assert cli(*arguments_of(line)).returncode == 1
    assert has_lines(cli("jobs").stdout, ["report FAILED daily ... (limit 26h) ..."])


def test_the_configuration_selects_its_store_and_refuses_a_local_one(cli, tmp_path):
    config, password = tmp_path / "config.toml", tmp_path / "password"
    password.touch(0o600)
    password.write_text("unused")
    config.write_text(adapt(block("toml", page=PAGE), {"/etc/leasehold/password": password}))
    shown = cli("config", "show", "--config", config, store="")
    assert shown.returncode == 0 and "redis://:***@redis-1" in shown.stdout, shown
    assert "LH0130" in cli("run", "report", "--config", config, "--", "true").stderr


def test_a_store_that_is_down_gives_the_error_that_the_guide_shows(cli):
    with reserved_port() as port:
        store = f"redis://127.0.0.1:{port}"
        result = cli("run", "report", "--timeout", "1s", "--", "true", store=store)
    assert result.returncode == 69
    shown = adapt(block("text", "LH0101", "failures.md"), {"redis://redis-1": store})
    assert has_lines(result.stderr, shown.splitlines()), result.stderr
