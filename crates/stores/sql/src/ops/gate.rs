//! Keeps waiters from crowding a lock's row, which its holders need to renew and release.
//!
//! A claim or withdrawal that may wait for the row first takes the lock's *gate*, a native lock of the server, in the same
//! round trip. A holder skips the gate, so at most one waiter is ahead of it. The gate decides no grant.
//!
//! The server turns a request away if the gate stays taken. The request is then answered without a turn at the row, or
//! skips the gate if it turns out to concern a lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, Clock, Counter, LockName, Moment, Queue, QueuePolicy, Release, State,
    StoreErrorKind, TOMBSTONE_TTL,
};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::conn::{RetryDeadline, run_commit};
use crate::error::{Failure, Recovery, Result};
use crate::ops::Context;
use crate::ops::request::{Request, Response};
use crate::ops::transaction::Role;
use crate::schema::dialect::GateSql;
use crate::schema::rows::{self, micros, number};
use crate::schema::shedlock::check_clock;
use crate::schema::statement::Statement;
use crate::state::contention::Contention;
use crate::state::read::read_queue;
use crate::state::status::TimedStatus;

/// How long a request waits at the gate. The server does not notice that its client has given up, so this also limits how
/// long an abandoned request stays there.
const WAIT: Duration = Duration::from_secs(1);
/// The same on a slow link, where a transaction may be idle for this long.
const SLOW_LINK_WAIT: Duration = Duration::from_secs(3);

/// The statements of the gate.
#[derive(Debug)]
pub(crate) struct Gate {
    enter: Arc<str>,
    leave: Option<Arc<str>>,
    /// Set if the server lacks the native lock, or this user may not take it.
    is_refused: AtomicBool,
}

impl Gate {
    /// Returns `None` if the database has no gate.
    pub(crate) fn new<D: Database>(tables: &str) -> Option<Self> {
        let GateSql { enter, leave } = D::GATE?;
        let expand = |text| D::DIALECT.expand(text, tables).into();
        Some(Self { enter: expand(enter), leave: leave.map(expand), is_refused: AtomicBool::new(false) })
    }
}

/// One transaction's way through the gate.
#[derive(Debug)]
pub(crate) struct Passage {
    enter: Statement,
    leave: Option<Statement>,
    began: BootTime,
}

impl Passage {
    /// Adds the wait to a batch that begins a transaction.
    pub(crate) fn enter(&self, batch: &mut Vec<Statement>) {
        batch.insert(1, self.enter.clone());
    }

    /// Returns what must follow the commit.
    pub(crate) fn leave(&self) -> Option<Statement> {
        self.leave.clone()
    }

    /// Returns whether the server has ended the transaction's wait, at the gate or for a row behind it.
    pub(crate) fn was_turned_away(&self, failure: &Failure) -> bool {
        failure.clone().final_if_table_lock().recovery() == Recovery::Again
            && Clock::system().now().since(self.began) >= WAIT
    }
}

/// Returns whether a failure may mean that the gate cannot be used.
fn may_be_refusal(failure: &Failure) -> bool {
    failure.kind() == StoreErrorKind::Unexpected && failure.recovery() != Recovery::Away
        || failure.kind() == StoreErrorKind::Denied && failure.message().contains("function")
}

/// What becomes of a request that was turned away.
enum Detour {
    Answered(Response),
    /// It may start or end a lease, so it goes straight to the row.
    SkipGate,
    /// Nothing is known, so it tries the gate again.
    Retry,
}

impl<D: Database> Context<D> {
    /// Starts a passage, if the request needs one.
    pub(crate) fn passage(&self, request: &Request) -> Option<Passage> {
        let gate = self.gate.as_ref().filter(|gate| !gate.is_refused.load(Ordering::Relaxed));
        let gate = gate.filter(|_| request.role() == Role::Waiter)?;
        let name = || request.name().as_str().into();
        Some(Passage {
            enter: Statement::new(&gate.enter, vec![name(), number(self.gate_wait().as_secs())]),
            leave: gate.leave.as_ref().map(|leave| Statement::new(leave, vec![name()])),
            began: Clock::system().now(),
        })
    }

    fn gate_wait(&self) -> Duration {
        if self.client.pool.pace.is_slow() { SLOW_LINK_WAIT } else { WAIT }
    }

    /// Runs a request in a transaction of its own, with retries. `was_turned_away` says what happened to its shortcut.
    pub(super) async fn run_transaction(
        &self,
        request: &Request,
        deadline: RetryDeadline,
        was_turned_away: bool,
        is_abandoned: impl Fn() -> bool + Send + Sync,
    ) -> Result<Response> {
        if !was_turned_away && let Some(refusal) = self.refuse_try(request).await {
            return Ok(refusal);
        }
        let cancelled = || Failure::disconnected("the caller cancelled the request");
        let targets = [request.target()];
        let apply = |queues: &mut [Queue], at: Moment, counter: &mut Counter| {
            let [queue] = queues else { return Err(Failure::invalid_data("the queue is missing")) };
            if request.as_claim().is_some() {
                if is_abandoned() {
                    return Err(cancelled());
                }
                check_clock(queue, at.boot)?;
            }
            Ok(self.apply(request, queue, at, counter))
        };
        let mut needs_detour = was_turned_away;
        let mut skips_gate = false;
        let mut suspects_refusal = false;
        let mut last_failure = None;
        loop {
            if is_abandoned() {
                return Err(cancelled());
            }
            if needs_detour {
                match Box::pin(self.detour(request)).await {
                    Detour::Answered(response) => return Ok(response),
                    Detour::SkipGate => skips_gate = true,
                    Detour::Retry => {}
                }
            }
            if let Some(failure) = last_failure.take() {
                deadline.sleep_or_fail(failure).await?;
            }
            let passage = self.passage(request).filter(|_| !skips_gate);
            let attempt =
                self.try_transact(request.priority(), request.role(), passage.as_ref(), &targets, &apply);
            let failure = match attempt.await {
                Ok(response) => {
                    if suspects_refusal && let Some(gate) = &self.gate {
                        gate.is_refused.store(true, Ordering::Relaxed);
                    }
                    return response;
                }
                Err(failure) => failure,
            };
            needs_detour = passage.as_ref().is_some_and(|passage| passage.was_turned_away(&failure));
            if passage.is_some() && may_be_refusal(&failure) {
                suspects_refusal = true;
                skips_gate = true;
            } else {
                last_failure = Some(failure);
            }
        }
    }

    /// Refuses the try of a job by a read, which needs neither the row nor a commit. Its shortcut has not granted it, most
    /// likely because another host has fired at the same moment.
    async fn refuse_try(&self, request: &Request) -> Option<Response> {
        self.usable_shortcuts()?;
        let claim =
            request.as_claim().filter(|claim| claim.anchored && claim.queue_policy == QueuePolicy::Now)?;
        if request.role() != Role::Waiter {
            return None;
        }
        self.client
            .pool
            .pace
            .within(self.gate_wait(), Box::pin(self.refuse_by_reading(claim)))
            .await
            .ok()?
            .ok()?
    }

    /// Its failures are not reported, because those of the request itself say more.
    async fn detour(&self, request: &Request) -> Detour {
        let detour = async {
            match request.as_claim() {
                Some(claim) => self.refuse_by_reading(claim).await,
                None => self.withdraw_aside(request.name(), request.id()).await,
            }
        };
        match self.client.pool.pace.within(self.gate_wait(), detour).await {
            Ok(Ok(Some(response))) => Detour::Answered(response),
            Ok(Ok(None)) => Detour::SkipGate,
            Ok(Err(_)) | Err(_) => Detour::Retry,
        }
    }

    /// Answers a claim that must wait, without queueing it. It joins when it is repeated, as if its entry had expired.
    async fn refuse_by_reading(&self, claim: &Claim) -> Result<Option<Response>> {
        let (loaded, _) = read_queue(&self.client, &claim.name).await?;
        let at = loaded.at;
        // Only a write makes leases expire after the server's clock was set back, and a try is not repeated.
        if claim.queue_policy == QueuePolicy::Now && loaded.written.is_some_and(|written| written > at.boot) {
            return Ok(None);
        }
        let mut queue = loaded.queue;
        queue.sweep(at.boot, |_| false);
        if let Some(shortcuts) = &self.shortcuts {
            shortcuts.contended.set(&claim.name, Contention::of(&queue, claim.id, Some(claim.lock_mode)));
        }
        let state = queue.claim(at, claim, &mut Counter { last: loaded.last }, None).ok();
        let state = state.filter(|state| matches!(state, State::Waiting { .. } | State::Closed(_)));
        Ok(state.map(|state| Response::Claimed(Box::new(Ok(TimedStatus::new(&queue, claim.id, state, at))))))
    }

    /// Withdraws a waiter without a commit under the lock's row, so that many withdrawals share one sync.
    ///
    /// The first transaction writes the tombstone and lets the entry expire. The second passes through the row and only
    /// reads. A copy of the claim that missed the tombstone has ended by then, and shows in the queue. The exception is the
    /// `grant` shortcut, which reads before it locks, but it declines unless the queue has stayed empty.
    async fn withdraw_aside(&self, name: &LockName, id: ClaimId) -> Result<Option<Response>> {
        let client = &self.client;
        let queries = &client.queries;
        let begin = || client.begin().into_iter().chain(D::RELAXED_COMMIT.map(Statement::from));
        let entry = || vec![name.as_str().into(), id.to_bytes().into()];
        let writes = [
            Statement::new(&queries.expire_waiter, entry()),
            Statement::new(&queries.put_tombstone, [entry(), vec![micros(TOMBSTONE_TTL)]].concat()),
        ];
        let mut batch = client.with_commit(begin().chain(writes).collect());
        batch.extend(begin().chain(queries.lock_rows.of_each([name.as_str().into()])));
        let read_index = batch.len();
        batch.push(rows::read_statement(queries, name));
        let batch = client.with_commit(batch);
        let mut conn = client.pool.checkout(Priority::Urgent).await?;
        let mut results = run_commit(&mut conn, &batch).await?;
        conn.recycle();
        let loaded = rows::load(results.swap_remove(read_index))?;
        let had_entry = loaded.queue.members.iter().any(|entry| entry.id == id && entry.held.is_none());
        let queue = loaded.swept();
        let is_gone = queue.members.iter().all(|entry| entry.id != id);
        let is_in_use = !queue.members.is_empty() || queue.cooldown.is_some();
        let release = if had_entry { Release::Withdrawn } else { Release::NotHeld };
        Ok((is_gone && is_in_use).then_some(Response::Released(release)))
    }
}
