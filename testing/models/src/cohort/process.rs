//! The actors: a process whose tasks want one lock, and a competing process.

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, Cohort, MAX_HANDOFF_TIME, Note, ReleaseMode, Renewal, State, Tenure, Token, valid_until,
};

use super::{Mutant, Tasks, World};
use crate::clock::at_millis;
use crate::claims::{self, claim_id};

/// The claim id of the competing process.
const STRANGER: (u8, u8) = (1, 0);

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
pub enum Stranger {
    /// Idle, with this many acquisitions left.
    Idle(u8),
    /// Waiting for the lock.
    Waiting {
        /// When the wait began.
        since: u32,
        /// Remaining acquisitions.
        left: u8,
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

impl Tasks {
    pub(super) fn want(&self, world: &mut World, task: u8) {
        if let Task::Idle(left @ 1..) = world.tasks[usize::from(task)] {
            world.tasks.remove(task.into());
            // A new waiter goes to the back. The position of idle tasks does not matter.
            world.tasks.push(Task::Waiting(left - 1));
        }
    }

    /// Makes the first waiting task the holder. Returns false if there is none.
    fn serve(&self, world: &mut World, token: Token, until: BootTime) -> bool {
        let first = world.tasks.iter_mut().find_map(|task| match task {
            Task::Waiting(left) => Some((*left, task)),
            _ => None,
        });
        let Some((left, task)) = first else { return false };
        *task = Task::Holding(until, left);
        world.begin(token);
        true
    }

    pub(super) fn claim(&self, world: &mut World) {
        let at = world.now();
        world.line.sweep(at.boot, |_| false);
        let stood = world.line.members.iter().any(|member| member.id == claim_id((0, world.claim)));
        if !stood {
            world.claim += 1;
        }
        let reserved = if self.is(Mutant::ReservesOne) { 1 } else { self.run };
        let claim = Claim { tokens: reserved, ..claims::claim((0, world.claim), self.ttl) };
        let Ok(State::Granted(grant)) = world.line.claim(at, &claim, &mut world.counter, None) else {
            return;
        };
        let run = if self.is(Mutant::ReservesOne) { self.run } else { grant.tokens };
        let cohort = Cohort { first: grant.token, run, since: at.boot, tenures: 1 };
        let until = valid_until(at.boot, grant.ttl);
        world.grant = Some(Grant { cohort, until, ttl: grant.ttl });
        self.serve(world, grant.token, until);
    }

    /// Makes the holding task idle.
    fn stop(&self, world: &mut World) {
        for task in &mut world.tasks {
            if let Task::Holding(_, left) = *task {
                *task = Task::Idle(left);
            }
        }
    }

    pub(super) fn renew(&self, world: &mut World) {
        let at = world.now();
        let Some(mut grant) = world.grant else { return };
        world.line.sweep(at.boot, |_| false);
        let tenure = Tenure { count: grant.cohort.tenures, token: grant.cohort.first, note: Note::NONE };
        let answer = world.line.renew(at, claim_id((0, world.claim)), &tenure);
        match answer {
            Renewal::Kept { ttl, .. } if at.boot < grant.until => {
                (grant.until, grant.ttl) = (valid_until(at.boot, ttl), ttl);
                world.grant = Some(grant);
                for task in &mut world.tasks {
                    if let Task::Holding(until, _) = task {
                        *until = grant.until;
                    }
                }
            }
            Renewal::Kept { .. } | Renewal::Lost => {
                world.doubtful = 0;
                world.seen.lost |= world.waits();
                self.stop(world);
                if !self.is(Mutant::HandsOnWhatIsLost) || !self.hand_on(world, grant) {
                    self.end(world);
                }
            }
        }
    }

    pub(super) fn leave(&self, world: &mut World) {
        let Some(grant) = world.grant else { return };
        self.stop(world);
        if !self.hand_on(world, grant) {
            self.end(world);
        }
    }

    /// Releases the lease in the store.
    fn end(&self, world: &mut World) {
        world.grant = None;
        world.line.release(at_millis(world.time), claim_id((0, world.claim)), ReleaseMode::Open);
    }

    fn hand_on(&self, world: &mut World, mut grant: Grant) -> bool {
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
        if !self.serve(world, token, grant.until) {
            return false;
        }
        grant.cohort.tenures += 1;
        world.grant = Some(grant);
        world.seen.handed_on = true;
        let waited = match world.stranger {
            Stranger::Waiting { since: asked, .. } => now.since(grant.cohort.since.max(at_millis(asked))),
            _ => Duration::ZERO,
        };
        world.starved |= waited >= MAX_HANDOFF_TIME;
        true
    }

    pub(super) fn break_lease(&self, world: &mut World) {
        let Some(grant) = world.grant else { return };
        world.breaks -= 1;
        // The holder learns of the loss at its next renewal, or at the latest when its lease expires.
        world.doubtful = u32::try_from(grant.until.as_nanos() / 1_000_000).unwrap_or(u32::MAX) + 1;
        world.line.release(at_millis(world.time), claim_id((0, world.claim)), ReleaseMode::Open);
    }

    pub(super) fn ask(&self, world: &mut World) {
        let at = world.now();
        world.line.sweep(at.boot, |_| false);
        let (since, left) = match world.stranger {
            Stranger::Idle(left) => (world.time, left.saturating_sub(1)),
            Stranger::Waiting { since, left } => (since, left),
            Stranger::Holding(..) => return,
        };
        let claim = claims::claim((STRANGER.0, left), self.ttl);
        world.stranger = match world.line.claim(at, &claim, &mut world.counter, None) {
            Ok(State::Granted(grant)) => {
                world.begin(grant.token);
                world.seen.interrupted |= world.waits();
                Stranger::Holding(valid_until(at.boot, grant.ttl), left)
            }
            Ok(State::Spent) => Stranger::Idle(left),
            _ => Stranger::Waiting { since, left },
        };
    }

    pub(super) fn give_back(&self, world: &mut World) {
        let Stranger::Holding(_, left) = world.stranger else { return };
        let now = at_millis(world.time);
        world.line.sweep(now, |_| false);
        let holder = world.line.members.iter().find(|member| member.held.is_some()).map(|member| member.id);
        let ours = claim_id((0, world.claim));
        if let Some(id) = holder.filter(|id| *id != ours) {
            world.line.release(now, id, ReleaseMode::Open);
        }
        world.stranger = Stranger::Idle(left);
    }
}
