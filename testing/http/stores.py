"""The stores in LEASEHOLD_TEST_URLS, as test parameters."""

import os
import re

import pytest


def read_urls(variable):
    # The harness gives some stores a request timeout that a loaded machine can exceed.
    return re.sub(r"\btimeout=\w+", "timeout=5s", os.environ[variable]).split()


URLS = read_urls("LEASEHOLD_TEST_URLS")
REDLOCK = os.environ["LEASEHOLD_TEST_REDLOCK"]


def urls_by_name():
    """Returns every store that is running. Unlike a scheme, a name tells MariaDB from MySQL."""
    return dict(each.split("=", 1) for each in read_urls("LEASEHOLD_TEST_NAMED_URLS"))


def scheme(url):
    return url.partition(":")[0]


def url_of(name):
    return next(url for url in URLS if scheme(url) == name)


def on_stores(*, without=(), default_tier=("sqlite", "redis")):
    """Runs a test with each URL as `store`. Stores outside `default_tier` run only in the full tier."""
    urls = [url for url in URLS if scheme(url) not in without]
    cases = [pytest.param(url, marks=[] if scheme(url) in default_tier else pytest.mark.full) for url in urls]
    return pytest.mark.parametrize("store", cases, ids=scheme)
