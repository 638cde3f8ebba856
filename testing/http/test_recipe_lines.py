"""Runs every command line of docs/recipes: normally, beside a holder, paused, killed, stopped and without a store.

Each line needs a class in `CLASSES`, which says what must happen in each of those cases.
"""

import contextlib
import functools
import re
import shlex
import signal
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
from guide import DIRECTORY as GUIDES
from guide import adapt, block, blocks
from recipes import CRONTAB, DIRECTORY, Line, Run, Trial, code_of, commands_in, files, lines_of
from stores import url_of
from support import TIMEOUT, Processes, until
from webhooks import Webhook

UNAVAILABLE = 69
BUSY = 75
MISCONFIGURED = 78
LOST = 79
KILLED = -signal.SIGKILL
STOPPED = 128 + signal.SIGTERM
DAY = 24 * 3600
# Edits for the cases that let a time limit pass, and for those in which a slow machine must not let one pass.
# A wait that ends during a stall of the store or its relay would report an outage.
SHORT_WAIT = {r"--wait \w+": "--wait 5s"}
SHORT_STANDBY = {r"--standby \w+": "--standby 1s"}
SHORT_DRAIN = {r"--drain \w+": "--drain 100ms"}
LONG_COOLDOWN = {r"--at-least \w+": "--at-least 1h"}
FREE_PORT = {"leasehold serve": "leasehold serve --listen 127.0.0.1:0"}
ALERT_FILES = ["kubernetes/alerts-deployment.yaml", "scheduler/compose.yaml", "systemd/alerts.service"]


def cut_off(trial: Trial) -> None:
    """Takes the store away for good. The short timeout only makes the test faster."""
    trial.relay.cut()
    trial.environment["LEASEHOLD_TIMEOUT"] = "300ms"


def pause(trial: Trial, pattern: str) -> None:
    trial.operator("pause", pattern, "--for", "1h")


class Kind:
    """A class of recipes. Each public method is a case."""

    def normal(self, trial: Trial) -> None:
        raise NotImplementedError

    def held(self, trial: Trial) -> None:
        raise NotImplementedError

    def name_paused(self, trial: Trial) -> None:
        self._paused(trial, trial.line.lock)

    def all_paused(self, trial: Trial) -> None:
        self._paused(trial, "*")

    def _paused(self, trial: Trial, pattern: str) -> None:
        raise NotImplementedError

    def killed(self, trial: Trial) -> None:
        raise NotImplementedError

    def stopped(self, trial: Trial) -> None:
        raise NotImplementedError

    def store_down(self, trial: Trial) -> None:
        raise NotImplementedError


class MustHappen(Kind):
    """The caller goes on as if the work were done, so each exit with 0 has its own finished work."""

    def normal(self, trial: Trial) -> None:
        # A repeat may be a rollback or follow a failure, so no earlier run may stand for it.
        trial.expect(trial.start(), 0, "start", "done")
        (trial.directory / "fail").touch()
        trial.expect(trial.start(), 3, "start", "done", "start", "failed")
        (trial.directory / "fail").unlink()
        trial.expect(trial.start(), 0, "start", "done", "start", "failed", "start", "done")

    def held(self, trial: Trial) -> None:
        holder = trial.start_held()
        trial.expect(trial.start(SHORT_WAIT), BUSY, "start")
        waiter = trial.start()
        until(lambda: trial.status()["waiters"])
        # This pause begins during the wait.
        pause(trial, "*")
        trial.let_work_finish()
        trial.expect(holder, 0, "start", "done")
        trial.expect(waiter, BUSY, "start", "done")

    def _paused(self, trial: Trial, pattern: str) -> None:
        pause(trial, pattern)
        trial.expect(trial.start(), BUSY)

    def killed(self, trial: Trial) -> None:
        self._interrupt(trial, signal.SIGKILL, KILLED, ["start"])

    def stopped(self, trial: Trial) -> None:
        self._interrupt(trial, signal.SIGTERM, STOPPED, ["start", "stopped"])

    def _interrupt(self, trial: Trial, number: int, code: int, events: list[str]) -> None:
        holder = trial.start_held()
        waiter = trial.start()
        until(lambda: trial.status()["waiters"])
        trial.signal_holders(number)
        trial.await_work(*events, "start")
        trial.expect(holder, code, *events, "start")
        trial.let_work_finish()
        trial.expect(waiter, 0, *events, "start", "done")

    def store_down(self, trial: Trial) -> None:
        cut_off(trial)
        trial.expect(trial.start(), UNAVAILABLE)
        # The recipes add a flag on a host whose other jobs are set up to skip an outage.
        configuration = trial.directory / "skip.toml"
        configuration.write_text('[run]\nstore_down = "skip"\n')
        trial.environment["LEASEHOLD_CONFIG"] = str(configuration)
        trial.expect(trial.start({"--wait": "--required --wait"}), UNAVAILABLE)


class MaySkip(Kind):
    """A run is skipped while another is at work, and a later one makes up for it."""

    # The exit code of a skip behind the same line, or for a pause.
    skip_code = BUSY

    def normal(self, trial: Trial) -> None:
        trial.expect(trial.start(), 0, "start", "done")
        trial.expect(trial.start(), 0, "start", "done", "start", "done")

    def held(self, trial: Trial) -> None:
        holder = trial.start_held()
        trial.expect(trial.start(), self.skip_code, "start")
        trial.let_work_finish()
        trial.expect(holder, 0, "start", "done")

    def _paused(self, trial: Trial, pattern: str) -> None:
        pause(trial, pattern)
        trial.expect(trial.start(), self.skip_code)
        trial.operator("resume", pattern)
        trial.expect(trial.start(), 0, "start", "done")

    def killed(self, trial: Trial) -> None:
        self._kill(trial, trial.start_held())
        self._run_again(trial, "start")

    def _kill(self, trial: Trial, holder: Run) -> None:
        trial.signal_holders(signal.SIGKILL)
        trial.expect(holder, KILLED, "start")
        trial.await_outcomes(trial.line.lock, "failed")

    def _run_again(self, trial: Trial, *events: str) -> None:
        until(lambda: trial.status()["state"] == "free")
        run = trial.start()
        trial.await_work(*events, "start")
        trial.let_work_finish()
        trial.expect(run, 0, *events, "start", "done")

    def stopped(self, trial: Trial) -> None:
        holder = trial.start_held()
        trial.signal_holders(signal.SIGTERM)
        trial.expect(holder, STOPPED, "start", "stopped")

    def store_down(self, trial: Trial) -> None:
        cut_off(trial)
        trial.expect(trial.start(), UNAVAILABLE)


class WithCooldown(MaySkip):
    """A run is also skipped for a while after another has started."""

    skip_code = 0

    def normal(self, trial: Trial) -> None:
        trial.expect(trial.start(LONG_COOLDOWN), 0, "start", "done")
        trial.expect(trial.start(), 0, "start", "done")

    def killed(self, trial: Trial) -> None:
        self._kill(trial, trial.start_held(LONG_COOLDOWN))
        trial.expect(trial.start(), 0, "start")
        trial.operator("break", trial.line.lock, "--yes")
        self._run_again(trial, "start")


class OncePerDay(MaySkip):
    """Any host may do the day's work, and only finished work counts."""

    skip_code = 0

    def normal(self, trial: Trial) -> None:
        trial.expect(trial.start(), 0, "start", "done")
        trial.expect(trial.start(), 0, "start", "done")

    def held(self, trial: Trial) -> None:
        holder = trial.start_held()
        trial.expect(trial.start(SHORT_STANDBY), 0, "start")
        trial.let_work_finish()
        trial.expect(holder, 0, "start", "done")

    def stopped(self, trial: Trial) -> None:
        holder = trial.start_held()
        trial.signal_holders(signal.SIGTERM)
        trial.expect(holder, STOPPED, "start", "stopped")
        self._run_again(trial, "start", "stopped")

    def store_down(self, trial: Trial) -> None:
        cut_off(trial)
        trial.expect(trial.start(SHORT_STANDBY), UNAVAILABLE)


class Leader(Kind):
    """One host runs the service. The others wait, also through a pause or an outage."""

    def normal(self, trial: Trial) -> None:
        trial.expect(trial.start(), 0, "start", "done")

    def held(self, trial: Trial) -> None:
        trial.start_held()
        standby = self._stand_by(trial)
        trial.await_work("start")
        trial.let_work_finish()
        trial.expect(standby, 0, "start", "done", "start", "done")

    def _stand_by(self, trial: Trial) -> Run:
        standby = trial.start()
        until(lambda: trial.status()["waiters"])
        return standby

    def _paused(self, trial: Trial, pattern: str) -> None:
        pause(trial, pattern)
        run = trial.start({"leasehold lead": "leasehold lead -v"})
        until(lambda: "is paused" in run.output())
        trial.await_work()
        trial.operator("resume", pattern)
        trial.expect(run, 0, "start", "done")

    def killed(self, trial: Trial) -> None:
        self._hand_over(trial, signal.SIGKILL, KILLED, ["start"])

    def stopped(self, trial: Trial) -> None:
        self._hand_over(trial, signal.SIGTERM, 0, ["start", "stopped"])

    def _hand_over(self, trial: Trial, number: int, code: int, events: list[str]) -> None:
        leader = trial.start_held()
        standby = self._stand_by(trial)
        trial.signal_holders(number)
        trial.await_work(*events, "start")
        trial.expect(leader, code, *events, "start")
        assert standby.is_running()

    def store_down(self, trial: Trial) -> None:
        trial.relay.cut()
        run = trial.start()
        until(lambda: "warning" in run.output())
        trial.await_work()
        trial.relay.resume()
        trial.expect(run, 0, "start", "done")


class Scheduler(Kind):
    """Runs every line of the crontab. Each firing succeeds once, on any of the schedulers."""

    def _locks(self) -> list[str]:
        return [line.lock for line in lines_of(CRONTAB)]

    def _await_outcomes(self, trial: Trial, *outcomes: str) -> None:
        for lock in self._locks():
            trial.await_outcomes(lock, *outcomes)

    def _await_skips(self, trial: Trial, reason: str) -> None:
        def reasons() -> list[str]:
            return [job["last_skip"]["reason"] for job in trial.operator("jobs") if job["last_skip"]]

        until(lambda: reasons() == [reason] * len(self._locks()))

    def _shut_down(self, trial: Trial, scheduler: Run, *events: str) -> None:
        assert scheduler.is_running()
        scheduler.process.terminate()
        trial.expect(scheduler, 0, *events)

    def normal(self, trial: Trial) -> None:
        scheduler = trial.start()
        self._await_outcomes(trial, "ok")
        self._shut_down(trial, scheduler, "start", "done")

    def held(self, trial: Trial) -> None:
        trial.start_held()
        second = trial.start()
        until(lambda: "scheduling" in second.output())
        trial.let_work_finish()
        self._await_outcomes(trial, "ok")
        self._shut_down(trial, second, "start", "done")

    def name_paused(self, trial: Trial) -> None:
        self._skip_firing(trial, self._locks())

    def all_paused(self, trial: Trial) -> None:
        self._skip_firing(trial, ["*"])

    def _skip_firing(self, trial: Trial, patterns: list[str]) -> None:
        for pattern in patterns:
            pause(trial, pattern)
        scheduler = trial.start()
        self._await_skips(trial, "paused")
        self._shut_down(trial, scheduler)

    def killed(self, trial: Trial) -> None:
        scheduler = trial.start_held()
        trial.signal_holders(signal.SIGKILL)
        self._finish_again(trial, scheduler, "start")

    def stopped(self, trial: Trial) -> None:
        self._shut_down(trial, trial.start_held(SHORT_DRAIN), "start", "stopped")
        self._finish_again(trial, trial.start(), "start", "stopped")

    def _finish_again(self, trial: Trial, scheduler: Run, *events: str) -> None:
        trial.await_work(*events, "start")
        trial.let_work_finish()
        self._await_outcomes(trial, "failed", "ok")
        self._shut_down(trial, scheduler, *events, "start", "done")

    def store_down(self, trial: Trial) -> None:
        trial.relay.cut()
        scheduler = trial.start()
        until(lambda: "warning" in scheduler.output())
        trial.await_work()
        trial.relay.resume()
        self._await_outcomes(trial, "ok")
        self._shut_down(trial, scheduler, "start", "done")


@dataclass(frozen=True)
class Tool:
    """A command that guards no work. It prints `says`, also during a pause."""

    says: str
    needs_store: bool


# The file, a pattern that selects one of its lines, and that line's class. The crontab's lines are run by `Scheduler`.
CLASSES: list[tuple[str, str, Kind | Tool]] = [
    ("README.md", "deploy", MustHappen()),
    ("README.md", "flyway migrate", MustHappen()),
    ("README.md", "alembic upgrade", MustHappen()),
    ("ci/Jenkinsfile", "deploy", MustHappen()),
    ("ci/Makefile", "fixtures", MustHappen()),
    ("ci/github-workflow.yml", "deploy", MustHappen()),
    ("ci/gitlab-ci.yml", "deploy", MustHappen()),
    ("README.md", "run sync", MaySkip()),
    ("cron/report", "stock:sync", WithCooldown()),
    ("README.md", "mariadb-dump", OncePerDay()),
    ("README.md", "pg_dump", OncePerDay()),
    ("cron/report", "report:daily", OncePerDay()),
    ("kubernetes/report-cronjob.yaml", "report:daily", OncePerDay()),
    ("systemd/report.service", "report:daily", OncePerDay()),
    ("kubernetes/indexer-deployment.yaml", "lead", Leader()),
    ("systemd/indexer.service", "lead", Leader()),
    ("kubernetes/scheduler-deployment.yaml", "cron", Scheduler()),
    ("scheduler/compose.yaml", "cron", Scheduler()),
    ("systemd/scheduler.service", "--catch-up", Scheduler()),
    ("README.md", "cron --check", Tool("report:daily", needs_store=False)),
    ("README.md", "doctor", Tool("0 failures", needs_store=True)),
    ("README.md", "explain", Tool("LH0301", needs_store=False)),
    ("README.md", "init$", Tool("is ready", needs_store=True)),
    ("README.md", "init --print", Tool("CREATE SCHEMA", needs_store=False)),
    ("README.md", "serve", Tool("listening on", needs_store=False)),
    *[(file, "serve", Tool("listening on", needs_store=False)) for file in ALERT_FILES],
    ("kubernetes/prune-cronjob.yaml", "prune", Tool("removed", needs_store=True)),
    ("systemd/scheduler.service", "--check", Tool("", needs_store=False)),
]
CASES = [name for name in vars(Kind) if not name.startswith("_")]


def line_with(file: str, pattern: str) -> Line:
    [line] = [line for line in lines_of(file) if re.search(pattern, line.text)]
    return line


def run_together(cases: dict[Line, Callable[[Trial], None]], directory: Path) -> None:
    """Runs the cases at the same time, because they mostly wait. Reports every failure."""
    # A daily job would rightly run again after midnight.
    until_midnight = DAY - time.time() % DAY
    if until_midnight < 2 * TIMEOUT:
        time.sleep(until_midnight + 1)
    failures = []
    with contextlib.ExitStack() as stack:
        # All scripts are written first: one cannot be run while another thread's child has it open for writing.
        trials = [stack.enter_context(Trial(line, directory / str(index))) for index, line in enumerate(cases)]
        with ThreadPoolExecutor(max_workers=8) as pool:
            results = [pool.submit(cases[trial.line], trial) for trial in trials]
        for trial, result in zip(trials, results, strict=True):
            if error := result.exception():
                trace = "".join(traceback.format_exception(error))
                failures.append(f"{trial.line.file}: {error!r}\n{trial.line.text}\n{trace}{trial.outputs()}")
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)


def test_every_line_has_one_class() -> None:
    classed = [line_with(file, pattern) for file, pattern, _ in CLASSES] + lines_of(CRONTAB)
    assert sorted(map(str, classed)) == sorted(str(line) for file in files() for line in lines_of(file))
    without_lines = [file for file in files() if not lines_of(file)]
    # test_notify_command.py runs these.
    scripts = ["notify/mail.sh", "notify/pagerduty.sh"]
    # The Python package's test_recipes.py runs these.
    pages = ["debounce.md", "single-flight.md"]
    assert without_lines == sorted(["kubernetes/role.yaml", *scripts, *pages, "systemd/report.timer"])


@pytest.mark.parametrize("case", CASES)
def test_each_recipe_does_what_its_class_promises(case: str, tmp_path: Path) -> None:
    kinds = {line_with(file, pattern): kind for file, pattern, kind in CLASSES if isinstance(kind, Kind)}
    # Files that have the same line in the same class need only one trial.
    distinct = {(line.text, type(kind)): line for line, kind in kinds.items()}.values()
    run_together({line: getattr(kinds[line], case) for line in distinct}, tmp_path)


def test_a_replaced_deployment_fails(tmp_path: Path) -> None:
    def replace(trial: Trial) -> None:
        # The holder notices at its next renewal, which a shorter TTL brings forward.
        older = trial.start_held({"--ttl 1m": "--ttl 12s"})
        newer = trial.start({old: new})
        trial.await_work("start", "stopped", "start")
        trial.let_work_finish()
        trial.expect(newer, 0, "start", "stopped", "start", "done")
        trial.expect(older, LOST, "start", "stopped", "start", "done")

    [(new, old)] = re.findall(r"`(--busy replace.*?)` instead of `(.*?)`", (DIRECTORY / "README.md").read_text())
    run_together({line_with("ci/gitlab-ci.yml", "deploy"): replace}, tmp_path)


def scheduler_lines() -> list[Line]:
    return [line_with(file, pattern) for file, pattern, kind in CLASSES if isinstance(kind, Scheduler)]


def test_a_stopped_scheduler_lets_its_jobs_finish(tmp_path: Path) -> None:
    def drain(trial: Trial) -> None:
        scheduler = trial.start_held()
        scheduler.process.terminate()
        until(lambda: "for the running jobs" in scheduler.output())
        trial.let_work_finish()
        trial.expect(scheduler, 0, "start", "done")

    distinct = {line.text: line for line in scheduler_lines()}.values()
    run_together(dict.fromkeys(distinct, drain), tmp_path)


def test_each_scheduler_has_a_name_and_time_to_drain() -> None:
    limit = r"(?m)(?:TimeoutStopSec=|stop_grace_period: |terminationGracePeriodSeconds: )(\d+)(m|min|)$"
    for line in scheduler_lines():
        [drain_minutes] = re.findall(r"--name app --drain (\d+)m ", line.text)
        [(number, unit)] = re.findall(limit, (DIRECTORY / line.file).read_text())
        seconds = int(number) * (60 if unit else 1)
        assert seconds >= int(drain_minutes) * 60 + 30, line
    # Any other mode would signal the jobs at once, or leave them behind.
    assert "\nKillMode=mixed\n" in (DIRECTORY / "systemd/scheduler.service").read_text()


def test_the_configuration_of_the_cron_guide_leaves_the_ttl_of_other_locks_alone() -> None:
    assert "ttl" not in block("console", "config.toml", "cron.md")


@pytest.mark.parametrize("file", ALERT_FILES)
def test_each_platform_posts_an_alert_for_a_failed_job(file: str, webhook: Webhook, tmp_path: Path) -> None:
    assert "LEASEHOLD_NOTIFY_URL" in (DIRECTORY / file).read_text()
    with Trial(line_with(file, "serve"), tmp_path / "trial") as trial:
        failing = trial.start({"serve.*": "run backup --overdue 26h -- false"})
        trial.expect(failing, 1)
        trial.environment["LEASEHOLD_NOTIFY_URL"] = webhook.url
        trial.start(FREE_PORT)
        assert webhook.next_event() == ("backup", "failed")


def use_tool(tool: Tool, webhook: Webhook, trial: Trial) -> None:
    trial.environment["LEASEHOLD_NOTIFY_URL"] = webhook.url
    pause(trial, "*")
    if "--print" in trial.line.text:
        trial.environment["LEASEHOLD_STORE"] = f"{url_of('postgres').partition('?')[0]}?schema=leasehold"
    for is_down in [False, True]:
        if is_down:
            cut_off(trial)
        if "serve" in trial.line.text:
            tokens = trial.directory / "tokens.toml"
            tokens.write_text('[[token]]\nname = "ci"\nsecret = "0123456789abcdef0123"\nlock = ["*"]\n')
            tokens.chmod(0o600)
            own_tokens = {"/etc/leasehold/tokens.toml": str(tokens)} if "--auth-file" in trial.line.text else {}
            run = trial.start(FREE_PORT | own_tokens)
            until(lambda run=run: tool.says in run.output() or not run.is_running())
            assert run.is_running()
            continue
        run = trial.start()
        code = run.process.wait(TIMEOUT)
        if is_down and tool.needs_store:
            assert code != 0
        else:
            assert code == 0
            assert tool.says in run.output()


def test_the_other_commands_work_during_a_pause_and_report_an_outage(webhook: Webhook, tmp_path: Path) -> None:
    tools = {line_with(file, pattern): tool for file, pattern, tool in CLASSES if isinstance(tool, Tool)}
    run_together({line: functools.partial(use_tool, tool, webhook) for line, tool in tools.items()}, tmp_path)


def test_a_replacement_for_flock_never_exits_with_0_without_its_command(tmp_path: Path) -> None:
    def check(trial: Trial) -> None:
        pause(trial, "*")
        trial.expect(trial.start(), BUSY)
        trial.operator("resume", "*")
        trial.expect(trial.start(), 0, "start", "done")
        trial.operator("acquire", trial.line.lock, "--ttl", "1h")
        trial.expect(trial.start(SHORT_WAIT if "--wait" in trial.line.text else {}), BUSY, "start", "done")
        cut_off(trial)
        trial.expect(trial.start(), UNAVAILABLE, "start", "done")

    commands = commands_in(code_of((GUIDES / "../migrating/README.md").read_text()))
    lines = [Line("migrating.md", text.replace("CMD", "./report")) for text in commands if text.endswith("-- CMD")]
    assert len(lines) >= 4
    run_together(dict.fromkeys(lines, check), tmp_path)


def test_the_deployment_of_the_shell_guide_goes_on_only_after_its_work(tmp_path: Path) -> None:
    def check(trial: Trial) -> None:
        def deploy(store: str, code: int, *events: str) -> None:
            script = trial.directory / "script"
            script.write_text(adapt(sample, {"redis://redis-1": shlex.quote(store)}))
            run = trial.start({".+": "sh script"})
            trial.expect(run, code, *events)
            assert ("deployed" in run.output()) == (code == 0)

        del trial.environment["LEASEHOLD_SCOPE"]
        deploy(f"sqlite:{trial.directory}/local.db", MISCONFIGURED)
        pause(trial, "*")
        deploy(trial.relay.url, BUSY)
        trial.operator("resume", "*")
        deploy(trial.relay.url, 0, "start", "done")
        cut_off(trial)
        deploy(trial.relay.url, UNAVAILABLE, "start", "done")

    sample = block("bash", "deploy:prod", "cli.md")
    [command] = commands_in(sample)
    # The recipe's line is tried in every case of `MustHappen`.
    assert command == f"{line_with('README.md', 'deploy').text} || exit"
    run_together({Line("cli.md", command): check}, tmp_path)


def test_every_job_has_an_overdue_limit() -> None:
    """A job that stops running alerts only if it has a limit."""
    jobs = [line_with(file, pattern) for file, pattern, kind in CLASSES if isinstance(kind, OncePerDay | WithCooldown)]
    assert [str(line) for line in jobs + lines_of(CRONTAB) if "--overdue" not in line.text] == []


@pytest.mark.parametrize(
    ("page", "shown"), [("../recipes/README.md", "redis-1"), ("cli.md", "redis-1"), ("../reference/running.md", "26h")]
)
def test_the_configuration_is_valid(page: str, shown: str, processes: Processes) -> None:
    [sample] = blocks("toml", page)
    file = processes.directory / "sample.toml"
    file.write_text(sample)
    result = processes.run("--config", file, "config", "show", "report:daily", store="")
    assert result.returncode == 0, result.stderr
    assert shown in result.stdout


def test_commands_are_found_in_each_format() -> None:
    assert commands_in("ExecStart=/usr/bin/leasehold run a \\\n-- b") == ["leasehold run a  -- b"]
    assert commands_in('command: ["leasehold", "lead",\n  "a b"]') == ["leasehold lead 'a b'"]
    assert commands_in("sh 'leasehold run \"$X\" -- b || true'") == ['leasehold run "$X" -- b || true']
    assert commands_in("# leasehold none\nCOPY /usr/bin/leasehold /usr/bin/\n") == []
    page = "a `leasehold list` b\n```\n0 2 * * * leasehold top\n```\nleasehold none"
    assert commands_in(code_of(page)) == ["leasehold top", "leasehold list"]
