//! Group commit: a client's concurrent claims and releases share a transaction, with its round trips and its
//! disk sync.
//!
//! There are two lanes, so a release never waits behind a claim. Each lane normally has one transaction in
//! flight, and requests that arrive meanwhile form the next batch. If a transaction is slow, the next starts
//! alongside it.
//!
//! A request in a batch never waits for another request's row lock. Rows that are locked are skipped, and
//! their requests are retried individually.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Counter, LockName, Moment, Queue, Rejection, Release, ReleaseMode};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::conn::database::Database;
use crate::conn::pool::{Haste, lock};
use crate::error::{Fail, Result, What};
use crate::ops::Context;
use crate::ops::acquire::reach;
use crate::ops::transaction::{Asked, Others, Ruled};
use crate::state::status::Stands;

/// Maximum requests per transaction. More would hold row locks for too long.
const MOST_AT_ONCE: usize = 64;
/// How long a batch waits for the previous one before it starts anyway.
const PATIENCE: Duration = Duration::from_millis(20);
/// Maximum transactions in flight per lane. It matches the pool size.
const MOST_UNDER_WAY: usize = 6;

/// An operation on one lock's queue.
#[derive(Debug)]
pub(crate) enum Order {
    /// A claim, with the allowance of a waiter on a slow link, or zero.
    Claim(Claim, Duration),
    Release(LockName, ClaimId, ReleaseMode),
}

/// The result of an operation.
#[derive(Debug)]
pub(crate) enum Answer {
    Stands(Result<Stands, Rejection>),
    Released(Release),
}

impl Order {
    fn haste(&self) -> Haste {
        match self {
            Self::Claim(..) => Haste::Usual,
            Self::Release(..) => Haste::Urgent,
        }
    }

    fn asks(&self) -> Asked {
        match self {
            Self::Claim(claim, _) => (claim.name.clone(), Some(claim.id)),
            Self::Release(name, id, _) => (name.clone(), Some(*id)),
        }
    }

    fn rule(&self, line: &mut Queue, at: Moment, counter: &mut Counter, ear: &Arc<str>) -> Answer {
        match self {
            Self::Claim(claim, allowance) => {
                let state = line.claim_with_allowance(at, claim, *allowance, counter, Some(ear.clone()));
                Answer::Stands(state.map(|state| {
                    reach(line, claim.id, ear);
                    Stands::new(line, claim.id, state, at)
                }))
            }
            Self::Release(_, id, leave) => Answer::Released(line.release(at.boot, *id, leave.clone())),
        }
    }
}

/// An operation and the channel for its result.
#[derive(Debug)]
struct Job {
    order: Order,
    asks: Asked,
    answer: oneshot::Sender<Result<Answer>>,
}

impl Job {
    /// Whether this is a claim whose caller has given up. Granting it would block the lock for nothing.
    fn is_abandoned_claim(&self) -> bool {
        matches!(self.order, Order::Claim(..)) && self.answer.is_closed()
    }

    fn tell(self, done: Result<Answer>) {
        // A caller that went away either retries or releases by id.
        let _ = self.answer.send(done);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lanes {
    usual: Lane,
    urgent: Lane,
}

impl Lanes {
    fn of(&self, haste: Haste) -> &Lane {
        match haste {
            Haste::Usual => &self.usual,
            Haste::Urgent => &self.urgent,
        }
    }
}

#[derive(Debug, Default)]
struct Lane(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    jobs: Vec<Job>,
    /// Whether a task is serving this lane.
    served: bool,
}

impl Lane {
    /// Takes the next batch, with at most one request per lock. If there are none, marks the lane idle and
    /// returns `None`.
    fn next(&self) -> Option<Vec<Job>> {
        let mut waiting = lock(&self.0);
        // Drop requests whose caller has given up. Anything that it left behind is released by id.
        waiting.jobs.retain(|job| !job.answer.is_closed());
        let mut batch: Vec<Job> = Vec::with_capacity(waiting.jobs.len().min(MOST_AT_ONCE));
        let mut names = std::collections::HashSet::new();
        let jobs = std::mem::take(&mut waiting.jobs);
        for job in jobs {
            if batch.len() < MOST_AT_ONCE && names.insert(job.asks.0.clone()) {
                batch.push(job);
            } else {
                waiting.jobs.push(job);
            }
        }
        waiting.served = !batch.is_empty();
        waiting.served.then_some(batch)
    }
}

/// Resets a lane if its task is dropped early, as happens when the runtime shuts down.
struct Serves<'a> {
    lane: &'a Lane,
    done: bool,
}

impl Drop for Serves<'_> {
    fn drop(&mut self) {
        if !self.done {
            *lock(&self.lane.0) = Waiting::default();
        }
    }
}

impl<D: Database> Context<D> {
    /// Submits an operation and waits for its result. It may still run if the caller goes away.
    pub(crate) async fn ask(self: Arc<Self>, order: Order) -> Result<Answer> {
        let (answer, answered) = oneshot::channel();
        let (haste, asks) = (order.haste(), order.asks());
        let begins = {
            let mut waiting = lock(&self.lanes.of(haste).0);
            waiting.jobs.push(Job { order, asks, answer });
            !std::mem::replace(&mut waiting.served, true)
        };
        if begins {
            tokio::spawn(self.serve(haste));
        }
        answered.await.unwrap_or_else(|_| Err(Fail::away("the store's runtime has shut down").unknown()))
    }

    async fn serve(self: Arc<Self>, haste: Haste) {
        let mut serves = Serves { lane: self.lanes.of(haste), done: false };
        let mut under_way = JoinSet::new();
        while let Some(batch) = serves.lane.next() {
            under_way.spawn(self.clone().work(haste, batch));
            let _ = tokio::time::timeout(PATIENCE, under_way.join_next()).await;
            while under_way.len() >= MOST_UNDER_WAY {
                under_way.join_next().await;
            }
        }
        serves.done = true;
        under_way.detach_all();
    }

    async fn work(self: Arc<Self>, haste: Haste, batch: Vec<Job>) {
        let alone = if batch.len() == 1 || self.client.shedlock.is_some() {
            batch
        } else {
            self.together(haste, batch).await
        };
        let mut each: JoinSet<()> = JoinSet::new();
        for job in alone {
            each.spawn(self.clone().by_itself(haste, job));
        }
        each.join_all().await;
    }

    async fn by_itself(self: Arc<Self>, haste: Haste, job: Job) {
        let asked = [job.asks.clone()];
        let done = self.step(haste, &asked, |lines, at, counter| {
            let [line] = lines else { return Err(Fail::garbled("the queue is missing")) };
            if job.is_abandoned_claim() {
                return Err(Fail::away("the caller cancelled the request"));
            }
            Ok(job.order.rule(line, at, counter, &self.watcher.ear))
        });
        let done = done.await.flatten();
        job.tell(done);
    }

    /// Runs a batch in one transaction. Returns the jobs that must be run individually.
    async fn together(&self, haste: Haste, batch: Vec<Job>) -> Vec<Job> {
        let asked: Vec<Asked> = batch.iter().map(|job| job.asks.clone()).collect();
        let taken = async {
            self.client.ready().await?;
            let mut lent = self.client.pool.lend(haste).await?;
            let lines = self.take(&mut lent, &asked, Others::LeftOut).await?;
            Ok::<_, Fail>((lent, lines))
        };
        let (lent, lines) = match taken.await {
            Ok(taken) => taken,
            Err(fail) if fail.what() == What::Away => {
                batch.into_iter().for_each(|job| job.tell(Err(fail.clone())));
                return Vec::new();
            }
            // Nothing was written, and a single job may be the cause.
            Err(_) => return batch,
        };
        let (mut alone, mut done, mut ruled) = (Vec::new(), Vec::new(), Vec::new());
        for ((job, (name, _)), before) in batch.into_iter().zip(&asked).zip(lines) {
            if job.is_abandoned_claim() {
                continue;
            }
            let Some(before) = before else {
                alone.push(job);
                continue;
            };
            let (mut line, mut counter) = (before.swept(), Counter { last: before.last });
            let answer = job.order.rule(&mut line, before.at, &mut counter, &self.watcher.ear);
            ruled.push(Ruled { name, before, line, last: counter.last });
            done.push((job, answer));
        }
        match self.settle(lent, ruled).await {
            Ok(()) => {
                done.into_iter().for_each(|(job, answer)| job.tell(Ok(answer)));
            }
            Err(fail) if fail.is_unknown() => {
                done.into_iter().for_each(|(job, _)| job.tell(Err(fail.clone())));
            }
            Err(_) => alone.extend(done.into_iter().map(|(job, _)| job)),
        }
        alone
    }
}
