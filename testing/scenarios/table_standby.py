"""The scenarios of standbys, retries and periods that need a relay or do not depend on the store."""

import calendar
import time

from front_ends import CLI, HTTP, NODE, SCHEDULERS, Options
from rows import MINUTE, PERIOD, REPEATS_ITS_ACQUIRE, SECOND, Differs, row
from scene import Scene, daily_at, finish_together, soon
from support import until

NAMES_WEEKDAYS = "Node.js reads the numbers as NestJS does, and stores the names."


@row([[1], [2], [3]])
def a_failing_job_starts_as_often_as_its_retries_allow(scene: Scene) -> object:
    """Three hosts fire together. One that has failed leaves the retry to the others."""
    options = Options(period=PERIOD, ttl=10 * MINUTE, standby=10 * MINUTE, retries=2, retry_delay=100)
    first = scene.start("job", **options)
    until(lambda: scene.state().holders)
    others = [scene.stand_by(**options) for _ in range(2)]
    results = finish_together([first, *others], "fail")
    return sorted(numbers for numbers, _ in results)


@row((True, [2], "released"), Differs(HTTP, (True, [2], "gave_up"), REPEATS_ITS_ACQUIRE))
def retries_need_no_standby(scene: Scene) -> object:
    """J18."""
    call = scene.enter("job", period=PERIOD, retries=1, retry_delay=2 * SECOND, repeating=True)
    failed_at = time.monotonic()
    assert call.end("fail") == "held"
    has_waited = time.monotonic() - failed_at > 1.9
    return has_waited, [call.attempt().number], call.end("fail")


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


@row(
    ("invalid", True),
    Differs(CLI + HTTP, ("held", True), "`--once` and `once` accept it, with the days of both numberings."),
    Differs(NODE, ("held", False), NAMES_WEEKDAYS),
)
def a_numeric_weekday_among_six_fields_suggests_its_name(scene: Scene) -> object:
    return scene.run("job", period="0 0 2 * * 1"), scene.says("MON")


@row(("invalid", True), Differs(NODE, ("held", False), NAMES_WEEKDAYS), only=SCHEDULERS)
def a_schedule_refuses_a_numeric_weekday(scene: Scene) -> object:
    """J10."""
    firing = soon()
    return scene.schedule(daily_at(firing, time.strftime("%w", time.gmtime(firing)))).outcome(), scene.says("MON")


@row(([0, 0], True), Differs(NODE, ([0, 6], False), NAMES_WEEKDAYS), only=CLI + HTTP + NODE)
def a_numeric_weekday_begins_a_period_on_the_days_of_both_numberings(scene: Scene) -> object:
    """J10. Gives a day its number in Spring, then in Quartz. Returns by how many days each period began before it."""
    scene.configure('tz = "UTC"')
    start = int(time.time()) - 7200
    in_spring = int(time.strftime("%w", time.gmtime(start)))
    for number in (in_spring, in_spring + 1):
        scene.run("job", period=daily_at(start, number))
    starts = [calendar.timegm(time.strptime(str(slot), "%Y-%m-%dT%H:%M:%SZ")) for slot in scene.history("slot")]
    return [(start - each) / 86_400 for each in starts], scene.says("MON")
