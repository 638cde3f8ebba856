//! The statements that save round trips: a first attempt, a waiter's refresh, and the claim of a woken waiter.
//!
//! The statements that join and release are not modelled separately. They write what a transaction would, or nothing.

use leasehold_core::{Claim, ClaimKind, Counter, Queue, State, Token};

use super::server::{Operation, Request, Response, Rows, Stage, moment};
use super::truth::{holder, is_waiting};
use super::{Mutant, Table, World};
use crate::claims::{self, claim_id};

impl World {
    /// Raises the lock's version. Only a running statement can tell, so it is marked instead.
    pub(super) fn raise_version(&mut self) {
        for request in &mut self.requests {
            if let Stage::Running { is_outdated, .. } = &mut request.stage {
                *is_outdated = true;
            }
        }
    }

    /// Answers a waiter's refresh from the committed rows, without the row lock.
    pub(super) fn peek(&mut self, index: usize) {
        self.requests[index].stage = Stage::Answered(self.read(), Response::Waiting);
    }

    pub(super) fn may_peek(&self, request: &Request) -> bool {
        matches!((request.operation, &request.stage), (Operation::Claim { .. }, Stage::Sent))
            && is_waiting(&self.rows.queue, request.id)
    }
}

impl Table {
    /// Starts the statement of a first attempt, which reads a snapshot and the clock.
    pub(super) fn start_statement(&self, world: &mut World, index: usize) {
        let read = world.read();
        let Rows { exists, queue, .. } = &world.rows;
        let request = &mut world.requests[index];
        let is_spent = queue.tombstones.contains(claim_id(request.id)) && !self.is(Mutant::TombstoneUnread);
        let is_free = queue.members.is_empty() && !is_spent;
        request.stage = Stage::Running { read, is_free, had_row: *exists, is_outdated: false };
    }

    /// Ends that statement. It grants the claim, or leaves it to a full transaction.
    pub(super) fn end_statement(&self, world: &mut World, index: usize) {
        let Request { id, operation, ref stage, .. } = world.requests[index];
        let (
            Operation::Claim { not_after, seen, .. },
            &Stage::Running { read, is_free, had_row, is_outdated },
        ) = (operation, stage)
        else {
            return;
        };
        let at = moment(read.now);
        let rows = &world.rows;
        let is_unchanged = (had_row == rows.exists && !is_outdated) || self.is(Mutant::VersionUnchecked);
        let highest = rows.counter.last.max(seen.map_or(0, Token::get));
        let is_ahead = highest < at.wall.as_micros() || self.is(Mutant::CounterUnread);
        let applies =
            is_free && is_unchanged && is_ahead && rows.queue.cooldown.is_none() && self.may_lock_row(world);
        let mut queue = Queue::default();
        let mut counter = Counter::default();
        let claim = Claim { not_after, ..claims::claim(id, self.ttl) };
        let (true, Ok(State::Granted(grant))) = (applies, queue.claim(at, &claim, &mut counter, None)) else {
            world.requests[index].stage = Stage::Sent;
            return;
        };
        let rows = &mut world.rows;
        rows.queue.members.extend(queue.members);
        rows.exists = true;
        rows.counter = counter;
        rows.written = at.boot;
        rows.truth.record_write(&rows.queue, read, at.boot);
        world.raise_version();
        world.grant(grant.token, read.now);
        world.record_join(id, operation, read);
        world.coverage.granted_by_statement = true;
        let response = Response::Granted { token: grant.token, ttl: grant.ttl, already_held: false };
        world.requests[index].stage = Stage::Answered(read, response);
    }

    /// Returns whether the statement of a woken waiter applies. If not, the request needs a full transaction.
    pub(super) fn may_take_turn(&self, world: &World, request: &Request) -> bool {
        let Operation::Claim { not_after, steps: _, seen, is_woken: true } = request.operation else {
            return false;
        };
        let Stage::Locked(read, None) = request.stage else { return false };
        let at = moment(read.now);
        let Rows { queue, counter, written, .. } = &world.rows;
        let Some(first) = queue.members.first() else { return false };
        let is_first = first.id == claim_id(request.id) && first.held.is_none() && at.boot < first.until;
        let is_free = holder(queue).is_none() || self.is(Mutant::TurnIgnoresHolder);
        let is_current =
            queue.members.iter().all(|entry| entry.renewed <= at.boot) || self.is(Mutant::TurnNotRewound);
        is_first
            && is_free
            && is_current
            && *written <= at.boot
            && queue.cooldown.is_none()
            && counter.last.max(seen.map_or(0, Token::get)) < at.wall.as_micros()
            && not_after.is_none_or(|last| at.wall <= last)
    }

    /// Runs that statement. It changes no other entry: it neither sweeps nor rewinds.
    pub(super) fn take_turn(&self, world: &mut World, index: usize) {
        let id = world.requests[index].id;
        let Stage::Locked(read, _) = world.requests[index].stage else { return };
        let at = moment(read.now);
        let rows = &mut world.rows;
        let mut own = Queue { members: rows.queue.members[..1].to_vec(), ..Queue::default() };
        let state =
            ClaimKind::Woken.submit(&mut own, at, &claims::claim(id, self.ttl), &mut rows.counter, None);
        let Ok(State::Granted(grant)) = state else { return };
        rows.queue.members[0] = own.members.remove(0);
        rows.written = at.boot;
        rows.truth.record_write(&rows.queue, read, at.boot);
        world.raise_version();
        world.grant(grant.token, read.now);
        world.coverage.turn_taken = true;
        let response = Response::Granted { token: grant.token, ttl: grant.ttl, already_held: false };
        world.requests[index].stage = Stage::Answered(read, response);
    }
}
