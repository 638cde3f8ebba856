"""The scenarios of standbys, retries and periods that need a relay or do not depend on the store."""

import calendar
import time

from front_ends import CLI, HTTP, Options
from rows import MINUTE, PERIOD, REPEATS_ITS_ACQUIRE, Differs, row
from scene import Scene, finish, finish_together
from support import until


@row([1, 2, 3])
def a_failing_job_starts_as_often_as_its_retries_allow(scene: Scene) -> object:
    """Three hosts fire together. Any of them may make a retry."""
    options = Options(period=PERIOD, ttl=10 * MINUTE, standby=10 * MINUTE, retries=2, retry_delay=100)
    first = scene.start("job", **options)
    until(lambda: scene.state().holders)
    others = [scene.stand_by(**options) for _ in range(2)]
    results = finish_together([first, *others], "fail")
    return sorted(number for numbers, _ in results for number in numbers)


@row(([1, 2], "released"), Differs(HTTP, ([1], "released"), REPEATS_ITS_ACQUIRE))
def retries_need_no_standby(scene: Scene) -> object:
    return finish(scene.start("job", period=PERIOD, retries=1, retry_delay=100), "fail")


@row(("released", "gave_up"))
def a_standby_does_not_repeat_a_failure_without_retries(scene: Scene) -> object:
    options = Options(period=PERIOD, ttl=10 * MINUTE, standby=10 * MINUTE)
    runner = scene.enter("job", **options)
    standby = scene.stand_by(**options)
    return runner.end("fail"), standby.outcome()


@row(["invalid"] * 3)
def a_standby_without_a_period_is_refused_before_any_request(scene: Scene) -> object:
    calls = [scene.prepare("job", **each) for each in (Options(standby=1), Options(retries=1), Options(retry_delay=1))]
    scene.relay.cut()
    return [scene.begin(call).outcome() for call in calls]


@row(("skipped", True))
def a_skip_for_another_key_names_wait(scene: Scene) -> object:
    scene.enter("job", key="first", ttl=10 * MINUTE)
    outcome = scene.run("job", key="second")
    return outcome, "wait" in until(lambda: scene.messages().partition("nobody is doing the work")[2])


@row((1, True, "released", "done"))
def a_period_may_have_six_fields(scene: Scene) -> object:
    scene.configure('tz = "UTC"')
    start = time.gmtime(time.time() - 7200)
    period = f"{start.tm_sec} {start.tm_min} {start.tm_hour} * * ?"
    call = scene.enter("job", period=period)
    number, period_start = call.attempt()
    return number, period_start == calendar.timegm(start), call.end(), scene.run("job", period=period)


@row(("invalid", True), Differs(CLI + HTTP, ("held", True), "They were released with such a text as a constant key."))
def a_numeric_weekday_among_six_fields_suggests_its_name(scene: Scene) -> object:
    return scene.run("job", period="0 0 2 * * 1"), until(lambda: "MON" in scene.messages())
