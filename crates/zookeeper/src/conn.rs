//! Opens and pools sessions, sends their heartbeats, and detects when they end.

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, Clock, RoundTrip, SuspectedLoss};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use zookeeper_client::{Acls, Client, Connector, Error, SessionState, Stat};

use crate::config::Settings;
use crate::fail::{Fail, Result};
use crate::node::Paths;
use crate::touches::{TOUCHES, Touches};
use crate::whose::Whose;

const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
/// How long an unused session is kept for reuse.
const IDLE: Duration = Duration::from_secs(60);
/// The TTL used for a session that is opened without a claim.
const LOOKING: Duration = Duration::from_secs(10);
/// The margin for a late ping from the leader, which pings its followers every half tick.
const LATE: Duration = Duration::from_millis(50);
/// After a failed connection attempt, no new attempt is made for this long.
const BACKOFF: Duration = Duration::from_millis(50);

/// A ZooKeeper session, which may span several connections.
pub(crate) struct Session {
    client: Client,
    /// The session timeout that the server granted.
    pub(crate) life: Duration,
    /// The maximum TTL reported for its leases.
    most: Duration,
    /// Whether this is the waiter session, which has only queue entries and no leases.
    pub(crate) brief: bool,
    timeout: Duration,
    round_trip: Arc<RoundTrip>,
    clock: Clock,
    touches: Mutex<Touches>,
    ended: AtomicBool,
    /// Set to true when the session ends.
    end: watch::Sender<bool>,
    acls: Acls<'static>,
}

impl Session {
    /// Awaits a request with a timeout. After a timeout, the outcome is unknown.
    pub(crate) async fn ask<T>(&self, asked: impl Future<Output = Result<T, Error>>) -> Result<T> {
        self.try_ask(asked).await?.map_err(Fail::from)
    }

    /// Like `ask`, but returns ZooKeeper's error in the inner result for the caller to handle.
    pub(crate) async fn try_ask<T, E>(
        &self,
        asked: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>> {
        self.clock.within(self.timeout + self.round_trip.extra_time(), asked).await.ok_or_else(Fail::silent)
    }

    /// Returns a node's data and stat, or `None` if it does not exist.
    pub(crate) async fn read(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>> {
        match self.try_ask(self.client.get_data(path)).await? {
            Ok(found) => Ok(Some(found)),
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the client. It sends requests in call order, regardless of when their futures are awaited.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn acls(&self) -> Acls<'static> {
        self.acls
    }

    /// Returns the session id.
    pub(crate) fn number(&self) -> i64 {
        self.client.session_id().0
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire) || self.client.state().is_terminated()
    }

    /// Waits until the session has ended.
    pub(crate) async fn ends(&self) {
        let mut end = self.end.subscribe();
        let _ = end.wait_for(|ended| *ended).await;
    }

    /// Records a successful write that was sent at `sent`, and returns the session's minimum remaining time
    /// from `asked`.
    pub(crate) fn lives(&self, sent: BootTime, asked: BootTime) -> Duration {
        let counted = self.touches.lock().unwrap_or_else(PoisonError::into_inner).proved(sent);
        // The session may have been created after `asked`, so cap the result.
        counted.after(self.life).since(asked).min(self.most)
    }

    /// Returns the TTL that a lease really gets, because the server caps sessions at `maxSessionTimeout`. The
    /// waiter session does not limit the later lease.
    pub(crate) fn effective_ttl(&self, requested: Duration) -> Duration {
        if self.brief { requested } else { requested.min(self.life) }
    }

    /// Returns whether an ephemeral node belongs to this session.
    pub(crate) fn made(&self, stat: &Stat) -> bool {
        stat.ephemeral_owner == self.number()
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("life", &self.life).finish_non_exhaustive()
    }
}

struct Open {
    session: Arc<Session>,
    task: JoinHandle<()>,
    used: BootTime,
}

type Slot = Arc<tokio::sync::Mutex<Option<Open>>>;

/// The session pool of one store.
pub(crate) struct Sessions {
    places: String,
    login: Option<leasehold_core::Secret>,
    own: bool,
    timeout: Duration,
    pub(crate) round_trip: Arc<RoundTrip>,
    tick: Duration,
    root: String,
    clock: Clock,
    slots: Mutex<HashMap<Whose, Slot>>,
    /// The time and error of the last connection attempt, if it failed.
    refused: Mutex<Option<(BootTime, Fail)>>,
    doubts: Arc<Doubts>,
}

/// Signals that a connection was lost.
#[derive(Debug, Default)]
struct Doubts {
    cut: AtomicBool,
    notify: Notify,
}

impl Doubts {
    fn raise(&self) {
        self.cut.store(true, Ordering::Release);
        self.notify.notify_one();
    }
}

impl Sessions {
    pub(crate) fn new(settings: &Settings, paths: &Paths, clock: &Clock) -> Self {
        let Settings { places, root: _, login, own, timeout, tick, label: _ } = settings;
        Self {
            places: places.join(","),
            login: login.clone(),
            own: *own,
            timeout: *timeout,
            round_trip: Arc::default(),
            tick: *tick,
            root: paths.root().to_owned(),
            clock: clock.clone(),
            slots: Mutex::default(),
            refused: Mutex::default(),
            doubts: Arc::default(),
        }
    }

    /// Returns the session for a claim with this TTL.
    pub(crate) async fn of(&self, id: ClaimId, ttl: Duration) -> Result<Arc<Session>> {
        self.get(if self.own { Whose::Own(id, ttl) } else { Whose::Shared(ttl) }).await
    }

    /// Returns the waiter session, which expires soon after its process dies.
    pub(crate) async fn brief(&self) -> Result<Arc<Session>> {
        self.get(Whose::Waiting).await
    }

    /// Returns the waiter session if it is already connected.
    pub(crate) fn brief_at_hand(&self) -> Option<Arc<Session>> {
        connected(self.lock().get(&Whose::Waiting)?)
    }

    /// Returns any connected shared session, or opens one. For operations without a claim.
    pub(crate) async fn any(&self) -> Result<Arc<Session>> {
        let slots: Vec<(Whose, Slot)> =
            self.lock().iter().map(|(whose, slot)| (*whose, slot.clone())).collect();
        for (whose, slot) in slots {
            if let Whose::Shared(_) = whose
                && let Some(session) = connected(&slot)
            {
                return Ok(session);
            }
        }
        self.get(Whose::Shared(LOOKING)).await
    }

    /// Closes the dedicated session of a claim that has ended, if it has one.
    pub(crate) fn forget(&self, id: ClaimId) {
        self.lock().retain(|whose, slot| {
            let its = matches!(whose, Whose::Own(of, _) if *of == id);
            if its && let Ok(mut open) = slot.try_lock() {
                Open::close_in(&mut open);
            }
            !its
        });
    }

    /// Waits until a connection is lost. Returns `SuspectedLoss::Replaced`, which warns holders until their leases
    /// are verified, because reconnecting may take a long time.
    pub(crate) async fn doubted(&self) -> SuspectedLoss {
        while !self.doubts.cut.swap(false, Ordering::AcqRel) {
            self.doubts.notify.notified().await;
        }
        SuspectedLoss::Replaced
    }

    /// Closes all connections. The sessions expire later on the servers.
    pub(crate) fn close(&self) {
        for (_, slot) in self.lock().drain() {
            if let Ok(mut open) = slot.try_lock() {
                Open::close_in(&mut open);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Whose, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last_refusal(&self) -> MutexGuard<'_, Option<(BootTime, Fail)>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn get(&self, whose: Whose) -> Result<Arc<Session>> {
        let slot = self.lock().entry(whose).or_default().clone();
        // Hold the slot's mutex while connecting, so that concurrent callers share the session.
        let mut open = slot.lock().await;
        let now = self.clock.now();
        if let Some(there) = &mut *open
            && !there.session.has_ended()
        {
            there.used = now;
            return Ok(there.session.clone());
        }
        Open::close_in(&mut open);
        // Rate-limit connection attempts. Fail at once instead of sleeping, because a caller that times out
        // while waiting cannot tell whether its request was sent.
        if let Some((at, fail)) = &*self.last_refusal()
            && now.since(*at) < BACKOFF
        {
            return Err(fail.clone());
        }
        let connected = self.connect(whose).await;
        let refused = connected.as_ref().err().map(|fail| (self.clock.now(), fail.clone()));
        *self.last_refusal() = refused;
        let session = Arc::new(connected?);
        let task = tokio::spawn(keep(session.clone(), self.root.clone(), self.doubts.clone()));
        *open = Some(Open { session: session.clone(), task, used: now });
        drop(open);
        self.sweep(now);
        Ok(session)
    }

    /// Closes sessions that have been unused for longer than `IDLE`.
    fn sweep(&self, now: BootTime) {
        self.lock().retain(|_, slot| {
            let Ok(mut open) = slot.try_lock() else { return true };
            // The heartbeat task and the slot each hold one reference.
            let idle = |open: &Open| Arc::strong_count(&open.session) <= 2 && now.since(open.used) > IDLE;
            if open.as_ref().is_some_and(idle) {
                Open::close_in(&mut open);
            }
            open.is_some() || Arc::strong_count(slot) > 1
        });
    }

    /// Opens a temporary session to find the timeout that the server grants when asked for `life`.
    pub(crate) async fn granted(&self, life: Duration) -> Result<Duration> {
        Ok(self.reach(Client::connector(), life).await?.session_timeout())
    }

    /// Returns the address of each server in the URL.
    pub(crate) fn places(&self) -> impl Iterator<Item = &str> {
        self.places.split(',')
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn has_login(&self) -> bool {
        self.login.is_some()
    }

    async fn reach(&self, connector: Connector, life: Duration) -> Result<Client> {
        let mut connector = connector.with_session_timeout(life).with_fail_eagerly();
        if let Some(login) = &self.login {
            connector = connector.with_auth("digest", login.expose().as_bytes());
        }
        let connector = &connector;
        let attempt = || async move {
            let started = self.clock.now();
            let client = connector.clone().connect(&self.places).await?;
            // The handshake is followed by a ping.
            self.round_trip.record(self.clock.now().since(started) / 2);
            Ok::<_, Error>(client)
        };
        let mut first = std::pin::pin!(attempt());
        let mut connected = self.clock.within(self.timeout, first.as_mut()).await;
        if connected.is_none() {
            // The server may be silent, or the link slow: try again, and keep the first attempt going meanwhile.
            let either = async {
                tokio::select! {
                    connected = first => connected,
                    connected = attempt() => connected,
                }
            };
            connected = self.clock.within(self.timeout, either).await;
        }
        match connected {
            None => Err(never_sent(Fail::silent())),
            Some(connected) => connected.map_err(|error| never_sent(Fail::from(error))),
        }
    }

    async fn connect(&self, whose: Whose) -> Result<Session> {
        let asked = self.clock.now();
        // Dropping a detached client leaves its session open, so leases that may still be in use are not
        // freed.
        let late = self.tick / 2 + LATE;
        let wanted = whose.life(late);
        let client = self.reach(Client::connector().with_detached(), wanted).await?;
        let life = client.session_timeout();
        let lag = (life / 4).min(late);
        Ok(Session {
            client,
            life,
            most: whose.most(wanted, life),
            brief: whose == Whose::Waiting,
            timeout: self.timeout,
            round_trip: self.round_trip.clone(),
            clock: self.clock.clone(),
            touches: Mutex::new(Touches::new(asked, lag)),
            ended: AtomicBool::new(false),
            end: watch::Sender::new(false),
            acls: if self.login.is_some() { Acls::creator_all() } else { Acls::anyone_all() },
        })
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions")
            .field("places", &self.places)
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

impl Open {
    fn close_in(slot: &mut Option<Self>) {
        if let Some(Self { session, task, used: _ }) = slot.take() {
            task.abort();
            session.ended.store(true, Ordering::Release);
            session.end.send_replace(true);
        }
    }
}

fn connected(slot: &Slot) -> Option<Arc<Session>> {
    let session = slot.try_lock().ok()?.as_ref()?.session.clone();
    (session.client.state() == SessionState::SyncConnected).then_some(session)
}

/// Marks a connection failure as having had no effect, because no request was sent.
fn never_sent(fail: Fail) -> Fail {
    fail.known()
}

/// Sends a session's heartbeats and detects disconnects and expiry. The waiter session relies on the client
/// library's pings instead, and losing it does not warn holders.
async fn keep(session: Arc<Session>, root: String, doubts: Arc<Doubts>) {
    let pause = (session.life / TOUCHES).max(SHORTEST_PAUSE);
    let mut states = session.client.state_watcher();
    let touching = async {
        if session.brief {
            std::future::pending::<()>().await;
        }
        loop {
            let sent = session.clock.now();
            if session.client.check_stat(&root).await.is_ok() {
                let answered = session.clock.now();
                session.round_trip.record(answered.since(sent));
                session.touches.lock().unwrap_or_else(PoisonError::into_inner).answered(sent, answered);
            }
            session.clock.sleep_until(sent.after(pause)).await;
        }
    };
    let doubt = || {
        if !session.brief {
            doubts.raise();
        }
    };
    let watching = async {
        loop {
            match states.changed().await {
                SessionState::SyncConnected => {}
                state => {
                    if state.is_terminated() {
                        session.ended.store(true, Ordering::Release);
                        session.end.send_replace(true);
                        doubt();
                        return;
                    }
                    doubt();
                }
            }
        }
    };
    tokio::select! {
        () = touching => {}
        () = watching => {}
    }
}
