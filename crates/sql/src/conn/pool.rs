//! A small connection pool. Each connection runs one transaction at a time.
//!
//! Transactions are not pipelined on one connection, because the database would sync each commit separately.
//! Commits on separate connections can share a sync.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, RoundTrip, StoreErrorKind, SuspectedLoss};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use crate::conn::database::{Connection as _, Database};
use crate::error::{Fail, Result, What};
use crate::schema::statement::{Row, Statement};

/// The approximate number of round trips to open a connection.
const TO_CONNECT: u32 = 4;
/// From this round-trip time on, the usual idle timeout of a transaction is too short.
const SLOW: Duration = Duration::from_millis(400);
/// Maximum concurrent transactions. More would only wait for each other.
const MOST: usize = 6;
/// Extra connections for renewals and releases, which must not wait behind claims.
const MOST_URGENT: usize = 2;

/// The priority of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Haste {
    /// It can wait for a connection.
    Usual,
    /// A delay could cost a lease.
    Urgent,
}

#[derive(Debug)]
pub(crate) struct Pool<D: Database> {
    pub(crate) database: Arc<D>,
    /// Each connection with the time of its last use.
    idle: Mutex<Vec<(D::Connection, BootTime)>>,
    clock: Clock,
    usual: Semaphore,
    urgent: Semaphore,
    /// The identity of the server that the last connection reached.
    server: Mutex<Option<String>>,
    /// Whether the last connection attempt failed.
    unreached: AtomicBool,
    /// Serializes connection attempts while `unreached` is set.
    turn: tokio::sync::Mutex<()>,
    pub(crate) round_trip: RoundTrip,
    doubt: Mutex<Option<SuspectedLoss>>,
    doubts: Notify,
}

impl<D: Database> Pool<D> {
    pub(crate) fn new(database: Arc<D>, clock: Clock) -> Self {
        Self {
            database,
            idle: Mutex::default(),
            clock,
            usual: Semaphore::new(MOST),
            urgent: Semaphore::new(MOST_URGENT),
            server: Mutex::default(),
            unreached: AtomicBool::new(false),
            turn: tokio::sync::Mutex::default(),
            round_trip: RoundTrip::default(),
            doubt: Mutex::default(),
            doubts: Notify::new(),
        }
    }

    /// Returns whether the link is slow enough to need a longer idle timeout in transactions.
    pub(crate) fn is_slow(&self) -> bool {
        self.round_trip.get() >= SLOW
    }

    /// Checks out an idle connection, or opens a new one.
    pub(crate) async fn lend(&self, haste: Haste) -> Result<Lent<'_, D>> {
        let room = match haste {
            Haste::Usual => &self.usual,
            Haste::Urgent => &self.urgent,
        };
        let timeout = self.database.timeout();
        let room = within(timeout, "no pooled connection became free", room.acquire()).await?;
        let room = room.map_err(|_| closed())?;
        if let Some(max_idle) = self.database.max_idle() {
            let now = self.clock.now();
            lock(&self.idle).retain(|(_, used)| now.since(*used) < max_idle);
        }
        while let Some((connection, _)) = lock(&self.idle).pop() {
            if !connection.is_closed() {
                return Ok(Lent {
                    pool: self,
                    connection: Some(connection),
                    reused: true,
                    timeout,
                    _room: room,
                });
            }
            self.doubt(SuspectedLoss::Cut);
        }
        let connection = self.connect().await?;
        Ok(Lent { pool: self, connection: Some(connection), reused: false, timeout, _room: room })
    }

    async fn connect(&self) -> Result<D::Connection> {
        let silent = format!("no response from {}", self.database.label());
        let connecting = async {
            // Connect one at a time to a struggling server. Abandoned attempts pile up until it recovers, and
            // it accepts only a limited number.
            let _turn =
                if self.unreached.load(Ordering::Acquire) { Some(self.turn.lock().await) } else { None };
            let started = Clock::system().now();
            let connection = self.database.connect().await?;
            self.round_trip.record(Clock::system().now().since(started) / TO_CONNECT);
            Ok(connection)
        };
        let connection = within(self.database.timeout(), &silent, connecting).await.flatten();
        self.unreached.store(connection.is_err(), Ordering::Release);
        let connection = connection?;
        let server = connection.server().to_owned();
        let before = lock(&self.server).replace(server.clone());
        if before.is_some_and(|before| before != server) {
            self.doubt(SuspectedLoss::Replaced);
        }
        Ok(connection)
    }

    pub(crate) fn doubt(&self, doubt: SuspectedLoss) {
        let mut standing = lock(&self.doubt);
        if *standing != Some(SuspectedLoss::Replaced) {
            *standing = Some(doubt);
        }
        drop(standing);
        self.doubts.notify_one();
    }

    pub(crate) async fn doubted(&self) -> SuspectedLoss {
        loop {
            if let Some(doubt) = lock(&self.doubt).take() {
                return doubt;
            }
            self.doubts.notified().await;
        }
    }

    pub(crate) fn close(&self) {
        self.usual.close();
        self.urgent.close();
        lock(&self.idle).clear();
    }
}

/// A checked-out connection. It is closed on drop unless it is [returned](Self::give_back), because its state
/// is unknown.
#[derive(Debug)]
pub(crate) struct Lent<'a, D: Database> {
    pool: &'a Pool<D>,
    connection: Option<D::Connection>,
    /// Whether it came from the pool and has not responded since, so it may be stale.
    reused: bool,
    /// The request timeout.
    timeout: Duration,
    _room: SemaphorePermit<'a>,
}

impl<D: Database> Lent<'_, D> {
    pub(crate) async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        let database = &self.pool.database;
        // Take the connection out, so that cancellation closes it.
        let mut connection = self.connection.take().ok_or_else(closed)?;
        for statement in batch {
            tracing::trace!(target: "leasehold_sql::pool", text = &*statement.text, "sending statement");
        }
        let silent = format!("no response from {}", database.label());
        let sent = Clock::system().now();
        let (done, timed_out) = match within(self.timeout, &silent, connection.run(batch)).await {
            Ok(done) => (done, false),
            Err(silent) => (Err(silent), true),
        };
        match done {
            Ok(rows) => {
                self.pool.round_trip.record(Clock::system().now().since(sent));
                self.connection = Some(connection);
                self.reused = false;
                Ok(rows)
            }
            Err(fail) => {
                if fail.what() == What::Away {
                    self.pool.doubt(SuspectedLoss::Cut);
                }
                if fail.what() == What::Away && self.reused {
                    // The other idle ones are older, so they are probably dead too, and each would cost another attempt.
                    lock(&self.pool.idle).clear();
                }
                // The connection died while idle. A retry is safe, because a first batch never commits
                // anything.
                let ended = self.reused && fail.what() == What::Away && !timed_out;
                Err(if ended { fail.to_do(What::Again) } else { fail })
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
    pub(crate) fn wait_longer(&mut self, times: u32) {
        self.timeout *= times;
    }

    /// Returns the connection to the pool. It must have no open transaction.
    pub(crate) fn give_back(mut self) {
        if let Some(connection) = self.connection.take().filter(|_| !self.pool.usual.is_closed()) {
            lock(&self.pool.idle).push((connection, self.pool.clock.now()));
        }
    }
}

fn closed() -> Fail {
    Fail::new(StoreErrorKind::Unavailable, "the store was closed")
}

async fn within<T>(limit: Duration, silent: &str, done: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(limit, done).await.map_err(|_| {
        Fail::away(format!("{silent} within {limit:?}"))
            .help("check the server and the network, or raise timeout= in the URL")
    })
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
