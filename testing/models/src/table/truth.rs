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
    backs: u8,
    /// Elapsed time at the last write, counting only intervals between writes with no backward clock step.
    passed: u32,
    /// The holder, and the value of `passed` at which its lease must have expired.
    held: Option<(ClaimId, u32)>,
    /// The value of `passed` at which the cooldown must have ended.
    shut: Option<u32>,
    /// The released claims.
    pub(super) released: BTreeSet<Id>,
}

impl Truth {
    /// Returns the elapsed time that no backward clock step can hide.
    fn passed(&self, read: Reading) -> u32 {
        let since = if self.backs == read.backs { read.time.saturating_sub(self.written) } else { 0 };
        self.passed + since
    }

    /// Returns whether a swept queue still has a lease or cooldown that should have expired.
    pub(super) fn is_outlasted(&self, line: &Queue, read: Reading) -> bool {
        let passed = self.passed(read);
        let held = self.held.filter(|(id, _)| holder(line) == Some(*id));
        held.is_some_and(|(_, ends)| passed >= ends)
            || (line.shut.is_some() && self.shut.is_some_and(|ends| passed >= ends))
    }

    /// Records a write.
    pub(super) fn note(&mut self, line: &Queue, read: Reading, now: BootTime) {
        let passed = self.passed(read);
        (self.written, self.backs, self.passed) = (read.time, read.backs, passed);
        let left = |until: BootTime| u32::try_from(until.since(now).as_millis()).unwrap_or(u32::MAX);
        let held = line.members.iter().find(|member| member.held.is_some());
        self.held = held.map(|member| match self.held {
            Some((id, ends)) if id == member.id && member.renewed != now => (id, ends),
            _ => (member.id, passed + left(member.until)),
        });
        self.shut = line.shut.as_ref().map(|shut| self.shut.unwrap_or(passed + left(shut.until)));
    }
}

/// Returns the holder according to the rows.
pub(super) fn holder(line: &Queue) -> Option<ClaimId> {
    line.members.iter().find(|member| member.held.is_some()).map(|member| member.id)
}

/// Returns whether a claim is in the queue.
pub(super) fn stands(line: &Queue, id: Id) -> bool {
    line.members.iter().any(|member| member.id == claim_id(id))
}
