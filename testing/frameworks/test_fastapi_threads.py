"""FastAPI behind a timeout middleware, with its work on threads and a leader in its lifespan."""

import itertools
import shutil
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from instances import TIMEOUT, WebInstance, until
from stores import url_of

import leasehold

ROUTES = ["dependency", "decorator"]
WAITERS = 50
"""More than the 40 threads of FastAPI's pool."""


class Threaded(WebInstance):
    def command(self) -> list[str]:
        return [sys.executable, "-m", "uvicorn", "web_threads:app", f"--port={self.port}", "--no-access-log"]


@pytest.fixture
def instances(tmp_path: Path) -> Iterator[list[Threaded]]:
    assert not Path(leasehold.__file__).is_relative_to(Path(__file__).parents[2]), "install the wheel"
    shutil.copy(Path(__file__).with_name("apps") / "web_threads.py", tmp_path)
    pair = [Threaded(f"threaded-{number}", tmp_path, url_of("postgres"), url_of("redis")) for number in (1, 2)]
    try:
        for instance in pair:
            instance.start()
        yield pair
        for instance in pair:
            instance.stop()
    finally:
        for instance in pair:
            instance.kill()


def send_increments(instance: Threaded, route: str, outcomes: dict[str, str], is_stopped: Callable[[], bool]) -> None:
    """Every fourth request is cancelled, in its wait for the lock or between its thread's read and write."""
    for number in itertools.count():
        if is_stopped():
            return
        request = f"{route}-{instance.name}-{number}"
        timing = {"seconds": 0.3, "limit": 0.2} if number % 4 == 1 else {"seconds": 0.005, "limit": TIMEOUT}
        outcomes[request] = instance.call(route, request=request, **timing)
        if outcomes[request] == "refused":
            time.sleep(0.2)


def test_no_update_is_lost_through_timeouts_and_restarts(db: Any, instances: list[Threaded]) -> None:
    outcomes: dict[str, str] = {}
    stopped = threading.Event()

    def committed(label: str = "%") -> set[str]:
        return {request for (request,) in db.execute("SELECT request FROM increments WHERE instance LIKE %s", [label])}

    def wait_for_timeouts(instance: Threaded) -> None:
        """Waits until a thread of each route has outlasted its request."""

        def routes() -> set[str]:
            return {it.split("-")[0] for it in committed(instance.label) if outcomes.get(it) == "cancelled"}

        until(lambda: routes() == set(ROUTES) or any(sender.done() for sender in senders))

    with ThreadPoolExecutor(len(instances) * len(ROUTES)) as pool:
        targets = itertools.product(instances, ROUTES)
        senders = [pool.submit(send_increments, *target, outcomes, stopped.is_set) for target in targets]
        try:
            for instance in instances:
                wait_for_timeouts(instance)
                instance.stop()
                instance.start()
                wait_for_timeouts(instance)
        finally:
            stopped.set()
        for sender in senders:
            sender.result()

    print(len(committed()), "increments;", Counter(outcomes.values()))
    assert db.execute("SELECT value FROM counter").fetchone() == (len(committed()),)
    assert committed() >= {request for request, outcome in outcomes.items() if outcome == "done"}
    assert not any("uninterrupted" in instance.log.read_text() for instance in instances)


def test_an_unrelated_route_answers_while_others_wait(db: Any, instances: list[Threaded]) -> None:
    instance = instances[0]
    with leasehold.connect(url_of("postgres")) as client, ThreadPoolExecutor(WAITERS) as pool:
        with client.lock("counter"):
            waiting = [
                pool.submit(instance.call, ROUTES[number % 2], request=number, seconds=0, limit=TIMEOUT)
                for number in range(WAITERS)
            ]
            until(lambda: client.inspect("counter").waiters and instance.resources()[1] > WAITERS)
            assert {instance.call("ship", limit=TIMEOUT) for _ in range(20)} == {"done"}
            assert not any(request.done() for request in waiting)
        assert {request.result() for request in waiting} == {"done"}
    assert db.execute("SELECT value FROM counter").fetchone() == (WAITERS,)


def test_the_next_leader_starts_after_sigterm_without_waiting_for_the_ttl(instances: list[Threaded]) -> None:
    with leasehold.connect(url_of("redis")) as client:

        def leaders() -> list[str | None]:
            return [holder.note for holder in client.inspect("web-leader").holders]

        until(leaders)
        leader, follower = instances if leaders() == [instances[0].label] else reversed(instances)
        for leaving, staying in [(leader, follower), (follower, leader)]:
            leaving.stop()
            assert leaving.label not in leaders()
            until(lambda expected=staying.label: leaders() == [expected])
            leaving.start()
