//! The SQL server: rows that one request locks at a time, a clock that jumps, and a lagging standby.
//!
//! Requests run the production state machine: [`Queue`] and [`Counter`].

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, Counter, Moment, Note, Queue, Rejection, ReleaseMode, Renewal, ServerTime,
    State, Tenure, Token,
};

use super::truth::{Truth, holder, stands};
use super::{Mutant, Table, World};
use crate::claims::{self, Id, claim_id};

/// The server's initial time, in milliseconds since 1970.
const START: u64 = 1_000_000_000;
/// Idle transaction timeout, in milliseconds.
const SILENT: u32 = 1000;
/// Idle time after which a lock's row may be deleted, in milliseconds. Stands for one day.
const IDLE: u64 = 3000;

/// The stored state of the lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Rows {
    /// Whether the lock's own row exists.
    pub stands: bool,
    /// The wait queue.
    pub line: Queue,
    /// The token counter.
    pub counter: Counter,
    /// When the lock's own row was written.
    pub written: BootTime,
    /// The ground truth, for the checker only.
    pub truth: Truth,
}

/// A request's operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verb {
    /// Acquires the lock.
    Claim {
        /// The execution deadline.
        not_after: Option<ServerTime>,
        /// The clock's step count in the reading that the deadline is based on.
        steps: u8,
        /// The highest token that the client has seen.
        seen: Option<Token>,
    },
    /// Renews a lease.
    Renew {
        /// The lease's token.
        token: Token,
    },
    /// Releases a claim.
    Release {
        /// Whether to start a cooldown.
        shuts: bool,
    },
}

/// The server's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Said {
    /// The claim is granted.
    Granted {
        /// The fencing token.
        token: Token,
        /// The TTL, counted from the send time.
        ttl: Duration,
        /// Whether the claim was already granted.
        again: bool,
    },
    /// The claim is waiting.
    Waits,
    /// The id is spent.
    Spent,
    /// The claim arrived after its execution deadline.
    Late,
    /// The lease was renewed for this duration, counted from the send time.
    Kept(Duration),
    /// The lease is gone.
    Lost,
    /// The claim was released.
    Released,
}

/// A reading of the server's clock, with the true time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Reading {
    /// The clock's value, in milliseconds since 1970.
    pub now: u64,
    /// The true time of the reading.
    pub time: u32,
    /// How often the clock had stepped.
    pub steps: u8,
    /// How often the clock had stepped back.
    pub backs: u8,
}

/// A request's progress.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Stage {
    /// In flight, or waiting for the row lock.
    Sent,
    /// Waiting for the row lock, having read the clock and rows too early.
    Hasty(Reading, Box<Rows>),
    /// Holding the row lock. Contains the clock reading, and the rows if they were read earlier.
    Rules(Reading, Option<Box<Rows>>),
    /// Committed, with the response in flight.
    Answered(Reading, Said),
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Request {
    /// The claim id.
    pub id: Id,
    /// When the request was sent.
    pub sent: u32,
    /// The operation.
    pub verb: Verb,
    /// The request's progress.
    pub stage: Stage,
}

impl Request {
    fn rules(&self) -> bool {
        matches!(self.stage, Stage::Rules(..))
    }

    fn is_answered(&self) -> bool {
        matches!(self.stage, Stage::Answered(..))
    }
}

fn moment(millis: u64) -> Moment {
    Moment { boot: BootTime::from_nanos(millis * 1_000_000), wall: ServerTime::from_micros(millis * 1000) }
}

impl World {
    /// Reads the server's clock.
    pub(super) fn read(&self) -> Reading {
        let Self { time, ahead, steps, backs, .. } = *self;
        let now = START.saturating_add_signed(ahead.into()) + u64::from(time);
        Reading { now, time, steps, backs }
    }

    /// Aborts transactions that have been idle for too long.
    pub(super) fn throw_out(&mut self) {
        let time = self.time;
        let silent = |stage: &Stage| matches!(stage, Stage::Rules(read, _) if time > read.time + SILENT);
        self.requests.retain(|request| !silent(&request.stage));
    }

    /// Crashes the server, which rolls back uncommitted requests.
    pub(super) fn crash(&mut self) {
        self.requests.retain(Request::is_answered);
    }

    /// Promotes the standby with its possibly stale rows.
    pub(super) fn fail_over(&mut self) {
        self.crash();
        self.rows = (*self.standby).clone();
        self.failed_over = true;
        self.forgot |= self.lacks_counter();
    }

    /// Returns whether the stored counter is below the highest granted token.
    fn lacks_counter(&self) -> bool {
        self.granted.iter().any(|token| token.get() > self.rows.counter.last)
    }

    /// Steps the server's clock.
    pub(super) fn step(&mut self, by: i32) {
        self.ahead += by;
        self.steps += 1;
        if by < 0 {
            self.backs += 1;
            // A row is deleted only once the clock has passed its counter, which may no longer be true.
            self.forgot |= self.lacks_counter();
        }
    }
}

impl Table {
    /// Returns whether the mutant reads before taking the row lock.
    pub(super) fn is_hasty(&self) -> bool {
        self.is(Mutant::ClockBeforeWait) || self.is(Mutant::RowsBeforeWait)
    }

    /// Returns whether a request can take the row lock now.
    pub(super) fn may_take(&self, world: &World) -> bool {
        let free = self.is(Mutant::NoRowNoWait) && !world.rows.stands;
        free || !world.requests.iter().any(Request::rules)
    }

    /// Returns whether the lock's row may be deleted.
    pub(super) fn may_tidy(&self, world: &World) -> bool {
        let Rows { stands, line, counter, written, truth: _ } = &world.rows;
        let idle = |since: u64| since + IDLE <= world.read().now;
        let beyond = idle(counter.last / 1000) || self.is(Mutant::CounterForgotten);
        let empty = *stands && line.members.is_empty() && line.shut.is_none();
        empty && idle(written.as_nanos() / 1_000_000) && beyond && !world.requests.iter().any(Request::rules)
    }

    /// Takes the row lock for a request, and reads the clock and the rows.
    pub(super) fn take(&self, world: &mut World, index: usize) {
        let mut read = world.read();
        let absent =
            (self.is(Mutant::NoRowNoWait) && !world.rows.stands).then(|| Box::new(world.rows.clone()));
        let Some(Request { id, stage, .. }) = world.requests.get_mut(index) else { return };
        let mut rows = absent;
        if let Stage::Hasty(then, old) = std::mem::replace(stage, Stage::Sent) {
            if self.is(Mutant::ClockBeforeWait) {
                read.now = then.now;
            } else {
                rows = Some(old);
            }
        }
        if self.is(Mutant::ClientsClock) {
            read.now += u64::from(id.0) * 2000;
        }
        *stage = Stage::Rules(read, rows);
    }

    /// Applies the state machine to the rows and commits the result.
    pub(super) fn commit(&self, world: &mut World, index: usize) {
        let Some(Request { id, verb, stage: Stage::Rules(read, rows), .. }) = world.requests.get(index)
        else {
            return;
        };
        let (id, verb, read) = (*id, *verb, *read);
        let mut rows = rows.as_deref().unwrap_or(&world.rows).clone();
        let at = moment(read.now);
        let before = rows.clone();
        let steps_back = self.rewind(&mut rows, at.boot);
        world.seen.rewound |= before.line.members != rows.line.members;
        rows.line.sweep(at.boot, |_| false);
        world.outlasted |= rows.truth.is_outlasted(&rows.line, read);
        let (held, stood) = (holder(&rows.line), stands(&rows.line, id));
        let said = match verb {
            Verb::Claim { not_after, steps: _, seen } => {
                let said = self.claim(&mut rows, at, id, not_after, seen);
                if let Said::Granted { token, again: false, .. } = said {
                    world.grant(token, read.now);
                }
                said
            }
            Verb::Renew { token } => self.renew(&mut rows, at, id, token),
            Verb::Release { shuts } => {
                self.release(&mut rows, at, id, shuts);
                rows.truth.released.insert(id);
                Said::Released
            }
        };
        world.came_back |=
            matches!(verb, Verb::Renew { .. }) && holder(&rows.line).is_some_and(|id| held != Some(id));
        if !stood && stands(&rows.line, id) && rows.truth.released.contains(&id) {
            let bound = matches!(verb, Verb::Claim { steps, .. } if steps == read.steps);
            // Only a clock step may let a claim outlive its tombstone. Such a claim is never released.
            if bound { world.came_back = true } else { world.strays = true }
        }
        // A renewal changes only its claim's row, which has its own timestamp.
        let writes_name = steps_back
            || (rows.line.version, &rows.line.shut, rows.counter) != (0, &before.line.shut, before.counter);
        if writes_name {
            rows.written = at.boot;
        }
        if writes_name || rows.line.members != before.line.members {
            rows.truth.note(&rows.line, read, at.boot);
        }
        rows.stands = true;
        // Reset counters that the model does not use, since they would multiply the states.
        rows.line.version = 0;
        for held in rows.line.members.iter_mut().filter_map(|member| member.held.as_mut()) {
            held.renewals = 0;
        }
        world.rows = rows;
        world.requests[index].stage = Stage::Answered(read, said);
    }

    /// Rewinds stored times after a backward clock step. Returns whether the lock's row must be rewritten.
    fn rewind(&self, rows: &mut Rows, now: BootTime) -> bool {
        if self.is(Mutant::NotRewound) {
            return false;
        }
        let dated = !self.is(Mutant::ClaimsOnlyRewound);
        rows.line.rewind(&mut if dated { rows.written } else { BootTime::default() }, now);
        rows.written > now && !self.is(Mutant::RewoundAgain)
    }

    fn claim(
        &self,
        rows: &mut Rows,
        at: Moment,
        id: Id,
        not_after: Option<ServerTime>,
        seen: Option<Token>,
    ) -> Said {
        let Rows { line, counter, .. } = rows;
        let again = holder(line) == Some(claim_id(id));
        let mut claim = Claim { seen, not_after, ..claims::claim(id, self.ttl) };
        let mut at = at;
        if self.is(Mutant::NoTombstones) {
            line.tombstones = leasehold_core::Tombstones::default();
        }
        if self.is(Mutant::TokenCounts) {
            at.wall = ServerTime::from_micros(0);
        }
        if self.is(Mutant::TokenIsTime) {
            (*counter, claim.seen) = (Counter::default(), None);
        }
        match line.claim(at, &claim, counter, None) {
            Ok(State::Granted(grant)) => Said::Granted { token: grant.token, ttl: grant.ttl, again },
            Ok(State::Spent) => Said::Spent,
            Err(Rejection::Late) => Said::Late,
            _ => Said::Waits,
        }
    }

    fn renew(&self, rows: &mut Rows, at: Moment, id: Id, token: Token) -> Said {
        let tenure = Tenure { count: 1, token, note: Note::NONE };
        match rows.line.renew(at, claim_id(id), &tenure) {
            Renewal::Kept { ttl, .. } => Said::Kept(ttl),
            Renewal::Lost if self.is(Mutant::RenewalCreates) => {
                rows.line.tombstones = leasehold_core::Tombstones::default();
                self.claim(rows, at, id, None, None);
                Said::Kept(self.ttl)
            }
            Renewal::Lost => Said::Lost,
        }
    }

    fn release(&self, rows: &mut Rows, at: Moment, id: Id, shuts: bool) {
        let mut id: ClaimId = claim_id(id);
        if self.is(Mutant::ReleasesAny) {
            id = holder(&rows.line).unwrap_or(id);
        }
        let leave = if shuts {
            ReleaseMode::Closed { lasting: self.lasting, note: Note::NONE }
        } else {
            ReleaseMode::Open
        };
        rows.line.release(at.boot, id, leave);
    }
}
