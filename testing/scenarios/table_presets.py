"""The scenarios of jobs that read only some of the configuration: the ShedLock provider, and HTTP without `job`."""

import time

from front_ends import HTTP, JAVA
from rows import PERIOD, row
from scene import Scene

KEYS_OF_A_JOB = 'once_key = "v2"\nat_least = "10m"'

# The ShedLock provider.


@row("skipped", only=JAVA)
def a_holder_skips_shedlock(scene: Scene) -> object:
    scene.hold()
    return scene.run("shedlock")


@row("skipped", only=JAVA)
def a_cooldown_skips_shedlock(scene: Scene) -> object:
    scene.hold().release(cooldown="10m")
    return scene.run("shedlock")


@row("held", needs="queue", only=JAVA)
def a_dead_waiter_does_not_skip_shedlock(scene: Scene) -> object:
    return scene.behind_dead_waiter("shedlock")


@row(["failed", "ok"], only=JAVA)
def the_history_has_each_run_of_shedlock(scene: Scene) -> object:
    scene.run("shedlock", "fail")
    scene.run("shedlock")
    return scene.history()


@row(("held", "ok"), only=JAVA)
def shedlock_ignores_a_pause_by_default(scene: Scene) -> object:
    """It must therefore still alert, so the list does not show it as paused."""
    scene.pause()
    return scene.run("shedlock"), scene.job_state()


@row((["held", "held"], None), only=JAVA)
def shedlock_ignores_the_keys_of_a_job(scene: Scene) -> object:
    scene.configure(KEYS_OF_A_JOB)
    return [scene.run("shedlock") for _ in range(2)], scene.state().cooldown


# HTTP without `job`.


@row("skipped", only=HTTP)
def a_holder_skips_once(scene: Scene) -> object:
    scene.hold()
    return scene.run("once", period=PERIOD)


@row("held", needs="queue", only=HTTP)
def a_dead_waiter_does_not_skip_once(scene: Scene) -> object:
    return scene.behind_dead_waiter("once", period=PERIOD)


@row(([("held", "failed"), ("held", "ok"), ("done", "ok")], ["failed", "ok"], True), only=HTTP)
def once_runs_until_it_succeeds(scene: Scene) -> object:
    runs = [(scene.run("once", "fail", period=PERIOD), scene.job_state())]
    runs += [(scene.run("once", period=PERIOD), scene.job_state()) for _ in range(2)]
    return runs, scene.history(), scene.cli("status", scene.name)[0]["last_ok"] is not None


@row(("invalid", "held"), only=HTTP)
def once_takes_a_key_but_no_mistyped_period(scene: Scene) -> object:
    return scene.run("once", period="dayly"), scene.run("once", period="report")


@row(("paused", "paused"), only=HTTP)
def once_obeys_a_pause(scene: Scene) -> object:
    scene.run("once", "fail", period=PERIOD)
    scene.pause()
    return scene.run("once", period=PERIOD), scene.job_state()


@row("done", only=HTTP)
def once_finds_the_marker_of_a_job_in_the_configured_zone(scene: Scene) -> object:
    """The zone has another date than UTC, and is at least an hour from midnight."""
    zone = "Etc/GMT+12" if time.gmtime().tm_hour < 11 else "Etc/GMT-14"
    scene.configure(f'tz = "{zone}"')
    scene.other.job(scene.name, period="daily", tz=zone).run(int)
    return scene.run("once", period="daily")


@row(("held", "done"), only=HTTP)
def once_ignores_the_keys_of_a_marker(scene: Scene) -> object:
    scene.configure('once_after = "start"\nonce_keep = "1s"')
    scene.run("once", "fail", period=PERIOD)
    after_failure = scene.run("once", period=PERIOD)
    time.sleep(1.1)
    return after_failure, scene.run("once", period=PERIOD)


@row((["held", "held"], None, []), only=HTTP)
def a_plain_acquire_ignores_the_keys_of_a_job(scene: Scene) -> object:
    scene.configure(KEYS_OF_A_JOB)
    return [scene.run("try") for _ in range(2)], scene.state().cooldown, scene.history()
