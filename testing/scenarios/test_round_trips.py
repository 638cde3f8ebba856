"""Limits the sequential round trips of a lock, a job and an idempotent call. `pytest -s` prints the counts."""

import contextlib
import threading
import time
import uuid
from collections.abc import Callable, Mapping
from pathlib import Path

import api
import pytest
import redis
from features import STORES
from front_ends import LIBRARIES, Options
from programs import library_drivers
from relay import Relay
from rows import MINUTE, PERIOD
from scene import Scene
from support import TIMEOUT, Processes

Counts = dict[str, int]

# No library can take fewer for an uncontended lock, if it waits for its release.
LOCK_LIMITS = {"acquire": 1, "release": 1}
# The command's counts include its login. A server's cache of pauses expires within each of these slow round trips.
JOB_LIMITS: dict[str, Counts] = {
    "rust": {"plain": 4, "busy": 5, "first": 8, "done": 3, "standby": 8},
    "cli": {"plain": 6, "busy": 8, "first": 10, "done": 5, "standby": 10},
    "http": {"plain": 7, "busy": 3, "first": 10, "done": 3, "standby": 11},
}
# The harness's `combined.rs` has the library's. The command makes no idempotent calls.
HTTP_CALL_LIMITS: dict[str, Counts] = {
    "redis": {"first": 2, "repeat": 1, "first with Idempotency-Key": 3},
    "postgres": {"first": 2, "repeat": 1, "first with Idempotency-Key": 3},
}
# The acquire of a free lock on Redis, without an `Idempotency-Key` and with one.
HTTP_ACQUIRE_LIMITS = {"lock": 2, "lock with key": 2, "job": 2, "job with key": 2, "once": 3, "once with key": 4}

# A stall can split a round trip in two, but cannot merge two. So the lowest count of at most this many samples stands.
MAX_SAMPLES = 8
# In seconds. Requests that are closer together than this belong to one round trip.
QUIET_TIME = 0.05


class RoundTrips:
    """Holds back the store's replies until the client has stopped sending, and counts how often that happens."""

    def __init__(self, relay: Relay) -> None:
        self.count = 0
        self._last_request = self._last_answered = 0.0
        self._lock = threading.Lock()
        relay.before_request = self._note_request
        relay.stall(self._delay_reply)

    def _note_request(self) -> None:
        self._last_request = time.monotonic()

    def _delay_reply(self) -> bool:
        with self._lock:
            if self._last_request > self._last_answered:
                while (left := self._last_request + QUIET_TIME - time.monotonic()) > 0:
                    time.sleep(left)
                self._last_answered = self._last_request
                self.count += 1
        return False


def assert_within(limits: Mapping[str, int], sample: Callable[[], Counts]) -> None:
    lowest = sample()
    for _ in range(MAX_SAMPLES - 1):
        if all(lowest[case] <= limit for case, limit in limits.items()):
            break
        lowest = {case: min(count, lowest[case]) for case, count in sample().items()}
    print(lowest)
    assert {case: count for case, count in lowest.items() if count > limits[case]} == {}


def count_lock(scene: Scene) -> Counts:
    trips = RoundTrips(scene.relay)
    scene.configure(top=f'timeout = "{TIMEOUT // 2}s"')
    call = scene.prepare("lock", ttl=10 * MINUTE, connected=True)
    before = trips.count
    assert scene.begin(call).outcome() == "held", call.messages()
    acquired = trips.count
    assert call.end() == "released", call.messages()
    return {"acquire": acquired - before, "release": trips.count - acquired}


@pytest.mark.parametrize("library", LIBRARIES)
def test_round_trips_of_a_lock(library: str, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    drivers = library_drivers(tmp_path, with_java=library == "java")

    def sample() -> Counts:
        directory = tmp_path_factory.mktemp("trips")
        with contextlib.ExitStack() as cleanup:
            return count_lock(Scene(STORES["redis"], library, drivers, directory, cleanup, is_relayed=True))

    assert_within(LOCK_LIMITS, sample)


def count_jobs(scene: Scene) -> Counts:
    trips = RoundTrips(scene.relay)

    def count(expected: str, options: Options) -> int:
        call = scene.prepare("job", **options | {"ttl": 10 * MINUTE, "connected": True})
        before = trips.count
        outcome = scene.begin(call).outcome()
        if outcome == "held":
            outcome = call.end()
        assert outcome == expected, call.messages()
        return trips.count - before

    scene.configure(top=f'timeout = "{TIMEOUT // 2}s"')
    counts = {
        "plain": count("released", Options()),
        "first": count("released", Options(period=PERIOD)),
        "done": count("done", Options(period=PERIOD)),
    }
    scene.other.job(scene.name, period=PERIOD).forget()
    counts["standby"] = count("released", Options(period=PERIOD, standby=10 * MINUTE))
    scene.hold()
    counts["busy"] = count("skipped", Options())
    return counts


@pytest.mark.parametrize("front_end", JOB_LIMITS)
def test_round_trips_of_a_job(front_end: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    def sample() -> Counts:
        directory = tmp_path_factory.mktemp("trips")
        drivers = library_drivers(directory, with_java=False)
        with contextlib.ExitStack() as cleanup:
            return count_jobs(Scene(STORES["redis"], front_end, drivers, directory, cleanup, is_relayed=True))

    assert_within(JOB_LIMITS[front_end], sample)


@pytest.mark.parametrize("store", HTTP_CALL_LIMITS)
def test_round_trips_of_an_idempotent_request(store: str, tmp_path: Path) -> None:
    with Relay(STORES[store].patient_url) as relay, Processes(tmp_path) as processes:
        server = processes.serve(f"--timeout={TIMEOUT // 2}s", store=relay.url)
        trips = RoundTrips(relay)

        def count_first(key: str, headers: Mapping[str, str]) -> int:
            before = trips.count
            lease = api.acquire(server, key, headers, idempotent=True)
            api.expect(api.release(server, lease, {"result": 17}), 204)
            return trips.count - before

        def count_repeat(key: str) -> int:
            before = trips.count
            assert api.refused(server, key, "done", idempotent=True)["result"] == 17
            return trips.count - before

        def sample() -> Counts:
            key = f"charge:{uuid.uuid4()}"
            return {
                "first": count_first(key, {}),
                "repeat": count_repeat(key),
                "first with Idempotency-Key": count_first(f"{key}:other", {"Idempotency-Key": str(uuid.uuid4())}),
            }

        assert_within(HTTP_CALL_LIMITS[store], sample)


def test_round_trips_of_an_acquire_with_an_idempotency_key(tmp_path: Path) -> None:
    with Relay(STORES["redis"].patient_url) as relay, Processes(tmp_path) as processes:
        server = processes.serve(f"--timeout={TIMEOUT // 2}s", store=relay.url)
        trips = RoundTrips(relay)

        def count(headers: Mapping[str, str], fields: Mapping[str, object]) -> int:
            before = trips.count
            api.acquire(server, f"report:{uuid.uuid4()}", headers, **fields)
            return trips.count - before

        def sample() -> Counts:
            kinds: dict[str, dict[str, object]] = {"lock": {}, "job": {"job": True}, "once": {"once_key": "sent"}}
            counts = {}
            for kind, fields in kinds.items():
                counts[kind] = count({}, fields)
                counts[f"{kind} with key"] = count({"Idempotency-Key": str(uuid.uuid4())}, fields)
            return counts

        assert_within(HTTP_ACQUIRE_LIMITS, sample)


def test_an_idempotent_request_still_writes_its_tombstone(tmp_path: Path) -> None:
    url = STORES["redis"].url
    key = f"charge:{uuid.uuid4()}"
    with Processes(tmp_path) as processes, redis.Redis.from_url(url, socket_timeout=TIMEOUT) as store:
        api.acquire(processes.serve(store=STORES["redis"].patient_url), key, idempotent=True)
        [tombstone] = store.scan_iter(f"*{key}*:x:*")
        assert store.pttl(tombstone) > api.LONG_MS
