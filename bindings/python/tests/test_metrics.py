"""The counters of a client, and the manual's samples that export them."""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from conftest import output
from pages import ROOT, block
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

import leasehold
from leasehold.testing import Sim

PAGE = "docs/reference/metrics.md"
COLLECTOR = block([PAGE], "class LeaseholdCollector")
FORKED_WORKERS = """
import threading
from prometheus_client import CollectorRegistry, multiprocess

def granted():
    registry = CollectorRegistry()
    multiprocess.MultiProcessCollector(registry)
    return registry.get_sample_value("leasehold_acquire_total", {"store": "sqlite", "outcome": "granted"}) or 0

def lock(times):
    for _ in range(times):
        client.lock("a").acquire().release()

lock(100)
for times, expected in [(2, 2), (3, 5)]:
    if os.fork() == 0:
        lock(times)
        threading.Thread(target=publish_totals, daemon=True).start()
        while granted() < expected:
            time.sleep(0.01)
        os._exit(0)
    os.wait()
print(granted(), client.metrics()["leasehold_acquire_total"].series["sqlite", "granted"])
"""


def test_events_are_counted(leasehold_sim: Sim) -> None:
    client = leasehold_sim.client()
    with client.lock("order:17", ttl="30s"):
        leasehold_sim.advance("12s")
        with client.lock("order:17").if_free() as lease:
            assert lease is None
    lost = client.lock("order:18").acquire()
    leasehold_sim.cut_off()
    leasehold_sim.advance("31s")
    assert lost.lost.is_set()

    metrics = leasehold_sim.aio_client().metrics()
    assert metrics["leasehold_acquire_total"].label_names == ("store", "outcome")
    assert metrics["leasehold_acquire_total"].series == {
        ("memory", "granted"): 2,
        ("memory", "busy"): 1,
        ("memory", "timed_out"): 0,
        ("memory", "failed"): 0,
    }
    assert metrics["leasehold_renew_total"].series["memory", "kept"] == 1
    assert metrics["leasehold_lost_total"].series["memory", "expired"] == 1
    assert metrics["leasehold_hold_seconds_sum"].series == {("memory",): 12}
    assert "order" not in repr(metrics)


def test_the_manual_lists_the_metrics_of_a_client_that_has_not_connected() -> None:
    metrics = leasehold.Client("memory:").metrics()
    assert not any(metric.series for metric in metrics.values())
    section = (ROOT / PAGE).read_text().partition("## In Python and Node.js")[2]
    names = {re.sub("_(sum|count)$", "", name) for name in metrics}
    assert set(re.findall(r"^\| `(\w+)`", section, re.MULTILINE)) == names


def test_the_collector(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEHOLD_STORE", url)
    registry = CollectorRegistry(auto_describe=True)
    monkeypatch.setattr("prometheus_client.REGISTRY", registry)
    variables = {}
    exec(COLLECTOR, variables)
    with variables["client"] as client:
        for count in [1, 2]:
            client.lock("a").acquire().release()
            families = text_string_to_metric_families(generate_latest(registry).decode())
            samples = [sample for family in families for sample in family.samples]
            values = {(sample.name, *sample.labels.values()): sample.value for sample in samples}
            assert values["leasehold_acquire_total", "granted", "sqlite"] == count
            assert values["leasehold_hold_seconds_count", "sqlite"] == count
            assert values["leasehold_hold_seconds_sum", "sqlite"] > 0
            assert values["leasehold_lost_total", "expired", "sqlite"] == 0


def test_forked_workers_add_up_without_their_parent(
    python: Callable[[str], subprocess.Popen[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROMETHEUS_MULTIPROC_DIR", str(tmp_path / "counters"))
    (tmp_path / "counters").mkdir()
    script = "client = leasehold.connect(URL)\n" + block([PAGE], "def publish_totals") + FORKED_WORKERS
    assert output(python(script)) == ["5.0", "100.0"]
