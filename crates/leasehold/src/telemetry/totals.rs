//! Adds up a client's metrics, for languages that read them on demand.
//!
//! An observer would do, but each event would then wait for the observers' thread. Adding up cannot block or panic, so
//! it is done on the thread that has the event.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::LockName;
use leasehold_core::poison::IgnorePoison as _;

use super::event::Event;
use super::measure::{Kind, METRICS, Metric, Sink, measure};

/// A number that only grows, for each combination of its labels' values.
#[derive(Debug, Clone)]
pub struct Counter {
    /// Its name in Prometheus.
    pub name: String,
    /// What it counts.
    pub help: String,
    /// The names of its labels.
    pub label_names: Vec<&'static str>,
    /// The values of those labels, and the number that belongs to them.
    pub series: Vec<(Vec<String>, f64)>,
}

#[derive(Debug)]
pub(crate) struct Totals(Mutex<Vec<Series>>);

#[derive(Debug, Clone)]
struct Series {
    metric: &'static Metric,
    values: Vec<&'static str>,
    count: u64,
    time: Duration,
}

impl Series {
    fn is_of(&self, metric: &'static Metric) -> bool {
        std::ptr::eq(self.metric, metric)
    }
}

impl Totals {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(zeros()))
    }

    pub(crate) fn record(&self, event: &Event) {
        measure(event, self);
    }

    pub(crate) fn clear(&self) {
        *self.0.lock().ignore_poison() = zeros();
    }

    /// Returns all counters, with `store` as the value of that label.
    pub(crate) fn read(&self, store: &str) -> Vec<Counter> {
        let all = self.0.lock().ignore_poison().clone();
        counters(&all, store)
    }

    /// Returns all counters, without any series.
    pub(crate) fn describe() -> Vec<Counter> {
        counters(&[], "")
    }

    fn add(&self, metric: &'static Metric, values: &[&'static str], time: Duration) {
        let mut all = self.0.lock().ignore_poison();
        match all.iter_mut().find(|series| series.is_of(metric) && series.values == values) {
            Some(series) => {
                series.count += 1;
                series.time = series.time.saturating_add(time);
            }
            None => all.push(Series { metric, values: values.to_vec(), count: 1, time }),
        }
    }
}

impl Sink for Totals {
    fn count(&self, metric: &'static Metric, _: &LockName, values: &[&'static str]) {
        self.add(metric, values, Duration::ZERO);
    }

    fn time(&self, metric: &'static Metric, _: Option<&LockName>, values: &[&'static str], time: Duration) {
        self.add(metric, values, time);
    }
}

/// Prometheus sees no increase in a series that begins at 1, so an alert would miss the first lost lease.
fn zeros() -> Vec<Series> {
    let mut all = Vec::new();
    for metric in METRICS {
        if let Kind::Counter { series } = metric.kind {
            let zero =
                |values: &&[_]| Series { metric, values: values.to_vec(), count: 0, time: Duration::ZERO };
            all.extend(series.iter().map(zero));
        }
    }
    all
}

/// A time becomes two counters, which are named as in a Prometheus histogram.
fn counters(all: &[Series], store: &str) -> Vec<Counter> {
    let labels = |series: &Series| [store].iter().chain(&series.values).copied().map(str::to_owned).collect();
    let count = |series: &Series| series.count as f64;
    let seconds = |series: &Series| series.time.as_secs_f64();
    let mut counters = Vec::new();
    for metric in METRICS {
        let counter = |suffix: &str, detail: &str, value: fn(&Series) -> f64| {
            let series = all.iter().filter(|series| series.is_of(metric));
            Counter {
                name: format!("{}{suffix}", metric.name),
                help: format!("{}{detail}", metric.help),
                label_names: [&["store"], metric.labels].concat(),
                series: series.map(|series| (labels(series), value(series))).collect(),
            }
        };
        match metric.kind {
            Kind::Counter { series: _ } => counters.push(counter("", "", count)),
            Kind::Seconds => {
                counters.push(counter("_count", " (number of measurements)", count));
                counters.push(counter("_sum", " (sum in seconds)", seconds));
            }
        }
    }
    counters
}
