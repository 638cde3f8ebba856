//! Elections whose leader runs its work itself.

use std::time::Duration;

use leasehold_core::Result;
use tokio::sync::mpsc::{self, error::TrySendError};

use super::closing::let_expire;
use crate::config::exact;
use crate::lease::Lease;
use crate::primitives::election::Election;
use crate::primitives::election::term::Term;

const MIN_PING_INTERVAL: Duration = Duration::from_millis(10);
const MAX_PING_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for a term as [`Election::lead`] does, with retries while the store fails.
pub async fn next_term(election: &Election) -> Result<Term> {
    election.next_term().await
}

/// Returns a future for the leader's event loop to poll during the term. If that loop is blocked for a TTL, this warns. If
/// it is blocked for `max_stall`, the renewals stop. `warn` is called on the engine's thread.
pub fn watch_stalls(
    term: &Term,
    max_stall: Option<Duration>,
    warn: fn(&str),
) -> impl Future<Output = ()> + use<> {
    let (ping, mut pings) = mpsc::channel(1);
    if let Some(lease) = term.leases().first() {
        let watch = send_pings(lease.view(), ping, max_stall, warn);
        // An engine that has stopped renews nothing.
        drop(term.client().call(move |engine| drop(engine.spawn(watch))));
    }
    async move { while pings.recv().await.is_some() {} }
}

/// Counts unanswered pings instead of reading the clock, so that the freeze of a whole process is no stall.
async fn send_pings(lease: Lease, ping: mpsc::Sender<()>, max_stall: Option<Duration>, warn: fn(&str)) {
    let limit = max_stall.unwrap_or(Duration::MAX);
    let warn_at = lease.ttl().min(limit);
    let interval = (warn_at / 4).clamp(MIN_PING_INTERVAL, MAX_PING_INTERVAL);
    let client = lease.client().clone();
    let name = lease.name().clone();
    let mut stalled = Duration::ZERO;
    while client.sleep(interval).await.is_ok() && lease.check().is_ok() {
        let was_warned = stalled >= warn_at;
        stalled = match ping.try_send(()) {
            Ok(()) => Duration::ZERO,
            Err(TrySendError::Full(())) => stalled.saturating_add(interval),
            Err(TrySendError::Closed(())) => return,
        };
        let report = |time: Duration, outcome: &str| {
            warn(&format!("the leader of {name} has blocked its event loop for {}, {outcome}", exact(time)));
        };
        if stalled >= limit {
            let_expire(&lease);
            report(limit, "so its term is no longer renewed");
            return;
        }
        if stalled >= warn_at && !was_warned {
            report(warn_at, "and still leads; maxStall limits that");
        }
    }
}
