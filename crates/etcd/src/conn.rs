//! Manages the connection to the cluster: one member at a time, with a timeout on every request.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{Op, Result as StoreResult, SuspectedLoss};
use tokio::sync::Notify;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Response, Status};

use crate::config::{Settings, Tls};
use crate::fail::{Fail, Result, What};
use crate::proto::auth_client::AuthClient;
use crate::proto::{AuthenticateRequest, ResponseHeader};
use crate::tls_probe;

/// The HTTP/2 ping interval while requests are in flight. etcd disconnects clients that ping more often than
/// every 5 s (`--grpc-keepalive-min-time`), so request timeouts usually detect a dead connection first.
const PING: Duration = Duration::from_secs(6);
/// Idle time before a TCP keepalive, well below the 60 s after which common load balancers drop a connection.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);
/// The maximum response size, larger than any practical queue. etcd itself limits requests to 1.5 MB.
const MOST_BYTES: usize = 64 << 20;

type Answering<T> = Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send>>;

/// The cluster's members, one of which is in use at a time.
pub(crate) struct Link {
    hosts: Vec<Host>,
    at: AtomicUsize,
    /// Whether any call has succeeded.
    answered: AtomicBool,
    settings: Settings,
    token: Mutex<Option<MetadataValue<Ascii>>>,
    seen: Mutex<Seen>,
    doubt: Mutex<Option<SuspectedLoss>>,
    doubts: Notify,
}

struct Host {
    place: String,
    endpoint: Endpoint,
    channel: Mutex<Option<Channel>>,
}

/// The cluster id and revision from the responses so far.
#[derive(Debug, Default, Clone, Copy)]
struct Seen {
    cluster: u64,
    revision: i64,
    /// The highest revision ever seen, even if the cluster was replaced since. No token may be lower.
    highest: i64,
}

impl Link {
    pub(crate) fn new(settings: &Settings) -> StoreResult<Self> {
        let hosts = settings.places.iter().map(|place| {
            let endpoint = endpoint(place, settings).map_err(|fail| {
                let fail: Fail = fail;
                fail.into_error(Op::Open, None, &settings.label)
            })?;
            Ok(Host { place: place.clone(), endpoint, channel: Mutex::new(None) })
        });
        let hosts = hosts.collect::<StoreResult<Vec<_>>>()?;
        // Start at a random member to spread the load.
        let at = AtomicUsize::new(fastrand::usize(..hosts.len().max(1)));
        Ok(Self {
            hosts,
            at,
            answered: AtomicBool::new(false),
            settings: settings.clone(),
            token: Mutex::default(),
            seen: Mutex::default(),
            doubt: Mutex::default(),
            doubts: Notify::new(),
        })
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(|host| host.place.as_str())
    }

    /// Sends a request to the current member, and fails over to the next if it is unavailable. The request
    /// must be idempotent.
    pub(crate) async fn call<M: Clone, T>(
        &self,
        message: M,
        ask: impl Fn(Channel, Request<M>) -> Answering<T>,
    ) -> Result<T> {
        Ok(self.call_noting_repeats(message, ask).await?.0)
    }

    /// Like [`call`](Self::call), but also returns whether an earlier attempt may have been executed.
    pub(crate) async fn call_noting_repeats<M: Clone, T>(
        &self,
        message: M,
        ask: impl Fn(Channel, Request<M>) -> Answering<T>,
    ) -> Result<(T, bool)> {
        let mut unknown = false;
        let mut attempts = self.hosts.len().max(2);
        let mut logged_in = false;
        loop {
            let index = self.at.load(Ordering::Relaxed) % self.hosts.len().max(1);
            let fail = match self.ask(index, message.clone(), &ask).await {
                Ok(answer) => {
                    self.answered.store(true, Ordering::Relaxed);
                    return Ok((answer, unknown));
                }
                Err(fail) => fail,
            };
            unknown |= fail.is_unknown();
            attempts -= 1;
            match fail.what() {
                What::Login if !logged_in && self.settings.login.is_some() => {
                    logged_in = true;
                    *lock(&self.token) = None;
                    attempts += 1;
                }
                What::Away | What::Unreached => {
                    self.leave(index);
                    if attempts == 0 {
                        let fail = match self.misconfiguration(&fail).await {
                            // A client that never got through has not changed anything.
                            Some(denied) if !self.has_answered() => return Err(denied),
                            denied => denied.unwrap_or(fail),
                        };
                        return Err(if unknown { fail.unknown() } else { fail });
                    }
                }
                _ => return Err(if unknown { fail.unknown() } else { fail }),
            }
        }
    }

    fn has_answered(&self) -> bool {
        self.answered.load(Ordering::Relaxed)
    }

    /// Checks whether connections fail because of the URL's TLS settings. Certificates can expire at any time, but a
    /// cluster that has answered in plain text does not need TLS.
    async fn misconfiguration(&self, fail: &Fail) -> Option<Fail> {
        if !fail.is_transport() || (self.settings.tls.is_none() && self.has_answered()) {
            return None;
        }
        Box::pin(tls_probe::misconfiguration(&self.settings)).await
    }

    /// Sends a request to one member, without retrying.
    pub(crate) async fn ask<M, T>(
        &self,
        index: usize,
        message: M,
        ask: impl Fn(Channel, Request<M>) -> Answering<T>,
    ) -> Result<T> {
        let Some(host) = self.hosts.get(index) else { return Err(Fail::garbled("the URL has no member")) };
        let answer = async {
            let channel = host.channel();
            let request = self.request(&channel, &host.place, message).await?;
            ask(channel, request).await.map_err(|status| Fail::from_status(&status, &host.place))
        };
        match tokio::time::timeout(self.settings.timeout, answer).await {
            Ok(answer) => answer.map(Response::into_inner),
            Err(_) => {
                // A silent connection would time out again, so close it.
                host.hang_up();
                Err(Fail::silent(&host.place))
            }
        }
    }

    /// Prepares a streaming call. Returns the current member's channel, the authenticated request and the
    /// member's index.
    pub(crate) async fn open<M>(&self, message: M) -> Result<(Channel, Request<M>, usize)> {
        let index = self.at.load(Ordering::Relaxed) % self.hosts.len().max(1);
        let Some(host) = self.hosts.get(index) else { return Err(Fail::garbled("the URL has no member")) };
        let channel = host.channel();
        let asked = tokio::time::timeout(self.settings.timeout, self.request(&channel, &host.place, message));
        match asked.await {
            Ok(request) => Ok((channel, request?, index)),
            Err(_) => {
                self.leave(index);
                Err(Fail::silent(&host.place))
            }
        }
    }

    /// Converts the status that ended a stream to an error. `None` means that the member went silent.
    pub(crate) fn failed(&self, index: usize, status: Option<&Status>) -> Fail {
        let place = self.hosts.get(index).map_or("", |host| &host.place);
        let fail = status.map_or_else(|| Fail::silent(place), |status| Fail::from_status(status, place));
        if fail.what() == What::Login {
            *lock(&self.token) = None;
        }
        fail
    }

    /// Fails over to the next member, unless another task already has.
    pub(crate) fn leave(&self, index: usize) {
        if let Some(host) = self.hosts.get(index) {
            host.hang_up();
        }
        let next = (index + 1) % self.hosts.len().max(1);
        let _ = self.at.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        self.doubt(SuspectedLoss::Cut);
    }

    pub(crate) fn close(&self) {
        self.hosts.iter().for_each(Host::hang_up);
    }

    async fn request<M>(&self, channel: &Channel, place: &str, message: M) -> Result<Request<M>> {
        let mut request = Request::new(message);
        if let Some((user, password)) = &self.settings.login {
            let known = lock(&self.token).clone();
            let token = match known {
                Some(token) => token,
                None => {
                    let login =
                        AuthenticateRequest { name: user.clone(), password: password.expose().to_owned() };
                    let told = AuthClient::new(channel.clone()).authenticate(login).await;
                    let told = told.map_err(|status| Fail::from_status(&status, place))?;
                    let mut token: MetadataValue<Ascii> = told
                        .into_inner()
                        .token
                        .parse()
                        .map_err(|_| Fail::garbled("the authentication token is not valid text"))?;
                    token.set_sensitive(true);
                    *lock(&self.token) = Some(token.clone());
                    token
                }
            };
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }

    /// Returns the highest revision seen since the cluster was last replaced or restored.
    pub(crate) fn revision(&self) -> i64 {
        lock(&self.seen).revision
    }

    /// Returns the highest revision ever seen.
    pub(crate) fn highest(&self) -> i64 {
        lock(&self.seen).highest
    }

    /// Records the revision of a response. `before` is the highest revision seen when the request was sent. A
    /// lower one means that the cluster was restored from a snapshot or replaced.
    pub(crate) fn saw(&self, header: Option<&ResponseHeader>, before: i64) -> Result<i64> {
        let Some(ResponseHeader { cluster_id, revision, .. }) = header else {
            return Err(Fail::garbled("missing revision"));
        };
        let mut seen = lock(&self.seen);
        let other = seen.cluster != 0 && *cluster_id != 0 && seen.cluster != *cluster_id;
        if *cluster_id != 0 {
            seen.cluster = *cluster_id;
        }
        // Do not report a rollback again for requests that were sent before it was detected.
        let back = *revision < before && *revision < seen.revision;
        seen.revision = if other || back { *revision } else { seen.revision.max(*revision) };
        seen.highest = seen.highest.max(*revision);
        drop(seen);
        if other || back {
            self.doubt(SuspectedLoss::Replaced);
        }
        Ok(*revision)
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
}

impl Host {
    /// Returns the channel, creating it on first use or after a disconnect.
    fn channel(&self) -> Channel {
        lock(&self.channel).get_or_insert_with(|| self.endpoint.connect_lazy()).clone()
    }

    fn hang_up(&self) {
        *lock(&self.channel) = None;
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("store", &self.settings.label).finish_non_exhaustive()
    }
}

/// Returns the maximum response size for the gRPC clients.
pub(crate) const fn most_bytes() -> usize {
    MOST_BYTES
}

fn endpoint(place: &str, settings: &Settings) -> Result<Endpoint> {
    let scheme = if settings.tls.is_some() { "https" } else { "http" };
    let wrong = |error: &dyn std::error::Error| {
        let why = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        Fail::new(leasehold_core::StoreErrorKind::Denied, format!("cannot connect to {place}: {why}"))
            .help("check hosts and ports, and ca=, cert= and key=")
    };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{place}")).map_err(|error| wrong(&error))?;
    let endpoint = endpoint
        .connect_timeout(settings.timeout)
        .http2_keep_alive_interval(PING)
        .keep_alive_timeout(settings.timeout)
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .tcp_nodelay(true);
    let Some(Tls { ca, identity }) = &settings.tls else { return Ok(endpoint) };
    let mut tls = match ca {
        Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)),
        None => ClientTlsConfig::new().with_native_roots(),
    };
    if let Some((cert, key)) = identity {
        tls = tls.identity(Identity::from_pem(cert, key.expose()));
    }
    endpoint.tls_config(tls).map_err(|error| wrong(&error))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
