//! Tracks the claim IDs that this client has withdrawn. An ID must not be reused while its release may still
//! reach a node.
//!
//! A waiter retries with the same ID. If an earlier release were still in flight, or not yet sent because the
//! node responded late, the node could count toward a majority and then drop the claim.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, Clock, fault};
use tokio::sync::watch;

use super::MOST_KNOWN;

/// How long to wait for late responses. After that the ID is treated as spent, which only costs a new ID.
const PATIENCE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mark {
    /// Some nodes have not yet reported whether they hold the claim.
    Open,
    Spent,
}

/// The withdrawn IDs, and when each entry expires.
#[derive(Debug, Default)]
pub(super) struct Spent {
    marks: Mutex<HashMap<ClaimId, (Mark, BootTime)>>,
    /// Notified whenever an `Open` entry is resolved.
    decided: watch::Sender<()>,
}

impl Spent {
    fn marks(&self) -> MutexGuard<'_, HashMap<ClaimId, (Mark, BootTime)>> {
        self.marks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn mark(&self, id: ClaimId, mark: Mark, now: BootTime, lasting: Duration) {
        let mut marks = self.marks();
        if marks.len() >= MOST_KNOWN {
            marks.retain(|_, (_, until)| *until > now);
        }
        marks.insert(id, (mark, now.after(lasting)));
    }

    /// Marks an ID as spent, because it is being released on some node.
    pub(super) fn add(&self, id: ClaimId, now: BootTime, lasting: Duration) {
        self.mark(id, Mark::Spent, now, lasting);
        self.decided.send_replace(());
    }

    /// Marks an ID as undecided until the late responses arrive.
    pub(super) fn open(&self, id: ClaimId, now: BootTime, lasting: Duration) {
        self.mark(id, Mark::Open, now, lasting);
    }

    /// Makes an undecided ID reusable once all nodes have responded. A spent ID stays spent.
    pub(super) fn close(&self, id: ClaimId) {
        let mut marks = self.marks();
        if marks.get(&id).is_some_and(|(mark, _)| *mark == Mark::Open) {
            marks.remove(&id);
        }
        drop(marks);
        self.decided.send_replace(());
    }

    /// Returns whether the ID must not be reused. Waits briefly if it is undecided.
    pub(super) async fn has(&self, id: ClaimId, clock: &Clock) -> bool {
        let mut decided = self.decided.subscribe();
        let end = clock.now().after(PATIENCE);
        loop {
            let mark = self.marks().get(&id).map(|(mark, _)| *mark);
            let left = end.since(clock.now());
            match mark {
                _ if fault!("quorum_claims_what_it_gives_back") => return false,
                None => return false,
                Some(Mark::Open) if !left.is_zero() => {
                    // The sender lives as long as `self`.
                    let _ = clock.within(left, decided.changed()).await;
                }
                Some(Mark::Open | Mark::Spent) => return true,
            }
        }
    }
}
