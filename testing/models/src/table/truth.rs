//! The ground truth that the server is checked against. The modelled server never reads it.

use std::collections::BTreeSet;

use leasehold_core::{BootTime, ClaimId, Queue};

use super::server::Reading;
use crate::claims::{Id, claim_id};

/// The ground truth about the rows, replicated with them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Truth {
    /// The true time of the last write.
    written: u32,
    /// How often the clock had stepped back by then.
    backward_steps: u8,
    /// Elapsed time at the last write, counting only intervals between writes with no backward clock step.
    passed: u32,
    /// The holder, and the value of `passed` at which its lease must have expired.
    held: Option<(ClaimId, u32)>,
    /// The value of `passed` at which the cooldown must have ended.
    cooldown_ends: Option<u32>,
    /// The released claims.
    pub(super) released: BTreeSet<Id>,
}

impl Truth {
    /// Returns the elapsed time that no backward clock step can hide.
    fn passed(&self, read: Reading) -> u32 {
        let since = if self.backward_steps == read.backward_steps {
            read.time.saturating_sub(self.written)
        } else {
            0
        };
        self.passed + since
    }

    /// Returns whether a swept queue still has a lease or cooldown that should have expired.
    pub(super) fn is_outlasted(&self, queue: &Queue, read: Reading) -> bool {
        let passed = self.passed(read);
        let held = self.held.filter(|(id, _)| holder(queue) == Some(*id));
        held.is_some_and(|(_, ends)| passed >= ends)
            || (queue.cooldown.is_some() && self.cooldown_ends.is_some_and(|ends| passed >= ends))
    }

    /// Records a write.
    pub(super) fn record_write(&mut self, queue: &Queue, read: Reading, now: BootTime) {
        let passed = self.passed(read);
        self.written = read.time;
        self.backward_steps = read.backward_steps;
        self.passed = passed;
        let remaining = |until: BootTime| u32::try_from(until.since(now).as_millis()).unwrap_or(u32::MAX);
        let held = queue.members.iter().find(|member| member.held.is_some());
        self.held = held.map(|member| match self.held {
            Some((id, ends)) if id == member.id && member.renewed != now => (id, ends),
            _ => (member.id, passed + remaining(member.until)),
        });
        self.cooldown_ends = queue
            .cooldown
            .as_ref()
            .map(|cooldown| self.cooldown_ends.unwrap_or(passed + remaining(cooldown.until)));
    }
}

/// Returns the holder according to the rows.
pub(super) fn holder(queue: &Queue) -> Option<ClaimId> {
    queue.members.iter().find(|member| member.held.is_some()).map(|member| member.id)
}

/// Returns whether a claim is in the queue.
pub(super) fn is_queued(queue: &Queue, id: Id) -> bool {
    queue.members.iter().any(|member| member.id == claim_id(id))
}

/// Returns whether a claim is in the queue without holding the lock.
pub(super) fn is_waiting(queue: &Queue, id: Id) -> bool {
    queue.members.iter().any(|member| member.id == claim_id(id) && member.held.is_none())
}
