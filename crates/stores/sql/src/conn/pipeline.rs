//! Requests of one round trip. Those that start together share it, on one connection.
//!
//! Requests that wait for no row form one pipeline. A connection that can be [shared](crate::Connection::clone_handle) sends each
//! of them as it arrives, and on any other they are merged into one batch. Those that arrive together also share their
//! [array statements](crate::schema::arrays).
//!
//! The writes to the ledger form another pipeline, and share a transaction with its commit. A batch that the server
//! refuses, or that waits a second for a row, is split up. So a locked row delays other locks no longer than that.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::row_limits::MAX_MARKER_BYTES;
use leasehold_core::{LockName, StoreErrorKind};
use tokio::sync::mpsc::error::SendError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::Sleep;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::lane::{MAX_BATCH, MAX_BATCH_WAIT};
use crate::conn::pool::{PooledConnection, Priority};
use crate::error::{Failure, Recovery, Result};
use crate::schema::arrays::{Part, Plan};
use crate::schema::statement::{Row, Statement, Value};

/// How long a pipeline accepts requests at most. One that is slow to respond may be stuck.
const MAX_OPEN: Duration = Duration::from_millis(50);
/// From this round-trip time on, the only free connection waits a moment for requests from other threads. One that just
/// missed a merged batch would lose a whole round trip.
const LINGER_FROM: Duration = Duration::from_millis(10);
const LINGER: Duration = Duration::from_millis(1);
/// While this many transactions of writes are in flight, further writes wait to form a larger batch.
const USUAL_COMMITS: usize = 2;

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Read,
    /// A statement that releases leases, commits by itself, and skips locked rows.
    Release,
    /// The body of a transaction that is rolled back, and waits for no row.
    Trial,
    /// The body of a transaction that is safe to repeat.
    Write,
    /// The body of a transaction that must not run twice.
    Append,
}

impl Kind {
    fn is_committed(self) -> bool {
        matches!(self, Self::Write | Self::Append)
    }
}

/// The rows of each statement. The outer error means that there was no connection to send them on.
type Response = Result<Result<Vec<Vec<Row>>>>;

#[derive(Debug)]
struct Call {
    kind: Kind,
    /// The locks that it concerns. A [write](Kind::Write) locks their rows before its statements run.
    names: Vec<LockName>,
    /// It is not empty.
    parts: Vec<Part>,
    reply: oneshot::Sender<Response>,
}

impl Call {
    /// Returns a request, and the future of its response. Dropping that gives the request up.
    fn new(kind: Kind, names: Vec<LockName>, parts: Vec<Part>) -> (Self, impl Future<Output = Response>) {
        let (reply, response) = oneshot::channel();
        let response = async { response.await.unwrap_or_else(|_| Err(Failure::shut_down())) };
        (Self { kind, names, parts, reply }, response)
    }

    fn text_bytes(&self) -> usize {
        let values = self.parts.iter().flat_map(Part::values);
        values.map(|value| if let Value::Text(Some(text)) = value { text.len() } else { 0 }).sum()
    }

    fn merges_with(&self, other: &Self) -> bool {
        self.kind == other.kind && self.parts.iter().chain(&other.parts).all(Part::is_item)
    }

    fn fail(self, mut failure: Failure, was_reused: bool) {
        if failure.recovery() == Recovery::Away {
            if !matches!(self.kind, Kind::Read | Kind::Trial) {
                failure = failure.unknown();
            }
            // The connection has probably died while it was idle.
            if was_reused && matches!(self.kind, Kind::Read | Kind::Trial | Kind::Write) {
                failure = failure.with_recovery(Recovery::Again);
            }
        }
        drop(self.reply.send(Ok(Err(failure))));
    }
}

/// The newest pipeline of each sort, which may still accept requests.
#[derive(Debug)]
pub(super) struct Pipelines {
    commits: Mutex<Option<UnboundedSender<Call>>>,
    others: Mutex<Option<UnboundedSender<Call>>>,
    commit_turns: Semaphore,
}

impl Pipelines {
    pub(super) fn new() -> Self {
        Self {
            commits: Mutex::default(),
            others: Mutex::default(),
            commit_turns: Semaphore::new(USUAL_COMMITS),
        }
    }

    /// Returns `None` if the transactions in flight are slow. The next then starts alongside them.
    async fn commit_turn(&self) -> Option<SemaphorePermit<'_>> {
        tokio::time::timeout(MAX_BATCH_WAIT, self.commit_turns.acquire()).await.ok()?.ok()
    }
}

impl<D: Database> Client<D> {
    /// Runs a read-only query, with retries, and returns its rows.
    pub(crate) async fn read(self: &Arc<Self>, query: impl Into<Part>) -> Result<Vec<Row>> {
        Ok(self.read_all(vec![query.into()]).await?.into_iter().flatten().collect())
    }

    /// Runs read-only queries, with retries, and returns the rows of each.
    pub(crate) async fn read_all(self: &Arc<Self>, queries: Vec<impl Into<Part>>) -> Result<Vec<Vec<Row>>> {
        let queries: Vec<Part> = queries.into_iter().map(Into::into).collect();
        if let Some(rows) = self.read_with_schema_check(&queries).await? {
            return Ok(rows);
        }
        self.retry(|| async { self.send(Kind::Read, &[], queries.clone()).await.flatten() }).await
    }

    /// Sends a request once. A write first locks the rows of the `names`. The tables must have been checked.
    pub(crate) async fn send(self: &Arc<Self>, kind: Kind, names: &[LockName], parts: Vec<Part>) -> Response {
        let (call, response) = Call::new(kind, names.to_vec(), parts);
        self.enqueue(call);
        response.await
    }

    /// Like [`send`](Self::send), for a request that has found a row locked and would delay the others again.
    pub(crate) async fn send_apart(
        self: &Arc<Self>,
        kind: Kind,
        names: &[LockName],
        parts: Vec<Part>,
    ) -> Response {
        let (call, response) = Call::new(kind, names.to_vec(), parts);
        self.send_alone(call);
        response.await
    }

    fn enqueue(self: &Arc<Self>, call: Call) {
        let Pipelines { commits, others, .. } = &self.pipelines;
        let mut newest = if call.kind.is_committed() { commits } else { others }.lock().ignore_poison();
        let refused = match &*newest {
            Some(pipeline) => pipeline.send(call),
            None => Err(SendError(call)),
        };
        let Err(SendError(call)) = refused else { return };
        let (pipeline, queue) = unbounded_channel();
        *newest = Some(pipeline);
        self.start(vec![call], queue);
    }

    fn send_alone(self: &Arc<Self>, call: Call) {
        self.start(vec![call], unbounded_channel().1);
    }

    fn start(self: &Arc<Self>, calls: Vec<Call>, queue: UnboundedReceiver<Call>) {
        let client = self.clone();
        tokio::spawn(async move { client.serve(calls, queue).await });
    }

    /// Sends the requests of a refused batch again: those of the same locks together, or else each alone.
    fn split(self: &Arc<Self>, calls: Vec<Call>) {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        calls.into_iter().for_each(|call| groups.entry(call.names.clone()).or_default().push(call));
        if groups.len() == 1 {
            groups.into_values().flatten().for_each(|call| self.send_alone(call));
        } else {
            groups.into_values().for_each(|calls| self.start(calls, unbounded_channel().1));
        }
    }

    /// Serves one pipeline. It has a task of its own, so that a caller that gives up cancels no other's request.
    async fn serve(self: &Arc<Self>, mut calls: Vec<Call>, mut queue: UnboundedReceiver<Call>) {
        let mut closing = pin!(tokio::time::sleep(MAX_OPEN));
        let may_grow = calls[0].kind.is_committed() && !queue.is_closed();
        let _turn = if may_grow { self.pipelines.commit_turn().await } else { None };
        take_arrived(&mut queue, &mut calls);
        let is_urgent = calls.iter().any(|call| call.kind == Kind::Release);
        let conn = tokio::select! {
            biased;
            conn = self.pool.checkout(if is_urgent { Priority::Urgent } else { Priority::Normal }) => conn,
            () = self.collect(&mut queue, &mut calls, closing.as_mut()) => return,
        };
        match conn {
            Ok(conn) if conn.clone_handle().is_some() && !calls[0].kind.is_committed() => {
                self.send_each(conn, calls, queue, closing).await
            }
            Ok(conn) => {
                if self.pool.pace.round_trip() >= LINGER_FROM && !self.pool.has_idle() {
                    tokio::time::sleep(LINGER).await;
                }
                tokio::task::yield_now().await;
                queue.close();
                take_arrived(&mut queue, &mut calls);
                self.send_merged(conn, calls).await;
            }
            Err(failure) => {
                queue.close();
                take_arrived(&mut queue, &mut calls);
                for call in calls {
                    drop(call.reply.send(Err(failure.clone())));
                }
            }
        }
    }

    /// Accepts requests during the wait for a connection. Returns if all callers give up.
    async fn collect(
        self: &Arc<Self>,
        queue: &mut UnboundedReceiver<Call>,
        calls: &mut Vec<Call>,
        mut closing: Pin<&mut Sleep>,
    ) {
        loop {
            tokio::select! {
                biased;
                call = queue.recv() => match call {
                    // Claims may be using all connections but those for releases.
                    Some(call) if call.kind == Kind::Release => self.send_alone(call),
                    Some(call) => calls.push(call),
                    None => return abandoned(calls).await,
                },
                () = &mut closing, if !queue.is_closed() => queue.close(),
            }
        }
    }

    /// Sends each request without waiting for the others, and accepts more until the first response.
    async fn send_each(
        self: &Arc<Self>,
        conn: PooledConnection<'_, D>,
        calls: Vec<Call>,
        mut queue: UnboundedReceiver<Call>,
        mut closing: Pin<&mut Sleep>,
    ) {
        let run = |shared: Option<_>, calls| async move { self.run(&mut shared?, calls).await };
        let mut running: FuturesUnordered<_> =
            into_batches(calls).into_iter().map(|batch| run(conn.clone_handle(), batch)).collect();
        let mut is_reusable = true;
        loop {
            tokio::select! {
                biased;
                Some(call) = queue.recv() => {
                    let mut calls = vec![call];
                    take_arrived(&mut queue, &mut calls);
                    if self.pool.has_idle() {
                        self.start(calls, unbounded_channel().1);
                    } else {
                        running.extend(into_batches(calls).into_iter().map(|batch| run(conn.clone_handle(), batch)));
                    }
                }
                ended = running.next() => {
                    let Some(succeeded) = ended else { break };
                    is_reusable &= succeeded.is_some();
                    queue.close();
                }
                () = &mut closing, if !queue.is_closed() => queue.close(),
            }
        }
        // The runtime may have held back a request that arrived before the queue was closed.
        std::iter::from_fn(|| queue.try_recv().ok()).for_each(|call| self.send_alone(call));
        drop(running);
        if is_reusable {
            conn.recycle();
        }
    }

    async fn send_merged(self: &Arc<Self>, mut conn: PooledConnection<'_, D>, calls: Vec<Call>) {
        let mut merged = Vec::new();
        let mut bytes = 0;
        for call in calls {
            bytes += call.text_bytes();
            // The server limits the size of a batch.
            let has_room =
                bytes <= MAX_MARKER_BYTES && (merged.len() < MAX_BATCH || !call.kind.is_committed());
            if merged.is_empty() || has_room {
                merged.push(call);
            } else {
                self.enqueue(call);
            }
        }
        // An append locks the history of all locks, and must not go on to wait for a row.
        merged.sort_by_key(|call| call.kind == Kind::Append);
        if self.run(&mut conn, merged).await.is_some() {
            conn.recycle();
        }
    }

    /// Runs requests as one batch, and responds to them. Returns `None` if the connection must not be reused.
    async fn run(self: &Arc<Self>, conn: &mut PooledConnection<'_, D>, mut calls: Vec<Call>) -> Option<()> {
        calls.retain(|call| !call.reply.is_closed());
        let Some(last) = calls.last().map(|call| call.kind) else { return Some(()) };
        let (plan, statements) = Plan::of(calls.iter().flat_map(|call| &call.parts));
        let first = statements.first()?.text.clone();
        let batch = self.batch_of(&calls, statements);
        let first_result = batch.iter().position(|it| Arc::ptr_eq(&it.text, &first))?;
        let idle_time = conn.idle_time();
        let send = async {
            if last == Kind::Append {
                self.test_if_idle(conn).await?;
            }
            let results = conn.run_once(&batch).await?;
            plan.split(results.into_iter().skip(first_result)).map_err(Failure::unknown)
        };
        let result = tokio::select! {
            biased;
            result = send => result,
            () = abandoned(&mut calls) => return None,
        };
        match result {
            Ok(results) => {
                let mut results = results.into_iter();
                for Call { kind: _, names: _, parts, reply } in calls {
                    drop(reply.send(Ok(Ok(results.by_ref().take(parts.len()).collect()))));
                }
                return Some(());
            }
            Err(failure) if calls.len() == 1 || concerns_all(&failure, &calls) => {
                calls.into_iter().for_each(|call| call.fail(failure.clone(), idle_time.is_some()));
            }
            // Nothing was committed, and a single request may be the cause.
            Err(_) => self.split(calls),
        }
        None
    }

    /// Returns the statements of these requests, within the transaction that they need.
    fn batch_of(&self, calls: &[Call], statements: Vec<Statement>) -> Vec<Statement> {
        if calls.iter().any(|call| call.kind.is_committed()) {
            let names: BTreeSet<_> =
                calls.iter().filter(|call| call.kind == Kind::Write).flat_map(|call| &call.names).collect();
            let mut body = self.lock_name_rows(&names);
            body.extend(self.with_commit(statements));
            let body =
                if has_several_locks(calls) { self.pool.database.with_short_lock_waits(body) } else { body };
            self.begin().into_iter().chain(body).collect()
        } else if calls.iter().any(|call| call.kind == Kind::Trial) {
            let rollback = self.queries.rollback.iter().map(|text| Statement::new(text, Vec::new()));
            self.begin().into_iter().chain(statements).chain(rollback).collect()
        } else {
            statements
        }
    }
}

/// Groups the requests for a shared connection. Those of one kind that can share their statements form a batch.
fn into_batches(calls: Vec<Call>) -> Vec<Vec<Call>> {
    let mut batches: Vec<Vec<Call>> = Vec::new();
    for call in calls {
        match batches.iter_mut().rfind(|batch| batch[0].merges_with(&call)) {
            Some(batch) if batch.len() < MAX_BATCH => batch.push(call),
            Some(_) | None => batches.push(vec![call]),
        }
    }
    batches
}

/// Returns whether some of the requests could be held up by a row that they do not need.
fn has_several_locks(calls: &[Call]) -> bool {
    calls.iter().any(|call| call.names != calls[0].names)
}

/// Returns whether each request of a batch would have failed alone too, or may have taken effect.
fn concerns_all(failure: &Failure, calls: &[Call]) -> bool {
    let is_blocked =
        failure.recovery() == Recovery::Again && !failure.is_unknown() && has_several_locks(calls);
    failure.is_unknown() || failure.kind() == StoreErrorKind::Unavailable && !is_blocked
}

fn take_arrived(queue: &mut UnboundedReceiver<Call>, calls: &mut Vec<Call>) {
    calls.extend(std::iter::from_fn(|| queue.try_recv().ok()));
}

/// Returns once all callers have given up.
async fn abandoned(calls: &mut [Call]) {
    join_all(calls.iter_mut().map(|call| call.reply.closed())).await;
}
