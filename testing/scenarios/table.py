"""The scenarios. Each must give the same outcome in every front end, except where its row says why not."""

import time
from collections.abc import Callable

from front_ends import CLI, HTTP, JAVA, LIBRARIES, Call, Kind, Options
from rows import Differs, Table
from scene import Scene
from typing_extensions import Unpack

import leasehold

TABLE = Table()
row = TABLE.row

SECOND, MINUTE = 1000, 60_000
DEFAULT_TIMEOUT_SECONDS = 5
# A period that does not end during a test.
PERIOD = "365d"

# Outages. These rows take longest, so they start first.


def wait_through_outage(scene: Scene, **options: Unpack[Options]) -> str:
    lease = scene.hold()
    call = scene.enqueue(**options)
    scene.relay.cut()
    time.sleep(DEFAULT_TIMEOUT_SECONDS + 3)
    scene.relay.resume()
    lease.release()
    return call.outcome()


@row("held")
def a_timed_wait_outlasts_an_outage(scene: Scene) -> object:
    return wait_through_outage(scene, wait=MINUTE)


@row("held")
def a_timed_wait_outlasts_an_outage_with_an_explicit_url(scene: Scene) -> object:
    return wait_through_outage(scene, wait=MINUTE, url=scene.relay.url)


@row("held", Differs(LIBRARIES, "unreachable", "A program that waits without a limit must learn of an outage."))
def an_unbounded_wait_outlasts_an_outage(scene: Scene) -> object:
    return wait_through_outage(scene)


def wait_in_lasting_outage(scene: Scene, **options: Unpack[Options]) -> str:
    scene.hold()
    call = scene.enqueue(**options)
    scene.relay.cut()
    return call.outcome()


@row("unreachable")
def a_timeout_argument_ends_a_wait_in_an_outage(scene: Scene) -> object:
    return wait_in_lasting_outage(scene, wait=10 * MINUTE, url=scene.relay.url, timeout=3 * SECOND)


@row("unreachable")
def a_timeout_in_the_environment_ends_a_wait_in_an_outage(scene: Scene) -> object:
    scene.environment["LEASEHOLD_TIMEOUT"] = f"{DEFAULT_TIMEOUT_SECONDS}s"
    return wait_in_lasting_outage(scene, wait=10 * MINUTE)


@row("unreachable")
def a_configured_timeout_ends_a_wait_in_an_outage(scene: Scene) -> object:
    scene.configure(top='timeout = "3s"')
    return wait_in_lasting_outage(scene, wait=10 * MINUTE)


@row("unreachable")
def a_wait_that_ends_in_an_outage_reports_the_outage(scene: Scene) -> object:
    return wait_in_lasting_outage(scene, wait=6 * SECOND)


@row("unreachable")
def a_wait_fails_if_it_never_reaches_the_store(scene: Scene) -> object:
    scene.relay.cut()
    return scene.run("lock", wait=10 * MINUTE)


def count_timeouts(action: Callable[[], str]) -> tuple[str, int]:
    """Returns the result of `action`, and the nearest number of whole timeouts that it took."""
    started = time.monotonic()
    return action(), round((time.monotonic() - started) / DEFAULT_TIMEOUT_SECONDS)


def call_silent_store(scene: Scene, kind: Kind) -> tuple[str, int]:
    call = scene.prepare(kind)
    scene.relay.stall()
    call.start()
    return count_timeouts(call.outcome)


@row(("unreachable", 1))
def a_try_on_a_silent_store_takes_one_timeout(scene: Scene) -> object:
    return call_silent_store(scene, "try")


@row(("unprotected", 1), Differs(JAVA + HTTP, ("unreachable", 1), "They have no fail-open call: the caller decides."))
def failing_open_on_a_silent_store_takes_one_timeout(scene: Scene) -> object:
    return call_silent_store(scene, "fail_open")


@row(("unreachable", 1), Differs(CLI, ("released", 1), "`run` warns, and exits with its command's code."))
def a_release_on_a_silent_store_takes_one_timeout(scene: Scene) -> object:
    # A second request that ran its full time would end well after the deadline.
    scene.configure(store=f"{scene.relay.url}?timeout=4s")
    call = scene.enter("lock")
    scene.relay.stall()
    return count_timeouts(call.end)


# Acquiring and releasing.


@row((["a note"], "released", ()))
def a_lock_is_held_until_its_release(scene: Scene) -> object:
    call = scene.enter("lock", note="a note")
    return [holder.note for holder in scene.state().holders], call.end(), scene.state().holders


@row(("held", "busy"))
def a_try_gets_only_a_free_lock(scene: Scene) -> object:
    free = scene.run("try")
    scene.hold()
    return free, scene.run("try")


@row(("busy", "timed out"))
def a_wait_ends_without_a_held_lock(scene: Scene) -> object:
    scene.hold()
    return scene.run("lock", wait=0), scene.run("lock", wait=SECOND)


@row(("held", "busy"))
def readers_share_a_lock_and_exclude_a_writer(scene: Scene) -> object:
    scene.hold(scene.other.rwlock(scene.name).read())
    return scene.run("lock", wait=0, shared=True), scene.run("lock", wait=0)


@row(("busy", "conflict"))
def a_semaphore_has_one_size(scene: Scene) -> object:
    scene.hold(scene.other.semaphore(scene.name, 2))
    scene.enter("lock", slots=2)
    return scene.run("lock", wait=0, slots=2), scene.run("lock", wait=0, slots=3)


@row("invalid")
def an_invalid_name_is_refused(scene: Scene) -> object:
    scene.name = "x" * 600
    return scene.run("try")


@row("released", Differs(HTTP, "lost", "The client renews, unless it uses `hold`."))
def a_lease_is_renewed(scene: Scene) -> object:
    call = scene.enter("lock", ttl=4 * SECOND)
    time.sleep(4.5)
    return call.end()


@row(("held", 10, "released"))
def a_lease_has_its_full_ttl_after_a_wait(scene: Scene) -> object:
    lease = scene.hold()
    call = scene.enqueue(wait=MINUTE, ttl=10 * MINUTE)
    lease.release()
    outcome = call.outcome()
    scene.relay.cut()
    minutes = round(scene.state().holders[0].left / 60)
    time.sleep(2)
    scene.relay.resume()
    return outcome, minutes, call.end()


@row("held")
def a_timed_wait_finds_a_foreign_lock_freed_before_its_deadline(scene: Scene) -> object:
    key = f"lock:{scene.name}"
    scene.redis.set(key, "another library", ex=600)
    call = scene.prepare("lock", wait=500)
    # A timer could be late. This way, every later request finds the key gone.
    freed_at = time.monotonic() + 0.35
    scene.relay.before_request = lambda: (
        time.monotonic() > freed_at and scene.redis.get(key) == b"another library" and scene.redis.delete(key)
    )
    call.start()
    return call.outcome()


NO_REASON = Differs(HTTP, "lost", "A server keeps no state for a lease, so it cannot tell a break from an expiry.")


@row("lost broken", NO_REASON)
def a_renewal_reports_a_break(scene: Scene) -> object:
    call = scene.enter("lock", ttl=6 * SECOND)
    scene.break_lease()
    return call.end("await_loss")


@row("lost broken", NO_REASON)
def a_release_reports_a_break(scene: Scene) -> object:
    call = scene.enter("lock", ttl=10 * MINUTE)
    scene.break_lease()
    return call.end()


# Cooldowns.


@row(("cooldown", "skipped"))
def a_cooldown_refuses_a_lock_and_skips_a_job(scene: Scene) -> object:
    scene.hold().release(cooldown="10m")
    return scene.run("lock", wait=0), scene.run("job")


@row("held")
def a_wait_outlasts_a_cooldown(scene: Scene) -> object:
    call = scene.prepare("lock", wait=MINUTE)
    scene.hold().release(cooldown="1s")
    call.start()
    return call.outcome()


@row(("held", True), Differs(HTTP, ("invalid", False), "An acquire has no `at_least` field."))
def at_least_leaves_a_cooldown(scene: Scene) -> object:
    return scene.run("lock", at_least=10 * MINUTE), scene.state().cooldown is not None


# Jobs.


@row(("skipped", "skipped"))
def a_holder_skips_a_job(scene: Scene) -> object:
    scene.hold()
    return scene.run("job"), scene.run("once", period=PERIOD)


def behind_dead_waiter(scene: Scene, call: Call) -> str:
    scene.leave_dead_waiter()
    call.start()
    return call.outcome()


@row("held", Differs(("rust", *HTTP), "skipped", "`try_run`, and an acquire without `once`, are plain tries."))
def a_dead_waiter_does_not_skip_a_job(scene: Scene) -> object:
    return behind_dead_waiter(scene, scene.prepare("job"))


@row("held")
def a_dead_waiter_does_not_skip_a_periodic_job(scene: Scene) -> object:
    return behind_dead_waiter(scene, scene.prepare("once", period=PERIOD))


@row("busy", Differs(CLI, "held", "Scripts use `try` to skip work, so it follows the rule for jobs."))
def a_plain_try_does_not_wait_for_a_dead_waiter(scene: Scene) -> object:
    return behind_dead_waiter(scene, scene.prepare("try"))


@row(("held", "held", "done"))
def a_periodic_job_runs_until_it_succeeds(scene: Scene) -> object:
    return scene.run("once", "fail", period=PERIOD), scene.run("once", period=PERIOD), scene.run("once", period=PERIOD)


@row("done")
def a_marker_counts_in_every_front_end(scene: Scene) -> object:
    scene.other.once_per(PERIOD, scene.name).run(int)
    return scene.run("once", period=PERIOD)


@row("invalid")
def a_mistyped_period_is_refused(scene: Scene) -> object:
    return scene.run("once", period="dayly")


@row("invalid", Differs((*CLI, "rust", *HTTP), "held", "Their argument takes a period or a constant key."))
def a_key_is_refused_as_a_period(scene: Scene) -> object:
    return scene.run("once", period="report")


# Pauses and history.

NO_HISTORY = "The libraries neither read nor write the history."


@row("paused", Differs(LIBRARIES, "held", "Plain library locks read no pause, so that they stay fast."))
def a_pause_refuses_a_lock(scene: Scene) -> object:
    scene.pause()
    return scene.run("try")


@row("paused", Differs(LIBRARIES, "held", "Only the CLI and the service can read pauses."))
def a_pause_skips_a_job(scene: Scene) -> object:
    scene.pause()
    return scene.run("once", period=PERIOD)


@row(["failed", "ok"], Differs(LIBRARIES, [], NO_HISTORY))
def the_history_has_each_run_of_a_job(scene: Scene) -> object:
    scene.run("once", "fail", period=PERIOD)
    scene.run("once", period=PERIOD)
    return sorted(run["outcome"] for run in scene.cli("history", scene.name))


@row(True, Differs(LIBRARIES, False, NO_HISTORY))
def a_success_counts_against_overdue(scene: Scene) -> object:
    scene.run("once", period=PERIOD)
    return scene.cli("status", scene.name)[0]["last_ok"] is not None


# The keys of `[[lock]]`.


def ignored_by_http(outcome: object) -> Differs:
    return Differs(HTTP, outcome, "The service applies no `[[lock]]` rule to an acquire.")


def only_for_run(outcome: object) -> Differs:
    return Differs(LIBRARIES + HTTP, outcome, "Only `leasehold run` reads this key.")


def run_with(scene: Scene, rule: str) -> str:
    scene.configure(rule)
    return scene.run("job")


def holder_with(scene: Scene, rule: str) -> leasehold.Entry:
    scene.configure(rule)
    scene.enter("job")
    return scene.state().holders[0]


@row(None)
def key_match(scene: Scene) -> object:
    return holder_with(scene, '[[lock]]\nmatch = "other:*"\nnote = "not for this lock"').note


@row(
    "held",
    Differs(LIBRARIES, "invalid", "A client has one store, and refuses the locks of another."),
    Differs(HTTP, "unsupported", "So does a server, and the caller cannot change its configuration."),
)
def key_store(scene: Scene) -> object:
    scene.hold()
    return run_with(scene, f'store = "sqlite:{scene.directory}/other.db"')


@row(True, ignored_by_http(False))
def key_ttl(scene: Scene) -> object:
    return holder_with(scene, 'ttl = "10m"').left > 60


@row("a note", ignored_by_http(None))
def key_note(scene: Scene) -> object:
    return holder_with(scene, 'note = "a note"').note


@row("unsupported", ignored_by_http("held"))
def key_fair(scene: Scene) -> object:
    """This layout has no queue, so its refusal shows that the key was applied."""
    scene.configure("fair = true", store=f"{scene.relay.url}?layout=redisson")
    return scene.run("lock", wait=MINUTE)


@row("done", ignored_by_http("held"))
def key_tz(scene: Scene) -> object:
    """The zone has another date than UTC, and is at least an hour from midnight."""
    zone = "Etc/GMT+12" if time.gmtime().tm_hour < 11 else "Etc/GMT-14"
    scene.configure(f'tz = "{zone}"')
    scene.other.once_per("daily", scene.name, tz=zone).run(int)
    return scene.run("once", period="daily")


@row("done", ignored_by_http("held"))
def key_once_after(scene: Scene) -> object:
    scene.configure('once_after = "start"')
    scene.run("once", "fail", period=PERIOD)
    return scene.run("once", period=PERIOD)


@row("held", ignored_by_http("done"))
def key_once_keep(scene: Scene) -> object:
    scene.configure('once_keep = "1s"')
    scene.run("once", period=PERIOD)
    time.sleep(1.1)
    return scene.run("once", period=PERIOD)


@row(("held", "done"), only_for_run(("held", "held")))
def key_once(scene: Scene) -> object:
    return run_with(scene, f'once = "{PERIOD}"'), scene.run("job")


@row(("held", "done"), only_for_run(("held", "held")))
def key_once_key(scene: Scene) -> object:
    return run_with(scene, 'once_key = "v2"'), scene.run("job")


@row("timed out", only_for_run("skipped"))
def key_wait(scene: Scene) -> object:
    scene.hold()
    return run_with(scene, 'wait = "1s"')


@row("busy", only_for_run("skipped"))
def key_busy(scene: Scene) -> object:
    scene.hold()
    return run_with(scene, 'busy = "fail"')


@row(True, only_for_run(False))
def key_paused(scene: Scene) -> object:
    scene.pause()
    run_with(scene, 'paused = "fail"')
    return "LH0011" in scene.messages()


@row("unprotected", only_for_run("unreachable"))
def key_store_down(scene: Scene) -> object:
    scene.configure('store_down = "run"', top='timeout = "500ms"')
    scene.relay.cut()
    return scene.run("job")


@row(("held", True), only_for_run(("held", False)))
def key_at_least(scene: Scene) -> object:
    return run_with(scene, 'at_least = "10m"'), scene.state().cooldown is not None


@row(
    ("held", False),
    Differs(LIBRARIES, ("held", True), "A lock does not know whether its block failed."),
    Differs(HTTP, ("invalid", False), "An acquire has no `at_least` field."),
)
def key_on_fail(scene: Scene) -> object:
    scene.configure('on_fail = "release"')
    return scene.run("job", "fail", at_least=10 * MINUTE), scene.state().cooldown is not None


@row("stopped", only_for_run("released"))
def key_at_most(scene: Scene) -> object:
    scene.configure('at_most = "2s"')
    call = scene.enter("job")
    time.sleep(4)
    return call.end()


@row(True, Differs(LIBRARIES, False, NO_HISTORY), Differs(HTTP, False, "It shows overdue jobs in its metrics."))
def key_overdue(scene: Scene) -> object:
    scene.cli("run", scene.name, "--", "true")
    scene.hold()
    time.sleep(1.1)
    run_with(scene, 'overdue = "1s"')
    return "LH0051" in scene.messages()


@row("shared", only_for_run("exclusive"))
def key_shared(scene: Scene) -> object:
    return holder_with(scene, "shared = true").mode


@row("permits", only_for_run("exclusive"))
def key_slots(scene: Scene) -> object:
    return holder_with(scene, "slots = 2").mode


@row("skipped", only_for_run("held"))
def key_also(scene: Scene) -> object:
    scene.hold(scene.other.lock(f"{scene.name}:second"))
    return run_with(scene, f'also = ["{scene.name}:second"]')


@row(True, only_for_run(False))
def key_log(scene: Scene) -> object:
    log = scene.directory / "log"
    scene.hold()
    run_with(scene, f'busy = "fail"\nlog = "{log}"')
    return log.exists()


# These keys say how work is supervised and stopped, which the drivers do not observe. Every front end must accept them.


@row("held")
def key_grace(scene: Scene) -> object:
    return run_with(scene, 'grace = "1s"')


@row("held")
def key_on_lost(scene: Scene) -> object:
    return run_with(scene, 'on_lost = "kill"')


@row("held")
def key_descendants(scene: Scene) -> object:
    return run_with(scene, 'descendants = "kill"')


@row("held")
def key_only_errors(scene: Scene) -> object:
    return run_with(scene, "only_errors = true")
