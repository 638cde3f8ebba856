//! Nodes that a write with an unknown outcome may have left in a live session, and that no claim refers to.
//!
//! The caller need not repeat a takeover or a release that has failed. Such a node would then block its lock for as
//! long as other claims keep its session open, so the [expiry task](crate::ops::expire) deletes it.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId};

use crate::state::Context;
use crate::state::claims::LocalClaim;

/// A claim whose node may exist.
#[derive(Debug)]
pub(crate) struct Leftover {
    pub(crate) id: ClaimId,
    pub(crate) local: LocalClaim,
    /// From this time on, no holder relies on the node.
    due: BootTime,
}

#[derive(Debug, Default)]
pub(crate) struct Leftovers(Mutex<Vec<Leftover>>);

impl Leftovers {
    pub(crate) fn push(&self, leftover: Leftover) {
        self.0.lock().ignore_poison().push(leftover);
    }

    /// Removes and returns the leftovers whose nodes are to be deleted by now.
    pub(crate) fn take_due(&self, now: BootTime) -> Vec<Leftover> {
        self.0.lock().ignore_poison().extract_if(.., |leftover| leftover.due <= now).collect()
    }
}

/// A write that is about to be sent. Unless it is [settled](Self::settle), it records a leftover when it is dropped,
/// which covers both an error and a dropped future.
#[must_use]
pub(crate) struct PendingWrite<'a> {
    cx: &'a Context,
    id: ClaimId,
    local: Option<&'a LocalClaim>,
    keep_for: Duration,
}

impl<'a> PendingWrite<'a> {
    /// Begins a write after which the node of `local` may exist. If the write is given up, the node is kept for
    /// `keep_for` from then, and until the grant of `local` ends.
    pub(crate) fn begin(cx: &'a Context, id: ClaimId, local: &'a LocalClaim, keep_for: Duration) -> Self {
        Self { cx, id, local: Some(local), keep_for }
    }

    /// Ends the write, because the node is known to be gone or a claim is about to refer to it.
    pub(crate) fn settle(mut self) {
        self.local = None;
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        let Some(local) = self.local else { return };
        let mut due = self.cx.clock.now().after(self.keep_for);
        if let Some(granted) = &local.granted {
            due = due.max(granted.until);
        }
        self.cx.leftovers.push(Leftover { id: self.id, local: local.clone(), due });
    }
}
