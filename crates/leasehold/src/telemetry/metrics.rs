//! Reports lock events as counters and histograms through the `metrics` crate.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use leasehold_core::{Effect, Error, LockName, LostReason, Op, Scheme};
use metrics::{Label, Unit};

use super::event::{Event, Observer};
use super::log;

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
        metrics::describe_counter!("leasehold_acquire_total", "completed acquire calls");
        describe("leasehold_acquire_wait_seconds", "how long acquires waited");
        describe("leasehold_hold_seconds", "how long released leases were held");
        metrics::describe_counter!("leasehold_release_total", "leases released");
        metrics::describe_counter!("leasehold_renew_total", "renewals");
        describe("leasehold_renew_left_seconds", "time left on a lease when its renewal succeeded");
        metrics::describe_counter!("leasehold_endangered_total", "leases that became endangered");
        metrics::describe_counter!("leasehold_lost_total", "leases that were lost");
        metrics::describe_counter!(
            "leasehold_stuck_total",
            "deadlocks and waits for a lock that the same task holds"
        );
        metrics::describe_counter!(
            "leasehold_open_run_total",
            "acquires that failed open or used a fallback store"
        );
        describe("leasehold_store_request_seconds", "duration of store requests");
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

    fn labels<const N: usize>(
        &self,
        name: Option<&LockName>,
        more: [(&'static str, &'static str); N],
    ) -> Vec<Label> {
        let mut labels = vec![Label::from_static_parts("store", self.scheme)];
        labels.extend(more.map(|(key, value)| Label::from_static_parts(key, value)));
        if let (Some(classify), Some(name)) = (&self.classify, name) {
            labels.push(Label::new("class", classify(name)));
        }
        labels
    }

    fn count<const N: usize>(
        &self,
        metric: &'static str,
        name: &LockName,
        more: [(&'static str, &'static str); N],
    ) {
        metrics::counter!(metric, self.labels(Some(name), more)).increment(1);
    }

    fn record_time<const N: usize>(
        &self,
        metric: &'static str,
        name: Option<&LockName>,
        more: [(&'static str, &'static str); N],
        time: Duration,
    ) {
        metrics::histogram!(metric, self.labels(name, more)).record(time);
    }

    fn acquire(&self, name: &LockName, outcome: &'static str, waited: Duration) {
        self.count("leasehold_acquire_total", name, [("outcome", outcome)]);
        self.record_time("leasehold_acquire_wait_seconds", Some(name), [("outcome", outcome)], waited);
    }
}

fn describe(histogram: &'static str, what: &'static str) {
    metrics::describe_histogram!(histogram, Unit::Seconds, what);
}

impl Observer for Metrics {
    fn on(&self, event: &Event) {
        match event {
            Event::Waiting { .. }
            | Event::AwaitingTakeover { .. }
            | Event::Converted { .. }
            | Event::OptionsIgnored { .. } => {}
            Event::WaitsForItself { name, .. } => {
                self.count("leasehold_stuck_total", name, [("kind", "itself")]);
            }
            Event::Deadlock { circle } => {
                if let Some(waiter) = circle.first() {
                    self.count("leasehold_stuck_total", &waiter.waits_for, [("kind", "circle")]);
                }
            }
            Event::WithoutStore { name, .. } => self.count("leasehold_open_run_total", name, []),
            Event::Acquired { name, waited, .. } => self.acquire(name, "granted", *waited),
            Event::NotAcquired { name, waited, error } => self.acquire(name, log::outcome(error), *waited),
            Event::Renewed { name, left, .. } => {
                self.count("leasehold_renew_total", name, [("outcome", "kept")]);
                self.record_time("leasehold_renew_left_seconds", Some(name), [], *left);
            }
            Event::RenewalFailed { name, .. } => {
                self.count("leasehold_renew_total", name, [("outcome", "failed")]);
            }
            Event::Endangered { name, .. } => self.count("leasehold_endangered_total", name, []),
            Event::Lost { name, reason, .. } => {
                self.count("leasehold_lost_total", name, [("reason", reason_label(*reason))]);
            }
            Event::Released { name, held, handed_on, .. } => {
                let outcome = if *handed_on { "handed_on" } else { "acknowledged" };
                self.count("leasehold_release_total", name, [("outcome", outcome)]);
                self.record_time("leasehold_hold_seconds", Some(name), [], *held);
            }
            Event::ReleaseFailed { name, .. } => {
                self.count("leasehold_release_total", name, [("outcome", "unanswered")]);
            }
            Event::Request { op, name, took, error } => {
                let outcome = match error {
                    None => "done",
                    Some(error) if unknown(error) => "unknown",
                    Some(_) => "failed",
                };
                let more = [("op", op_label(*op)), ("outcome", outcome)];
                self.record_time("leasehold_store_request_seconds", name.as_ref(), more, *took);
            }
        }
    }
}

fn unknown(error: &Error) -> bool {
    matches!(error, Error::Store(error) if error.effect == Effect::Unknown)
}

fn op_label(op: Op) -> &'static str {
    match op {
        Op::Open => "open",
        Op::Claim => "claim",
        Op::Wait => "wait",
        Op::Renew => "renew",
        Op::Release => "release",
        Op::Inspect => "inspect",
        Op::List => "list",
        Op::Ledger => "ledger",
        Op::Close => "close",
        _ => "other",
    }
}

fn reason_label(reason: LostReason) -> &'static str {
    match reason {
        LostReason::Expired => "expired",
        LostReason::Broken => "broken",
        LostReason::Superseded => "superseded",
        LostReason::StoreForgot => "store_forgot",
        LostReason::HeldTooLong => "held_too_long",
        // Includes `Released` and `Forked`, which are not failures.
        _ => "other",
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").field("store", &self.scheme).finish_non_exhaustive()
    }
}
