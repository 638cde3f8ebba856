"""The scenarios of `leasehold cron` and the libraries' `schedule` that do not depend on the store.

A docstring starts with the number that its case has in issue 73.
"""

import time

from front_ends import SCHEDULERS, Options, Scheduler
from rows import MINUTE, PERIOD, SECOND, SHORT, row
from scene import Scene, daily_at, soon, watch_polling
from support import until
from table_lifecycle import LONG_OUTAGE


def succeed(scene: Scene, scheduler: Scheduler) -> None:
    """Ends the run in progress, and waits for its record."""
    scheduler.end()
    until(lambda: scene.history()[-1:] == ["ok"])


@row(True, only=SCHEDULERS)
def a_running_scheduler_repeats_a_forgotten_success(scene: Scene) -> object:
    """J16. It reads the requests every 30 s, so this row starts first."""
    firing = soon()
    scheduler = scene.schedule(daily_at(firing))
    scheduler.await_run()
    succeed(scene, scheduler)
    scene.cli("forget", scene.name)
    return scheduler.await_run() == (1, firing)


@row((True, ["ok", "ok"]), only=SCHEDULERS)
def a_triggered_firing_runs_again(scene: Scene) -> object:
    firing = soon()
    scheduler = scene.schedule(daily_at(firing))
    scheduler.await_run()
    succeed(scene, scheduler)
    scene.cli("trigger", scene.name, "--again")
    attempt = scheduler.await_run()
    scheduler.end()
    # A run is in the history while it holds the lock, and again once its record has followed the release.
    until(lambda: scene.history()[1:] not in ([], ["running"]))
    return attempt == (1, firing), scene.history()


@row(("exited", ["ok"]), only=SCHEDULERS)
def a_lone_scheduler_does_not_repeat_a_success_in_a_long_outage(scene: Scene) -> object:
    """J1."""
    scheduler = scene.schedule(daily_at(soon()), ttl=SHORT)
    scheduler.await_run()
    scene.begin_outage(LONG_OUTAGE)
    scheduler.end()
    time.sleep(LONG_OUTAGE)
    until(lambda: scene.history() not in ([], ["running"]))
    return scheduler.stop_when_idle(), scene.history()


@row(("exited", True), only=SCHEDULERS)
def a_stop_ends_the_writes_of_a_success_in_an_outage(scene: Scene) -> object:
    """J1. Without the stop, they would go on for a day."""
    scheduler = scene.schedule(daily_at(soon()), ttl=SHORT)
    scheduler.await_run()
    scene.relay.cut()
    scheduler.end()
    time.sleep(2)
    stopped_at = time.monotonic()
    return scheduler.stop(), time.monotonic() - stopped_at < 20


@row((True, "exited", ["vanished", "ok"]), only=SCHEDULERS)
def an_edited_schedule_shares_its_firing(scene: Scene) -> object:
    """J3. The new schedule resumes the run of the old, and a host that still has the old finds it done."""
    firing = soon()
    old = scene.schedule(daily_at(firing), ttl=SHORT)
    old.await_run()
    old.crash()
    new = scene.schedule(daily_at(firing, time.strftime("%a", time.gmtime(firing)).upper()))
    attempt = new.await_run()
    succeed(scene, new)
    return attempt == (2, firing), scene.schedule(daily_at(firing)).stop_when_idle(), scene.history()


@row((True, "exited", True), only=SCHEDULERS)
def a_firing_whose_blocker_is_broken_is_reported_as_missed(scene: Scene) -> object:
    """J9. The message has the command that runs it."""
    scene.cli("acquire", scene.name, "--ttl=10m")
    firing = soon()
    scheduler = scene.schedule(daily_at(firing), ttl=SHORT)
    scene.listed()
    until(lambda: time.time() > firing)
    until(watch_polling(scene.relay))
    scene.break_lease()
    message = until(lambda: scheduler.messages().partition("has missed its firing")[2])
    until(lambda: scene.listed()["skips_since_ok"])
    outcome = scheduler.stop()
    scene.cli("forget", scene.name)
    attempt = scene.schedule(daily_at(firing)).await_run()
    return f"leasehold trigger {scene.name}" in message, outcome, attempt == (1, firing)


@row((1, "failed"), only=SCHEDULERS)
def a_firing_has_failed_once_the_next_supersedes_its_retry(scene: Scene) -> object:
    """The job stays failed while the next firing runs, until that succeeds."""
    scheduler = scene.schedule("*/6 * * * * *", retries=3, retry_delay=5 * SECOND)
    # The first run may start late in its period.
    scheduler.await_run()
    scheduler.end()
    scheduler.await_run()
    # After this time, the retry is due later than the next firing.
    time.sleep(2)
    scheduler.end("fail")
    attempt, _ = scheduler.await_run()
    until(lambda: scene.listed()["last_failure"])
    during_the_next_firing = scene.listed()["state"]
    scheduler.end()
    until(lambda: scene.listed()["state"] == "ok")
    return attempt, during_the_next_firing


def run_by_hand(scene: Scene, options: Options) -> object:
    """J4. The scheduler's retry is pending. Returns the outcome, whether it warns, and what is listed after it."""
    expression = daily_at(soon())
    scheduler = scene.schedule(expression, retries=1, retry_delay=10 * MINUTE, overdue=26 * 60 * MINUTE)
    scheduler.await_run()
    scheduler.end("fail")
    until(lambda: scene.listed()["retrying"])
    outcome = scene.run("job", **options)
    job = scene.listed()
    is_unchanged = (job["period"], job["overdue_limit_ms"]) == (expression, 26 * 60 * MINUTE)
    return outcome, scene.says("this run does not count"), is_unchanged, job["retrying"]


@row(("held", True, True, True))
def a_run_by_hand_without_a_period_leaves_the_scheduled_job_undone(scene: Scene) -> object:
    return run_by_hand(scene, Options())


@row(("held", True, True, True))
def a_run_by_hand_with_another_period_leaves_the_scheduled_job_undone(scene: Scene) -> object:
    return run_by_hand(scene, Options(period=PERIOD))
