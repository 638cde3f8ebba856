//! The shared connection: connecting on demand, limits on concurrent requests, timeouts and replacement.

mod overdue;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, RoundTrip, StoreErrorKind};
use tokio::sync::Semaphore;

use self::overdue::Probe;
use crate::backend::{Backend, Profile};
use crate::error::{Failure, Result};

/// The requests that may be in flight in each lane. Each may need a connection of its own.
pub(crate) const MAX_REQUESTS: usize = 12;
/// The least time for connecting and logging in.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// A database that is silent for this many round trips is no longer merely slow.
const SILENT_ROUND_TRIPS: u32 = 3;

type Connecting<C> = Shared<BoxFuture<'static, Result<Arc<C>>>>;

/// Renewals and releases have their own limit, so that they never wait behind claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    Ordinary,
    Urgent,
}

/// A response, with the times of its request on the client's clock.
#[derive(Debug)]
pub(crate) struct Timed<T> {
    pub(crate) value: T,
    pub(crate) sent: BootTime,
    pub(crate) received: BootTime,
}

pub(crate) struct Link<B: Backend> {
    pub(crate) backend: B,
    pub(crate) profile: Profile,
    pub(crate) clock: Clock,
    lanes: [Arc<Semaphore>; 2],
    state: Mutex<State<B::Connection>>,
    is_used: AtomicBool,
}

struct State<C> {
    connection: Option<Connecting<C>>,
    /// The newest request that has had a response.
    answered: Option<Timed<()>>,
    round_trip: Duration,
    /// The newest response that came after the usual timeout.
    late: Option<Timed<()>>,
    /// The connections that have timed out since the last response.
    timeouts: u32,
    probe: Option<Probe<C>>,
}

impl<B: Backend> Link<B> {
    pub(crate) fn new(backend: B, clock: Clock) -> Arc<Self> {
        let state = State {
            connection: None,
            answered: None,
            round_trip: Duration::ZERO,
            late: None,
            timeouts: 0,
            probe: None,
        };
        let profile = backend.profile();
        let lanes = [(); 2].map(|()| Arc::new(Semaphore::new(MAX_REQUESTS)));
        Arc::new(Self { backend, profile, clock, lanes, state: Mutex::new(state), is_used: false.into() })
    }

    /// Returns whether the store has ever responded, or has been sent a write.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Returns the average duration of recent requests.
    pub(crate) fn round_trip(&self) -> Duration {
        self.state().round_trip
    }

    /// Returns how much longer a call of several requests may take. It is zero unless slow responses keep arriving.
    pub(crate) fn extra_time(&self) -> Duration {
        let state = self.state();
        let Some(newest) = &state.answered else { return Duration::ZERO };
        // Earlier responses count too, because a database may be slow only to write.
        let took = newest.received.since(newest.sent).max(state.round_trip).max(self.late_round_trip(&state));
        let is_silent = self.clock.now().since(newest.received) > took * SILENT_ROUND_TRIPS;
        if is_silent || self.profile.patience.is_zero() {
            return Duration::ZERO;
        }
        let link = RoundTrip::default();
        link.record(took);
        link.extra_time()
    }

    /// Sends a request that changes nothing.
    pub(crate) async fn read<T, F>(
        self: &Arc<Self>,
        lane: Lane,
        request: impl Fn(Arc<B::Connection>) -> F,
    ) -> Result<Timed<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.request(lane, request).await.map_err(Failure::not_executed)
    }

    /// Sends a write.
    pub(crate) async fn write<T, F>(
        self: &Arc<Self>,
        lane: Lane,
        request: impl Fn(Arc<B::Connection>) -> F,
    ) -> Result<Timed<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.request(lane, move |connection| {
            self.is_used.store(true, Ordering::Relaxed);
            request(connection)
        })
        .await
    }

    async fn request<T, F>(
        self: &Arc<Self>,
        lane: Lane,
        request: impl Fn(Arc<B::Connection>) -> F,
    ) -> Result<Timed<T>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let mut may_retry = self.state().connection.is_some();
        loop {
            let permit = self.lanes[lane as usize].clone().acquire_owned().await;
            let connecting = self.connect();
            let connection = connecting.clone().await.inspect_err(|_| _ = self.discard(&connecting))?;
            // The request outlives a caller that gives up. Dropping it would close a healthy connection, and
            // would leave a silent one undetected.
            let link = self.clone();
            let response = request(connection);
            let task = tokio::spawn(async move {
                let _permit = permit;
                link.timed(&connecting, response).await
            });
            match task.await.unwrap_or_else(|error| Err(aborted(error).unknown())) {
                // A new connection has the current credentials.
                Err(failure) if is_denied(&failure) && !failure.is_unknown() && may_retry => {
                    may_retry = false
                }
                result => return result,
            }
        }
    }

    async fn timed<T: Send + 'static>(
        self: &Arc<Self>,
        connecting: &Connecting<B::Connection>,
        response: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<Timed<T>> {
        let sent = self.clock.now();
        let mut response = response.boxed();
        let result = tokio::select! {
            biased;
            result = &mut response => result,
            waited = self.give_up(connecting, sent) => {
                self.listen_for_late(sent, response);
                Err(self.backend.timeout_cause().unwrap_or_else(|| silent(waited)).unknown())
            }
        };
        let value = result.inspect_err(|failure| {
            if is_denied(failure) {
                self.discard(connecting);
            }
        })?;
        let received = self.clock.now();
        self.note_if_late(sent, received);
        let mut state = self.state();
        if state.answered.as_ref().is_none_or(|newest| newest.sent <= sent) {
            state.answered = Some(Timed { value: (), sent, received });
        }
        state.timeouts = 0;
        state.round_trip = (state.round_trip * 7 + received.since(sent)) / 8;
        self.is_used.store(true, Ordering::Relaxed);
        Ok(Timed { value, sent, received })
    }

    fn connect(self: &Arc<Self>) -> Connecting<B::Connection> {
        let start = || {
            let link = self.clone();
            let limit = CONNECT_TIMEOUT.max(self.profile.timeout * 4).max(self.profile.patience);
            let task = tokio::spawn(async move { tokio::time::timeout(limit, link.dial()).await });
            let connected = async move {
                let connection = task.await.map_err(aborted)?.unwrap_or_else(|_| Err(silent(limit)));
                connection.map(Arc::new).map_err(Failure::not_executed)
            };
            let connecting = connected.boxed().shared();
            // A failure is forgotten even if its callers have gone, so that a later request does not get it.
            let link = Arc::downgrade(self);
            let watched = connecting.clone();
            tokio::spawn(async move {
                if let (Err(_), Some(link)) = (watched.clone().await, link.upgrade()) {
                    link.discard(&watched);
                }
            });
            connecting
        };
        self.state().connection.get_or_insert_with(start).clone()
    }

    /// Connects. A login that outlasts a request's timeout may be slow, or its connection may be dead. So it goes on, and
    /// a second one starts beside it. Only the first one's failure counts, since a full server may refuse the second.
    async fn dial(&self) -> Result<B::Connection> {
        let second = async {
            tokio::time::sleep(self.profile.timeout).await;
            self.backend.connect().await
        };
        tokio::select! {
            biased;
            result = self.backend.connect() => result,
            Ok(connection) = second => Ok(connection),
        }
    }

    /// Makes the next request connect again, unless that has happened. Returns whether it had not.
    fn discard(&self, connecting: &Connecting<B::Connection>) -> bool {
        self.state().connection.take_if(|current| current.ptr_eq(connecting)).is_some()
    }

    pub(crate) async fn close(&self) {
        use crate::backend::Connection as _;
        let connecting = self.state().connection.take();
        if let Some(Ok(connection)) = connecting.and_then(|connecting| connecting.now_or_never()) {
            drop(tokio::time::timeout(CLOSE_TIMEOUT, connection.close()).await);
        }
    }

    fn state(&self) -> MutexGuard<'_, State<B::Connection>> {
        self.state.lock().ignore_poison()
    }
}

fn is_denied(failure: &Failure) -> bool {
    failure.kind() == StoreErrorKind::Denied
}

fn silent(limit: Duration) -> Failure {
    Failure::new(StoreErrorKind::Unavailable, format!("no response within {limit:.1?}"))
        .help("check the server, and the network to it")
}

fn aborted(error: tokio::task::JoinError) -> Failure {
    Failure::new(StoreErrorKind::Unexpected, "the request's task has failed").because(error)
}
