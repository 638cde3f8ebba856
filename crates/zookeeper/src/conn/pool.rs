//! Opens and pools sessions, sends their heartbeats, and detects when they end.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, Clock, SuspectedLoss};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::config::Settings;
use crate::conn::Session;
use crate::conn::connector::Connector;
use crate::conn::heartbeat::{HEARTBEATS_PER_TIMEOUT, Heartbeats, WAITER_HEARTBEATS_PER_TIMEOUT};
use crate::conn::protocol::{Acl, Permission, SessionOptions, SessionState};
use crate::conn::purpose::Purpose;
use crate::error::{Failure, Result};
use crate::schema::paths::Paths;

const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// How long an unused session is kept for reuse.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The TTL used for a session that is opened without a claim.
const DEFAULT_TTL: Duration = Duration::from_secs(10);
/// The margin for a late ping from the leader, which pings its followers every half tick.
const PING_MARGIN: Duration = Duration::from_millis(50);
/// After a failed connection attempt, no new attempt is made for this long.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

struct PooledSession {
    session: Arc<Session>,
    task: JoinHandle<()>,
    last_used: BootTime,
}

type Slot = Arc<tokio::sync::Mutex<Option<PooledSession>>>;

/// The session pool of one store.
pub(crate) struct SessionPool {
    pub(crate) connector: Connector,
    /// Whether each claim has its own session.
    pub(crate) dedicated: bool,
    inherits_acl: bool,
    tick: Duration,
    root: String,
    clock: Clock,
    slots: Mutex<HashMap<Purpose, Slot>>,
    /// The time and error of the last connection attempt, if it failed.
    last_failure: Mutex<Option<(BootTime, Failure)>>,
    loss: Arc<LossSignal>,
}

/// Signals that a connection was lost.
#[derive(Debug, Default)]
struct LossSignal {
    raised: AtomicBool,
    notify: Notify,
}

impl LossSignal {
    fn raise(&self) {
        self.raised.store(true, Ordering::Release);
        self.notify.notify_one();
    }
}

impl SessionPool {
    pub(crate) fn new(settings: &Settings, paths: &Paths, clock: &Clock) -> Self {
        Self {
            connector: Connector::new(settings, clock),
            dedicated: settings.dedicated,
            inherits_acl: settings.inherits_acl,
            tick: settings.tick,
            root: paths.root().to_owned(),
            clock: clock.clone(),
            slots: Mutex::default(),
            last_failure: Mutex::default(),
            loss: Arc::default(),
        }
    }

    /// Returns the session for a claim with this TTL.
    pub(crate) async fn for_claim(&self, id: ClaimId, ttl: Duration) -> Result<Arc<Session>> {
        self.get(if self.dedicated { Purpose::Dedicated(id, ttl) } else { Purpose::Shared(ttl) }).await
    }

    /// Returns the waiter session, which expires soon after its process dies.
    pub(crate) async fn for_waiters(&self) -> Result<Arc<Session>> {
        self.get(Purpose::Waiting).await
    }

    /// Returns the waiter session if it is already connected.
    pub(crate) fn waiter_session_if_connected(&self) -> Option<Arc<Session>> {
        connected(self.lock().get(&Purpose::Waiting)?)
    }

    /// Returns any connected shared session, or opens one. For operations without a claim.
    pub(crate) async fn any(&self) -> Result<Arc<Session>> {
        let slots: Vec<(Purpose, Slot)> =
            self.lock().iter().map(|(purpose, slot)| (*purpose, slot.clone())).collect();
        for (purpose, slot) in slots {
            if let Purpose::Shared(_) = purpose
                && let Some(session) = connected(&slot)
            {
                return Ok(session);
            }
        }
        self.get(Purpose::Shared(DEFAULT_TTL)).await
    }

    /// Closes the dedicated session of a claim that has ended, if it has one.
    pub(crate) fn forget(&self, id: ClaimId) {
        self.lock().retain(|purpose, slot| {
            let is_dedicated = matches!(purpose, Purpose::Dedicated(owner, _) if *owner == id);
            if is_dedicated && let Ok(mut guard) = slot.try_lock() {
                PooledSession::close_in(&mut guard);
            }
            !is_dedicated
        });
    }

    /// Waits until a connection is lost. Returns `SuspectedLoss::Replaced`, which warns holders until their
    /// leases are verified, because reconnecting may take a long time.
    pub(crate) async fn suspected_loss(&self) -> SuspectedLoss {
        while !self.loss.raised.swap(false, Ordering::AcqRel) {
            self.loss.notify.notified().await;
        }
        SuspectedLoss::Replaced
    }

    /// Closes all connections. The sessions expire later on the servers.
    pub(crate) fn close(&self) {
        for (_, slot) in self.lock().drain() {
            if let Ok(mut guard) = slot.try_lock() {
                PooledSession::close_in(&mut guard);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Purpose, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_last_failure(&self) -> MutexGuard<'_, Option<(BootTime, Failure)>> {
        self.last_failure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn get(&self, purpose: Purpose) -> Result<Arc<Session>> {
        let slot = self.lock().entry(purpose).or_default().clone();
        // Hold the slot's mutex while connecting, so that concurrent callers share the session.
        let mut guard = slot.lock().await;
        let now = self.clock.now();
        if let Some(pooled) = &mut *guard
            && !pooled.session.has_ended()
        {
            pooled.last_used = now;
            return Ok(pooled.session.clone());
        }
        PooledSession::close_in(&mut guard);
        // Rate-limit connection attempts. Fail at once instead of sleeping, because a caller that times out
        // while waiting cannot tell whether its request was sent.
        if let Some((at, failure)) = &*self.lock_last_failure()
            && now.since(*at) < RECONNECT_DELAY
        {
            return Err(failure.clone());
        }
        let connected = self.connect(purpose).await;
        let last_failure = connected.as_ref().err().map(|failure| (self.clock.now(), failure.clone()));
        *self.lock_last_failure() = last_failure;
        let session = Arc::new(connected?);
        let task = tokio::spawn(run_heartbeats(session.clone(), self.root.clone(), self.loss.clone()));
        *guard = Some(PooledSession { session: session.clone(), task, last_used: now });
        drop(guard);
        self.sweep(now);
        Ok(session)
    }

    /// Closes sessions that have been unused for longer than `IDLE_TIMEOUT`.
    fn sweep(&self, now: BootTime) {
        self.lock().retain(|_, slot| {
            let Ok(mut guard) = slot.try_lock() else { return true };
            // The heartbeat task and the slot each hold one reference.
            let idle = |pooled: &PooledSession| {
                Arc::strong_count(&pooled.session) <= 2 && now.since(pooled.last_used) > IDLE_TIMEOUT
            };
            if guard.as_ref().is_some_and(idle) {
                PooledSession::close_in(&mut guard);
            }
            guard.is_some() || Arc::strong_count(slot) > 1
        });
    }

    /// Opens a temporary session to find the timeout that the server grants when asked for `lifetime`.
    pub(crate) async fn probe_timeout(&self, lifetime: Duration) -> Result<Duration> {
        Ok(self
            .connector
            .connect(SessionOptions { timeout: lifetime, detached: false })
            .await?
            .session_timeout())
    }

    async fn connect(&self, purpose: Purpose) -> Result<Session> {
        let started = self.clock.now();
        // Dropping a detached client leaves its session open, so leases that may still be in use are not
        // freed.
        let max_lag = self.tick / 2 + PING_MARGIN;
        let wanted = purpose.lifetime(max_lag);
        let client = self.connector.connect(SessionOptions { timeout: wanted, detached: true }).await?;
        let lifetime = client.session_timeout();
        let lag = (lifetime / 4).min(max_lag);
        let acl = if self.connector.login.is_some() { Acl::creator() } else { Acl::anyone(Permission::ALL) };
        let mut session = Session {
            client,
            lifetime,
            max_lease_ttl: purpose.max_lease_ttl(wanted, lifetime),
            waiters_only: purpose == Purpose::Waiting,
            timeout: self.connector.timeout,
            round_trip: self.connector.round_trip.clone(),
            clock: self.clock.clone(),
            heartbeats: Mutex::new(Heartbeats::new(started, lag)),
            ended: AtomicBool::new(false),
            end: watch::Sender::new(false),
            root: self.root.clone(),
            acls: vec![acl],
        };
        if self.inherits_acl {
            session.inherit_root_acl().await.map_err(Failure::not_executed)?;
        }
        Ok(session)
    }
}

impl fmt::Debug for SessionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionPool")
            .field("servers", &self.connector.servers)
            .field("dedicated", &self.dedicated)
            .finish_non_exhaustive()
    }
}

impl PooledSession {
    fn close_in(slot: &mut Option<Self>) {
        if let Some(Self { session, task, last_used: _ }) = slot.take() {
            task.abort();
            session.ended.store(true, Ordering::Release);
            session.end.send_replace(true);
        }
    }
}

fn connected(slot: &Slot) -> Option<Arc<Session>> {
    let session = slot.try_lock().ok()?.as_ref()?.session.clone();
    (session.client.state() == SessionState::Connected).then_some(session)
}

/// Sends a session's heartbeats and detects disconnects and expiry. Losing the waiter session does not warn holders,
/// because its grants are about to be renewed anyway.
async fn run_heartbeats(session: Arc<Session>, root: String, loss: Arc<LossSignal>) {
    let count = if session.waiters_only { WAITER_HEARTBEATS_PER_TIMEOUT } else { HEARTBEATS_PER_TIMEOUT };
    let interval = (session.lifetime / count).max(MIN_HEARTBEAT_INTERVAL);
    let mut states = session.client.states();
    let heartbeating = async {
        loop {
            let sent = session.clock.now();
            if session.client.check_stat(&root).await.is_ok() {
                let answered = session.clock.now();
                session.round_trip.record(answered.since(sent));
                session.heartbeats().answered(sent, answered);
            }
            session.clock.sleep_until(sent.after(interval)).await;
        }
    };
    let suspect_loss = || {
        if !session.waiters_only {
            loss.raise();
        }
    };
    let watching = async {
        while states.changed().await.is_ok() {
            let state = *states.borrow_and_update();
            match state {
                SessionState::Connected => {}
                SessionState::Disconnected => suspect_loss(),
                SessionState::Ended(_) => break,
            }
        }
        session.ended.store(true, Ordering::Release);
        session.end.send_replace(true);
        suspect_loss();
    };
    tokio::select! {
        () = heartbeating => {}
        () = watching => {}
    }
}
