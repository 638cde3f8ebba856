"""Runs the samples of the recipes for single flight and debounce under contention, races and crashes."""

import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from conftest import TIMEOUT, output, until
from pages import block
from stores import urls_by_name

import leasehold

SINGLE_FLIGHT = ["docs/recipes/single-flight.md"]
DEBOUNCE = ["docs/recipes/debounce.md"]

REFRESH_IN_THREADS = """
from concurrent.futures import ThreadPoolExecutor

def exchange(refresh_token, original=exchange):
    time.sleep(0.3)
    return original(refresh_token)

client.list("refresh:")
print("ready")
token = input()
with ThreadPoolExecutor(16) as pool:
    print(*(tokens["access_token"] for tokens in pool.map(refresh, [token] * 16)))
"""


def test_eight_processes_of_sixteen_threads_refresh_once(python, name, monkeypatch):
    monkeypatch.setenv("LEASEHOLD_STORE", urls_by_name()["redis"])
    processes = [python(block(SINGLE_FLIGHT, "def refresh") + REFRESH_IN_THREADS) for _ in range(8)]
    for process in processes:
        assert process.stdout.readline() == "ready\n"
    for process in processes:
        print(name, file=process.stdin, flush=True)
    words = [word for process in processes for word in output(process)]
    assert sorted(words) == ["access-2"] * 128 + ["refreshing"]


def test_a_cache_is_filled_once(url, monkeypatch, capsys):
    monkeypatch.setenv("LEASEHOLD_STORE", url)
    recipe = {"ThreadPoolExecutor": ThreadPoolExecutor}
    for sample in ["def refresh", "def rate", "def catalog"]:
        exec(block(SINGLE_FLIGHT, sample), recipe)
    recipe["client"].close()
    assert capsys.readouterr().out.splitlines() == ["fetching EUR", "1.08 1.08", "building", "{100000}"]


@pytest.fixture
def worker(leasehold_sim, tmp_path, monkeypatch):
    """Loads the debounce recipe for a host of the simulation. The result has the recipe's globals."""
    monkeypatch.chdir(tmp_path)

    def load(host):
        monkeypatch.setattr(leasehold, "connect", lambda: leasehold_sim.client(host))
        recipe = {}
        for sample in ["def save", "def rebuild", "def sweep"]:
            exec(block(DEBOUNCE, sample), recipe)
        recipe["time"] = SimpleNamespace(sleep=lambda _: None)
        return recipe

    return load


def edit(recipe, text):
    recipe["save"](text)
    recipe["rebuild"]()


def html(recipe):
    return recipe["query"]("SELECT html FROM page")[0]


def test_five_quick_changes_are_two_rebuilds_and_end_with_the_last(worker):
    first = worker("a")
    other = worker("b")
    rendered = []

    def render(text):
        rendered.append(text)
        if text == "1":
            for later in "2345":
                edit(other, later)
        return text

    first["render"] = other["render"] = render
    edit(first, "1")
    assert (rendered, html(first)) == (["1", "5"], "5")


# The statements are the change, the check, the read, the write just before the release, and the last check.
@pytest.mark.parametrize("statement", range(1, 6))
def test_a_change_after_any_statement_of_a_rebuild_is_processed(worker, statement):
    first = worker("a")
    other = worker("b")
    sent = []

    def query(sql, *values):
        row = other["query"](sql, *values)
        sent.append(sql)
        if len(sent) == statement:
            edit(other, "last")
        return row

    first["query"] = query
    edit(first, "first")
    assert html(other) == "<p>last</p>"


def test_the_sweep_takes_over_from_a_dead_worker_whose_late_result_is_refused(worker, leasehold_sim):
    dead = worker("a")
    other = worker("b")
    stop = threading.Event()

    def is_rebuilt_after_a_while():
        leasehold_sim.advance("10s")
        return html(other) == "<p>last</p>"

    def freeze(text):
        leasehold_sim.cut_off("a")
        edit(other, "last")
        assert html(other) == ""
        with ThreadPoolExecutor() as pool:
            sweep = pool.submit(other["sweep"], stop)
            try:
                until(is_rebuilt_after_a_while)
            finally:
                stop.set()
            sweep.result(TIMEOUT)
        leasehold_sim.heal("a")
        return "stale"

    dead["render"] = freeze
    with pytest.raises(leasehold.LeaseLost):
        edit(dead, "first")
    assert html(other) == "<p>last</p>"
