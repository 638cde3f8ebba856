//! Distinguishes a silent store from a slow one, so that a deadline cuts off only a silent store.
//!
//! One library call can take many round trips (connect, TLS, login, queries), so completed calls are too
//! coarse a sign of life. Data received on a TCP connection counts as well. The state is global because
//! connections are inspected per process, and a process that takes a lease talks to one store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::{BootTime, Clock, Error};

use crate::sys::os;

/// A store that sends nothing for this long counts as silent, unless it is known to be slow.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(2);
/// Requests are further apart on a slow link, so the threshold grows with their duration, up to this.
const MAX_SILENT_AFTER: Duration = Duration::from_secs(5);

/// How long a store that keeps sending can postpone a deadline.
pub(crate) const MAX_OVERRUN: Duration = Duration::from_secs(30);
/// A timer this late means that the process was stopped or starved, and could not read responses.
const OVERSLEPT: Duration = Duration::from_millis(500);

struct Activity {
    /// When the last successful request ended.
    last_response: Option<BootTime>,
    /// When the slowest of the recent ones ended, and how long it took. Others may not have needed the network.
    slowest: Option<(BootTime, Duration)>,
    /// The last outage or unrecognized error since then.
    error: Option<Error>,
    /// Whether a request was abandoned since then.
    abandoned: bool,
}

fn activity() -> MutexGuard<'static, Activity> {
    static ACTIVITY: Mutex<Activity> =
        Mutex::new(Activity { last_response: None, slowest: None, error: None, abandoned: false });
    ACTIVITY.lock().ignore_poison()
}

/// Records the outcome of a request to the store.
pub(crate) fn observe(took: Duration, error: Option<&Error>) {
    match error {
        None => {
            let now = Clock::system().now();
            let mut activity = activity();
            let slower =
                activity.slowest.filter(|(at, slowest)| *slowest > took && now.since(*at) < *slowest);
            *activity = Activity {
                last_response: Some(now),
                slowest: slower.or(Some((now, took))),
                error: None,
                abandoned: false,
            };
        }
        Some(error) if error.may_be_outage() => activity().error = Some(error.clone()),
        Some(_) => {}
    }
}

/// Whether any request has succeeded.
pub(crate) fn has_responded() -> bool {
    activity().last_response.is_some()
}

/// Whether the latest request found the store down, or was abandoned.
pub(crate) fn is_failing() -> bool {
    let activity = activity();
    activity.error.is_some() || activity.abandoned
}

/// The last outage or unrecognized error since the last successful request.
pub(crate) fn last_outage() -> Option<Error> {
    activity().error.clone()
}

/// A generous estimate of the time that a request takes on this link.
pub(crate) fn slow_request() -> Duration {
    activity().slowest.map_or(Duration::ZERO, |(_, took)| took.saturating_mul(4).min(MAX_SILENT_AFTER))
}

/// Whether data was ever seen on a connection, which may be closed by now.
static RECEIVED: AtomicBool = AtomicBool::new(false);

/// The time since any open TCP connection last received data.
fn since_last_data() -> Option<Duration> {
    let idle = os::tcp_idle_time();
    RECEIVED.fetch_or(idle.is_some(), Ordering::Relaxed);
    idle
}

/// Whether the store has shown no sign of life at all, not even in a handshake.
pub(crate) fn was_never_reached() -> bool {
    !has_responded() && since_last_data().is_none() && !RECEIVED.load(Ordering::Relaxed)
}

/// When the store will count as silent, unless it sends something before.
fn silent_at(now: BootTime, started: BootTime, silent_after: Duration) -> Option<BootTime> {
    let responded = activity().last_response;
    let last = since_last_data().map(|idle| now.before(idle)).max(responded)?;
    // Before any request has ended, the time that connecting has taken so far is the only measure of the link.
    let is_connecting = responded.is_none() && silent_after >= SILENT_AFTER;
    let slow = if is_connecting {
        last.since(started).saturating_mul(2).min(MAX_SILENT_AFTER)
    } else {
        slow_request()
    };
    Some(last.after(silent_after.max(slow)))
}

/// Runs `work`, and abandons it once `deadline` has passed and the store has sent nothing for `silent_after`.
/// `work` is polled at least once.
pub(crate) async fn bounded<T>(
    deadline: BootTime,
    silent_after: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let silence = async {
        let clock = Clock::system();
        let started = clock.now();
        let mut due = deadline.max(started);
        let mut limit = due.after(MAX_OVERRUN);
        loop {
            tokio::time::sleep(due.since(clock.now())).await;
            let now = clock.now();
            if now.since(due) > OVERSLEPT {
                due = now.after(silent_after);
                limit = limit.max(due);
                continue;
            }
            match silent_at(now, started, silent_after).map(|at| at.min(limit)) {
                Some(at) if at > now => due = at,
                _ => return,
            }
        }
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = silence => {
            activity().abandoned = true;
            None
        }
    }
}
