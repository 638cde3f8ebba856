//! Counts what this server has handled, for the metrics, the dashboard and the event stream.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold::{
    Clock, Error, Event, LockName, LostReason, Metrics, Observer as _, Op, Owner, Scheme, Token,
};
use schemars::JsonSchema;
use serde::Serialize;

/// The most changes that wait for the next sample. Further ones are left out of the events.
const MAX_CHANGES: usize = 2000;

/// A store does not say why a lease is gone. The metrics report this reason as `other`.
const UNKNOWN_END: LostReason = LostReason::Released;

/// The counters that are reported as 0 from the start, with the label that tells their series apart.
const KNOWN_SERIES: &[(&str, &str, &[&str])] = &[
    ("leasehold_acquire_total", "outcome", &["granted", "busy", "timed_out", "failed"]),
    ("leasehold_renew_total", "outcome", &["kept", "failed"]),
    ("leasehold_release_total", "outcome", &["acknowledged", "unanswered"]),
    ("leasehold_lost_total", "reason", &["expired", "other"]),
];

/// A lease that this server has acquired or released.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) name: LockName,
    pub(crate) token: Token,
    /// The wall-clock time in microseconds.
    pub(crate) at: u64,
    /// The new holder's id, or `None` for a release.
    pub(crate) holder: Option<String>,
}

/// The requests that this server has handled since it started.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Handled {
    acquired: AtomicU64,
    refused: AtomicU64,
    released: AtomicU64,
    lost: AtomicU64,
    /// The requests that are waiting now.
    waiting: AtomicU64,
}

#[derive(Debug)]
pub(crate) struct Stats {
    /// The library's metrics. They are fed here, because an observer of the client would slow down its engine.
    metrics: Metrics,
    scheme: &'static str,
    clock: Clock,
    pub(crate) handled: Handled,
    changes: Mutex<Vec<Change>>,
}

impl Stats {
    pub(crate) fn new(scheme: Scheme, clock: Clock) -> Self {
        let (metrics, scheme) = (Metrics::new(scheme), scheme.as_str());
        for (name, label, values) in KNOWN_SERIES {
            for value in *values {
                metrics::counter!(*name, "store" => scheme, *label => *value).increment(0);
            }
        }
        metrics::describe_counter!("leasehold_break_total", "leases broken through this server");
        metrics::counter!("leasehold_break_total", "store" => scheme).increment(0);
        Self { metrics, scheme, clock, handled: Handled::default(), changes: Mutex::default() }
    }

    fn changes(&self) -> MutexGuard<'_, Vec<Change>> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record_change(&self, name: &LockName, token: Token, holder: Option<&Owner>) {
        let mut changes = self.changes();
        if changes.len() < MAX_CHANGES {
            let (name, at) = (name.clone(), self.clock.wall_micros());
            changes.push(Change { name, token, at, holder: holder.map(Owner::id) });
        }
    }

    pub(crate) fn take_changes(&self) -> Vec<Change> {
        std::mem::take(&mut self.changes())
    }

    /// Counts a request as waiting until the result is dropped.
    pub(crate) fn waiting(&self) -> Waiting<'_> {
        self.handled.waiting.fetch_add(1, Ordering::Relaxed);
        Waiting(&self.handled.waiting)
    }

    pub(crate) fn acquired(&self, name: &LockName, token: Token, holder: &Owner, waited: Duration) {
        self.handled.acquired.fetch_add(1, Ordering::Relaxed);
        self.metrics.on(&Event::Acquired { name: name.clone(), token, waited, remaining: Duration::ZERO });
        self.record_change(name, token, Some(holder));
    }

    pub(crate) fn not_acquired(&self, outcome: &'static str, waited: Duration) {
        self.handled.refused.fetch_add(1, Ordering::Relaxed);
        let labels = [("store", self.scheme), ("outcome", outcome)];
        metrics::counter!("leasehold_acquire_total", &labels).increment(1);
        metrics::histogram!("leasehold_acquire_wait_seconds", &labels).record(waited);
    }

    /// `result` has the time that was left before a successful renewal.
    pub(crate) fn renewed(&self, name: &LockName, token: Token, result: Result<Duration, &Error>) {
        let (name, zero) = (name.clone(), Duration::ZERO);
        self.metrics.on(&match result {
            Ok(left) => Event::Renewed { name, token, left, remaining: zero },
            Err(Error::Lost(_)) => return self.lost(name, token, UNKNOWN_END),
            Err(error) => {
                Event::RenewalFailed { name, token, error: error.clone(), silent: zero, remaining: zero }
            }
        });
    }

    pub(crate) fn released(&self, name: &LockName, token: Token, result: &leasehold::Result<()>) {
        match result {
            Ok(()) => {
                self.handled.released.fetch_add(1, Ordering::Relaxed);
                // No server knows how long the lease was held, so this is not an `Event::Released`.
                let labels = [("store", self.scheme), ("outcome", "acknowledged")];
                metrics::counter!("leasehold_release_total", &labels).increment(1);
                self.record_change(name, token, None);
            }
            Err(Error::Lost(_)) => self.lost(name.clone(), token, UNKNOWN_END),
            Err(error) => self.metrics.on(&Event::ReleaseFailed { name: name.clone(), error: error.clone() }),
        }
    }

    pub(crate) fn lost(&self, name: LockName, token: Token, reason: LostReason) {
        self.handled.lost.fetch_add(1, Ordering::Relaxed);
        self.metrics.on(&Event::Lost { name, token, reason });
    }

    pub(crate) fn broke(&self) {
        metrics::counter!("leasehold_break_total", "store" => self.scheme).increment(1);
    }

    pub(crate) fn probed(&self, took: Duration, error: Option<Error>) {
        self.metrics.on(&Event::Asked { op: Op::Inspect, name: None, took, error });
    }
}

#[derive(Debug)]
pub(crate) struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
