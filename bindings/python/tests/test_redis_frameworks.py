"""Runs the manual's samples of `leasehold.redis`, with the real django-redis and RedBeat."""

import pytest
import redis_servers
from pages import REDIS_PY, block, blocks
from redis_servers import HOST

r, script, server = redis_servers.r, redis_servers.script, redis_servers.server


@pytest.fixture
def sample(server, r, monkeypatch):
    """Returns the one sample that contains a text. It runs under `strict`."""
    monkeypatch.setenv("LEASEHOLD_STRICT", "1")

    def find(text):
        return block([REDIS_PY], text).replace("localhost", HOST).replace("6379", str(server.port))

    return find


def test_every_sample_is_tested():
    assert len(blocks(REDIS_PY)) == 5


@pytest.mark.parametrize("text", ["lock_class=CompatLock) as lock:  #", "asyncio.run", "do_release"])
def test_the_sample_runs(r, script, sample, text):
    assert script(sample(text))[0] == "shipping"
    assert not r.exists("order:17")


@pytest.mark.parametrize("client", ["DefaultClient", "HerdClient", "ShardClient"])
def test_django_redis_locks_the_same_key_as_before(script, sample, client):
    assert script(
        sample("CACHES"),
        f"CACHES['default']['OPTIONS']['CLIENT_CLASS'] = 'django_redis.client.{client}'",
        "CACHES['default'] |= {'KEY_PREFIX': 'shop', 'LOCATION': [CACHES['default']['LOCATION']]}",
        f"CACHES['old'] = CACHES['default'] | {{'OPTIONS': {{'CLIENT_CLASS': 'django_redis.client.{client}'}}}}",
        "from django.conf import settings; settings.configure(CACHES=CACHES)",
        "from django.core.cache import cache, caches",
        "with cache.lock('report', timeout=3600) as lock:",
        "    print(type(lock).__name__, lock.name, round(cache.ttl('report') / 3600))",
        "    print(caches['old'].lock('report').acquire(blocking=False))",
        "with caches['old'].lock('report', blocking=False) as old:",
        "    print(type(old).__module__, cache.lock('report').acquire(blocking=False))",
        "cache.set('a', 1); print(cache.get('a'), *cache.keys('*'))",
    ) == ["CompatLock", "shop:1:report", "1", "False", "redis.lock", "False", "1", "a"]


def test_each_tick_of_redbeat_starts_its_timeout_again(r, script, sample):
    assert script(
        sample("redbeat_redis"),
        "app.conf.redbeat_lock_timeout = 3600",
        "from types import SimpleNamespace",
        "from redbeat.schedulers import RedBeatScheduler, acquire_distributed_beat_lock",
        "beat = RedBeatScheduler(app, lazy=True)",
        "acquire_distributed_beat_lock(SimpleNamespace(scheduler=beat))",
        "r.expire('redbeat::lock', 600); beat.tick(); beat.tick()",
        "print(type(beat.lock).__name__, round(r.ttl('redbeat::lock') / 600))",
        "print(r.lock('redbeat::lock').acquire(blocking=False))",
        "with Lock(r, 'other', 3600) as lock:",
        "    lock.lua_extend = beat.lock.lua_extend; lock.extend(1200); print(round(lock.local.lease.deadline / 600))",
        "beat.close()",
    ) == ["CompatLock", "6", "False", "2"]
    assert not r.exists("redbeat::lock")
