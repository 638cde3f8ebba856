//! Grant on release: a holder's release also grants the lock to the waiter behind it, so that one write lies
//! between two holders.
//!
//! The holder learns of that waiter when it is granted the lock itself. Nothing can come between the two later,
//! because the queue is in order of creation. The waiter's key stays on its shared lease.

use std::time::Duration;

use leasehold_core::LockMode;

use crate::conn::proto::{KeyValue, RangeRequest, RequestOp, TxnRequest};
use crate::conn::txn::{key_range, modified_at, nested, none_created_after, put};
use crate::schema::keys::{ClaimKeys, LockKeys};
use crate::state::leases::WAITER_WINDOW;
use crate::state::queue::QueueEntry;

/// For this long after a waiter has joined the queue, its shared lease outlives a short grant. The rest of the
/// window allows for clock drift.
pub(crate) const ACCEPT_WINDOW: Duration = WAITER_WINDOW.saturating_sub(Duration::from_millis(50));

/// Builds a request for the first two keys of a queue.
pub(crate) fn front_range(keys: &LockKeys) -> RangeRequest {
    RangeRequest { limit: 2, ..key_range(&keys.queue, &keys.end) }
}

/// The front of a queue whose first key is this claim's.
pub(crate) struct Front {
    pub(crate) own: QueueEntry,
    pub(crate) next: Option<Box<QueueEntry>>,
}

impl Front {
    /// Parses the result of [`front_range`]. Returns `None` if the claim is not first.
    pub(crate) fn parse(own: &ClaimKeys, found: Vec<KeyValue>) -> Option<Self> {
        let mut entries = found.into_iter().map(QueueEntry::parse);
        let own = entries.next().filter(|first| first.key == own.key)?;
        Some(Self { own, next: entries.next().map(Box::new) })
    }
}

/// Builds the operation that grants the lock to `next`, if that is unchanged and no cooldown exists.
///
/// Only a waiter on a shared lease qualifies. Any other may have a lock delay, need a longer lease, or belong to a
/// client that does not expect the grant.
pub(crate) fn grant_to(keys: &LockKeys, next: &QueueEntry, tombstone_lease: i64) -> Option<RequestOp> {
    let value =
        next.value.clone().filter(|value| !value.is_granted() && value.mode == LockMode::EXCLUSIVE)?;
    let theirs = keys.for_claim(value.id);
    let (first, end) = keys.cooldown_range();
    (theirs.key == next.key && !theirs.owns_lease(next.lease)).then(|| {
        nested(TxnRequest {
            compare: vec![modified_at(&next.key, next.modified), none_created_after(&first, &end, 0)],
            success: vec![
                put(&next.key, value.granted().to_bytes(), next.lease),
                put(&theirs.tombstone, Vec::new(), tombstone_lease),
            ],
            failure: Vec::new(),
        })
    })
}
