//! The statements for a contended lock. Each decides from a snapshot that may be older than its row lock.

use leasehold_core::{Claim, QueueEntry, ReleaseMode, State};

use super::server::{Operation, Request, Response, Rows, Stage, moment};
use super::truth::{holder, is_queued, is_waiting};
use super::{Mutant, Table, World};
use crate::claims::{self, claim_id};

impl Table {
    /// Returns whether the rows allow a request to run as a join or a handoff.
    pub(super) fn may_take_snapshot(&self, world: &World, request: &Request) -> bool {
        let (Request { id, operation, stage, .. }, now) = (request, moment(world.read().now).boot);
        let Rows { queue, offers, counter, .. } = &world.rows;
        let is_current = |entry: &QueueEntry| entry.renewed <= now && now < entry.until;
        let suits = match (operation, stage) {
            (Operation::Claim { .. }, Stage::Fresh) => {
                holder(queue).is_some() && !is_queued(queue, *id) && !queue.tombstones.contains(claim_id(*id))
            }
            (Operation::Release { with_cooldown: false, .. }, Stage::Sent) => {
                let next = queue.members.iter().find(|entry| entry.held.is_none()).map(|entry| entry.id);
                let seen = offers.iter().find(|(id, _)| Some(claim_id(**id)) == next).map(|(_, seen)| seen);
                let highest = seen.map(|seen| counter.last.max(seen.map_or(0, |seen| seen.get())));
                holder(queue) == Some(claim_id(*id))
                    && highest.is_some_and(|highest| highest < world.read().now * 1000)
            }
            _ => false,
        };
        suits && self.uses_shortcuts(id.0) && queue.shut.is_none() && queue.members.iter().all(is_current)
    }

    /// Ends a join or a handoff. It commits, or leaves the request to a full transaction.
    pub(super) fn end_contended(&self, world: &mut World, index: usize) {
        let request = world.requests[index].clone();
        let stage = match request.operation {
            Operation::Claim { .. } => self.join(world, &request),
            _ => self.release_and_grant(world, &request),
        };
        world.requests[index].stage = stage.unwrap_or(Stage::Sent);
    }

    fn join(&self, world: &mut World, request: &Request) -> Option<Stage> {
        let Request { id, operation, stage: Stage::Snapshot { read: began, rows, is_outdated }, .. } =
            request
        else {
            return None;
        };
        let Operation::Claim { not_after, seen, .. } = *operation else { return None };
        let read = world.read();
        let (at, mut old) = (moment(read.now), (**rows).clone());
        let is_timely = began.now <= read.now && old.queue.members.iter().all(|entry| at.boot < entry.until);
        if !is_timely
            || old.written > moment(began.now).boot
            || (*is_outdated && !self.is(Mutant::JoinUnchecked))
        {
            return None;
        }
        let claim = Claim { seen, not_after, ..claims::claim(*id, self.ttl) };
        let Ok(State::Waiting { .. }) = old.queue.claim(at, &claim, &mut old.counter, None) else {
            return None;
        };
        let rows = &mut world.rows;
        rows.queue.members.extend(old.queue.members.pop());
        rows.offers.insert(*id, seen);
        rows.truth.record_write(&rows.queue, read, at.boot);
        world.coverage.joined_past_handoff |= rows.counter != old.counter;
        let last = rows.counter.last;
        world.raise_version();
        world.record_join(*id, *operation, read);
        Some(Stage::Answered(*began, Response::Waiting { last }))
    }

    fn release_and_grant(&self, world: &mut World, request: &Request) -> Option<Stage> {
        let Request { id, stage: Stage::Snapshot { read, rows, is_outdated }, .. } = request else {
            return None;
        };
        let (at, mut new) = (moment(read.now), (**rows).clone());
        let has_new_token = world.rows.counter != new.counter && !self.is(Mutant::HandoffUnchecked);
        if has_new_token || world.rows.written > at.boot || world.rows.queue.shut.is_some() {
            return None;
        }
        world.outdate_grants();
        new.queue.release(at.boot, claim_id(*id), ReleaseMode::Open);
        let next = new.queue.members.first()?.id;
        let Some(position) = world.rows.queue.members.iter().position(|entry| entry.id == next) else {
            // The token is used up although its waiter has left.
            world.rows.counter.last = at.wall.as_micros();
            return None;
        };
        self.hand_off(world, &mut new, at);
        let rows = &mut world.rows;
        (rows.queue.members[position], rows.counter) = (new.queue.members.first()?.clone(), new.counter);
        let is_released = is_queued(&rows.queue, *id);
        if is_released {
            rows.queue.release(at.boot, claim_id(*id), ReleaseMode::Open);
            rows.queue.version = 0;
            rows.truth.released.insert(*id);
        }
        rows.offers.retain(|id, _| is_waiting(&rows.queue, *id));
        rows.truth.record_write(&rows.queue, *read, at.boot);
        world.coverage.handed_off_past_change |= is_outdated;
        is_released.then_some(Stage::Answered(*read, Response::Released))
    }
}
