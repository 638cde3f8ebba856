"""The scenarios of two choices that a caller can make for a lock: to fail open, and to be reentrant."""

from urllib.parse import urlsplit

from front_ends import CLI, LIBRARIES
from rows import MINUTE, SECOND, row
from scene import Scene

CAN_FAIL_OPEN = CLI + LIBRARIES

# Fail-open.


@row("unprotected", only=CAN_FAIL_OPEN)
def an_outage_ends_the_wait_of_a_fail_open_lock(scene: Scene) -> object:
    scene.hold()
    call = scene.enqueue("fail_open", wait=10 * MINUTE)
    scene.relay.cut()
    return call.outcome()


@row(("unprotected", True, "released"), only=CAN_FAIL_OPEN)
def failing_open_gives_a_warning(scene: Scene) -> object:
    scene.relay.cut()
    call = scene.start("fail_open")
    return call.outcome(), scene.says("WITHOUT"), call.end()


@row((1, "released", ()), only=CAN_FAIL_OPEN)
def a_fail_open_lock_is_held_while_the_store_works(scene: Scene) -> object:
    call = scene.enter("fail_open")
    return len(scene.state().holders), call.end(), scene.state().holders


@row(("busy", "timed out"), only=CAN_FAIL_OPEN)
def a_busy_lock_does_not_fail_open(scene: Scene) -> object:
    scene.hold()
    return scene.run("fail_open", wait=0), scene.run("fail_open", wait=SECOND)


@row("LH0103", needs="redis", only=CAN_FAIL_OPEN)
def a_refused_login_does_not_fail_open(scene: Scene) -> object:
    url = urlsplit(scene.relay.url)
    scene.configure(store=url._replace(netloc=f"nobody:wrong@{url.hostname}:{url.port}").geturl())
    return scene.run("fail_open")


# Reentrant locks.


@row(("held", 1, "released", ()), only=LIBRARIES)
def a_reentrant_lock_is_held_until_its_last_release(scene: Scene) -> object:
    call = scene.enter("reentrant")
    return call.end(), len(scene.state().holders), call.end(), scene.state().holders


@row("timed out", only=LIBRARIES)
def a_reentrant_lock_waits_for_another_holder(scene: Scene) -> object:
    scene.hold()
    return scene.run("reentrant", wait=SECOND)


@row(("held", "lost broken"), only=LIBRARIES)
def the_last_release_of_a_reentrant_lock_reports_a_break(scene: Scene) -> object:
    call = scene.enter("reentrant", ttl=10 * MINUTE)
    after_first_release = call.end()
    scene.break_lease()
    return after_first_release, call.end()
