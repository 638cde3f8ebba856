//! The recorded metrics, and the low cardinality of their labels.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::bindings::counters;
use leasehold::sim::{InjectedFault, Sim};
use leasehold::{
    Error, Event, Leasehold, LostReason, Metrics, Observer as _, Op, Scheme, StoreError, StoreErrorKind,
};
use metrics::{
    Counter, CounterFn, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};

/// The sample count and sum of each metric, keyed by name and labels.
#[derive(Debug, Clone, Default)]
struct Recording(Arc<Mutex<BTreeMap<String, (u64, f64)>>>);

struct Cell(Recording, String);

impl Cell {
    fn new(recording: &Recording, key: &Key) -> Arc<Self> {
        let mut labels: Vec<_> =
            key.labels().map(|label| format!("{}={}", label.key(), label.value())).collect();
        labels.sort();
        Arc::new(Self(recording.clone(), format!("{}{{{}}}", key.name(), labels.join(","))))
    }

    fn add(&self, count: u64, sum: f64) {
        let mut all = self.0.0.lock().unwrap();
        let cell = all.entry(self.1.clone()).or_default();
        *cell = (cell.0 + count, cell.1 + sum);
    }
}

impl CounterFn for Cell {
    fn increment(&self, by: u64) {
        self.add(by, 0.0);
    }

    fn absolute(&self, _: u64) {
        unreachable!("absolute counters are not used");
    }
}

impl HistogramFn for Cell {
    fn record(&self, value: f64) {
        self.add(1, value);
    }
}

impl Recorder for Recording {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.0.lock().unwrap().insert(format!("described {}", name.as_str()), (0, 0.0));
    }

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, _: SharedString) {
        assert_eq!(unit, Some(Unit::Seconds));
        self.0.lock().unwrap().insert(format!("described {}", name.as_str()), (0, 0.0));
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(Cell::new(self, key))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        unreachable!("gauges are not used")
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Cell::new(self, key))
    }
}

#[tokio::test]
async fn metrics_are_recorded_with_low_cardinality_labels() {
    let recording = Recording::default();
    metrics::set_global_recorder(recording.clone()).unwrap();
    let sim = Sim::new();
    let plain = Arc::new(Metrics::new(Scheme::Memory));
    let client = sim.host_with("a", |builder| builder.observer(plain.clone()));
    let classes = Metrics::new(Scheme::Memory).classes(|name| match name.as_str().split_once(':') {
        Some(("order", _)) => "order".into(),
        _ => "other".into(),
    });
    let classy = sim.host_with("b", |builder| builder.observer(Arc::new(classes)));

    for order in 0..50 {
        let lease = classy.lock(format!("order:{order}")).acquire().await.unwrap();
        lease.release().await.unwrap();
    }
    let held = client.lock("x").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    assert!(client.lock("x").try_acquire().await.unwrap().is_none());
    assert!(sim.until(client.lock("x").acquire_within(Duration::from_secs(2))).await.is_err());
    sim.advance(Duration::from_secs(8)).await;
    sim.faults(&client).next(Op::Renew, InjectedFault::Refused, 1);
    sim.advance(Duration::from_secs(18)).await;
    held.release().await.unwrap();
    sim.faults(&client).next(Op::Claim, InjectedFault::Refused, 1000);
    assert!(sim.until(client.lock("x").acquire()).await.is_err());
    sim.heal(&client).await;
    let lost = client.lock("x").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    sim.faults(&client).next(Op::Renew, InjectedFault::ReplyLost, 1000);
    sim.advance(Duration::from_secs(31)).await;
    assert!(lost.check().is_err());

    let all = recording.0.lock().unwrap();
    let of = |metric: &str| all.get(metric).copied().unwrap_or_else(|| panic!("no {metric}: {all:#?}"));
    assert_eq!(of("leasehold_acquire_total{class=order,outcome=granted,store=memory}").0, 50);
    assert_eq!(of("leasehold_acquire_total{outcome=granted,store=memory}").0, 2);
    assert_eq!(of("leasehold_acquire_total{outcome=busy,store=memory}").0, 1);
    assert_eq!(of("leasehold_acquire_total{outcome=timed_out,store=memory}").0, 1);
    assert_eq!(of("leasehold_acquire_total{outcome=failed,store=memory}").0, 1);
    let waited = of("leasehold_acquire_wait_seconds{outcome=timed_out,store=memory}");
    assert_eq!(waited, (1, 2.0));
    assert_eq!(of("leasehold_hold_seconds{store=memory}"), (1, 28.0));
    assert_eq!(of("leasehold_release_total{outcome=acknowledged,store=memory}").0, 1);
    let kept = of("leasehold_renew_total{outcome=kept,store=memory}").0;
    assert!((2..=3).contains(&kept), "{kept}");
    let left = of("leasehold_renew_left_seconds{store=memory}");
    assert!(left.0 == kept && (15.0..20.0).contains(&(left.1 / kept as f64)), "{left:?}");
    assert!(of("leasehold_renew_total{outcome=failed,store=memory}").0 > 2);
    assert_eq!(of("leasehold_endangered_total{store=memory}").0, 1);
    assert_eq!(of("leasehold_lost_total{reason=expired,store=memory}").0, 1);
    of("leasehold_store_request_seconds{op=claim,outcome=failed,store=memory}");
    of("leasehold_store_request_seconds{op=renew,outcome=unknown,store=memory}");
    of("leasehold_store_request_seconds{class=order,op=release,outcome=done,store=memory}");
    assert_same_counters(&client, &all);

    // The table in the docs must list every metric.
    let page = include_str!("../src/telemetry/metrics.rs");
    for key in all.keys() {
        let name = key.strip_prefix("described ").unwrap_or(key).split('{').next().unwrap();
        assert!(page.contains(&format!("/// | `{name}` |")), "{name} is not in the table");
        assert!(all.contains_key(&format!("described {name}")), "{name} has no description");
        assert!(!key.contains("order:") && !key.contains("=x"), "a name in a label: {key}");
    }
}

/// Checks that Python and Node.js would read from `client` what has been recorded without a class.
fn assert_same_counters(client: &Leasehold, recorded: &BTreeMap<String, (u64, f64)>) {
    let mut expected = BTreeMap::new();
    for (key, (count, sum)) in recorded.iter().filter(|(key, _)| key.contains('{') && !key.contains("class="))
    {
        if key.contains("_seconds{") {
            expected.insert(key.replace('{', "_count{"), *count as f64);
            expected.insert(key.replace('{', "_sum{"), *sum);
        } else {
            expected.insert(key.clone(), *count as f64);
        }
    }
    let counted = series_of(client);
    for key in counted.keys().chain(expected.keys()) {
        let difference = counted[key] - expected.get(key).unwrap_or(&0.0);
        assert!(difference.abs() < 1e-6, "{key} differs by {difference}");
    }
}

fn series_of(client: &Leasehold) -> BTreeMap<String, f64> {
    let mut all = BTreeMap::new();
    for counter in counters::read(Some(client)) {
        for (values, number) in counter.series {
            let pairs = counter.label_names.iter().zip(values);
            let mut labels: Vec<_> = pairs.map(|(name, value)| format!("{name}={value}")).collect();
            labels.sort();
            all.insert(format!("{}{{{}}}", counter.name, labels.join(",")), number);
        }
    }
    all
}

#[test]
fn every_counted_series_starts_at_zero() {
    let fresh = series_of(&counters::enable(Leasehold::builder()).memory());
    for line in include_str!("metrics.txt").lines().filter(|line| line.contains("_total{")) {
        let (series, _) = line.split_once(' ').unwrap();
        assert_eq!(fresh.get(series), Some(&0.0), "{series}");
    }
}

/// Returns one event of each kind and outcome. Every duration is two seconds.
async fn all_events() -> Vec<Event> {
    let client = Leasehold::memory();
    let time = Duration::from_secs(2);
    let lease = client.lock("a").acquire().await.unwrap();
    let name = || lease.name().clone();
    let token = lease.token();
    let error = || Error::from(StoreError::new(StoreErrorKind::Unavailable, Op::Claim, "store"));
    let refused = |error| Event::NotAcquired { name: name(), waited: time, error };
    let released = |handed_on| Event::Released { name: name(), token, held: time, handed_on };
    let mut events = vec![
        Event::Acquired { name: name(), token, waited: time, remaining: time },
        refused(client.lock("a").attempt().await.unwrap_err()),
        refused(client.lock("a").acquire_within(Duration::from_millis(1)).await.unwrap_err()),
        refused(error()),
        Event::Renewed { name: name(), token, left: time, remaining: time },
        Event::RenewalFailed { name: name(), token, error: error(), silent: time, remaining: time },
        Event::Endangered { name: name(), token, remaining: time },
        released(false),
        released(true),
        Event::ReleaseFailed { name: name(), error: error() },
        Event::WaitsForItself { name: name(), token, held: time },
        Event::WithoutStore { name: name(), error: error(), instead: None },
    ];
    for reason in [
        LostReason::Expired,
        LostReason::Broken,
        LostReason::Superseded,
        LostReason::StoreForgot,
        LostReason::HeldTooLong,
        LostReason::Released,
    ] {
        events.push(Event::Lost { name: name(), token, reason });
    }
    for op in
        [Op::Open, Op::Claim, Op::Wait, Op::Renew, Op::Release, Op::Inspect, Op::List, Op::Ledger, Op::Close]
    {
        events.push(Event::Request { op, name: Some(name()), took: time, error: None });
    }
    events
}

/// Each line has a series, its count, and its sum, which is 0 for a counter. `SNAPSHOTS=overwrite` rewrites the file.
#[tokio::test]
async fn series_match_the_snapshot() {
    let events = all_events().await;
    let recording = Recording::default();
    metrics::with_local_recorder(&recording, || {
        let observer = Metrics::new(Scheme::Memory);
        events.iter().for_each(|event| observer.on(event));
    });
    let all = recording.0.lock().unwrap();
    let series = all.iter().filter(|(key, _)| !key.starts_with("described "));
    let lines: Vec<_> = series.map(|(key, (count, sum))| format!("{key} {count} {sum}\n")).collect();
    snapbox::Assert::new().action_env("SNAPSHOTS").eq(lines.concat(), snapbox::file!["metrics.txt"].raw());
}
