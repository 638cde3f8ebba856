//! Requests of one round trip. Those that start together share it, on one connection.
//!
//! Requests that wait for no row form one pipeline, and the writes to each lock's ledger another, so a locked row delays
//! no other lock. A connection that can be [shared](crate::Connection::share) sends each request as it arrives. On any
//! other they are merged into one batch, and sent separately only if the server refuses that.

use std::collections::HashMap;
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
use tokio::sync::oneshot;
use tokio::time::Sleep;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::{PooledConnection, Priority};
use crate::error::{Failure, Recovery, Result};
use crate::schema::statement::{Row, Statement, Value};

/// How long a pipeline accepts requests at most. One that is slow to respond may be stuck.
const MAX_OPEN: Duration = Duration::from_millis(50);
/// From this round-trip time on, the only free connection waits a moment for requests from other threads. One that just
/// missed a merged batch would lose a whole round trip.
const LINGER_FROM: Duration = Duration::from_millis(10);
const LINGER: Duration = Duration::from_millis(1);

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Read,
    /// A statement that releases leases, commits by itself, and skips locked rows.
    Release,
    /// The body of a transaction that is safe to repeat.
    Write,
    /// The body of a transaction that must not run twice.
    Append,
}

/// The rows of each statement. The outer error means that there was no connection to send them on.
type Response = Result<Result<Vec<Vec<Row>>>>;

#[derive(Debug)]
struct Call {
    kind: Kind,
    statements: Vec<Statement>,
    reply: oneshot::Sender<Response>,
}

impl Call {
    fn text_bytes(&self) -> usize {
        let values = self.statements.iter().flat_map(|statement| &statement.values);
        values.map(|value| if let Value::Text(Some(text)) = value { text.len() } else { 0 }).sum()
    }

    fn fail(self, mut failure: Failure, was_reused: bool) {
        if failure.recovery() == Recovery::Away {
            if self.kind != Kind::Read {
                failure = failure.unknown();
            }
            // The connection has probably died while it was idle.
            if was_reused && matches!(self.kind, Kind::Read | Kind::Write) {
                failure = failure.with_recovery(Recovery::Again);
            }
        }
        drop(self.reply.send(Ok(Err(failure))));
    }
}

/// The pipelines that may accept requests, by the lock whose rows they may wait for.
#[derive(Debug, Default)]
pub(super) struct Pipelines(Mutex<HashMap<Option<LockName>, UnboundedSender<Call>>>);

impl<D: Database> Client<D> {
    /// Runs a read-only query, with retries, and returns its rows.
    pub(crate) async fn read(self: &Arc<Self>, query: Statement) -> Result<Vec<Row>> {
        Ok(self.read_all(&[query]).await?.into_iter().flatten().collect())
    }

    /// Runs read-only queries, with retries, and returns the rows of each.
    pub(crate) async fn read_all(self: &Arc<Self>, queries: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if let Some(rows) = self.read_with_schema_check(queries).await? {
            return Ok(rows);
        }
        self.retry(|| async { self.send(Kind::Read, None, queries.to_vec()).await.flatten() }).await
    }

    /// Sends a request once. `name` is the lock whose rows it may wait for. The tables must have been checked.
    pub(crate) async fn send(
        self: &Arc<Self>,
        kind: Kind,
        name: Option<&LockName>,
        statements: Vec<Statement>,
    ) -> Response {
        let (reply, response) = oneshot::channel();
        self.enqueue(name, Call { kind, statements, reply });
        response.await.unwrap_or_else(|_| Err(Failure::shut_down()))
    }

    fn enqueue(self: &Arc<Self>, name: Option<&LockName>, call: Call) {
        let name = name.cloned();
        let mut pipelines = self.pipelines.0.lock().ignore_poison();
        let refused = match pipelines.get(&name) {
            Some(pipeline) => pipeline.send(call),
            None => Err(SendError(call)),
        };
        let Err(SendError(call)) = refused else { return };
        let (pipeline, queue) = unbounded_channel();
        pipelines.insert(name.clone(), pipeline);
        let client = self.clone();
        tokio::spawn(async move {
            client.serve(call, queue).await;
            let mut pipelines = client.pipelines.0.lock().ignore_poison();
            if pipelines.get(&name).is_some_and(UnboundedSender::is_closed) {
                pipelines.remove(&name);
            }
        });
    }

    fn send_alone(self: &Arc<Self>, call: Call) {
        let client = self.clone();
        tokio::spawn(async move { client.serve(call, unbounded_channel().1).await });
    }

    /// Serves one pipeline. It has a task of its own, so that a caller that gives up cancels no other's request.
    async fn serve(self: &Arc<Self>, first: Call, mut queue: UnboundedReceiver<Call>) {
        let mut calls = vec![first];
        let mut closing = pin!(tokio::time::sleep(MAX_OPEN));
        take_arrived(&mut queue, &mut calls);
        let is_urgent = calls.iter().any(|call| call.kind == Kind::Release);
        let conn = tokio::select! {
            biased;
            conn = self.pool.checkout(if is_urgent { Priority::Urgent } else { Priority::Normal }) => conn,
            () = self.collect(&mut queue, &mut calls, closing.as_mut()) => return,
        };
        match conn {
            Ok(conn) if conn.share().is_some() => self.send_each(conn, calls, queue, closing).await,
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
        let run = |shared: Option<_>, call| async move { self.run(&mut shared?, vec![call]).await };
        let mut running: FuturesUnordered<_> =
            calls.into_iter().map(|call| run(conn.share(), call)).collect();
        let mut is_reusable = true;
        loop {
            tokio::select! {
                biased;
                Some(call) = queue.recv() => {
                    if self.pool.has_idle() { self.send_alone(call) } else { running.push(run(conn.share(), call)) }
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
            if merged.is_empty() || bytes <= MAX_MARKER_BYTES {
                merged.push(call);
            } else {
                self.send_alone(call);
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
        let is_transaction = matches!(last, Kind::Write | Kind::Append);
        let mut batch = if is_transaction { self.begin() } else { Vec::new() };
        let first_result = batch.len();
        batch.extend(calls.iter().flat_map(|call| call.statements.iter().cloned()));
        if is_transaction {
            batch = self.with_commit(batch, Vec::new());
        }
        let idle_time = conn.idle_time();
        let send = async {
            if last == Kind::Append {
                self.test_if_idle(conn).await?;
            }
            conn.run_once(&batch).await
        };
        let result = tokio::select! {
            biased;
            result = send => result,
            () = abandoned(&mut calls) => return None,
        };
        match result {
            Ok(results) => {
                let mut results = results.into_iter().skip(first_result);
                for Call { kind: _, statements, reply } in calls {
                    drop(reply.send(Ok(Ok(results.by_ref().take(statements.len()).collect()))));
                }
                return Some(());
            }
            Err(failure) if calls.len() == 1 || failure.kind() == StoreErrorKind::Unavailable => {
                calls.into_iter().for_each(|call| call.fail(failure.clone(), idle_time.is_some()));
            }
            // Nothing was committed, and a single request may be the cause.
            Err(_) => calls.into_iter().for_each(|call| self.send_alone(call)),
        }
        None
    }
}

fn take_arrived(queue: &mut UnboundedReceiver<Call>, calls: &mut Vec<Call>) {
    calls.extend(std::iter::from_fn(|| queue.try_recv().ok()));
}

/// Returns once all callers have given up.
async fn abandoned(calls: &mut [Call]) {
    join_all(calls.iter_mut().map(|call| call.reply.closed())).await;
}
