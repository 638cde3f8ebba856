//! The actors: a process whose tasks want one lock, and a competing process.

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, Cohort, MAX_HANDOFF_TIME, Note, ReleaseMode, Renewal, State, Tenure, Token, valid_until,
};

use super::{CohortModel, Mutant, World};
use crate::claims::{self, claim_id};
use crate::clock::at_millis;

/// The claim id of the competing process.
const COMPETITOR: (u8, u8) = (1, 0);

/// A task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Task {
    /// Idle, with this many acquisitions left.
    Idle(u8),
    /// Waiting, with this many acquisitions left.
    Waiting(u8),
    /// Holding until this deadline, with this many acquisitions left.
    Holding(BootTime, u8),
}

/// The competing process, which has one task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Competitor {
    /// Idle, with this many acquisitions left.
    Idle(u8),
    /// Waiting for the lock.
    Waiting {
        /// When the wait began.
        since: u32,
        /// Remaining acquisitions.
        remaining: u8,
    },
    /// Holding until this deadline, with this many acquisitions left.
    Holding(BootTime, u8),
}

/// The lease granted to the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Grant {
    /// The local handoff state.
    pub cohort: Cohort,
    /// The validity deadline.
    pub until: BootTime,
    /// The TTL that the store last granted.
    pub ttl: Duration,
}

impl CohortModel {
    pub(super) fn request(&self, world: &mut World, task: u8) {
        if let Task::Idle(remaining @ 1..) = world.tasks[usize::from(task)] {
            world.tasks.remove(task.into());
            // A new waiter goes to the back. The position of idle tasks does not matter.
            world.tasks.push(Task::Waiting(remaining - 1));
        }
    }

    /// Makes the first waiting task the holder. Returns false if there is none.
    fn grant_to_first_waiter(&self, world: &mut World, token: Token, until: BootTime) -> bool {
        let first = world.tasks.iter_mut().find_map(|task| match task {
            Task::Waiting(remaining) => Some((*remaining, task)),
            _ => None,
        });
        let Some((remaining, task)) = first else { return false };
        *task = Task::Holding(until, remaining);
        world.record_token(token);
        true
    }

    pub(super) fn claim(&self, world: &mut World) {
        let at = world.now();
        world.queue.sweep(at.boot, |_| false);
        let is_queued = world.queue.members.iter().any(|member| member.id == claim_id((0, world.claim)));
        if !is_queued {
            world.claim += 1;
        }
        let reserved = if self.is(Mutant::ReservesOne) { 1 } else { self.tokens_per_claim };
        let claim = Claim { tokens: reserved, ..claims::claim((0, world.claim), self.ttl) };
        let Ok(State::Granted(grant)) = world.queue.claim(at, &claim, &mut world.counter, None) else {
            return;
        };
        let run = if self.is(Mutant::ReservesOne) { self.tokens_per_claim } else { grant.tokens };
        let cohort = Cohort { first: grant.token, run, since: at.boot, tenures: 1 };
        let until = valid_until(at.boot, grant.ttl);
        world.grant = Some(Grant { cohort, until, ttl: grant.ttl });
        self.grant_to_first_waiter(world, grant.token, until);
    }

    /// Makes the holding task idle.
    fn stop_holder(&self, world: &mut World) {
        for task in &mut world.tasks {
            if let Task::Holding(_, remaining) = *task {
                *task = Task::Idle(remaining);
            }
        }
    }

    pub(super) fn renew(&self, world: &mut World) {
        let at = world.now();
        let Some(mut grant) = world.grant else { return };
        world.queue.sweep(at.boot, |_| false);
        let tenure = Tenure { count: grant.cohort.tenures, token: grant.cohort.first, note: Note::NONE };
        let response = world.queue.renew(at, claim_id((0, world.claim)), &tenure);
        match response {
            Renewal::Kept { ttl, .. } if at.boot < grant.until => {
                grant.until = valid_until(at.boot, ttl);
                grant.ttl = ttl;
                world.grant = Some(grant);
                for task in &mut world.tasks {
                    if let Task::Holding(until, _) = task {
                        *until = grant.until;
                    }
                }
            }
            Renewal::Kept { .. } | Renewal::Lost => {
                world.overlap_until = 0;
                world.coverage.lost |= world.has_waiters();
                self.stop_holder(world);
                if !self.is(Mutant::HandsOnWhatIsLost) || !self.hand_off(world, grant) {
                    self.release_lease(world);
                }
            }
        }
    }

    pub(super) fn release(&self, world: &mut World) {
        let Some(grant) = world.grant else { return };
        self.stop_holder(world);
        if !self.hand_off(world, grant) {
            self.release_lease(world);
        }
    }

    /// Releases the lease in the store.
    fn release_lease(&self, world: &mut World) {
        world.grant = None;
        world.queue.release(at_millis(world.time), claim_id((0, world.claim)), ReleaseMode::Open);
    }

    fn hand_off(&self, world: &mut World, mut grant: Grant) -> bool {
        let now = at_millis(world.time);
        if self.is(Mutant::BelievesAnew) {
            grant.until = valid_until(now, grant.ttl);
        }
        let Cohort { first, run, since, tenures } = grant.cohort;
        let since = if self.is(Mutant::ForEver) { now } else { since };
        let next = Cohort { first, run, since, tenures }.next(now, grant.until, grant.ttl);
        let Some(mut token) = next else { return false };
        if self.is(Mutant::SameToken) {
            token = first;
        }
        if !self.grant_to_first_waiter(world, token, grant.until) {
            return false;
        }
        grant.cohort.tenures += 1;
        world.grant = Some(grant);
        world.coverage.handed_off = true;
        let waited = match world.competitor {
            Competitor::Waiting { since: wait_start, .. } => {
                now.since(grant.cohort.since.max(at_millis(wait_start)))
            }
            _ => Duration::ZERO,
        };
        world.starved |= waited >= MAX_HANDOFF_TIME;
        true
    }

    pub(super) fn break_lease(&self, world: &mut World) {
        let Some(grant) = world.grant else { return };
        world.breaks -= 1;
        // The holder learns of the loss at its next renewal, or at the latest when its lease expires.
        world.overlap_until = u32::try_from(grant.until.as_nanos() / 1_000_000).unwrap_or(u32::MAX) + 1;
        world.queue.release(at_millis(world.time), claim_id((0, world.claim)), ReleaseMode::Open);
    }

    pub(super) fn competitor_claim(&self, world: &mut World) {
        let at = world.now();
        world.queue.sweep(at.boot, |_| false);
        let (since, remaining) = match world.competitor {
            Competitor::Idle(remaining) => (world.time, remaining.saturating_sub(1)),
            Competitor::Waiting { since, remaining } => (since, remaining),
            Competitor::Holding(..) => return,
        };
        let claim = claims::claim((COMPETITOR.0, remaining), self.ttl);
        world.competitor = match world.queue.claim(at, &claim, &mut world.counter, None) {
            Ok(State::Granted(grant)) => {
                world.record_token(grant.token);
                world.coverage.interrupted |= world.has_waiters();
                Competitor::Holding(valid_until(at.boot, grant.ttl), remaining)
            }
            Ok(State::Spent) => Competitor::Idle(remaining),
            _ => Competitor::Waiting { since, remaining },
        };
    }

    pub(super) fn competitor_release(&self, world: &mut World) {
        let Competitor::Holding(_, remaining) = world.competitor else { return };
        let now = at_millis(world.time);
        world.queue.sweep(now, |_| false);
        let holder = world.queue.members.iter().find(|member| member.held.is_some()).map(|member| member.id);
        let ours = claim_id((0, world.claim));
        if let Some(id) = holder.filter(|id| *id != ours) {
            world.queue.release(now, id, ReleaseMode::Open);
        }
        world.competitor = Competitor::Idle(remaining);
    }
}
