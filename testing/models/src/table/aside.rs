//! The withdrawal of a waiter that was turned away at the gate. The gate itself only delays requests, and is not modelled.
//!
//! Its first step takes no row lock. A transaction that misses that step counts as having committed before it.

use leasehold_core::{BootTime, QueueEntry, TOMBSTONE_TTL};

use super::server::{Operation, Request, Response, Stage, moment};
use super::{Mutant, Table, World};
use crate::claims::claim_id;

/// Returns whether an entry has been withdrawn, and only awaits a sweep.
pub(super) fn is_withdrawn(entry: &QueueEntry) -> bool {
    entry.held.is_none() && entry.until == BootTime::default()
}

impl World {
    /// Writes the tombstone and lets the entry expire. The version does not change.
    pub(super) fn step_aside(&mut self, index: usize) {
        let id = claim_id(self.requests[index].id);
        let now = moment(self.read().now).boot;
        let queue = &mut self.rows.queue;
        queue.tombstones.insert(id, now.after(TOMBSTONE_TTL));
        for entry in queue.members.iter_mut().filter(|entry| entry.id == id && entry.held.is_none()) {
            entry.until = BootTime::default();
        }
        self.requests[index].stage = Stage::Aside;
    }
}

impl Table {
    pub(super) fn may_step_aside(&self, request: &Request) -> bool {
        self.uses_shortcuts(request.id.0)
            && request.stage == Stage::Sent
            && request.operation == Operation::Release { with_cooldown: false, is_settled: false }
    }

    /// Acknowledges the withdrawal, or leaves it to a full transaction.
    pub(super) fn check_aside(&self, world: &mut World, index: usize) {
        let id = world.requests[index].id;
        let read = world.read();
        let queue = &world.rows.queue;
        let is_gone = queue.members.iter().all(|entry| entry.id != claim_id(id) || is_withdrawn(entry));
        let is_in_use = queue.members.iter().any(|entry| !is_withdrawn(entry)) || queue.cooldown.is_some();
        if is_gone && (is_in_use || self.is(Mutant::AsideOnEmptyQueue)) {
            world.rows.truth.released.insert(id);
            world.requests[index].stage = Stage::Answered(read, Response::Released);
        } else {
            world.requests[index].stage = Stage::Sent;
        }
    }
}
