//! The part of a lease's state that is the same for many leases, and so is stored once.

use std::sync::{Arc, OnceLock};

use leasehold_core::{Claim, Clock, Note, Process};

use crate::engine::options::{AcquireOptions, Limits};

#[derive(Debug, Clone)]
pub(crate) struct Terms {
    /// A template for the lease's claim. Its name, id and sequence number are those of some other lease.
    pub(crate) claim: Claim,
    pub(crate) limits: Limits,
    /// The holder's note, which after a local handoff is not the claim's.
    pub(crate) note: Note,
    pub(super) clock: Clock,
    /// The process that was granted the lease. A forked child does not inherit it.
    pub(super) process: Process,
    owner_id: OnceLock<String>,
}

impl Terms {
    pub(crate) fn new(claim: &Claim, limits: Limits, note: &Note, clock: &Clock) -> Self {
        Self {
            claim: Claim { seen: None, not_after: None, ..claim.clone() },
            limits,
            note: note.clone(),
            clock: clock.clone(),
            process: Process::this(),
            owner_id: OnceLock::new(),
        }
    }

    /// Returns whether these terms can be used for a lease with this claim, these limits and this note.
    pub(crate) fn describe(&self, claim: &Claim, limits: Limits, note: &Note) -> bool {
        let Claim {
            owner,
            lock_mode,
            queue_policy,
            ttl,
            note: claim_note,
            anchored,
            lock_delay,
            succeeds,
            tokens,
            ..
        } = claim;
        let ours = &self.claim;
        (lock_mode, queue_policy, ttl, anchored, tokens)
            == (&ours.lock_mode, &ours.queue_policy, &ours.ttl, &ours.anchored, &ours.tokens)
            && (lock_delay, succeeds, claim_note) == (&ours.lock_delay, &ours.succeeds, &ours.note)
            && (limits, note) == (self.limits, &self.note)
            && Arc::ptr_eq(owner, &ours.owner)
    }

    /// Returns the terms for the next local holder.
    pub(super) fn for_holder(self: &Arc<Self>, options: &AcquireOptions) -> Arc<Self> {
        if (options.limits(), &options.note) == (self.limits, &self.note) {
            return self.clone();
        }
        Arc::new(Self { limits: options.limits(), note: options.note.clone(), ..Self::clone(self) })
    }

    /// Returns the owner's public id, `host/pid/tag`.
    pub(crate) fn owner_id(&self) -> &str {
        self.owner_id.get_or_init(|| self.claim.owner.id())
    }
}
