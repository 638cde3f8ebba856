//! A small connection pool. Each connection runs one transaction at a time.
//!
//! The transactions of different locks are not pipelined on one connection, because the database would sync each commit
//! separately. Commits on separate connections can share a sync.

mod idle;
mod leases;
mod login;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, StoreErrorKind, SuspectedLoss};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::task::JoinHandle;

pub(crate) use self::idle::MAX_SPARE_IDLE;
use self::leases::HeldLeases;
use crate::conn::database::{Connection as _, Database};
use crate::conn::pace::Pace;
use crate::error::{Failure, Recovery, Result};
use crate::schema::statement::{Row, Statement};

/// Maximum concurrent transactions. More would only wait for each other.
const MAX_CONNECTIONS: usize = 6;
/// Extra connections for releases, which must not wait behind claims.
const MAX_URGENT_CONNECTIONS: usize = 2;
/// Extra connections for renewals, which must not wait behind anything else.
pub(crate) const MAX_RENEWAL_CONNECTIONS: usize = 3;
/// Maximum idle connections.
const MAX_KEPT: usize = MAX_CONNECTIONS + MAX_URGENT_CONNECTIONS + MAX_RENEWAL_CONNECTIONS;

/// A cancelled request counts as unanswered after this part of the timeout, besides a few round trips.
const UNANSWERED_DIVISOR: u32 = 16;
/// How long after a full server's refusal requests share the open connections without asking for another.
const FULL_PAUSE: Duration = Duration::from_secs(1);
/// How often a client that makes requests asks whether its server is outdated. Each renewal of a default lease does.
const SURVEY_INTERVAL: Duration = Duration::from_secs(8);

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

/// When a new connection's session is set up and its server checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SetUp {
    AtOnce,
    WithFirstBatch,
}

/// A connection, with the time of its last use if it came from the pool.
type Found<C> = (C, Option<BootTime>);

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
    /// The task that closes unused connections. It runs on the runtime of the first request.
    closing_task: Mutex<Option<JoinHandle<()>>>,
    pub(crate) leases: HeldLeases,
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
    /// Limits the logins that go on after their request has found another connection.
    spare_logins: Arc<Semaphore>,
    /// How many second logins may start before one succeeds. A pool that has never connected starts none.
    second_logins: AtomicUsize,
    /// The identity of the server that the last connection reached.
    server: Mutex<Option<String>>,
    /// When the hosts were last surveyed, or the first request was made.
    surveyed: Mutex<Option<BootTime>>,
    /// Whether the last connection attempt failed.
    unreachable: AtomicBool,
    /// Serializes connection attempts while `unreachable` is set.
    connect_lock: tokio::sync::Mutex<()>,
    pub(crate) pace: Arc<Pace>,
    loss: Mutex<Option<SuspectedLoss>>,
    loss_signal: Notify,
}

impl<D: Database> Pool<D> {
    pub(crate) fn new(database: Arc<D>, clock: Clock) -> Self {
        let pool = Self {
            pace: database.pace(),
            database,
            idle: Mutex::default(),
            closing_task: Mutex::default(),
            leases: HeldLeases::new(clock.clone()),
            in_use: AtomicUsize::new(0),
            freed: Notify::new(),
            full: Mutex::default(),
            max_kept: AtomicUsize::new(MAX_KEPT),
            few_connections: AtomicBool::new(false),
            clock,
            normal: Semaphore::new(MAX_CONNECTIONS),
            urgent: Semaphore::new(MAX_URGENT_CONNECTIONS),
            renewal: Semaphore::new(MAX_RENEWAL_CONNECTIONS),
            spare_logins: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            second_logins: AtomicUsize::new(0),
            server: Mutex::default(),
            surveyed: Mutex::default(),
            unreachable: AtomicBool::new(false),
            connect_lock: tokio::sync::Mutex::default(),
            loss: Mutex::default(),
            loss_signal: Notify::new(),
        };
        if pool.database.has_few_connections() {
            pool.use_few_connections();
        }
        pool
    }

    /// Keeps one connection from now on. A renewal still opens another while that one is in use, and so does a release
    /// that has waited for it in vain.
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
            self.idle.lock().ignore_poison().truncate(keep.into());
        }
    }

    /// Returns whether the server refuses a connection besides the pool's own because it has too many.
    pub(crate) async fn is_server_full(self: &Arc<Self>) -> bool {
        let spare = async {
            self.checkout(Priority::Normal).await?.recycle();
            let opened = self.pace.within(self.database.connect_timeout(), self.database.connect()).await;
            opened.map_err(|limit| timed_out("no response", limit))?
        };
        spare.await.is_err_and(|failure| failure.is_server_full())
    }

    pub(crate) fn has_idle(&self) -> bool {
        !self.idle.lock().ignore_poison().is_empty()
    }

    /// Checks out an idle connection, or opens a new one. If the server is full, waits for one that is in use.
    pub(crate) async fn checkout(self: &Arc<Self>, priority: Priority) -> Result<PooledConnection<'_, D>> {
        self.checkout_with(priority, SetUp::AtOnce).await
    }

    /// Checks out a connection for a batch that only reads, and that may travel with the connection's set-up.
    pub(crate) async fn checkout_first(self: &Arc<Self>) -> Result<PooledConnection<'_, D>> {
        let mut conn = self.checkout_with(Priority::Urgent, SetUp::WithFirstBatch).await?;
        conn.timeout = self.database.connect_timeout();
        Ok(conn)
    }

    async fn checkout_with(
        self: &Arc<Self>,
        priority: Priority,
        set_up: SetUp,
    ) -> Result<PooledConnection<'_, D>> {
        let permit = match priority {
            Priority::Normal => &self.normal,
            Priority::Urgent => &self.urgent,
            Priority::Renewal => &self.renewal,
        };
        let timeout = self.database.timeout();
        let permit = self.pace.within(timeout, permit.acquire()).await;
        let permit = permit.map_err(|limit| timed_out("no pooled connection became free", limit))?;
        let permit = permit.map_err(|_| closed())?;
        if priority != Priority::Normal {
            // This client may hold a lease, and must not have to compete for a connection.
            self.keep_connection(true);
        }
        self.start_closing_unused();
        self.survey_if_due();
        if priority != Priority::Renewal {
            self.await_only_connection().await;
        }
        let (connection, idle_since) = self.find_connection(set_up).await?;
        let others_in_use = self.in_use.fetch_add(1, Ordering::SeqCst);
        if priority == Priority::Renewal && others_in_use == 0 {
            self.keep_a_spare_if_slow();
        }
        Ok(PooledConnection {
            pool: self,
            connection: Some(connection),
            idle_since,
            set_up,
            timeout,
            permit: Some(permit),
        })
    }

    async fn find_connection(self: &Arc<Self>, set_up: SetUp) -> Result<Found<D::Connection>> {
        let mut stale = None;
        let mut refusal = self.recent_refusal();
        let mut has_asked = false;
        let mut deadline = pin!(tokio::time::sleep(self.database.timeout()));
        loop {
            let freed = self.freed.notified();
            if let Some(found) = self.take_idle(&mut stale) {
                return Ok(found);
            }
            match refusal.take() {
                Some(failure) if stale.is_none() && self.in_use.load(Ordering::SeqCst) > 0 => {
                    tokio::select! {
                        biased;
                        () = freed => {
                            refusal = Some(failure);
                            has_asked = false;
                        }
                        () = &mut deadline => return Err(failure),
                    }
                }
                // A connection that may be dead is better than none.
                Some(failure) if has_asked => return stale.ok_or(failure),
                Some(_) | None => match Box::pin(self.connect_or_take(set_up)).await {
                    Err(failure) if failure.is_server_full() => {
                        *self.full.lock().ignore_poison() = Some((failure.clone(), Clock::system().now()));
                        refusal = Some(failure);
                        has_asked = true;
                    }
                    found => return found,
                },
            }
        }
    }

    /// Adds an idle connection, or closes it if there are enough.
    fn keep(&self, connection: D::Connection, used: BootTime) {
        let mut idle = self.idle.lock().ignore_poison();
        if !self.normal.is_closed() && idle.len() < self.max_kept.load(Ordering::Relaxed) {
            // On a slow link they take turns, so that a spare one does not grow too old to use.
            let index = if self.pace.is_slow() { 0 } else { idle.len() };
            idle.insert(index, Idle { connection, used, is_suspect: false });
        }
    }

    fn recent_refusal(&self) -> Option<Failure> {
        let mut full = self.full.lock().ignore_poison();
        full.take_if(|(_, at)| Clock::system().now().since(*at) >= FULL_PAUSE);
        full.as_ref().map(|(failure, _)| failure.clone())
    }

    /// Takes the last idle connection that can be trusted. Closes those that it skips, except for one in `stale`.
    fn take_idle(&self, stale: &mut Option<Found<D::Connection>>) -> Option<Found<D::Connection>> {
        loop {
            let Idle { connection, used, is_suspect } = self.idle.lock().ignore_poison().pop()?;
            let is_old = self.database.max_idle().is_some_and(|max| self.clock.now().since(used) >= max);
            if connection.is_closed() || self.is_outdated(&connection) {
                self.suspect_loss(SuspectedLoss::Cut);
            } else if is_old || is_suspect {
                stale.get_or_insert((connection, Some(used)));
            } else {
                return Some((connection, Some(used)));
            }
        }
    }

    /// Awaits a response for `limit`. A slow server gets another round trip, while a login starts in case the connection is
    /// dead.
    async fn await_response<T>(
        self: &Arc<Self>,
        limit: Duration,
        response: impl Future<Output = T>,
    ) -> Result<T> {
        let mut response = pin!(response);
        if let Ok(response) = tokio::time::timeout(limit, &mut response).await {
            return Ok(response);
        }
        let extension = self.pace.extension().min(self.pace.round_trip());
        if !extension.is_zero() {
            self.start_spare_login();
            if let Ok(response) = tokio::time::timeout(extension, response).await {
                return Ok(response);
            }
        }
        Err(self.no_response(limit + extension))
    }

    fn no_response(&self, limit: Duration) -> Failure {
        timed_out(&format!("no response from {}", self.database.label()), limit)
    }

    fn survey_if_due(&self) {
        if self.database.hosts().is_none() {
            return;
        }
        let now = self.clock.now();
        let mut surveyed = self.surveyed.lock().ignore_poison();
        if now.since(*surveyed.get_or_insert(now)) >= SURVEY_INTERVAL {
            *surveyed = Some(now);
            drop(surveyed);
            self.database.survey();
        }
    }

    fn is_outdated(&self, connection: &D::Connection) -> bool {
        self.database.hosts().is_some_and(|hosts| hosts.is_outdated(connection.server_identity()))
    }

    fn note_server(&self, server: &str) {
        let before = self.server.lock().ignore_poison().replace(server.to_owned());
        if before.is_some_and(|before| before != server) {
            self.suspect_loss(SuspectedLoss::Replaced);
        }
    }

    pub(crate) fn suspect_loss(&self, loss: SuspectedLoss) {
        let mut pending = self.loss.lock().ignore_poison();
        if *pending != Some(SuspectedLoss::Replaced) {
            *pending = Some(loss);
        }
        drop(pending);
        self.loss_signal.notify_one();
    }

    pub(crate) async fn suspected_loss(&self) -> SuspectedLoss {
        loop {
            if let Some(loss) = self.loss.lock().ignore_poison().take() {
                return loss;
            }
            match self.database.hosts() {
                None => self.loss_signal.notified().await,
                Some(hosts) => tokio::select! {
                    () = self.loss_signal.notified() => {}
                    () = hosts.outdated() => return SuspectedLoss::Replaced,
                },
            }
        }
    }

    pub(crate) fn close(&self) {
        self.normal.close();
        self.urgent.close();
        self.renewal.close();
        self.idle.lock().ignore_poison().clear();
    }
}

/// A checked-out connection. It is closed on drop unless it is [returned](Self::recycle), because its state
/// is unknown.
#[derive(Debug)]
pub(crate) struct PooledConnection<'a, D: Database> {
    pool: &'a Arc<Pool<D>>,
    connection: Option<D::Connection>,
    /// When it was last used, if it came from the pool and has not responded since. It may be stale.
    idle_since: Option<BootTime>,
    set_up: SetUp,
    /// The request timeout.
    timeout: Duration,
    /// `None` in a [shared](Self::clone_handle) handle.
    permit: Option<SemaphorePermit<'a>>,
}

impl<D: Database> PooledConnection<'_, D> {
    /// Returns another handle to the connection, if it can pipeline batches.
    pub(crate) fn clone_handle(&self) -> Option<Self> {
        let Self { pool, idle_since, set_up, timeout, .. } = *self;
        let connection = Some(self.connection.as_ref()?.clone_handle()?);
        Some(Self { pool, connection, idle_since, set_up, timeout, permit: None })
    }

    /// Runs a batch. The first on a connection must be safe to repeat, because it is retried if the connection has died.
    pub(crate) async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        self.send(batch, Recovery::Again).await
    }

    /// Runs a batch that may take effect although its connection fails.
    pub(crate) async fn run_once(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        self.send(batch, Recovery::Away).await
    }

    async fn send(&mut self, batch: &[Statement], if_died_idle: Recovery) -> Result<Vec<Vec<Row>>> {
        // Take the connection out, so that cancellation closes it.
        let mut connection = self.connection.take().ok_or_else(closed)?;
        for statement in batch {
            tracing::trace!(target: "leasehold_sql::pool", text = &*statement.text, "sending statement");
        }
        let sent = Clock::system().now();
        let mut in_flight = InFlight { pool: self.pool, sent: Some(self.pool.clock.now()) };
        let response = self.pool.await_response(self.timeout, connection.run(batch)).await;
        let timed_out = response.is_err();
        in_flight.sent.take_if(|_| !timed_out);
        drop(in_flight);
        let response = match response.flatten() {
            Ok(_) if self.pool.is_outdated(&connection) => Err(outdated()),
            response => response,
        };
        match response {
            Ok(rows) => {
                self.pool.pace.record(Clock::system().now().since(sent));
                if self.set_up == SetUp::WithFirstBatch && self.idle_since.is_none() {
                    self.pool.note_server(connection.server_identity());
                }
                self.connection = Some(connection);
                self.idle_since = None;
                Ok(rows)
            }
            Err(failure) => {
                if failure.recovery() == Recovery::Away {
                    self.pool.suspect_loss(SuspectedLoss::Cut);
                }
                if failure.recovery() == Recovery::Away && self.idle_since.is_some() {
                    // The other idle ones are older, so they are probably dead too, and each would cost another attempt.
                    self.pool.idle.lock().ignore_poison().clear();
                }
                let died_idle =
                    self.idle_since.is_some() && failure.recovery() == Recovery::Away && !timed_out;
                Err(if died_idle { failure.with_recovery(if_died_idle) } else { failure })
            }
        }
    }

    /// Returns how long ago the connection was last used, if it came from the pool and has not responded since.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        self.idle_since.map(|since| self.pool.clock.now().since(since))
    }

    pub(crate) fn connection(&mut self) -> Result<&mut D::Connection> {
        self.connection.as_mut().ok_or_else(closed)
    }

    /// Multiplies the timeout, for slow one-time work.
    pub(crate) fn extend_timeout(&mut self, factor: u32) {
        self.timeout *= factor;
    }

    /// Returns the connection to the pool, unless a batch has failed on it. It must have no open transaction.
    pub(crate) fn recycle(mut self) {
        if let Some(connection) = self.connection.take() {
            self.pool.keep(connection, self.pool.clock.now());
        }
    }
}

impl<D: Database> Drop for PooledConnection<'_, D> {
    fn drop(&mut self) {
        if self.permit.is_some() {
            self.pool.in_use.fetch_sub(1, Ordering::SeqCst);
            self.pool.freed.notify_waiters();
        }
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
        let patience = pool.database.timeout() / UNANSWERED_DIVISOR + 2 * pool.pace.round_trip();
        if pool.clock.now().since(sent) >= patience.min(pool.database.timeout()) {
            pool.idle.lock().ignore_poison().iter_mut().for_each(|idle| idle.is_suspect |= idle.used <= sent);
        }
    }
}

fn closed() -> Failure {
    Failure::new(StoreErrorKind::Unavailable, "the store was closed")
}

fn outdated() -> Failure {
    Failure::disconnected("the server that responded is no longer the primary").help("try again").unknown()
}

fn timed_out(message: &str, limit: Duration) -> Failure {
    Failure::disconnected(format!("{message} within {limit:?}"))
        .help("check the server and the network, or raise timeout= in the URL")
}
