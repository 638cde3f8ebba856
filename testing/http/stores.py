"""The stores in LEASEHOLD_TEST_URLS, as test parameters."""

import os
import re

import pytest

# The harness gives some stores a request timeout that a loaded machine can exceed.
URLS = re.sub(r"\btimeout=\w+", "timeout=5s", os.environ["LEASEHOLD_TEST_URLS"]).split()
REDLOCK = os.environ["LEASEHOLD_TEST_REDLOCK"]
URLS_WITH_REDLOCK = [*URLS, REDLOCK]


def scheme(url):
    return url.partition(":")[0]


def url_of(name):
    return next(url for url in URLS if scheme(url) == name)


def on_stores(*, without=(), default_tier=("sqlite", "redis")):
    """Runs a test with each URL as `store`. Stores outside `default_tier` run only in the full tier."""
    urls = [url for url in URLS if scheme(url) not in without]
    cases = [pytest.param(url, marks=[] if scheme(url) in default_tier else pytest.mark.full) for url in urls]
    return pytest.mark.parametrize("store", cases, ids=scheme)
