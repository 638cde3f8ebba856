//! Opens and pools sessions, sends their heartbeats, and detects when they end.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, Weak};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId, Clock, SuspectedLoss};
use tokio::sync::{Notify, watch};

use crate::config::Settings;
use crate::conn::Session;
use crate::conn::connector::Connector;
use crate::conn::heartbeat::{HEARTBEATS_PER_TIMEOUT, Heartbeats, WAITER_HEARTBEATS_PER_TIMEOUT};
use crate::conn::protocol::{Acl, Error, Permission, SessionOptions, SessionState};
use crate::conn::purpose::Purpose;
use crate::conn::slots::{PooledSession, Slots};
use crate::error::{Failure, Result};
use crate::schema::paths::Paths;

const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// The interval between checks for idle sessions.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The TTL used for a session that is opened without a claim. It is the library's default, so that most claims can use
/// that session too.
const DEFAULT_TTL: Duration = Duration::from_secs(30);
/// The margin for a late ping from the leader, which pings its followers every half tick.
const PING_MARGIN: Duration = Duration::from_millis(50);
/// After a failed connection attempt, no new attempt is made for this long.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// The session pool of one store.
pub(crate) struct SessionPool {
    pub(crate) connector: Connector,
    /// Whether each claim has its own session.
    pub(crate) dedicated: bool,
    inherits_acl: bool,
    tick: Duration,
    root: String,
    clock: Clock,
    slots: Arc<Slots>,
    /// The servers' `maxSessionTimeout`, once they have granted less than was asked.
    max_lifetime: Mutex<Option<Duration>>,
    /// Starts the task that closes idle sessions.
    idle_task: Once,
    /// The time and error of the last connection attempt, if it failed.
    last_failure: Mutex<Option<(BootTime, Failure)>>,
    loss: Arc<LossSignal>,
}

/// Signals that a connection was lost.
#[derive(Debug, Default)]
struct LossSignal {
    raised: Mutex<Option<SuspectedLoss>>,
    notify: Notify,
}

impl LossSignal {
    fn raise(&self, loss: SuspectedLoss) {
        let mut raised = self.raised.lock().ignore_poison();
        if *raised != Some(SuspectedLoss::Replaced) {
            *raised = Some(loss);
        }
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
            slots: Arc::default(),
            max_lifetime: Mutex::default(),
            idle_task: Once::new(),
            last_failure: Mutex::default(),
            loss: Arc::default(),
        }
    }

    /// Returns the session for a claim with this TTL.
    pub(crate) async fn for_claim(&self, id: ClaimId, ttl: Duration) -> Result<Arc<Session>> {
        let purpose = self.purpose_of(id, ttl);
        match self.get(purpose).await {
            Err(failure) if failure.is_server_full() && self.slots.make_room() => {
                tokio::time::sleep(RECONNECT_DELAY).await;
                self.get(purpose).await
            }
            result => result,
        }
    }

    /// Returns the session for a claim with this TTL if it is already connected.
    pub(crate) fn for_claim_if_connected(&self, id: ClaimId, ttl: Duration) -> Option<Arc<Session>> {
        let wanted = self.purpose_of(id, ttl);
        self.slots.connected(self.clock.now(), |purpose| *purpose == wanted)
    }

    /// Returns whether the servers are known to allow no session that is long enough for this TTL.
    pub(crate) fn is_capped(&self, ttl: Duration) -> bool {
        self.max_lifetime.lock().ignore_poison().is_some_and(|max| ttl >= max)
    }

    fn purpose_of(&self, id: ClaimId, ttl: Duration) -> Purpose {
        if self.dedicated {
            return Purpose::Dedicated(id, ttl);
        }
        // All TTLs above the servers' limit get the same timeout. The session that found the limit has it too.
        let max = *self.max_lifetime.lock().ignore_poison();
        Purpose::Shared(max.filter(|max| ttl > *max && !self.slots.has(Purpose::Shared(ttl))).unwrap_or(ttl))
    }

    /// Returns the waiter session, which expires soon after its process dies. It is not opened while the servers are
    /// full, because waiters can do without it.
    pub(crate) async fn for_waiters(&self) -> Result<Arc<Session>> {
        match self.connector.lately_full() {
            Some(failure) => self.waiter_session_if_connected().ok_or(failure),
            None => self.get(Purpose::Waiting).await,
        }
    }

    /// Returns the waiter session if it is already connected.
    pub(crate) fn waiter_session_if_connected(&self) -> Option<Arc<Session>> {
        self.slots.connected(self.clock.now(), |purpose| *purpose == Purpose::Waiting)
    }

    /// Returns any connected session that is not dedicated, or opens one. For operations without a claim.
    pub(crate) async fn any(&self) -> Result<Arc<Session>> {
        match self.slots.connected(self.clock.now(), |purpose| !matches!(purpose, Purpose::Dedicated(..))) {
            Some(session) => Ok(session),
            None => self.get(Purpose::Shared(DEFAULT_TTL)).await,
        }
    }

    /// Closes the dedicated session of a claim that has ended, if it has one.
    pub(crate) fn forget(&self, id: ClaimId) {
        self.slots.close_dedicated(id);
    }

    /// Waits until a connection is lost.
    pub(crate) async fn suspected_loss(&self) -> SuspectedLoss {
        loop {
            if let Some(loss) = self.loss.raised.lock().ignore_poison().take() {
                return loss;
            }
            self.loss.notify.notified().await;
        }
    }

    /// Closes all connections. The sessions expire later on the servers.
    pub(crate) fn close(&self) {
        self.slots.close_all();
    }

    async fn get(&self, purpose: Purpose) -> Result<Arc<Session>> {
        let (purpose, slot) = self.slots.slot(purpose);
        let asked = self.clock.now();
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
        // while waiting cannot tell whether its request was sent. Callers that waited for an attempt share its failure.
        if let Some((at, failure)) = &*self.last_failure.lock().ignore_poison()
            && asked.since(*at) < RECONNECT_DELAY
        {
            return Err(failure.clone());
        }
        let connected = self.connect(purpose).await;
        *self.last_failure.lock().ignore_poison() =
            connected.as_ref().err().map(|failure| (self.clock.now(), failure.clone()));
        let session = Arc::new(connected?);
        let task = tokio::spawn(run_heartbeats(session.clone(), self.root.clone(), self.loss.clone()));
        *guard = Some(PooledSession { session: session.clone(), task, last_used: self.clock.now() });
        self.idle_task.call_once(|| {
            tokio::spawn(close_idle_sessions(Arc::downgrade(&self.slots), self.clock.clone()));
        });
        Ok(session)
    }

    async fn connect(&self, purpose: Purpose) -> Result<Session> {
        let started = self.clock.now();
        // Dropping a detached client leaves its session open, so leases that may still be in use are not
        // freed.
        let max_lag = self.tick / 2 + PING_MARGIN;
        let wanted = purpose.lifetime(max_lag);
        let client = self.connector.connect(SessionOptions { timeout: wanted, detached: true }).await?;
        let lifetime = client.session_timeout();
        {
            let mut max = self.max_lifetime.lock().ignore_poison();
            // The protocol has whole milliseconds. An administrator may have raised the limit.
            let is_capped = lifetime.as_millis() < wanted.as_millis();
            *max = if is_capped { Some(lifetime) } else { max.filter(|max| *max >= lifetime) };
        }
        let lag = (lifetime / 4).min(max_lag);
        let acl = if self.connector.login.is_some() { Acl::creator() } else { Acl::anyone(Permission::ALL) };
        let mut session = Session {
            client,
            lifetime,
            is_stretched: lifetime > wanted || purpose == Purpose::Waiting,
            waiters_only: purpose == Purpose::Waiting,
            pace: self.connector.pace.clone(),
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
            .field("servers", &self.connector.endpoints().collect::<Vec<_>>())
            .field("dedicated", &self.dedicated)
            .finish_non_exhaustive()
    }
}

async fn close_idle_sessions(slots: Weak<Slots>, clock: Clock) {
    loop {
        tokio::time::sleep(IDLE_CHECK_INTERVAL).await;
        let Some(slots) = slots.upgrade() else { return };
        slots.close_idle(clock.now());
    }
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
            let was_connected = session.client.state() == SessionState::Connected;
            if session.client.check_stat(&root).await.is_ok() {
                let answered = session.clock.now();
                if was_connected {
                    session.pace.record(answered.since(sent));
                }
                session.heartbeats().answered(sent, answered);
            }
            session.clock.sleep_until(sent.after(interval)).await;
        }
    };
    let suspect_loss = |kind| {
        if !session.waiters_only {
            loss.raise(kind);
        }
    };
    let watching = async {
        while states.changed().await.is_ok() {
            let state = *states.borrow_and_update();
            match state {
                SessionState::Connected => {}
                // The client has left a server that may just be slow.
                SessionState::Disconnected(Error::Silent) => suspect_loss(SuspectedLoss::Cut),
                // This warns the holders until their leases are verified, because reconnecting may take long.
                SessionState::Disconnected(_) => suspect_loss(SuspectedLoss::Replaced),
                SessionState::Ended(_) => break,
            }
        }
    };
    tokio::select! {
        () = heartbeating => {}
        () = watching => {}
        () = session.client.shortened() => {}
    }
    session.ended.store(true, Ordering::Release);
    session.end.send_replace(true);
    suspect_loss(SuspectedLoss::Replaced);
}
