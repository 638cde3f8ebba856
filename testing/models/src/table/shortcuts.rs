//! The paths that save round trips: a first attempt in one statement, and a grant made by a release.

use std::time::Duration;

use leasehold_core::{Claim, Counter, Moment, Queue, SHORT_GRANT, State, Token};

use super::server::{Operation, Request, Response, Rows, Stage, moment};
use super::truth::is_waiting;
use super::{Mutant, Phase, Table, World};
use crate::claims::{self, Id, claim_id};

/// A notification that carries a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Notice {
    id: Id,
    token: Token,
    /// When the grant expires, in milliseconds by the server's clock.
    until: u64,
}

/// A request whose response showed a claim waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Queued {
    pub(super) sent: u32,
    /// The server's time in the response.
    pub(super) at: u64,
    /// The last token that had been issued.
    pub(super) last: u64,
}

impl World {
    /// Raises the lock's version. Only a running statement can tell, so it is marked instead.
    pub(super) fn raise_version(&mut self) {
        self.outdate_grants();
        for request in &mut self.requests {
            if let Stage::Snapshot { is_outdated, .. } = &mut request.stage {
                *is_outdated = true;
            }
        }
    }

    /// Raises the version as a handoff does, which a join ignores.
    pub(super) fn outdate_grants(&mut self) {
        for request in &mut self.requests {
            if let Stage::Running { is_outdated, .. } = &mut request.stage {
                *is_outdated = true;
            }
        }
    }

    /// Answers a waiter's refresh from the committed rows, without the row lock.
    pub(super) fn peek(&mut self, index: usize) {
        let response = Response::Waiting { last: self.rows.counter.last };
        self.requests[index].stage = Stage::Answered(self.read(), response);
    }

    pub(super) fn may_peek(&self, request: &Request) -> bool {
        matches!((request.operation, &request.stage), (Operation::Claim { .. }, Stage::Sent))
            && is_waiting(&self.rows.queue, request.id)
    }
}

impl Table {
    /// Starts the statement of a first attempt, which reads a snapshot and the clock.
    pub(super) fn start_statement(&self, world: &mut World, index: usize) {
        let (read, Rows { exists, queue, .. }) = (world.read(), &world.rows);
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
        let (at, rows) = (moment(read.now), &world.rows);
        let is_unchanged = (had_row == rows.exists && !is_outdated) || self.is(Mutant::VersionUnchecked);
        let highest = rows.counter.last.max(seen.map_or(0, Token::get));
        let is_ahead = highest < at.wall.as_micros() || self.is(Mutant::CounterUnread);
        let applies =
            is_free && is_unchanged && is_ahead && rows.queue.shut.is_none() && self.may_lock_row(world);
        let (mut queue, mut counter) = (Queue::default(), Counter::default());
        let claim = Claim { not_after, ..claims::claim(id, self.ttl) };
        let (true, Ok(State::Granted(grant))) = (applies, queue.claim(at, &claim, &mut counter, None)) else {
            world.requests[index].stage = Stage::Sent;
            return;
        };
        let rows = &mut world.rows;
        rows.queue.members.extend(queue.members);
        (rows.exists, rows.counter, rows.written) = (true, counter, at.boot);
        rows.truth.record_write(&rows.queue, read, at.boot);
        world.raise_version();
        world.grant(grant.token, read.now);
        world.record_join(id, operation, read);
        world.coverage.granted_by_statement = true;
        let response = Response::Granted { token: grant.token, ttl: grant.ttl, already_held: false };
        world.requests[index].stage = Stage::Answered(read, response);
    }

    /// Grants the lock to the first waiter after a release, if that waiter has made an offer.
    pub(super) fn hand_off(&self, world: &mut World, rows: &mut Rows, at: Moment) {
        let first = rows.queue.ready().next().map(|entry| entry.id);
        let Some((&id, &seen)) = rows.offers.iter().find(|(id, _)| Some(claim_id(**id)) == first) else {
            return;
        };
        let claim = Claim { seen, ..claims::claim(id, self.ttl) };
        if let Ok(State::Granted(grant)) = rows.queue.claim(at, &claim, &mut rows.counter, None) {
            let now = at.wall.as_micros() / 1000;
            world.grant(grant.token, now);
            let until = at.wall.after(grant.ttl).as_micros() / 1000;
            world.notices.push(Notice { id, token: grant.token, until });
        }
    }

    /// Delivers a grant. The waiter accepts it if it can bound its expiry, and otherwise repeats its claim.
    pub(super) fn notify(&self, world: &mut World, index: usize) {
        let Notice { id, token, until } = world.notices.remove(index);
        let (time, me) = (world.time, &mut world.clients[usize::from(id.0)]);
        let is_claiming = matches!(me.phase, Phase::Claiming { id: own, .. } if own == id);
        let Some(Queued { sent, at, last }) = me.queued.filter(|_| is_claiming) else { return };
        if token.get() <= last && !self.is(Mutant::OldHandoffAccepted) {
            return;
        }
        let lasts = match self.mutant {
            Some(Mutant::HandoffUncapped) => SHORT_GRANT,
            _ => Duration::from_millis(until.saturating_sub(at)).min(SHORT_GRANT),
        };
        let from = if self.is(Mutant::HandoffCountsFromNotice) { time } else { sent };
        let holding = Phase::Holding { id, token, until: self.until(from, time, lasts), renewal_sent: time };
        let accepted = super::Client { phase: holding, seen: me.seen.max(Some(token)), queued: None, ..*me };
        if accepted.holds(time) {
            *me = accepted;
            world.coverage.handed_off = true;
        }
    }
}
