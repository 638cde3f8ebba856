//! Group commit: a client's concurrent claims and releases share a transaction, with its round trips and its
//! disk sync.
//!
//! There are three [lanes](Lane), so a release never waits behind a claim or a withdrawal.
//!
//! A request in a batch never waits for another request's row lock. Rows that are locked are skipped, and
//! their requests are retried individually.

use std::collections::HashSet;
use std::sync::Arc;

use leasehold_core::{Counter, Moment, Queue};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::conn::RetryDeadline;
use crate::conn::database::Database;
use crate::conn::lane::{Lane, MAX_BATCH};
use crate::conn::pool::Priority;
use crate::error::{Failure, Recovery, Result};
use crate::ops::Context;
use crate::ops::request::{Request, Response};
use crate::ops::shortcuts::ShortcutState;
use crate::ops::transaction::{Commit, OnLocked, QueueUpdate, Role, Target};
use crate::state::contention::Contention;

/// An operation and the channel for its result.
#[derive(Debug)]
struct Job {
    request: Request,
    reply: oneshot::Sender<Result<Response>>,
    /// Whether its shortcut has waited at the [gate](super::gate) in vain.
    was_turned_away: bool,
}

impl Job {
    /// Whether this is a claim whose caller has given up. Granting it would block the lock for nothing.
    fn is_abandoned_claim(&self) -> bool {
        self.request.as_claim().is_some() && self.reply.is_closed()
    }

    fn respond(self, done: Result<Response>) {
        // A caller that went away either retries or releases by id.
        let _ = self.reply.send(done);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LaneKind {
    Claims,
    Releases,
    Withdrawals,
}

impl LaneKind {
    fn of(request: &Request) -> Self {
        match (request.as_claim(), request.role()) {
            (Some(_), Role::Holder | Role::Waiter) => Self::Claims,
            (None, Role::Holder) => Self::Releases,
            (None, Role::Waiter) => Self::Withdrawals,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lanes {
    claims: Lane<Job>,
    releases: Lane<Job>,
    withdrawals: Lane<Job>,
}

impl Lanes {
    fn get(&self, kind: LaneKind) -> &Lane<Job> {
        match kind {
            LaneKind::Claims => &self.claims,
            LaneKind::Releases => &self.releases,
            LaneKind::Withdrawals => &self.withdrawals,
        }
    }
}

/// Takes the next batch, with at most one request per lock.
fn take_batch(backlog: &mut Vec<Job>) -> Vec<Job> {
    // Drop requests whose caller has given up. Anything that it left behind is released by id.
    backlog.retain(|job| !job.reply.is_closed());
    let mut names = HashSet::new();
    backlog.extract_if(.., |job| names.insert(job.request.name().clone())).take(MAX_BATCH).collect()
}

fn requests(batch: &[Job]) -> Vec<&Request> {
    batch.iter().map(|job| &job.request).collect()
}

/// Hands out the responses of a shortcut. Returns the jobs that it declined.
fn respond_all(batch: Vec<Job>, responses: Result<Vec<Option<Response>>>) -> Vec<Job> {
    let mut declined = Vec::new();
    match responses {
        Ok(responses) => {
            for (job, response) in batch.into_iter().zip(responses) {
                match response {
                    Some(response) => job.respond(Ok(response)),
                    None => declined.push(job),
                }
            }
        }
        Err(failure) if failure.recovery() == Recovery::Again => {
            declined.extend(batch.into_iter().map(|job| Job { was_turned_away: true, ..job }));
        }
        Err(failure) => batch.into_iter().for_each(|job| job.respond(Err(failure.clone()))),
    }
    declined
}

impl<D: Database> Context<D> {
    /// Submits an operation and waits for its result. It may still run if the caller goes away.
    pub(crate) async fn submit(self: Arc<Self>, request: Request) -> Result<Response> {
        let (reply, response) = oneshot::channel();
        let priority = request.priority();
        let kind = LaneKind::of(&request);
        if self.lanes.get(kind).push(Job { request, reply, was_turned_away: false }) {
            tokio::spawn(async move {
                self.lanes.get(kind).serve(take_batch, |batch| self.clone().run_batch(priority, batch)).await;
            });
        }
        response.await.unwrap_or_else(|_| Err(Failure::shut_down()))
    }

    async fn run_batch(self: Arc<Self>, priority: Priority, mut batch: Vec<Job>) {
        let prepared = async {
            if let Some(shortcuts) = &self.shortcuts {
                self.prepare_shortcuts(shortcuts, priority).await?;
            }
            self.client.retry_deadline().await
        };
        // A shortcut that waits in vain counts toward the deadline.
        let deadline = match prepared.await {
            Ok(deadline) => deadline,
            Err(failure) => {
                for job in batch {
                    job.respond(Err(failure.clone()));
                }
                return;
            }
        };
        // A caller that gave up during the first connection was told that nothing had been sent.
        batch.retain(|job| !job.reply.is_closed());
        let Some(shortcuts) = self.usable_shortcuts() else {
            self.run_transactions(priority, deadline, batch).await;
            return;
        };
        batch.sort_unstable_by(|one, other| one.request.name().cmp(other.request.name()));
        let shared = batch.extract_if(.., |job| shortcuts.suits_shared(&job.request)).collect();
        let (simple, others): (Vec<_>, Vec<_>) =
            batch.into_iter().partition(|job| shortcuts.suits_batch(&job.request));
        let simple = async {
            let responses = self.run_batched(shortcuts, &requests(&simple)).await;
            self.run_transactions(priority, deadline, respond_all(simple, responses)).await;
        };
        tokio::join!(
            simple,
            self.run_shared_jobs(shortcuts, priority, deadline, shared),
            self.run_transactions(priority, deadline, others)
        );
    }

    /// Runs the jobs that suit the [statements for shared locks](super::shared), first together and then alone.
    async fn run_shared_jobs(
        self: &Arc<Self>,
        shortcuts: &ShortcutState,
        priority: Priority,
        deadline: RetryDeadline,
        mut batch: Vec<Job>,
    ) {
        if batch.len() > 1 {
            let responses = self.run_shared(shortcuts, &requests(&batch)).await;
            batch = respond_all(batch, responses);
        }
        let (alone, declined) = batch.into_iter().partition(|job| shortcuts.suits_shared(&job.request));
        tokio::join!(self.run_each(deadline, alone), self.run_transactions(priority, deadline, declined));
    }

    async fn run_transactions(
        self: &Arc<Self>,
        priority: Priority,
        deadline: RetryDeadline,
        batch: Vec<Job>,
    ) {
        let alone = if batch.len() <= 1 || self.client.shedlock.is_some() {
            batch
        } else {
            Box::pin(self.run_together(priority, batch)).await
        };
        self.run_each(deadline, alone).await;
    }

    async fn run_each(self: &Arc<Self>, deadline: RetryDeadline, jobs: Vec<Job>) {
        let mut tasks: JoinSet<()> = JoinSet::new();
        for job in jobs {
            tasks.spawn(self.clone().run_alone(deadline, job));
        }
        tasks.join_all().await;
    }

    async fn run_alone(self: Arc<Self>, deadline: RetryDeadline, job: Job) {
        let mut was_turned_away = job.was_turned_away;
        if !was_turned_away {
            match self.run_contended(&job.request).await.transpose() {
                Some(Err(failure)) if failure.recovery() == Recovery::Again => was_turned_away = true,
                Some(done) => return job.respond(done),
                None => {}
            }
        }
        let kind = LaneKind::of(&job.request);
        let _permit =
            if kind == LaneKind::Withdrawals { self.withdrawal_waits.acquire().await.ok() } else { None };
        let is_abandoned = || kind != LaneKind::Releases && job.reply.is_closed();
        let done = self.run_transaction(&job.request, deadline, was_turned_away, is_abandoned).await;
        job.respond(done);
    }

    /// Applies a request to its queue, and remembers whether the lock is contended.
    pub(super) fn apply(
        &self,
        request: &Request,
        queue: &mut Queue,
        at: Moment,
        counter: &mut Counter,
    ) -> Response {
        let response = request.apply(queue, at, counter, self.watcher.address());
        if let Some(shortcuts) = &self.shortcuts {
            let wanted = request.as_claim().map(|claim| claim.lock_mode);
            shortcuts.contended.set(request.name(), Contention::of(queue, request.id(), wanted));
        }
        response
    }

    /// Runs a batch in one transaction. Returns the jobs that must be run individually.
    async fn run_together(&self, priority: Priority, batch: Vec<Job>) -> Vec<Job> {
        let targets: Vec<Target> = batch.iter().map(|job| job.request.target()).collect();
        let locked = async {
            let mut conn = self.client.pool.checkout(priority).await?;
            let queues = self.lock_queues(&mut conn, self.client.begin(), &targets, OnLocked::Skip).await?;
            Ok::<_, Failure>((conn, queues))
        };
        let (conn, queues) = match locked.await {
            Ok(locked) => locked,
            Err(failure) if failure.recovery() == Recovery::Away => {
                batch.into_iter().for_each(|job| job.respond(Err(failure.clone())));
                return Vec::new();
            }
            // Nothing was written, and a single job may be the cause.
            Err(_) => return batch,
        };
        let mut alone = Vec::new();
        let mut done = Vec::new();
        let mut updates = Vec::new();
        let mut is_relaxed = true;
        for ((job, target), before) in batch.into_iter().zip(&targets).zip(queues) {
            if job.is_abandoned_claim() {
                continue;
            }
            let Some(before) = before else {
                alone.push(job);
                continue;
            };
            let mut queue = before.swept();
            let mut counter = Counter { last: before.last };
            let result = self.apply(&job.request, &mut queue, before.at, &mut counter);
            let update = QueueUpdate { name: &target.0, before, queue, last: counter.last };
            is_relaxed &= job.request.role() == Role::Waiter && update.concerns_only_waiters(target);
            updates.push(update);
            done.push((job, result));
        }
        match self.save_and_commit(conn, updates, Commit { is_relaxed, then: None }).await {
            Ok(()) => {
                done.into_iter().for_each(|(job, result)| job.respond(Ok(result)));
            }
            Err(failure) if failure.is_unknown() => {
                done.into_iter().for_each(|(job, _)| job.respond(Err(failure.clone())));
            }
            Err(_) => alone.extend(done.into_iter().map(|(job, _)| job)),
        }
        alone
    }
}
