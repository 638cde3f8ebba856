//! The SQL server: rows that one request locks at a time, a clock that jumps, and a lagging standby.
//!
//! Requests run the production state machine: [`Queue`] and [`Counter`].

use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimKind, Counter, Moment, Note, Queue, Rejection, ReleaseMode, Renewal,
    ServerTime, State, Tenure, Token,
};

use super::truth::{Truth, holder, is_queued};
use super::{Mutant, Table, World};
use crate::claims::{self, Id, claim_id};

/// The server's initial time, in milliseconds since 1970.
const START: u64 = 1_000_000_000;
/// Idle transaction timeout, in milliseconds.
const IDLE_TIMEOUT: u32 = 1000;
/// Idle time after which a lock's row may be deleted, in milliseconds. Stands for one day.
const IDLE_ROW_TTL: u64 = 3000;

/// The stored state of the lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Rows {
    /// Whether the lock's own row exists.
    pub exists: bool,
    /// The wait queue.
    pub queue: Queue,
    /// The token counter.
    pub counter: Counter,
    /// When the lock's own row was written.
    pub written: BootTime,
    /// The ground truth, for the checker only.
    pub truth: Truth,
}

/// A request's operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Acquires the lock.
    Claim {
        /// The execution deadline.
        not_after: Option<ServerTime>,
        /// The clock's step count in the reading that the deadline is based on.
        steps: u8,
        /// The highest token that the client has seen.
        seen: Option<Token>,
        /// Whether it follows a wake-up, and so gets the full TTL.
        is_woken: bool,
    },
    /// Renews a lease.
    Renew {
        /// The lease's token.
        token: Token,
    },
    /// Releases a claim.
    Release {
        /// Whether to start a cooldown.
        with_cooldown: bool,
        /// Whether to leave no tombstone.
        is_settled: bool,
    },
}

/// The server's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Response {
    /// The claim is granted.
    Granted {
        /// The fencing token.
        token: Token,
        /// The TTL, counted from the send time.
        ttl: Duration,
        /// Whether the claim was already granted.
        already_held: bool,
    },
    /// The claim is waiting.
    Waiting,
    /// The id is spent.
    Spent,
    /// The claim arrived after its execution deadline.
    Late,
    /// The lease was renewed for this duration, counted from the send time.
    Renewed(Duration),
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
    pub backward_steps: u8,
}

/// A request's progress.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Stage {
    /// A first attempt in flight, which one statement may grant.
    Fresh,
    /// That statement has read its snapshot.
    Running {
        /// The clock reading.
        read: Reading,
        /// Whether the snapshot had no claims, and no tombstone of this one.
        is_free: bool,
        /// Whether it had the lock's row.
        had_row: bool,
        /// Whether the lock's version has changed since.
        is_outdated: bool,
    },
    /// In flight, or waiting for the row lock.
    Sent,
    /// A withdrawal that has written its tombstone without the row lock, and has yet to read the queue.
    Aside,
    /// Waiting for the row lock, having read the clock and rows too early.
    ReadEarly(Reading, Box<Rows>),
    /// Holding the row lock. Contains the clock reading, and the rows if they were read earlier.
    Locked(Reading, Option<Box<Rows>>),
    /// Committed, with the response in flight.
    Answered(Reading, Response),
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Request {
    /// The claim id.
    pub id: Id,
    /// When the request was sent.
    pub sent: u32,
    /// The operation.
    pub operation: Operation,
    /// The request's progress.
    pub stage: Stage,
}

impl Request {
    fn holds_row_lock(&self) -> bool {
        matches!(self.stage, Stage::Locked(..))
    }

    /// Returns whether it is in a transaction or statement, which is far shorter than the life of an unused row.
    fn has_started(&self) -> bool {
        matches!(self.stage, Stage::Locked(..) | Stage::Running { .. })
    }

    fn is_answered(&self) -> bool {
        matches!(self.stage, Stage::Answered(..))
    }
}

pub(super) fn moment(millis: u64) -> Moment {
    Moment { boot: BootTime::from_nanos(millis * 1_000_000), wall: ServerTime::from_micros(millis * 1000) }
}

impl World {
    /// Reads the server's clock.
    pub(super) fn read(&self) -> Reading {
        let Self { time, clock_offset, steps, backward_steps, .. } = *self;
        let now = START.saturating_add_signed(clock_offset.into()) + u64::from(time);
        Reading { now, time, steps, backward_steps }
    }

    /// Aborts transactions that have been idle for too long.
    pub(super) fn abort_idle_transactions(&mut self) {
        let time = self.time;
        let is_idle = |stage: &Stage| matches!(stage, Stage::Locked(read, _) | Stage::Running { read, .. } if time > read.time + IDLE_TIMEOUT);
        self.requests.retain(|request| !is_idle(&request.stage));
    }

    /// Crashes the server, which rolls back uncommitted requests.
    pub(super) fn crash(&mut self) {
        self.requests.retain(Request::is_answered);
    }

    /// Records that a claim has entered the queue, which it must not do after its release.
    pub(super) fn record_join(&mut self, id: Id, operation: Operation, read: Reading) {
        if self.rows.truth.released.contains(&id) {
            let bound = matches!(operation, Operation::Claim { steps, .. } if steps == read.steps);
            // Only a clock step may let a claim outlive its tombstone. Such a claim is never released.
            if bound { self.revived = true } else { self.has_stray_claim = true }
        }
    }

    /// Promotes the standby with its possibly stale rows.
    pub(super) fn fail_over(&mut self) {
        self.crash();
        self.rows = (*self.standby).clone();
        self.failed_over = true;
        self.counter_lost |= self.lacks_counter();
    }

    /// Returns whether the stored counter is below the highest granted token.
    fn lacks_counter(&self) -> bool {
        self.granted.iter().any(|token| token.get() > self.rows.counter.last)
    }

    /// Steps the server's clock.
    pub(super) fn step(&mut self, by: i32) {
        self.clock_offset += by;
        self.steps += 1;
        if by < 0 {
            self.backward_steps += 1;
            // A row is deleted only once the clock has passed its counter, which may no longer be true.
            self.counter_lost |= self.lacks_counter();
        }
    }
}

impl Table {
    /// Returns whether the mutant reads before taking the row lock.
    pub(super) fn reads_before_locking(&self) -> bool {
        self.is(Mutant::ClockBeforeWait) || self.is(Mutant::RowsBeforeWait)
    }

    /// Returns whether a request can take the row lock now.
    pub(super) fn may_lock_row(&self, world: &World) -> bool {
        let free = self.is(Mutant::NoRowNoWait) && !world.rows.exists;
        free || !world.requests.iter().any(Request::holds_row_lock)
    }

    /// Returns whether the lock's row may be deleted.
    pub(super) fn may_delete_idle_row(&self, world: &World) -> bool {
        let Rows { exists, queue, counter, written, .. } = &world.rows;
        let idle = |since: u64| since + IDLE_ROW_TTL <= world.read().now;
        let beyond = idle(counter.last / 1000) || self.is(Mutant::CounterForgotten);
        let empty = *exists && queue.members.is_empty() && queue.cooldown.is_none();
        empty
            && idle(written.as_nanos() / 1_000_000)
            && beyond
            && !world.requests.iter().any(Request::has_started)
    }

    /// Takes the row lock for a request, and reads the clock and the rows.
    pub(super) fn lock_row(&self, world: &mut World, index: usize) {
        let mut read = world.read();
        let absent =
            (self.is(Mutant::NoRowNoWait) && !world.rows.exists).then(|| Box::new(world.rows.clone()));
        let Some(Request { id, stage, .. }) = world.requests.get_mut(index) else { return };
        let mut rows = absent;
        if let Stage::ReadEarly(then, old) = std::mem::replace(stage, Stage::Sent) {
            if self.is(Mutant::ClockBeforeWait) {
                read.now = then.now;
            } else {
                rows = Some(old);
            }
        }
        if self.is(Mutant::ClientsClock) {
            read.now += u64::from(id.0) * 2000;
        }
        *stage = Stage::Locked(read, rows);
    }

    /// Applies the state machine to the rows and commits the result.
    pub(super) fn commit(&self, world: &mut World, index: usize) {
        let Some(Request { id, operation, stage: Stage::Locked(read, rows), .. }) = world.requests.get(index)
        else {
            return;
        };
        let id = *id;
        let operation = *operation;
        let read = *read;
        let mut rows = rows.as_deref().unwrap_or(&world.rows).clone();
        let at = moment(read.now);
        let before = rows.clone();
        let steps_back = self.rewind(&mut rows, at.boot);
        world.coverage.rewound |= before.queue.members != rows.queue.members;
        rows.queue.sweep(at.boot, |_| false);
        world.outlasted |= rows.truth.is_outlasted(&rows.queue, read);
        let held = holder(&rows.queue);
        let was_queued = is_queued(&rows.queue, id);
        let response = match operation {
            Operation::Claim { not_after, steps: _, seen, is_woken } => {
                let kind = if is_woken { ClaimKind::Woken } else { ClaimKind::Ordinary };
                let claim = Claim { seen, not_after, ..claims::claim(id, self.ttl) };
                let response = self.claim(&mut rows, at, claim, kind);
                if let Response::Granted { token, already_held: false, .. } = response {
                    world.grant(token, read.now);
                }
                response
            }
            Operation::Renew { token } => self.renew(&mut rows, at, id, token),
            Operation::Release { with_cooldown, is_settled } => {
                let tombstones = rows.queue.tombstones.clone();
                self.release(&mut rows, at, id, with_cooldown);
                if is_settled && held == Some(claim_id(id)) {
                    rows.queue.tombstones = tombstones;
                }
                // Only a client with shortcuts can have a statement that is about to miss this tombstone.
                let raises = self.uses_shortcuts(id.0) && !self.is(Mutant::TombstoneKeepsVersion);
                rows.queue.version += u64::from(raises);
                rows.truth.released.insert(id);
                Response::Released
            }
        };
        world.revived |= matches!(operation, Operation::Renew { .. })
            && holder(&rows.queue).is_some_and(|id| held != Some(id));
        if !was_queued && is_queued(&rows.queue, id) {
            world.record_join(id, operation, read);
        }
        if rows.queue.version != 0 || steps_back {
            world.raise_version();
        }
        // A renewal changes only its claim's row, which has its own timestamp.
        let writes_name = steps_back
            || (rows.queue.version, &rows.queue.cooldown, rows.counter)
                != (0, &before.queue.cooldown, before.counter);
        if writes_name {
            rows.written = at.boot;
        }
        if writes_name || rows.queue.members != before.queue.members {
            rows.truth.record_write(&rows.queue, read, at.boot);
        }
        rows.exists = true;
        // Reset counters that the model does not use, since they would multiply the states.
        rows.queue.version = 0;
        for held in rows.queue.members.iter_mut().filter_map(|member| member.held.as_mut()) {
            held.renewals = 0;
        }
        world.rows = rows;
        world.requests[index].stage = Stage::Answered(read, response);
    }

    /// Rewinds stored times after a backward clock step. Returns whether the lock's row must be rewritten.
    fn rewind(&self, rows: &mut Rows, now: BootTime) -> bool {
        if self.is(Mutant::NotRewound) {
            return false;
        }
        let dated = !self.is(Mutant::ClaimsOnlyRewound);
        rows.queue.rewind(&mut if dated { rows.written } else { BootTime::default() }, now);
        rows.written > now && !self.is(Mutant::RewoundAgain)
    }

    fn claim(&self, rows: &mut Rows, at: Moment, mut claim: Claim, kind: ClaimKind) -> Response {
        let Rows { queue, counter, .. } = rows;
        let already_held = holder(queue) == Some(claim.id);
        let mut at = at;
        if self.is(Mutant::NoTombstones) {
            queue.tombstones = leasehold_core::Tombstones::default();
        }
        if self.is(Mutant::TokenCounts) {
            at.wall = ServerTime::from_micros(0);
        }
        if self.is(Mutant::TokenIsTime) {
            *counter = Counter::default();
            claim.seen = None;
        }
        match kind.submit(queue, at, &claim, counter, None) {
            Ok(State::Granted(grant)) => {
                Response::Granted { token: grant.token, ttl: grant.ttl, already_held }
            }
            Ok(State::Spent) => Response::Spent,
            Err(Rejection::Late) => Response::Late,
            _ => Response::Waiting,
        }
    }

    fn renew(&self, rows: &mut Rows, at: Moment, id: Id, token: Token) -> Response {
        let tenure = Tenure { count: 1, token, note: Note::NONE };
        match rows.queue.renew(at, claim_id(id), &tenure) {
            Renewal::Kept { ttl, .. } => Response::Renewed(ttl),
            Renewal::Lost if self.is(Mutant::RenewalCreates) => {
                rows.queue.tombstones = leasehold_core::Tombstones::default();
                self.claim(rows, at, claims::claim(id, self.ttl), ClaimKind::Ordinary);
                Response::Renewed(self.ttl)
            }
            Renewal::Lost => Response::Lost,
        }
    }

    fn release(&self, rows: &mut Rows, at: Moment, id: Id, with_cooldown: bool) {
        let mut id: ClaimId = claim_id(id);
        if self.is(Mutant::ReleasesAny) {
            id = holder(&rows.queue).unwrap_or(id);
        }
        let mode = if with_cooldown {
            ReleaseMode::Closed { lasting: self.cooldown, note: Note::NONE }
        } else {
            ReleaseMode::Open
        };
        rows.queue.release(at.boot, id, mode);
    }
}
