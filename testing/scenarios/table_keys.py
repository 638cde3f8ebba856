"""The scenarios of the keys of `[[lock]]`."""

import time

from front_ends import HTTP, JAVA, LIBRARIES, Ending, Options
from rows import ALWAYS_TRIES, MINUTE, PERIOD, REPEATS_ITS_ACQUIRE, SHORT, Differs, row
from scene import Scene, finish
from support import until

import leasehold


def ignored_by_http(outcome: object) -> Differs:
    return Differs(HTTP, outcome, "A request without `job` ignores this key.")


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


@row(True)
def key_ttl(scene: Scene) -> object:
    return holder_with(scene, 'ttl = "10m"').left > 60


@row("a note")
def key_note(scene: Scene) -> object:
    return holder_with(scene, 'note = "a note"').note


@row(("unsupported", "unsupported"), ignored_by_http(("unsupported", "held")), needs="redis")
def key_fair(scene: Scene) -> object:
    """This layout has no queue, so its refusal shows that the key was applied."""
    scene.configure('fair = true\nwait = "1m"', store=f"{scene.relay.url}?layout=redisson")
    return scene.run("job"), scene.run("lock", wait=MINUTE)


@row("done")
def key_tz(scene: Scene) -> object:
    """The zone has another date than UTC, and is at least an hour from midnight."""
    zone = "Etc/GMT+12" if time.gmtime().tm_hour < 11 else "Etc/GMT-14"
    scene.configure(f'tz = "{zone}"')
    scene.other.job(scene.name, period="daily", tz=zone).run(int)
    return scene.run("job", period="daily")


def second_run(scene: Scene, rule: str, ending: Ending) -> str:
    scene.configure(rule)
    scene.run("job", ending, period=PERIOD)
    time.sleep(1.1)
    return scene.run("job", period=PERIOD)


@row("done")
def key_once_after(scene: Scene) -> object:
    return second_run(scene, 'once_after = "start"', "fail")


@row("held")
def key_once_keep(scene: Scene) -> object:
    return second_run(scene, 'once_keep = "1s"', "succeed")


@row(("held", "done"))
def key_once_tolerance(scene: Scene) -> object:
    """It is between 18:00 and 19:00 in the zone, so the run counts for the next day."""
    ahead = (18 - time.gmtime().tm_hour + 11) % 24 - 11
    zone = f"Etc/GMT{-ahead:+}"
    scene.configure(f'tz = "{zone}"\nonce_tolerance = "8h"')
    scene.other.job(scene.name, period="daily", tz=zone).run(int)
    return scene.run("job", period="daily"), scene.run("job", period="daily")


@row("skipped", only=JAVA)
def key_respect_pauses(scene: Scene) -> object:
    """Every other job obeys a pause without this key."""
    scene.configure("respect_pauses = true")
    scene.pause()
    return scene.run("shedlock")


@row(("held", "done"))
def key_once(scene: Scene) -> object:
    return run_with(scene, f'once = "{PERIOD}"'), scene.run("job")


@row(("held", "done"))
def key_once_key(scene: Scene) -> object:
    return run_with(scene, 'once_key = "v2"'), scene.run("job")


@row("held")
def key_wait(scene: Scene) -> object:
    scene.configure('wait = "10m"')
    lease = scene.hold()
    call = scene.start("job")
    scene.await_waiter()
    lease.release()
    return call.outcome()


@row("held")
def key_standby(scene: Scene) -> object:
    scene.configure('standby = "10m"')
    call = scene.prepare("job", period=PERIOD)
    scene.hold().release(cooldown="2s")
    return scene.begin(call).outcome()


@row(
    [[1, 2], []],
    Differs(LIBRARIES, [[1, 2], [3]], ALWAYS_TRIES),
    Differs(HTTP, [[1], [2]], REPEATS_ITS_ACQUIRE),
)
def key_retries(scene: Scene) -> object:
    scene.configure("retries = 1")
    options = Options(period=PERIOD, ttl=SHORT, standby=MINUTE, retry_delay=100)
    return [finish(scene.start("job", **options), "fail")[0] for _ in range(2)]


@row([[1], []], Differs(LIBRARIES, [[1], [2]], ALWAYS_TRIES))
def key_retry_delay(scene: Scene) -> object:
    """The retry is not due before the standby ends, so nobody waits for it."""
    scene.configure('retry_delay = "1h"')
    return [finish(scene.start("job", period=PERIOD, standby=10 * MINUTE, retries=1), "fail")[0] for _ in range(2)]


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


@row(("held", True))
def key_at_least(scene: Scene) -> object:
    return run_with(scene, 'at_least = "10m"'), scene.state().cooldown is not None


@row(("held", False))
def key_on_fail(scene: Scene) -> object:
    scene.configure('on_fail = "release"')
    return scene.run("job", "fail", at_least=10 * MINUTE), scene.state().cooldown is not None


@row("stopped", Differs(HTTP, "lost", "This client does not renew, so its lease expires at the limit."))
def key_at_most(scene: Scene) -> object:
    scene.configure('at_most = "5s"')
    call = scene.enter("job")
    time.sleep(8)
    return call.end()


@row(True)
def key_overdue(scene: Scene) -> object:
    scene.cli("run", scene.name, "--", "true")
    scene.hold()
    time.sleep(1.1)
    run_with(scene, 'overdue = "1s"')
    # Python logs on a thread of its own, which may be behind the call.
    return until(lambda: "LH0051" in scene.messages())


@row(([], "ok"))
def key_no_history(scene: Scene) -> object:
    run_with(scene, f'no_history = true\nonce = "{PERIOD}"')
    return scene.history(), scene.job_state()


@row(["ok"])
def key_history_keep(scene: Scene) -> object:
    run_with(scene, 'history_keep = "1d"')
    return scene.history()


@row("shared", needs="modes")
def key_shared(scene: Scene) -> object:
    return holder_with(scene, "shared = true").mode


@row("permits", needs="modes")
def key_slots(scene: Scene) -> object:
    return holder_with(scene, "slots = 2").mode


@row("skipped", Differs(HTTP, "unsupported", "A request takes one lock."))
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
def key_on_interrupt(scene: Scene) -> object:
    return run_with(scene, 'on_interrupt = "fail"')


@row("held")
def key_descendants(scene: Scene) -> object:
    return run_with(scene, 'descendants = "kill"')


@row("held")
def key_signal_scope(scene: Scene) -> object:
    return run_with(scene, 'signal_scope = "main"')


@row("held")
def key_stop_grace(scene: Scene) -> object:
    return run_with(scene, 'stop_grace = "5m"')


@row("held")
def key_only_errors(scene: Scene) -> object:
    return run_with(scene, "only_errors = true")
