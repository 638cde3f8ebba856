"""The scenarios of locks. Each must give the same outcome in every front end, except where its row says why not."""

import time
from collections.abc import Callable
from typing import Unpack

from front_ends import CLI, HTTP, LIBRARIES, Kind, Options
from rows import MINUTE, SECOND, Differs, row
from scene import Scene

DEFAULT_TIMEOUT_SECONDS = 5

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
    return wait_in_lasting_outage(
        scene, wait=10 * MINUTE, url=scene.relay.url, timeout=DEFAULT_TIMEOUT_SECONDS * SECOND
    )


@row("unreachable")
def a_timeout_in_the_environment_ends_a_wait_in_an_outage(scene: Scene) -> object:
    scene.environment["LEASEHOLD_TIMEOUT"] = f"{DEFAULT_TIMEOUT_SECONDS}s"
    return wait_in_lasting_outage(scene, wait=10 * MINUTE)


@row("unreachable")
def a_configured_timeout_ends_a_wait_in_an_outage(scene: Scene) -> object:
    scene.configure(top=f'timeout = "{DEFAULT_TIMEOUT_SECONDS}s"')
    return wait_in_lasting_outage(scene, wait=10 * MINUTE)


@row("unreachable")
def a_wait_that_ends_in_an_outage_reports_the_outage(scene: Scene) -> object:
    """The wait has time for the steps before the outage."""
    return wait_in_lasting_outage(scene, wait=15 * SECOND)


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


@row(
    ("unprotected", 1),
    Differs(HTTP, ("unreachable", 1), "It has no fail-open call: the caller decides."),
)
def failing_open_on_a_silent_store_takes_one_timeout(scene: Scene) -> object:
    return call_silent_store(scene, "fail_open")


@row(("unreachable", 1), Differs(CLI, ("released", 1), "`run` warns, and exits with its command's code."))
def a_release_on_a_silent_store_takes_one_timeout(scene: Scene) -> object:
    # A second request that ran its full time would end well after the deadline.
    scene.configure(store=f"{scene.relay.url}{'&' if '?' in scene.relay.url else '?'}timeout=4s")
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


@row("busy", Differs(CLI, "held", "Scripts use `try` to skip work, so it follows the rule for jobs."), needs="queue")
def a_plain_try_does_not_wait_for_a_dead_waiter(scene: Scene) -> object:
    return scene.behind_dead_waiter("try")


@row(("busy", "timed out"))
def a_wait_ends_without_a_held_lock(scene: Scene) -> object:
    scene.hold()
    return scene.run("lock", wait=0), scene.run("lock", wait=SECOND)


@row(("held", "busy"), needs="modes")
def readers_share_a_lock_and_exclude_a_writer(scene: Scene) -> object:
    scene.hold(scene.other.rwlock(scene.name).read())
    return scene.run("lock", wait=0, shared=True), scene.run("lock", wait=0)


@row(("busy", "busy", "held", "busy"), needs="modes")
def a_semaphore_keeps_to_its_lowest_limit(scene: Scene) -> object:
    low = scene.hold(scene.other.semaphore(scene.name, 2))
    scene.enter("lock", slots=3)
    under_two = scene.run("lock", wait=0, slots=2), scene.run("lock", wait=0, slots=3)
    low.release()
    scene.hold(scene.other.semaphore(scene.name, 3))
    return *under_two, scene.run("lock", wait=0, slots=3), scene.run("lock", wait=0, slots=2)


@row("invalid")
def an_invalid_name_is_refused(scene: Scene) -> object:
    scene.name = "x" * 600
    return scene.run("try")


@row("released", Differs(HTTP, "lost", "The client renews, unless it uses `hold`."))
def a_lease_is_renewed(scene: Scene) -> object:
    call = scene.enter("lock", ttl=6 * SECOND)
    time.sleep(6.5)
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


@row("held", needs="redis")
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


@row("lost broken", NO_REASON)
def a_job_reports_a_break(scene: Scene) -> object:
    call = scene.enter("job", ttl=10 * MINUTE)
    scene.break_lease()
    return call.end()


# Cooldowns.


@row("held")
def a_wait_outlasts_a_cooldown(scene: Scene) -> object:
    call = scene.prepare("lock", wait=MINUTE)
    scene.hold().release(cooldown="1s")
    call.start()
    return call.outcome()


@row(("held", True))
def at_least_leaves_a_cooldown(scene: Scene) -> object:
    return scene.run("lock", at_least=10 * MINUTE), scene.state().cooldown is not None
