//! Manages the connection to the cluster: one member at a time, with a timeout on every request.

pub(crate) mod client;
mod login;
pub(crate) mod proto;
mod tls_probe;
pub(crate) mod txn;
pub(crate) mod version;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{Op, Result as StoreResult, SuspectedLoss};
use tokio::sync::Notify;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Response, Status};

use crate::config::Settings;
use crate::conn::login::{Login, Token};
use crate::conn::proto::ResponseHeader;
use crate::conn::tls_probe::diagnose_tls;
use crate::error::{Category, Failure, Result};

/// The HTTP/2 ping interval while requests are in flight. etcd disconnects clients that ping more often than
/// every 5 s (`--grpc-keepalive-min-time`), so request timeouts usually detect a dead connection first.
const PING_INTERVAL: Duration = Duration::from_secs(6);
/// Idle time before a TCP keepalive, well below the 60 s after which common load balancers drop a connection.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);
const TOKEN_HEADER: &str = "token";

type ResponseFuture<T> = Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send>>;

/// The cluster's members, one of which is in use at a time.
pub(crate) struct Connection {
    hosts: Vec<Host>,
    current: AtomicUsize,
    /// Whether any call has succeeded.
    answered: AtomicBool,
    settings: Settings,
    login: Option<Login>,
    seen: Mutex<Seen>,
    loss: Mutex<Option<SuspectedLoss>>,
    loss_notify: Notify,
}

struct Host {
    address: String,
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

impl Connection {
    pub(crate) fn new(settings: &Settings) -> StoreResult<Self> {
        let hosts = settings.addresses.iter().map(|address| {
            endpoint(address, settings)
                .map_err(|failure| failure.into_error(Op::Open, None, &settings.label))?;
            Ok(Host { address: address.clone(), channel: Mutex::new(None) })
        });
        let hosts = hosts.collect::<StoreResult<Vec<_>>>()?;
        // Start at a random member to spread the load.
        let current = AtomicUsize::new(fastrand::usize(..hosts.len().max(1)));
        Ok(Self {
            hosts,
            current,
            answered: AtomicBool::new(false),
            settings: settings.clone(),
            login: settings
                .login
                .clone()
                .map(|(user, password)| Login::new(user, password, settings.timeout)),
            seen: Mutex::default(),
            loss: Mutex::default(),
            loss_notify: Notify::new(),
        })
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(|host| host.address.as_str())
    }

    /// Sends a request to the current member, and fails over to the next if it is unavailable. The request
    /// must be idempotent.
    pub(crate) async fn call<M: Clone, T>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> ResponseFuture<T>,
    ) -> Result<T> {
        Ok(self.call_reporting_retry(message, send).await?.0)
    }

    /// Like [`call`](Self::call), but also returns whether an earlier attempt may have been executed.
    pub(crate) async fn call_reporting_retry<M: Clone, T>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> ResponseFuture<T>,
    ) -> Result<(T, bool)> {
        let mut unknown = false;
        let mut attempts = self.hosts.len().max(2);
        let mut logged_in = false;
        loop {
            let index = self.current.load(Ordering::Relaxed) % self.hosts.len().max(1);
            let failure = match self.call_member(index, message.clone(), &send).await {
                Ok(response) => {
                    self.answered.store(true, Ordering::Relaxed);
                    return Ok((response, unknown));
                }
                Err(failure) => failure,
            };
            unknown |= failure.is_unknown();
            attempts -= 1;
            match failure.category() {
                Category::Unauthenticated if !logged_in && self.settings.login.is_some() => {
                    logged_in = true;
                    attempts += 1;
                }
                Category::Unavailable | Category::NotConnected => {
                    self.fail_over(index);
                    if attempts == 0 {
                        let failure = match self.misconfiguration(&failure).await {
                            // A client that never got through has not changed anything.
                            Some(denied) if !self.has_answered() => return Err(denied),
                            denied => denied.unwrap_or(failure),
                        };
                        return Err(if unknown { failure.unknown() } else { failure });
                    }
                }
                _ => return Err(if unknown { failure.unknown() } else { failure }),
            }
        }
    }

    pub(crate) fn has_answered(&self) -> bool {
        self.answered.load(Ordering::Relaxed)
    }

    /// Checks whether connections fail because of the URL's TLS settings. Certificates can expire at any
    /// time, but a cluster that has answered in plain text does not need TLS.
    pub(crate) async fn misconfiguration(&self, failure: &Failure) -> Option<Failure> {
        if !failure.is_transport() || (self.settings.tls.is_none() && self.has_answered()) {
            return None;
        }
        Box::pin(diagnose_tls(&self.settings)).await
    }

    /// Sends a request to one member, without retrying.
    pub(crate) async fn call_member<M, T>(
        &self,
        index: usize,
        message: M,
        send: impl Fn(Channel, Request<M>) -> ResponseFuture<T>,
    ) -> Result<T> {
        let Some(host) = self.hosts.get(index) else {
            return Err(Failure::malformed("the URL has no member"));
        };
        let response = async {
            let channel = host.channel(&self.settings)?;
            let request = self.authenticated(&channel, &host.address, message).await?;
            let token = request.metadata().get(TOKEN_HEADER).cloned();
            let response = send(channel, request).await;
            let response = response.map_err(|status| Failure::from_status(&status, &host.address));
            response.inspect_err(|failure| self.discard_refused_token(failure, token.as_ref()))
        };
        match tokio::time::timeout(self.settings.timeout, response).await {
            // The channel would reconnect by itself, but with the old certificates.
            Ok(Err(failure)) if failure.is_transport() => {
                host.disconnect();
                Err(failure)
            }
            Ok(response) => response.map(Response::into_inner),
            Err(_) => {
                // A silent connection would time out again, so close it.
                host.disconnect();
                Err(Failure::timed_out(&host.address))
            }
        }
    }

    /// Prepares a streaming call. Returns the current member's channel, the authenticated request and the
    /// member's index.
    pub(crate) async fn prepare_stream<M>(&self, message: M) -> Result<(Channel, Request<M>, usize)> {
        let index = self.current.load(Ordering::Relaxed) % self.hosts.len().max(1);
        let Some(host) = self.hosts.get(index) else {
            return Err(Failure::malformed("the URL has no member"));
        };
        let channel = host.channel(&self.settings)?;
        let prepared =
            tokio::time::timeout(self.settings.timeout, self.authenticated(&channel, &host.address, message));
        match prepared.await {
            Ok(request) => Ok((channel, request?, index)),
            Err(_) => {
                self.fail_over(index);
                Err(Failure::timed_out(&host.address))
            }
        }
    }

    /// Converts the status that ended a stream to an error. `None` means that the member went silent.
    pub(crate) fn stream_error(&self, index: usize, status: Option<&Status>) -> Failure {
        let address = self.hosts.get(index).map_or("", |host| &host.address);
        let failure = status
            .map_or_else(|| Failure::timed_out(address), |status| Failure::from_status(status, address));
        self.discard_refused_token(&failure, None);
        failure
    }

    fn discard_refused_token(&self, failure: &Failure, token: Option<&Token>) {
        if let Some(login) = self.login.as_ref().filter(|_| failure.category() == Category::Unauthenticated) {
            login.discard(token);
        }
    }

    /// Fails over to the next member, unless another task already has.
    pub(crate) fn fail_over(&self, index: usize) {
        if let Some(host) = self.hosts.get(index) {
            host.disconnect();
        }
        let next = (index + 1) % self.hosts.len().max(1);
        let _ = self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        self.suspect_loss(SuspectedLoss::Cut);
    }

    pub(crate) fn close(&self) {
        self.hosts.iter().for_each(Host::disconnect);
        self.login.iter().for_each(Login::close);
    }

    async fn authenticated<M>(&self, channel: &Channel, address: &str, message: M) -> Result<Request<M>> {
        let mut request = Request::new(message);
        if let Some(login) = &self.login {
            request.metadata_mut().insert(TOKEN_HEADER, login.token(channel, address).await?);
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
    pub(crate) fn observe(&self, header: Option<&ResponseHeader>, before: i64) -> Result<i64> {
        let Some(ResponseHeader { cluster_id, revision, .. }) = header else {
            return Err(Failure::malformed("missing revision"));
        };
        let mut seen = lock(&self.seen);
        let replaced = seen.cluster != 0 && *cluster_id != 0 && seen.cluster != *cluster_id;
        if *cluster_id != 0 {
            seen.cluster = *cluster_id;
        }
        // Do not report a rollback again for requests that were sent before it was detected.
        let rolled_back = *revision < before && *revision < seen.revision;
        seen.revision = if replaced || rolled_back { *revision } else { seen.revision.max(*revision) };
        seen.highest = seen.highest.max(*revision);
        drop(seen);
        if replaced || rolled_back {
            self.suspect_loss(SuspectedLoss::Replaced);
        }
        Ok(*revision)
    }

    pub(crate) fn suspect_loss(&self, loss: SuspectedLoss) {
        let mut pending = lock(&self.loss);
        if *pending != Some(SuspectedLoss::Replaced) {
            *pending = Some(loss);
        }
        drop(pending);
        self.loss_notify.notify_one();
    }

    pub(crate) async fn suspected_loss(&self) -> SuspectedLoss {
        loop {
            if let Some(loss) = lock(&self.loss).take() {
                return loss;
            }
            self.loss_notify.notified().await;
        }
    }
}

impl Host {
    /// Returns the channel, creating it with the current certificates on first use or after a disconnect.
    fn channel(&self, settings: &Settings) -> Result<Channel> {
        let mut channel = lock(&self.channel);
        match &*channel {
            Some(channel) => Ok(channel.clone()),
            None => Ok(channel.insert(endpoint(&self.address, settings)?.connect_lazy()).clone()),
        }
    }

    fn disconnect(&self) {
        *lock(&self.channel) = None;
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("store", &self.settings.label).finish_non_exhaustive()
    }
}

fn endpoint(address: &str, settings: &Settings) -> Result<Endpoint> {
    let scheme = if settings.tls.is_some() { "https" } else { "http" };
    let invalid = |error: &dyn std::error::Error| {
        let why = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        Failure::new(leasehold_core::StoreErrorKind::Denied, format!("cannot connect to {address}: {why}"))
            .help("check hosts and ports, and ca=, cert= and key=")
    };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(|error| invalid(&error))?;
    let endpoint = endpoint
        .connect_timeout(settings.timeout)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(settings.timeout)
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .tcp_nodelay(true);
    let Some(tls) = &settings.tls else { return Ok(endpoint) };
    let (loaded, mut config) = (tls.current(), ClientTlsConfig::new());
    if let Some((cert, key)) = &loaded.identity {
        config = config.identity(Identity::from_pem(cert, key));
    }
    let name = tls.server_name(host_of(address)).map_err(|error| invalid(&error))?;
    let config = config.domain_name(name.to_str());
    endpoint.tls_config_with_verifier(config, loaded.verifier.clone()).map_err(|error| invalid(&error))
}

/// Returns the host of `host:port`, without IPv6 brackets.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
