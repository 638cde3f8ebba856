//! A fast path that refreshes waiters' queue entries without locking the whole queue. Otherwise waiters would
//! serialize on the lock's row, and delay the holder's renewals and release.
//!
//! A client's waiters for one lock refresh in *rounds*. The first whose refresh is due ends the waits of the others, and
//! the claims that they repeat share its transaction. Each entry is still extended only at its own waiter's request.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    Claim, ClaimId, LockName, Notification, State, WAITER_TTL, WaiterRegistry, WaiterTag, Watch,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, oneshot};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::{Failure, Result};
use crate::ops::Context;
use crate::schema::rows::{self, Loaded, micros, number};
use crate::schema::statement::Statement;
use crate::state::position::{Position, status_of_entry};
use crate::state::status::TimedStatus;

/// A claim starts a round only if its waiter has not been in one for this long, which is half of the usual interval. The
/// claims that a round has caused therefore start no other.
const MIN_ROUND_INTERVAL: Duration = WAITER_TTL.checked_div(6).unwrap();
/// How long a transaction waits for the other claims of its round.
const LINGER: Duration = Duration::from_millis(1);
/// The most locks that are refreshed at once. It leaves one of the pool's ordinary connections to grants.
const MAX_LOCKS_AT_ONCE: usize = 5;

/// One waiter's refresh, and the channel for the queue that is read after it.
#[derive(Debug)]
struct Job {
    id: ClaimId,
    lifetime: Duration,
    position: Option<Position>,
    reply: oneshot::Sender<Result<Read>>,
}

#[derive(Debug, Clone)]
enum Read {
    Whole(Arc<Loaded>),
    /// Only the entries from the waiter's [blocker](Position::blocker) to its own.
    Excerpt(Arc<Loaded>),
}

/// The refreshes of one client.
#[derive(Debug)]
pub(crate) struct Refreshes {
    /// The inbox of each lock whose refreshes a task is sending.
    inboxes: Mutex<HashMap<LockName, UnboundedSender<Job>>>,
    connections: Semaphore,
    /// The waits that a round ends, under the hash of their lock's name. A collision only ends a wait early.
    waits: Arc<WaiterRegistry>,
    hasher: RandomState,
}

impl Refreshes {
    pub(crate) fn new() -> Self {
        Self {
            inboxes: Mutex::default(),
            connections: Semaphore::new(MAX_LOCKS_AT_ONCE),
            waits: Arc::default(),
            hasher: RandomState::new(),
        }
    }

    fn tag(&self, name: &LockName) -> WaiterTag {
        WaiterTag(self.hasher.hash_one(name))
    }

    /// Takes the jobs that have arrived. If there are none, the lock's task must end.
    fn take_jobs(&self, name: &LockName, inbox: &mut UnboundedReceiver<Job>) -> Vec<Job> {
        let mut inboxes = self.inboxes.lock().ignore_poison();
        let mut jobs: Vec<_> = std::iter::from_fn(|| inbox.try_recv().ok()).collect();
        jobs.retain(|job| !job.reply.is_closed());
        if jobs.is_empty() {
            inboxes.remove(name);
        }
        jobs
    }
}

impl<D: Database> Context<D> {
    /// Waits until a queue has changed. A waiter's wait also ends when another starts a round for the lock.
    pub(crate) async fn wait(&self, name: &LockName, watch: Watch) -> Result<()> {
        let Watch::Turn(id) = watch else { return self.watcher.wait(name, watch).await };
        let mut rounds = self.refreshes.waits.begin(self.refreshes.tag(name));
        let so_far = rounds.mark();
        tokio::select! {
            biased;
            result = self.watcher.wait(name, watch) => result,
            _ = rounds.heard(so_far) => {
                self.watcher.waiters.note_round(id, self.client.clock.now());
                Ok(())
            }
        }
    }

    /// Refreshes a waiter's queue entry and returns its status if it must keep waiting. Returns `None` in every
    /// other case, which needs the lock's row.
    pub(crate) async fn refresh_waiter(
        self: &Arc<Self>,
        claim: &Claim,
        allowance: Duration,
    ) -> Result<Option<TimedStatus>> {
        let waiters = &self.watcher.waiters;
        let now = self.client.clock.now();
        if waiters.last_round(claim.id).is_some_and(|last| now.since(last) >= MIN_ROUND_INTERVAL) {
            self.refreshes.waits.notify(self.refreshes.tag(&claim.name), Notification::Look);
        }
        let previous = waiters.take_position(claim.id, now);
        let (reply, response) = oneshot::channel();
        let job = Job { id: claim.id, lifetime: WAITER_TTL.max(allowance), position: previous, reply };
        self.submit_refresh(&claim.name, job);
        let loaded = match response.await.unwrap_or_else(|_| Err(Failure::shut_down()))? {
            Read::Whole(loaded) => loaded,
            Read::Excerpt(excerpt) => {
                if let Some(timed) = previous.and_then(|it| it.status_behind_blocker(&excerpt, claim)) {
                    waiters.set_position(claim.id, previous);
                    return Ok(Some(timed));
                }
                let read = rows::read_statement(&self.client.queries, &claim.name);
                Arc::new(rows::load(self.client.read(read).await?)?)
            }
        };
        let Some(timed) = status_of_entry(&loaded, claim) else { return Ok(None) };
        if matches!(timed.status.state, State::Granted(_)) {
            waiters.set_ready(claim.id);
        }
        if !matches!(timed.status.state, State::Waiting { .. } | State::Closed(_)) {
            return Ok(None);
        }
        let position = Position::of(&loaded, claim, &timed.status.state, previous);
        // Another process that sends the same id may have joined anew. The refresh has then missed the entry.
        if previous.zip(position).is_some_and(|(previous, position)| previous.place != position.place) {
            return Ok(None);
        }
        waiters.set_position(claim.id, position);
        Ok(Some(timed))
    }

    fn submit_refresh(self: &Arc<Self>, name: &LockName, job: Job) {
        let mut inboxes = self.refreshes.inboxes.lock().ignore_poison();
        // An inbox is closed if the runtime of its task has shut down.
        if inboxes.get(name).is_none_or(UnboundedSender::is_closed) {
            let (sender, inbox) = unbounded_channel();
            inboxes.insert(name.clone(), sender);
            tokio::spawn(self.clone().serve_refreshes(name.clone(), inbox));
        }
        // A job that is dropped reports a shutdown to its caller.
        drop(inboxes[name].send(job));
    }

    /// Sends a lock's refreshes, one transaction at a time. The slower the commits, the more refreshes share each.
    async fn serve_refreshes(self: Arc<Self>, name: LockName, mut inbox: UnboundedReceiver<Job>) {
        loop {
            tokio::time::sleep(LINGER).await;
            let _permit = self.refreshes.connections.acquire().await;
            let mut jobs = self.refreshes.take_jobs(&name, &mut inbox);
            if jobs.is_empty() {
                return;
            }
            // Every transaction writes a queue's rows in this order, which avoids deadlocks.
            jobs.sort_by_key(|job| job.position.map_or(u64::MAX, |position| position.place));
            let refreshes = jobs.iter().map(|job| self.refresh_statement(&name, job)).collect();
            let excerpt = self.excerpt_statement(&name, &jobs);
            let result = tokio::select! {
                biased;
                result = self.commit_refreshes(&name, refreshes, excerpt) => result,
                // Dropping the request closes its connection, which may be dead.
                _ = join_all(jobs.iter_mut().map(|job| job.reply.closed())) => continue,
            };
            for job in jobs {
                drop(job.reply.send(result.clone()));
            }
        }
    }

    /// Returns the statement that refreshes an entry, unless it has expired or been granted.
    fn refresh_statement(&self, name: &LockName, job: &Job) -> Statement {
        let (first, last) = job.position.map_or((0, u64::MAX), |position| (position.place, position.place));
        let values = vec![
            micros(job.lifetime),
            self.watcher.address().into(),
            name.as_str().into(),
            number(first),
            number(last),
            job.id.to_bytes().into(),
        ];
        Statement::new(&self.client.queries.refresh, values)
    }

    /// Returns the query for an excerpt of the queue, if that is likely to answer these jobs.
    fn excerpt_statement(&self, name: &LockName, jobs: &[Job]) -> Option<Statement> {
        let [job] = jobs else { return None };
        let position = job.position?;
        let places = [position.blocker?.place, position.place];
        Some(rows::read_places_statement(&self.client.queries, name, places))
    }

    /// Runs the refreshes, and reads the `excerpt` or else the whole queue.
    async fn commit_refreshes(
        &self,
        name: &LockName,
        refreshes: Vec<Statement>,
        excerpt: Option<Statement>,
    ) -> Result<Read> {
        let queries = &self.client.queries;
        let is_excerpt = excerpt.is_some();
        let mut batch: Vec<_> =
            queries.begin_relaxed.iter().map(|text| Statement::new(text, Vec::new())).collect();
        batch.extend(refreshes);
        let read_index = batch.len();
        batch.push(excerpt.unwrap_or_else(|| rows::read_statement(queries, name)));
        let mut conn = self.client.pool.checkout(Priority::Normal).await?;
        let mut results = self.client.commit(&mut conn, batch).await?;
        conn.recycle();
        let loaded = Arc::new(rows::load(results.swap_remove(read_index))?);
        Ok(if is_excerpt { Read::Excerpt(loaded) } else { Read::Whole(loaded) })
    }
}
