"""The scenarios in which an outage, a limit, a break or another run could repeat, lose or hide a job's work.

They do not depend on the store. A docstring starts with the number that its case has in issue 73.
"""

import time
from concurrent.futures import ThreadPoolExecutor

from front_ends import HTTP, SCHEDULERS, Options
from rows import MINUTE, PERIOD, SECOND, SHORT, Differs, row
from scene import Scene, finish
from support import until

LONG_OUTAGE = 12
"""In seconds. It outlasts a short TTL and the default timeout together."""

# Outages.


@row(
    ("released", "done", ["ok"], False),
    Differs(HTTP, ("lost", "done", ["ok"], True), "The release of an expired lease gets 410, and its hint says more."),
)
def a_success_in_a_long_outage_is_not_repeated(scene: Scene) -> object:
    """J1."""
    options = Options(period=PERIOD, ttl=SHORT, standby=10 * MINUTE, repeating=True)
    standby = scene.prepare("job", **options)
    runner = scene.enter("job", **options)
    scene.begin(standby)
    runner.renew()
    scene.begin_outage(LONG_OUTAGE)
    outcome = runner.end()
    return outcome, standby.outcome(), until(scene.history), "the job is marked as done" in runner.messages()


@row((True, True), Differs(HTTP, (True, False), "Its client gets 503, and may repeat the release."))
def a_run_without_a_standby_does_not_wait_out_an_outage(scene: Scene) -> object:
    """J1."""
    call = scene.enter("job", period=PERIOD, ttl=SHORT)
    scene.relay.cut()
    ended_at = time.monotonic()
    call.end()
    return time.monotonic() - ended_at < 20, scene.says("could not be marked as done")


@row(("held", 2, "released"))
def a_retry_without_a_standby_waits_out_an_outage(scene: Scene) -> object:
    """J8."""
    call = scene.enter("job", period=PERIOD, retries=1, retry_delay=3 * SECOND, repeating=True)
    with ThreadPoolExecutor(1) as pool:
        retry = pool.submit(call.end, "fail")
        until(lambda: "failed" in scene.history())
        scene.begin_outage(LONG_OUTAGE)
    return retry.result(), call.attempt().number, call.end()


# Leases that expire as the work ends.

ENDS_BY_ITSELF = 'on_lost = "ignore"'
"""Otherwise a `run` that wakes may see the loss before its command's exit, and count the command as stopped."""


@row(["failed"])
def work_that_fails_by_itself_is_recorded_as_failed_although_its_lease_has_expired(scene: Scene) -> object:
    scene.configure(ENDS_BY_ITSELF)
    scene.end_expired(scene.enter("job", period=PERIOD, ttl=SHORT), "fail")
    return until(scene.history)


@row("done")
def a_success_keeps_its_start_marker_although_its_lease_has_expired(scene: Scene) -> object:
    scene.configure(f'{ENDS_BY_ITSELF}\nonce_after = "start"\non_fail = "release"')
    scene.end_expired(scene.enter("job", period=PERIOD, ttl=SHORT), "succeed")
    return scene.run("job", period=PERIOD)


@row(["lost"], only=SCHEDULERS)
def work_that_is_stopped_for_an_expired_lease_is_recorded_as_lost(scene: Scene) -> object:
    """A server cannot stop the work of its client."""
    scene.end_expired(scene.enter("job", period=PERIOD, ttl=SHORT), "await_loss")
    return until(scene.history)


# Limits and retries.


@row(("gave_up", ["at_most"]))
def a_standby_does_not_repeat_renewed_work_that_outlasts_at_most(scene: Scene) -> object:
    """J2. Only a renewal makes this lease last until the limit."""
    options = Options(period=PERIOD, ttl=SHORT, at_most=SHORT + SECOND, standby=10 * MINUTE)
    standby = scene.prepare("job", **options)
    runner = scene.enter("job", **options)
    scene.begin(standby)
    time.sleep(1.5)
    runner.renew()
    outcome = standby.outcome()
    runner.end()
    return outcome, until(scene.history)


@row((([2], "released"), "done"))
def a_host_that_has_failed_leaves_the_retry_to_a_standby(scene: Scene) -> object:
    """J7."""
    options = Options(period=PERIOD, ttl=MINUTE, standby=10 * MINUTE, retries=2, retry_delay=100, repeating=True)
    broken = scene.enter("job", **options)
    healthy = scene.stand_by(**options)
    with ThreadPoolExecutor(1) as pool:
        outcome = pool.submit(broken.end, "fail")
        return finish(healthy, "succeed"), outcome.result()


@row(("held", 2, "released"))
def a_retry_without_a_standby_waits_out_its_cooldown(scene: Scene) -> object:
    """J8."""
    call = scene.enter("job", period=PERIOD, at_least=3 * SECOND, retries=1, retry_delay=100, repeating=True)
    return call.end("fail"), call.attempt().number, call.end()


# Breaks, and other runs of the same name.


@row(
    ("lost broken", ["ok"], True, True),
    Differs(HTTP, ("lost", ["broken"], False, False), "A server finds the break before it marks the job."),
)
def a_break_as_the_work_ends_is_reported_as_it_is_marked(scene: Scene) -> object:
    """J19. With this TTL, only the release finds that the lease is gone."""
    call = scene.enter("job", period=PERIOD, ttl=10 * MINUTE)
    scene.break_lease()
    outcome, history = call.end(), scene.history()
    is_marked = scene.other.job(scene.name, period=PERIOD).forget()
    assert "will retry" not in call.messages(), call.messages()
    return outcome, history, is_marked, scene.says("is marked as done")


def reported(scene: Scene) -> list[tuple[str, bool]]:
    return [(job["state"], job["failed"]) for job in scene.cli("jobs", "--check", scene.name)]


@row(([("overdue", True)], []))
def only_a_success_of_its_period_clears_the_state_of_a_job(scene: Scene) -> object:
    """J20."""
    scene.run("job", "fail", period=PERIOD, overdue=SECOND)
    time.sleep(1)
    scene.run("job")
    after_other_run = reported(scene)
    scene.run("job", period=PERIOD, overdue=10 * MINUTE)
    return after_other_run, reported(scene)
