//! Keeps a client's metrics until the binding takes them. The library's [`Metrics`] decides their names and labels.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::{Event, Metrics, Observer, Result, Scheme};
use metrics::{
    Counter, CounterFn, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};

use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::Handle;

/// The most times that a series keeps between two calls of [`take`].
const MAX_TIMES: usize = 50_000;

/// By the handle of their client.
static METERS: Table<Arc<Meter>> = Table::new();

#[derive(Debug)]
pub(crate) struct Meter {
    metrics: Metrics,
    series: Mutex<BTreeMap<Key, Arc<Series>>>,
}

#[derive(Debug, Default)]
struct Series(Mutex<Values>);

#[derive(Debug, Default)]
struct Values {
    count: u64,
    times: Vec<Duration>,
}

impl Meter {
    pub(crate) fn new() -> Arc<Self> {
        // The scheme is not known before the client has opened, so the binding replaces the label `store`.
        Arc::new(Self { metrics: Metrics::new(Scheme::Memory), series: Mutex::default() })
    }

    pub(crate) fn register(self: Arc<Self>, client: Handle) {
        METERS.insert(client, self);
    }

    fn series(&self, key: &Key) -> Arc<Series> {
        self.series.lock().ignore_poison().entry(key.clone()).or_default().clone()
    }
}

impl Observer for Meter {
    fn on(&self, event: &Event) {
        metrics::with_local_recorder(self, || self.metrics.on(event));
    }
}

impl Recorder for Meter {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.series(key))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.series(key))
    }
}

impl CounterFn for Series {
    fn increment(&self, by: u64) {
        self.0.lock().ignore_poison().count += by;
    }

    /// [`Metrics`] only increments.
    fn absolute(&self, _: u64) {}
}

impl HistogramFn for Series {
    fn record(&self, seconds: f64) {
        let mut values = self.0.lock().ignore_poison();
        values.count += 1;
        if values.times.len() < MAX_TIMES {
            values.times.push(Duration::try_from_secs_f64(seconds).unwrap_or_default());
        }
    }
}

pub(crate) fn forget(client: Handle) {
    METERS.remove(client);
}

/// Returns what was measured since the last call, or nothing for a client without a meter.
pub fn take(client: Handle, _: Request<'_>) -> Result<Reply> {
    let read = |meter: &Arc<Meter>| -> Vec<_> {
        let take = |(key, series): (&Key, &Arc<Series>)| {
            (key.clone(), std::mem::take(&mut *series.0.lock().ignore_poison()))
        };
        meter.series.lock().ignore_poison().iter().map(take).filter(|(_, values)| values.count > 0).collect()
    };
    Ok(Reply::done().list(
        METERS.read(client, read).unwrap_or_default(),
        |reply, (key, Values { count, times })| {
            reply
                .text(key.name())
                .list(key.labels(), |reply, label| reply.text(label.key()).text(label.value()))
                .number(count.cast_signed())
                .list(times, |reply, time| reply.duration(Some(time)))
        },
    ))
}
