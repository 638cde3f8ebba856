//! Reports lock events as counters and histograms through the `metrics` crate.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use leasehold_core::{LockName, Scheme};
use metrics::{Label, Unit};

use super::event::{Event, Observer};
use super::measure::{Kind, METRICS, Metric, Sink, measure};

/// Maps a lock name to its `class` label.
type Classify = dyn Fn(&LockName) -> Cow<'static, str> + Send + Sync;

/// An [`Observer`] that reports to the [`metrics`] crate, and so to whichever exporter the program has
/// installed. Requires the `metrics` feature.
///
/// | Metric | Type | Labels | Description |
/// |---|---|---|---|
/// | `leasehold_acquire_total` | counter | `store`, `outcome`: `granted`, `busy`, `timed_out`, `failed` | Completed acquires |
/// | `leasehold_acquire_wait_seconds` | histogram | `store`, `outcome` | Wait time of completed acquires |
/// | `leasehold_hold_seconds` | histogram | `store` | Hold time of released leases |
/// | `leasehold_release_total` | counter | `store`, `outcome`: `acknowledged`, `handed_on`, `unanswered` | Releases; `unanswered` ones are retried |
/// | `leasehold_renew_total` | counter | `store`, `outcome`: `kept`, `failed` | Renewals; `failed` ones are retried |
/// | `leasehold_renew_left_seconds` | histogram | `store` | Lease time left when a renewal succeeded. Alert on this: it drops long before leases are lost |
/// | `leasehold_endangered_total` | counter | `store` | Leases that became endangered |
/// | `leasehold_lost_total` | counter | `store`, `reason`: `expired`, `broken`, `superseded`, `store_forgot`, `held_too_long`, `other` | Lost leases |
/// | `leasehold_stuck_total` | counter | `store`, `kind`: `itself`, `circle` | Self-deadlocks and deadlock cycles in this process |
/// | `leasehold_open_run_total` | counter | `store` | Acquires that failed open or fell back because the store was unreachable |
/// | `leasehold_store_request_seconds` | histogram | `store`, `op`: `claim`, `wait`, `renew`, `release`, `inspect`, `list`, `ledger` ..; `outcome`: `done`, `failed`, `unknown` | Store request latency |
///
/// # Cardinality
///
/// Lock names are not used as labels, because one lock per order would create one time series per order. For
/// more detail, use [`classes`](Self::classes) to group names under a `class` label.
///
/// ```
/// use std::sync::Arc;
/// use leasehold::{Leasehold, Metrics, Scheme};
///
/// let metrics = Metrics::new(Scheme::Memory).classes(|name| match name.as_str().split_once(':') {
///     Some(("order", _)) => "order".into(),
///     _ => "other".into(),
/// });
/// let client = Leasehold::builder().observer(Arc::new(metrics)).memory();
/// ```
pub struct Metrics {
    scheme: &'static str,
    classify: Option<Box<Classify>>,
}

impl Metrics {
    /// Creates an observer whose `store` label is `scheme`. Several clients may share it.
    #[must_use]
    pub fn new(scheme: Scheme) -> Self {
        for metric in METRICS {
            match metric.kind {
                Kind::Counter { series: _ } => metrics::describe_counter!(metric.name, metric.help),
                Kind::Seconds => metrics::describe_histogram!(metric.name, Unit::Seconds, metric.help),
            }
        }
        Self { scheme: scheme.as_str(), classify: None }
    }

    /// Adds a `class` label, computed from the lock name by `classify`. By default there is no such label.
    ///
    /// `classify` must return one of a few values. It must not block, because it runs on the thread that
    /// delivers events.
    #[must_use]
    pub fn classes(
        mut self,
        classify: impl Fn(&LockName) -> Cow<'static, str> + Send + Sync + 'static,
    ) -> Self {
        self.classify = Some(Box::new(classify));
        self
    }

    fn labels(&self, metric: &Metric, lock: Option<&LockName>, values: &[&'static str]) -> Vec<Label> {
        let mut labels = vec![Label::from_static_parts("store", self.scheme)];
        labels.extend(
            metric.labels.iter().zip(values).map(|(key, value)| Label::from_static_parts(key, value)),
        );
        if let (Some(classify), Some(lock)) = (&self.classify, lock) {
            labels.push(Label::new("class", classify(lock)));
        }
        labels
    }
}

impl Sink for Metrics {
    fn count(&self, metric: &'static Metric, lock: &LockName, values: &[&'static str]) {
        metrics::counter!(metric.name, self.labels(metric, Some(lock), values)).increment(1);
    }

    fn time(
        &self,
        metric: &'static Metric,
        lock: Option<&LockName>,
        values: &[&'static str],
        time: Duration,
    ) {
        metrics::histogram!(metric.name, self.labels(metric, lock, values)).record(time);
    }
}

impl Observer for Metrics {
    fn on(&self, event: &Event) {
        measure(event, self);
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").field("store", &self.scheme).finish_non_exhaustive()
    }
}
