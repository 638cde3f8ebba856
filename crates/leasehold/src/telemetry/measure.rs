//! The metrics of a client, and what each event adds to them.

use std::time::Duration;

use leasehold_core::{Effect, Error, LockName, LostReason, Op};

use super::event::Event;
use super::log;

/// A metric. Each also has the label `store`.
#[derive(Debug)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    pub(crate) labels: &'static [&'static str],
    pub(crate) kind: Kind,
}

#[derive(Debug)]
pub(crate) enum Kind {
    /// It has the label values of each of its series, so that they can be shown before their first event.
    Counter {
        series: &'static [&'static [&'static str]],
    },
    Seconds,
}

static ACQUIRES: Metric = Metric {
    name: "leasehold_acquire_total",
    help: "completed acquire calls",
    labels: &["outcome"],
    kind: Kind::Counter { series: &[&["granted"], &["busy"], &["timed_out"], &["failed"]] },
};
static WAIT_TIME: Metric = Metric {
    name: "leasehold_acquire_wait_seconds",
    help: "how long acquires waited",
    labels: &["outcome"],
    kind: Kind::Seconds,
};
static HOLD_TIME: Metric = Metric {
    name: "leasehold_hold_seconds",
    help: "how long released leases were held",
    labels: &[],
    kind: Kind::Seconds,
};
static RELEASES: Metric = Metric {
    name: "leasehold_release_total",
    help: "leases released",
    labels: &["outcome"],
    kind: Kind::Counter { series: &[&["acknowledged"], &["handed_on"], &["unanswered"]] },
};
static RENEWALS: Metric = Metric {
    name: "leasehold_renew_total",
    help: "renewals",
    labels: &["outcome"],
    kind: Kind::Counter { series: &[&["kept"], &["failed"]] },
};
static TIME_LEFT: Metric = Metric {
    name: "leasehold_renew_left_seconds",
    help: "time left on a lease when its renewal succeeded",
    labels: &[],
    kind: Kind::Seconds,
};
static ENDANGERED: Metric = Metric {
    name: "leasehold_endangered_total",
    help: "leases that became endangered",
    labels: &[],
    kind: Kind::Counter { series: &[&[]] },
};
static LOSSES: Metric = Metric {
    name: "leasehold_lost_total",
    help: "leases that were lost",
    labels: &["reason"],
    kind: Kind::Counter {
        series: &[
            &["expired"],
            &["broken"],
            &["superseded"],
            &["store_forgot"],
            &["held_too_long"],
            &["other"],
        ],
    },
};
static STUCK: Metric = Metric {
    name: "leasehold_stuck_total",
    help: "deadlocks and waits for a lock that the same task holds",
    labels: &["kind"],
    kind: Kind::Counter { series: &[&["itself"], &["circle"]] },
};
static OPEN_RUNS: Metric = Metric {
    name: "leasehold_open_run_total",
    help: "acquires that failed open or used a fallback store",
    labels: &[],
    kind: Kind::Counter { series: &[&[]] },
};
static REQUEST_TIME: Metric = Metric {
    name: "leasehold_store_request_seconds",
    help: "duration of store requests",
    labels: &["op", "outcome"],
    kind: Kind::Seconds,
};

pub(crate) static METRICS: [&Metric; 11] = [
    &ACQUIRES,
    &WAIT_TIME,
    &HOLD_TIME,
    &RELEASES,
    &RENEWALS,
    &TIME_LEFT,
    &ENDANGERED,
    &LOSSES,
    &STUCK,
    &OPEN_RUNS,
    &REQUEST_TIME,
];

/// Receives measurements. `values` are those of the metric's labels, in order.
pub(crate) trait Sink {
    fn count(&self, metric: &'static Metric, lock: &LockName, values: &[&'static str]);

    fn time(&self, metric: &'static Metric, lock: Option<&LockName>, values: &[&'static str], time: Duration);
}

/// Passes on what an event adds to the metrics.
pub(crate) fn measure(event: &Event, sink: &impl Sink) {
    let acquire = |name: &LockName, outcome: &'static str, waited: Duration| {
        sink.count(&ACQUIRES, name, &[outcome]);
        sink.time(&WAIT_TIME, Some(name), &[outcome], waited);
    };
    match event {
        Event::Waiting { .. }
        | Event::AwaitingTakeover { .. }
        | Event::Converted { .. }
        | Event::OptionsIgnored { .. } => {}
        Event::WaitsForItself { name, .. } => sink.count(&STUCK, name, &["itself"]),
        Event::Deadlock { circle } => {
            if let Some(waiter) = circle.first() {
                sink.count(&STUCK, &waiter.waits_for, &["circle"]);
            }
        }
        Event::WithoutStore { name, .. } => sink.count(&OPEN_RUNS, name, &[]),
        Event::Acquired { name, waited, .. } => acquire(name, "granted", *waited),
        Event::NotAcquired { name, waited, error } => acquire(name, log::outcome(error), *waited),
        Event::Renewed { name, left, .. } => {
            sink.count(&RENEWALS, name, &["kept"]);
            sink.time(&TIME_LEFT, Some(name), &[], *left);
        }
        Event::RenewalFailed { name, .. } => sink.count(&RENEWALS, name, &["failed"]),
        Event::Endangered { name, .. } => sink.count(&ENDANGERED, name, &[]),
        Event::Lost { name, reason, .. } => sink.count(&LOSSES, name, &[reason_label(*reason)]),
        Event::Released { name, held, handed_on, .. } => {
            let outcome = if *handed_on { "handed_on" } else { "acknowledged" };
            sink.count(&RELEASES, name, &[outcome]);
            sink.time(&HOLD_TIME, Some(name), &[], *held);
        }
        Event::ReleaseFailed { name, .. } => sink.count(&RELEASES, name, &["unanswered"]),
        Event::Request { op, name, took, error } => {
            let outcome = match error {
                None => "done",
                Some(error) if has_unknown_effect(error) => "unknown",
                Some(_) => "failed",
            };
            sink.time(&REQUEST_TIME, name.as_ref(), &[op_label(*op), outcome], *took);
        }
    }
}

fn has_unknown_effect(error: &Error) -> bool {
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
