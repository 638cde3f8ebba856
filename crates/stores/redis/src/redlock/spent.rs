//! Tracks the claim IDs that this client has withdrawn. An ID must not be reused while its release may still
//! reach a node.
//!
//! A waiter retries with the same ID. If an earlier release were still in flight, or not yet sent because the
//! node responded late, the node could count toward a majority and then drop the claim.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId, Clock, fault};
use tokio::sync::watch;

use super::MAX_CACHED;

/// How long to wait for late responses. After that the ID is treated as spent, which only costs a new ID.
const MAX_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IdState {
    /// Some nodes have not yet reported whether they hold the claim.
    Open,
    Spent,
}

/// The withdrawn IDs, and when each entry expires.
#[derive(Debug, Default)]
pub(super) struct Spent {
    states: Mutex<HashMap<ClaimId, (IdState, BootTime)>>,
    /// Notified whenever an `Open` entry is resolved.
    decided: watch::Sender<()>,
}

impl Spent {
    fn states(&self) -> MutexGuard<'_, HashMap<ClaimId, (IdState, BootTime)>> {
        self.states.lock().ignore_poison()
    }

    fn set(&self, id: ClaimId, state: IdState, now: BootTime, lifetime: Duration) {
        let mut states = self.states();
        if states.len() >= MAX_CACHED {
            states.retain(|_, (_, until)| *until > now);
        }
        states.insert(id, (state, now.after(lifetime)));
    }

    /// Marks an ID as spent, because it is being released on some node.
    pub(super) fn add(&self, id: ClaimId, now: BootTime, lifetime: Duration) {
        self.set(id, IdState::Spent, now, lifetime);
        self.decided.send_replace(());
    }

    /// Marks an ID as undecided until the late responses arrive.
    pub(super) fn open(&self, id: ClaimId, now: BootTime, lifetime: Duration) {
        self.set(id, IdState::Open, now, lifetime);
    }

    /// Makes an undecided ID reusable once all nodes have responded. A spent ID stays spent.
    pub(super) fn close(&self, id: ClaimId) {
        let mut states = self.states();
        if states.get(&id).is_some_and(|(state, _)| *state == IdState::Open) {
            states.remove(&id);
        }
        drop(states);
        self.decided.send_replace(());
    }

    /// Returns whether the ID must not be reused. Waits briefly if it is undecided.
    pub(super) async fn has(&self, id: ClaimId, clock: &Clock) -> bool {
        let mut decided = self.decided.subscribe();
        let end = clock.now().after(MAX_WAIT);
        loop {
            let state = self.states().get(&id).map(|(state, _)| *state);
            let left = end.since(clock.now());
            match state {
                _ if fault!("quorum_counts_released_grant") => return false,
                None => return false,
                Some(IdState::Open) if !left.is_zero() => {
                    // The sender lives as long as `self`.
                    let _ = clock.within(left, decided.changed()).await;
                }
                Some(IdState::Open | IdState::Spent) => return true,
            }
        }
    }
}
