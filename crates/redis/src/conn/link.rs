//! Manages the connection to one server. Every request has a timeout and is sent at most once, and a silent
//! connection is replaced.

mod connection;
mod handshake;

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use leasehold_core::{Clock, StoreErrorKind, SuspectedLoss};
use redis::aio::{MultiplexedConnection, PubSubSink};
use redis::{Cmd, Msg, PushInfo, RedisResult, Value};
use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::connection::Asking;
pub(crate) use self::connection::{Doubts, Live};

use crate::config::{Settings, Site};
use crate::conn::connector::{Door, Manner, login};
use crate::conn::dial::Dialer;
use crate::conn::quorum::Quorum;
use crate::conn::sentinel::{Found, Lookout};
use crate::error::{Fail, Result};
use crate::schema::script::Script;

/// The delay before querying the sentinels again after they name a server that is not a master.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// A connection that has been idle for this long is checked before use, because a proxy may have silently
/// dropped it.
const MAX_UNCHECKED_IDLE: Duration = Duration::from_secs(20);

/// The connection manager for one server. It keeps at most one request connection at a time.
pub(crate) struct Link {
    route: Route,
    limit: Duration,
    restart_delay: Duration,
    label: String,
    quorum: Option<Quorum>,
    clock: Clock,
    doubts: Arc<Doubts>,
    state: Arc<Mutex<State>>,
    attempts: AtomicU64,
    /// The tasks that listen to the sentinels, started on the first connection attempt.
    watching: std::sync::Mutex<JoinSet<()>>,
}

/// How the server is discovered.
enum Route {
    Fixed(Arc<Door>),
    Watched(Arc<Lookout>),
}

#[derive(Default)]
struct State {
    live: Option<Arc<Live>>,
    /// The error from the last connection attempt, if it failed.
    failed: Option<Fail>,
    /// The failover count and the server's `run_id` at the last connection.
    seen: Option<(u64, String)>,
}

impl Link {
    pub(crate) fn new(
        settings: &Settings,
        dialer: &Dialer,
        quorum: Option<Quorum>,
        clock: Clock,
    ) -> Result<Self> {
        let Settings { user, password, database, timeout: limit, .. } = settings;
        let login = login(user.as_deref(), password.as_ref(), *database);
        let manner = Manner { login, limit: *limit, dialer: dialer.clone() };
        let route = match &settings.site {
            Site::Fixed(place) => Route::Fixed(Arc::new(Door::to(place, &manner)?)),
            // `Cluster` creates a separate link for each node.
            Site::Cluster(_) => return Err(Fail::garbled("expected a single server, not a cluster")),
            Site::Watched(sentinels) => Route::Watched(Arc::new(Lookout::new(sentinels, manner)?)),
        };
        Ok(Self {
            route,
            limit: *limit,
            restart_delay: settings.restart_delay,
            label: settings.label.clone(),
            quorum,
            clock,
            doubts: Arc::default(),
            state: Arc::default(),
            attempts: AtomicU64::new(0),
            watching: std::sync::Mutex::default(),
        })
    }

    /// Makes this link report suspected data loss through `doubts`, which all nodes of a cluster share.
    pub(crate) fn doubting(mut self, doubts: &Arc<Doubts>) -> Self {
        self.doubts = doubts.clone();
        self
    }

    /// Returns the timeout for one request.
    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }

    /// Sends one request.
    pub(crate) async fn call(&self, command: &Cmd) -> Result<Value> {
        let live = self.live().await?;
        self.call_on(&live, command).await
    }

    /// Runs a script by its hash, and resends it with its source if the server has not cached it.
    pub(crate) async fn run_on(&self, live: &Live, script: &Script, call: &Cmd) -> Result<Value> {
        match self.call_on(live, call).await {
            Err(fail) if fail.is("NOSCRIPT") => Box::pin(self.call_on(live, &script.with_source(call))).await,
            answer => answer,
        }
    }

    pub(crate) async fn call_on(&self, live: &Live, command: &Cmd) -> Result<Value> {
        let mut connection = live.connection.clone();
        self.answered(live, pin!(connection.send_packed_command(command))).await
    }

    /// Sends `ASKING` and one request to a cluster node that is importing the slot. Scripts must include
    /// their source, because a `NOSCRIPT` error would clear the `ASKING` flag.
    pub(crate) async fn call_asking(&self, live: &Live, command: &Cmd) -> Result<Value> {
        let mut connection = live.connection.clone();
        let mut both = redis::pipe();
        both.add_command(redis::cmd("ASKING")).add_command(command.clone());
        let told = async {
            let told = connection.send_packed_commands(&both, 1, 1).await?;
            Ok(told.into_iter().next().unwrap_or(Value::Nil))
        };
        self.answered(live, pin!(told)).await
    }

    /// Awaits a response with a timeout and updates the connection's health. Takes the future by pinned
    /// reference, because moving it in would store it three times in each request's future.
    async fn answered(
        &self,
        live: &Live,
        answer: Pin<&mut impl Future<Output = RedisResult<Value>>>,
    ) -> Result<Value> {
        let mut asking =
            Asking { live, clock: &self.clock, since: self.clock.now(), least: Some(self.limit / 16) };
        let answer = tokio::select! {
            biased;
            // After a failover, a response from the old master proves nothing.
            () = live.at.outdated() => None,
            answer = timeout(self.limit, answer) => Some(answer),
        };
        asking.least = None;
        let sent = asking.since;
        drop(asking);
        let answer = match answer {
            None => {
                let message = "the sentinels report a new master, so the old master's response was discarded";
                Err(Fail::new(StoreErrorKind::Unavailable, message).help("try again").unknown())
            }
            Some(Err(_)) => {
                live.miss();
                let message = format!("the server did not respond within {:?}", self.limit);
                let help = "check for a slow script or a fork: `redis-cli --latency`";
                Err(Fail::new(StoreErrorKind::Unavailable, message).help(help).unknown())
            }
            Some(Ok(answer)) => {
                let answer = answer.and_then(Value::extract_error).map_err(Fail::from);
                match &answer {
                    // Disconnect from a replica, because the master may have moved.
                    Err(fail) if fail.is("READONLY") || fail.is("MASTERDOWN") => {
                        live.give_up();
                        self.doubts.replaced.notify_one();
                    }
                    Err(fail) if fail.outcome_unknown() => live.give_up(),
                    _ => live.answered(sent),
                }
                answer
            }
        };
        answer.map_err(|fail| live.at.told(fail))
    }

    /// Returns the connection, reconnecting if necessary.
    pub(crate) async fn live(&self) -> Result<Arc<Live>> {
        match self.at_hand() {
            Some(live) => Ok(live),
            None => Box::pin(self.live_anew()).await,
        }
    }

    /// Returns the connection if it is usable without a health check.
    fn at_hand(&self) -> Option<Arc<Live>> {
        self.state.try_lock().ok()?.live.clone().filter(|live| live.is_usable() && !self.is_idle(live))
    }

    fn is_idle(&self, live: &Live) -> bool {
        self.clock.now().since(live.last_used()) >= MAX_UNCHECKED_IDLE
    }

    /// Returns whether a connection is usable. An idle one must reply to `PING` first; an error reply counts.
    async fn is_healthy(&self, live: &Live) -> bool {
        if live.is_usable()
            && self.is_idle(live)
            && self.call_on(live, &redis::cmd("PING")).await.is_err_and(|fail| fail.outcome_unknown())
        {
            live.give_up();
        }
        live.is_usable()
    }

    async fn live_anew(&self) -> Result<Arc<Live>> {
        let before = self.attempts.load(Ordering::SeqCst);
        let mut state = self.state.lock().await;
        // Taken out during the check, so that a caller who times out leaves no silent connection behind.
        if let Some(live) = state.live.take()
            && self.is_healthy(&live).await
        {
            state.live = Some(live.clone());
            return Ok(live);
        }
        // Callers that waited during a failed attempt share its error, instead of each failing in turn.
        if let Some(failed) = state.failed.clone().filter(|_| self.attempts.load(Ordering::SeqCst) != before)
        {
            return Err(failed);
        }
        let connected = match timeout(2 * self.limit, Box::pin(self.connect())).await {
            Ok(connected) => connected,
            Err(_) => Err(self.silent()),
        };
        self.attempts.fetch_add(1, Ordering::SeqCst);
        match connected {
            Ok((live, run_id)) => {
                let (moves, live) = (live.at.moves(), Arc::new(live));
                if let Some(run_id) = run_id {
                    // Check only for a new process at the same address. A failover was reported when it was
                    // announced.
                    let other = |(before, seen): &(u64, String)| *before == moves && *seen != run_id;
                    if state.seen.as_ref().is_some_and(other) {
                        self.doubts.replaced.notify_one();
                    }
                    state.seen = Some((moves, run_id));
                }
                (state.live, state.failed) = (Some(live.clone()), None);
                Ok(live)
            }
            Err(fail) => {
                state.failed = Some(fail.clone());
                Err(fail)
            }
        }
    }

    fn silent(&self) -> Fail {
        match &self.route {
            Route::Fixed(door) => door.silent(),
            Route::Watched(lookout) => lookout.silent(),
        }
    }

    async fn connect(&self) -> Result<(Live, Option<String>)> {
        let lookout = match &self.route {
            Route::Fixed(door) => return self.connect_to(Found::fixed(door.clone())).await,
            Route::Watched(lookout) => lookout,
        };
        self.watch(lookout);
        let until = self.clock.now().after(self.limit / 2);
        loop {
            let found = lookout.find().await?;
            let connected = tokio::select! {
                biased;
                () = found.outdated() => continue,
                connected = self.connect_to(found.clone()) => connected,
            };
            match connected {
                // The sentinels may be about to promote it, or may not have noticed its demotion yet.
                Err(fail) if fail.is("READONLY") && self.clock.now() < until => {}
                Err(fail) if fail.is("READONLY") => {
                    return Err(
                        fail.help("a failover may be in progress: `redis-cli -p 26379 SENTINEL MASTERS`")
                    );
                }
                connected => return connected,
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }

    /// Starts the sentinel listeners, unless they are already running.
    fn watch(&self, lookout: &Arc<Lookout>) {
        let mut tasks = self.watching.lock().unwrap_or_else(PoisonError::into_inner);
        // These tasks end only when their runtime shuts down.
        if !tasks.is_empty() && tasks.try_join_next().is_none() {
            return;
        }
        *tasks = JoinSet::new();
        lookout.watch(&mut tasks);
        let (mut moves, doubts, state) = (lookout.moves(), self.doubts.clone(), self.state.clone());
        tasks.spawn(async move {
            while moves.next().await.is_some() {
                doubts.replaced.notify_one();
                state.lock().await.live.take_if(|live| !live.is_usable());
            }
        });
    }

    async fn connect_to(&self, at: Found) -> Result<(Live, Option<String>)> {
        let dead = Arc::new(AtomicBool::new(false));
        let (doubts, given_up) = (self.doubts.clone(), dead.clone());
        let ended = move || {
            if !given_up.swap(true, Ordering::SeqCst) {
                doubts.cut.notify_one();
            }
        };
        let door = at.door.clone();
        let greeted = async {
            let opened = door.open(ended).await;
            let (connection, driver) = opened.map_err(|error| at.told(door.failed(error.into())))?;
            let mut live = Live::new(connection, at, dead, driver);
            let run_id = self.greet(&mut live).await?;
            Ok((live, run_id))
        };
        door.diagnose(greeted.await).await
    }

    /// Waits until leases granted by this server may have been lost.
    pub(crate) async fn doubt(&self) -> SuspectedLoss {
        self.doubts.next().await
    }

    /// Sends one request without checking the server's role. Uses the existing connection if there is one,
    /// and otherwise a temporary one.
    pub(crate) async fn ask_aside(&self, command: &Cmd) -> Result<Value> {
        if let Some(live) = self.at_hand() {
            return self.call_on(&live, command).await;
        }
        self.door().await?.ask(command).await
    }

    /// Sends one request over a dedicated temporary connection.
    pub(crate) async fn ask_apart(&self, command: &Cmd) -> Result<Value> {
        self.door().await?.ask(command).await
    }

    /// Opens a dedicated connection for push messages. See [`Door::hear`].
    pub(crate) async fn hear(&self) -> Result<(MultiplexedConnection, UnboundedReceiver<PushInfo>)> {
        self.door().await?.hear().await
    }

    async fn door(&self) -> Result<Arc<Door>> {
        Ok(self.found().await?.door)
    }

    /// Returns the server currently in use.
    async fn found(&self) -> Result<Found> {
        match &self.route {
            Route::Fixed(door) => Ok(Found::fixed(door.clone())),
            // Use the same server as the request connection.
            Route::Watched(_) => Ok(self.live().await?.at.clone()),
        }
    }

    /// Opens a dedicated connection subscribed to `channel`. The stream ends on failover.
    pub(crate) async fn subscribe(&self, channel: &str) -> Result<(PubSubSink, BoxStream<'static, Msg>)> {
        let at = self.found().await?;
        let (sink, stream) = at.door.subscribe(channel).await?;
        Ok((sink, stream.take_until(Box::pin(async move { at.outdated().await })).boxed()))
    }

    /// Waits up to half the timeout for `replicas` replicas to confirm this connection's writes. Returns
    /// whether they did.
    pub(crate) async fn replicated(&self, live: &Live, replicas: u32) -> Result<bool> {
        let patience = u64::try_from(self.limit.as_millis() / 2).unwrap_or(1).max(1);
        let mut wait = redis::cmd("WAIT");
        wait.arg(replicas).arg(patience);
        let have = crate::schema::reply::number(&self.call_on(live, &wait).await?)?;
        Ok(have >= i64::from(replicas))
    }

    /// Returns the Sentinel client, if the server is discovered through Sentinel.
    pub(crate) fn lookout(&self) -> Option<&Lookout> {
        match &self.route {
            Route::Fixed(_) => None,
            Route::Watched(lookout) => Some(lookout),
        }
    }

    /// Closes the connection and stops the sentinel listeners.
    pub(crate) async fn close(&self) {
        *self.watching.lock().unwrap_or_else(PoisonError::into_inner) = JoinSet::new();
        self.state.lock().await.live = None;
    }
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link").field("limit", &self.limit).finish_non_exhaustive()
    }
}
