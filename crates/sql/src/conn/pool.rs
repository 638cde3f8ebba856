//! A small connection pool. Each connection runs one transaction at a time.
//!
//! Transactions are not pipelined on one connection, because the database would sync each commit separately.
//! Commits on separate connections can share a sync.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, RoundTrip, StoreErrorKind, SuspectedLoss};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use crate::conn::database::{Connection as _, Database};
use crate::error::{Failure, Recovery, Result};
use crate::schema::statement::{Row, Statement};

/// The approximate number of round trips to open a connection.
const CONNECT_ROUND_TRIPS: u32 = 4;
/// From this round-trip time on, the usual idle timeout of a transaction is too short.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(400);
/// Maximum concurrent transactions. More would only wait for each other.
const MAX_CONNECTIONS: usize = 6;
/// Extra connections for releases, which must not wait behind claims.
const MAX_URGENT_CONNECTIONS: usize = 2;
/// Extra connections for renewals, which must not wait behind anything else.
pub(crate) const MAX_RENEWAL_CONNECTIONS: usize = 3;

/// A cancelled request counts as unanswered after this part of the timeout, besides a few round trips.
const UNANSWERED_DIVISOR: u32 = 16;
/// How long after a full server's refusal requests share the open connections without asking for another.
const FULL_PAUSE: Duration = Duration::from_secs(1);

/// The priority of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// It can wait for a connection.
    Normal,
    /// A delay keeps other clients waiting.
    Urgent,
    /// A delay could cost a lease.
    Renewal,
}

#[derive(Debug)]
struct Idle<C> {
    connection: C,
    used: BootTime,
    /// Whether another connection has gone silent since this one's last use.
    is_suspect: bool,
}

#[derive(Debug)]
pub(crate) struct Pool<D: Database> {
    pub(crate) database: Arc<D>,
    idle: Mutex<Vec<Idle<D::Connection>>>,
    /// How many connections are checked out.
    in_use: AtomicUsize,
    /// Signals that one of them was returned or closed.
    freed: Notify,
    /// The last refusal by a server with too many connections, and its time.
    full: Mutex<Option<(Failure, BootTime)>>,
    /// How many connections are kept idle.
    max_kept: AtomicUsize,
    /// Whether the client was asked to use few connections.
    few_connections: AtomicBool,
    clock: Clock,
    normal: Semaphore,
    urgent: Semaphore,
    renewal: Semaphore,
    /// The identity of the server that the last connection reached.
    server: Mutex<Option<String>>,
    /// Whether the last connection attempt failed.
    unreachable: AtomicBool,
    /// Serializes connection attempts while `unreachable` is set.
    connect_lock: tokio::sync::Mutex<()>,
    pub(crate) round_trip: RoundTrip,
    loss: Mutex<Option<SuspectedLoss>>,
    loss_signal: Notify,
}

impl<D: Database> Pool<D> {
    pub(crate) fn new(database: Arc<D>, clock: Clock) -> Self {
        Self {
            database,
            idle: Mutex::default(),
            in_use: AtomicUsize::new(0),
            freed: Notify::new(),
            full: Mutex::default(),
            max_kept: AtomicUsize::new(usize::MAX),
            few_connections: AtomicBool::new(false),
            clock,
            normal: Semaphore::new(MAX_CONNECTIONS),
            urgent: Semaphore::new(MAX_URGENT_CONNECTIONS),
            renewal: Semaphore::new(MAX_RENEWAL_CONNECTIONS),
            server: Mutex::default(),
            unreachable: AtomicBool::new(false),
            connect_lock: tokio::sync::Mutex::default(),
            round_trip: RoundTrip::default(),
            loss: Mutex::default(),
            loss_signal: Notify::new(),
        }
    }

    /// Keeps one connection from now on. A renewal or release still opens another while that one is in use.
    pub(crate) fn use_few_connections(&self) {
        if !self.few_connections.swap(true, Ordering::Relaxed) {
            self.normal.forget_permits(MAX_CONNECTIONS - 1);
            self.keep_connection(true);
        }
    }

    pub(crate) fn has_few_connections(&self) -> bool {
        self.few_connections.load(Ordering::Relaxed)
    }

    /// Sets whether a pool with few connections keeps one between requests. Other pools always do.
    pub(crate) fn keep_connection(&self, keep: bool) {
        if self.has_few_connections() {
            self.max_kept.store(keep.into(), Ordering::Relaxed);
            lock(&self.idle).truncate(keep.into());
        }
    }

    /// Returns whether the server refuses a connection besides the pool's own because it has too many.
    pub(crate) async fn is_server_full(&self) -> bool {
        let spare = async {
            self.checkout(Priority::Normal).await?.recycle();
            within(self.database.connect_timeout(), "no response", self.database.connect()).await?
        };
        spare.await.is_err_and(|failure| failure.is_server_full())
    }

    /// Returns whether the link is slow enough to need a longer idle timeout in transactions.
    pub(crate) fn is_slow(&self) -> bool {
        self.round_trip.get() >= SLOW_ROUND_TRIP
    }

    /// Checks out an idle connection, or opens a new one. If the server is full, waits for one that is in use.
    pub(crate) async fn checkout(&self, priority: Priority) -> Result<PooledConnection<'_, D>> {
        let permit = match priority {
            Priority::Normal => &self.normal,
            Priority::Urgent => &self.urgent,
            Priority::Renewal => &self.renewal,
        };
        let timeout = self.database.timeout();
        let permit = within(timeout, "no pooled connection became free", permit.acquire()).await?;
        let permit = permit.map_err(|_| closed())?;
        if priority != Priority::Normal {
            // This client may hold a lease, and must not have to compete for a connection.
            self.keep_connection(true);
        }
        let (connection, reused) = self.find_connection().await?;
        self.in_use.fetch_add(1, Ordering::SeqCst);
        Ok(PooledConnection { pool: self, connection: Some(connection), reused, timeout, _permit: permit })
    }

    /// Returns a connection, and whether it came from the pool.
    async fn find_connection(&self) -> Result<(D::Connection, bool)> {
        let (mut stale, mut refusal, mut has_asked) = (None, self.recent_refusal(), false);
        let mut deadline = pin!(tokio::time::sleep(self.database.timeout()));
        loop {
            let freed = self.freed.notified();
            if let Some(connection) = self.take_idle(&mut stale) {
                return Ok((connection, true));
            }
            match refusal.take() {
                Some(failure) if stale.is_none() && self.in_use.load(Ordering::SeqCst) > 0 => {
                    tokio::select! {
                        biased;
                        () = freed => (refusal, has_asked) = (Some(failure), false),
                        () = &mut deadline => return Err(failure),
                    }
                }
                // A connection that may be dead is better than none.
                Some(failure) if has_asked => return stale.map(|stale| (stale, true)).ok_or(failure),
                Some(_) | None => match self.connect().await {
                    Err(failure) if failure.is_server_full() => {
                        *lock(&self.full) = Some((failure.clone(), Clock::system().now()));
                        (refusal, has_asked) = (Some(failure), true);
                    }
                    connection => return Ok((connection?, false)),
                },
            }
        }
    }

    fn recent_refusal(&self) -> Option<Failure> {
        let mut full = lock(&self.full);
        full.take_if(|(_, at)| Clock::system().now().since(*at) >= FULL_PAUSE);
        full.as_ref().map(|(failure, _)| failure.clone())
    }

    /// Takes the last idle connection that can be trusted. Closes those that it skips, except for one in `stale`.
    fn take_idle(&self, stale: &mut Option<D::Connection>) -> Option<D::Connection> {
        loop {
            let Idle { connection, used, is_suspect } = lock(&self.idle).pop()?;
            let is_old = self.database.max_idle().is_some_and(|max| self.clock.now().since(used) >= max);
            if connection.is_closed() {
                self.suspect_loss(SuspectedLoss::Cut);
            } else if is_old || is_suspect {
                stale.get_or_insert(connection);
            } else {
                return Some(connection);
            }
        }
    }

    async fn connect(&self) -> Result<D::Connection> {
        let timeout_message = format!("no response from {}", self.database.label());
        let connecting = async {
            // Connect one at a time to a struggling server. Abandoned attempts pile up until it recovers, and
            // it accepts only a limited number.
            let _guard = if self.unreachable.load(Ordering::Acquire) {
                Some(self.connect_lock.lock().await)
            } else {
                None
            };
            let started = Clock::system().now();
            let connection = self.database.connect().await?;
            self.round_trip.record(Clock::system().now().since(started) / CONNECT_ROUND_TRIPS);
            Ok(connection)
        };
        let connection =
            within(self.database.connect_timeout(), &timeout_message, connecting).await.flatten();
        self.unreachable.store(connection.is_err(), Ordering::Release);
        let connection = connection?;
        let server = connection.server().to_owned();
        let before = lock(&self.server).replace(server.clone());
        if before.is_some_and(|before| before != server) {
            self.suspect_loss(SuspectedLoss::Replaced);
        }
        Ok(connection)
    }

    pub(crate) fn suspect_loss(&self, loss: SuspectedLoss) {
        let mut pending = lock(&self.loss);
        if *pending != Some(SuspectedLoss::Replaced) {
            *pending = Some(loss);
        }
        drop(pending);
        self.loss_signal.notify_one();
    }

    pub(crate) async fn suspected_loss(&self) -> SuspectedLoss {
        loop {
            if let Some(loss) = lock(&self.loss).take() {
                return loss;
            }
            self.loss_signal.notified().await;
        }
    }

    pub(crate) fn close(&self) {
        self.normal.close();
        self.urgent.close();
        self.renewal.close();
        lock(&self.idle).clear();
    }
}

/// A checked-out connection. It is closed on drop unless it is [returned](Self::recycle), because its state
/// is unknown.
#[derive(Debug)]
pub(crate) struct PooledConnection<'a, D: Database> {
    pool: &'a Pool<D>,
    connection: Option<D::Connection>,
    /// Whether it came from the pool and has not responded since, so it may be stale.
    reused: bool,
    /// The request timeout.
    timeout: Duration,
    _permit: SemaphorePermit<'a>,
}

impl<D: Database> PooledConnection<'_, D> {
    /// Runs a batch. The first on a connection must be safe to repeat, because it is retried if the connection has died.
    pub(crate) async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        self.send(batch, Recovery::Again).await
    }

    /// Runs a batch that may take effect although its connection fails.
    pub(crate) async fn run_once(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        self.send(batch, Recovery::Away).await
    }

    async fn send(&mut self, batch: &[Statement], if_died_idle: Recovery) -> Result<Vec<Vec<Row>>> {
        let database = &self.pool.database;
        // Take the connection out, so that cancellation closes it.
        let mut connection = self.connection.take().ok_or_else(closed)?;
        for statement in batch {
            tracing::trace!(target: "leasehold_sql::pool", text = &*statement.text, "sending statement");
        }
        let timeout_message = format!("no response from {}", database.label());
        let sent = Clock::system().now();
        let mut in_flight = InFlight { pool: self.pool, sent: Some(self.pool.clock.now()) };
        let (result, timed_out) = match within(self.timeout, &timeout_message, connection.run(batch)).await {
            Ok(result) => (result, false),
            Err(timeout_message) => (Err(timeout_message), true),
        };
        in_flight.sent.take_if(|_| !timed_out);
        drop(in_flight);
        match result {
            Ok(rows) => {
                self.pool.round_trip.record(Clock::system().now().since(sent));
                self.connection = Some(connection);
                self.reused = false;
                Ok(rows)
            }
            Err(failure) => {
                if failure.recovery() == Recovery::Away {
                    self.pool.suspect_loss(SuspectedLoss::Cut);
                }
                if failure.recovery() == Recovery::Away && self.reused {
                    // The other idle ones are older, so they are probably dead too, and each would cost another attempt.
                    lock(&self.pool.idle).clear();
                }
                let died_idle = self.reused && failure.recovery() == Recovery::Away && !timed_out;
                Err(if died_idle { failure.with_recovery(if_died_idle) } else { failure })
            }
        }
    }

    /// Returns whether the connection came from the pool and has not responded since.
    pub(crate) fn is_reused(&self) -> bool {
        self.reused
    }

    pub(crate) fn connection(&mut self) -> Result<&mut D::Connection> {
        self.connection.as_mut().ok_or_else(closed)
    }

    /// Multiplies the timeout, for slow one-time work.
    pub(crate) fn extend_timeout(&mut self, factor: u32) {
        self.timeout *= factor;
    }

    /// Returns the connection to the pool. It must have no open transaction.
    pub(crate) fn recycle(mut self) {
        if let Some(connection) = self.connection.take().filter(|_| !self.pool.normal.is_closed()) {
            let mut idle = lock(&self.pool.idle);
            if idle.len() < self.pool.max_kept.load(Ordering::Relaxed) {
                idle.push(Idle { connection, used: self.pool.clock.now(), is_suspect: false });
            }
        }
    }
}

impl<D: Database> Drop for PooledConnection<'_, D> {
    fn drop(&mut self) {
        self.pool.in_use.fetch_sub(1, Ordering::SeqCst);
        self.pool.freed.notify_waiters();
    }
}

/// Watches a request. If it goes unanswered, whatever silenced its connection has probably silenced the idle ones too,
/// and trying each in turn would outlast a lease. A caller with a shorter deadline than the pool's cancels the request,
/// so this happens on drop.
struct InFlight<'a, D: Database> {
    pool: &'a Pool<D>,
    /// `None` once the server has responded.
    sent: Option<BootTime>,
}

impl<D: Database> Drop for InFlight<'_, D> {
    fn drop(&mut self) {
        let (Some(sent), pool) = (self.sent, self.pool) else { return };
        let patience = pool.database.timeout() / UNANSWERED_DIVISOR + 2 * pool.round_trip.get();
        if pool.clock.now().since(sent) >= patience {
            lock(&pool.idle).iter_mut().for_each(|idle| idle.is_suspect |= idle.used <= sent);
        }
    }
}

fn closed() -> Failure {
    Failure::new(StoreErrorKind::Unavailable, "the store was closed")
}

async fn within<T>(limit: Duration, timeout_message: &str, result: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(limit, result).await.map_err(|_| {
        Failure::disconnected(format!("{timeout_message} within {limit:?}"))
            .help("check the server and the network, or raise timeout= in the URL")
    })
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
