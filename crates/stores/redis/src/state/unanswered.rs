//! Remembers the batches of claims that the server may still execute.
//!
//! A batch checks one tombstone for all its claims, which only the client that sent it can name.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId};

/// A batch whose claims nobody has followed up for this long is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// The batches that are in flight or got no reply.
#[derive(Debug, Default)]
pub(crate) struct Unanswered(Mutex<Vec<Batch>>);

#[derive(Debug)]
struct Batch {
    tombstone: String,
    ids: Vec<ClaimId>,
    sent: BootTime,
}

impl Unanswered {
    /// Records a batch before it is sent.
    pub(crate) fn insert(&self, tombstone: &str, ids: Vec<ClaimId>, now: BootTime) {
        let mut batches = self.lock();
        batches.retain(|batch| !batch.ids.is_empty() && now.since(batch.sent) < FORGET_AFTER);
        batches.push(Batch { tombstone: tombstone.to_owned(), ids, sent: now });
    }

    /// Forgets a batch that was answered or never sent.
    pub(crate) fn remove(&self, tombstone: &str) {
        self.lock().retain(|batch| batch.tombstone != tombstone);
    }

    /// Returns the tombstone of the batch that contains this claim.
    pub(crate) fn tombstone_of(&self, id: ClaimId) -> Option<String> {
        self.lock().iter().find(|batch| batch.ids.contains(&id)).map(|batch| batch.tombstone.clone())
    }

    /// Forgets a claim once its batch's tombstone has been written for it.
    pub(crate) fn remove_claim(&self, id: ClaimId) {
        self.lock().iter_mut().for_each(|batch| batch.ids.retain(|other| *other != id));
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Batch>> {
        self.0.lock().ignore_poison()
    }
}
