//! Requests to the API server: JSON, the server's time, and backoff when it limits them.

mod patient;
mod token_file;
mod transport;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join;
use http::header::{ACCEPT, CONTENT_TYPE, DATE, RETRY_AFTER, USER_AGENT};
use http::{Method, Request, Response, StatusCode};
use kube::client::Body;
use leasehold_adapter::clocks::estimate;
use leasehold_adapter::{Failure, Result};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Backoff, BootTime, Clock, ServerTime, StoreErrorKind};
use serde_json::Value;
use tokio::sync::OnceCell;

pub(crate) use self::patient::Patient;
use self::transport::Transport;
use crate::config::Settings;
use crate::config::pace::Pace;
use crate::error;

/// The pause after a 429 is its `Retry-After`, within limits that leave a lease time for its renewal.
const MAX_PAUSE: Duration = Duration::from_secs(4);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), MAX_PAUSE).with_jitter(0.5);
const JSON: &str = "application/json";
/// What `kubectl get` asks for. A server that has no tables sends the object.
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

pub(crate) struct Api {
    transport: Transport,
    pub(crate) server: String,
    pub(crate) namespace: String,
    pub(crate) is_verified: bool,
    clock: Clock,
    timeout: Duration,
    pace: Arc<Pace>,
    /// When the next request may be sent, and the number of 429s in a row.
    pause: Mutex<(BootTime, u32)>,
    is_namespace_checked: Arc<AtomicBool>,
    /// Lets the concurrent first requests share one check of the namespace.
    namespace_check: OnceCell<()>,
}

pub(crate) struct Reply {
    pub(crate) code: StatusCode,
    pub(crate) body: Value,
    pub(crate) now: ServerTime,
    /// Whether the reply has a `Date`. Without one, `now` is only this host's time.
    pub(crate) is_dated: bool,
}

impl Api {
    /// Loads the credentials.
    pub(crate) async fn connect(settings: &Settings, clock: &Clock) -> Result<Self> {
        let config = settings.load()?;
        let server = config
            .cluster_url
            .authority()
            .map_or("", |at| at.as_str().rsplit('@').next().unwrap_or_default());
        let server = server.to_owned();
        let is_verified = !config.accept_invalid_certs && config.cluster_url.scheme_str() == Some("https");
        Ok(Self {
            transport: Transport::new(config, &settings.plugin, clock).await?,
            server,
            namespace: settings.namespace.clone(),
            is_verified,
            clock: clock.clone(),
            timeout: settings.timeout,
            pace: settings.pace.clone(),
            pause: Mutex::default(),
            is_namespace_checked: settings.is_namespace_checked.clone(),
            namespace_check: OnceCell::new(),
        })
    }

    pub(crate) fn leases(&self, rest: &str) -> String {
        format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases{rest}", self.namespace)
    }

    /// Sends a request. It succeeds if the server accepts it, or refuses it with one of the `expected` codes.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        expected: &[StatusCode],
    ) -> Result<Reply> {
        let needs_check = method == Method::GET
            && !self.is_namespace_checked.load(Ordering::Relaxed)
            && path.starts_with(&self.leases(""));
        let request = self.exchange(method, path, body, JSON);
        let reply = if needs_check {
            let (reply, checked) = join(request, Box::pin(self.check_namespace())).await;
            checked.and(reply)?
        } else {
            request.await?
        };
        // A proxy's 404 does not mean that there is no Lease.
        let is_expected = expected.contains(&reply.code)
            && reply.body["kind"] == "Status"
            && reply.body["details"]["kind"] != "namespaces";
        if is_expected || reply.code.is_success() && reply.body.is_object() {
            return Ok(reply);
        }
        Err(self.failure(&reply).await)
    }

    /// Reads an object as a table of one row, which has its `resourceVersion` and none of its annotations. A refusal is
    /// returned like any other reply.
    pub(crate) async fn table(&self, path: &str) -> Result<Reply> {
        self.exchange(Method::GET, &format!("{path}?includeObject=None"), None, TABLE).await
    }

    /// Fails if the namespace does not exist. A read of its Leases would find nothing, as if every lock were free.
    ///
    /// Any other result passes. A user who may not ask has a Role in the namespace, or is refused the Leases too.
    async fn check_namespace(&self) -> Result<()> {
        let check = || async {
            let path = format!("/api/v1/namespaces/{}", self.namespace);
            match self.exchange(Method::GET, &path, None, JSON).await {
                Ok(reply) if error::is_missing_namespace(reply.code, &reply.body) => {
                    return Err(error::status(reply.code, &reply.body, &self.namespace));
                }
                Ok(reply) if reply.code.is_success() || error::is_missing_right(reply.code, &reply.body) => {
                    self.is_namespace_checked.store(true, Ordering::Relaxed);
                }
                Ok(_) | Err(_) => {}
            }
            Ok(())
        };
        self.namespace_check.get_or_try_init(check).await.copied()
    }

    /// Starts a watch.
    pub(crate) async fn stream(&self, path: &str) -> Result<Body> {
        let response = self.send(Method::GET, path, None, JSON).await?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        // Waiters poll instead, and the connection is worth keeping.
        Err(Failure::new(
            StoreErrorKind::Unavailable,
            format!("cannot watch the Lease: {}", response.status()),
        ))
    }

    async fn failure(&self, reply: &Reply) -> Failure {
        // A server that is starting has not loaded the roles, and forbids everything.
        if error::is_missing_right(reply.code, &reply.body)
            && let ready = self.send(Method::GET, "/readyz", None, JSON).await
            && !ready.as_ref().is_ok_and(|ready| ready.status().is_success())
        {
            // A cluster or a proxy may also forbid `/readyz` for good.
            let failure = if ready.is_ok_and(|ready| ready.status().is_client_error()) {
                Failure::unrecognized("the API server forbids the request, and may be starting")
            } else {
                let message = "the API server is not ready, and forbids the request";
                Failure::new(StoreErrorKind::Unavailable, message)
            };
            return failure.help(format!("if that lasts: {}", error::grant_help(&self.namespace)));
        }
        error::status(reply.code, &reply.body, &self.namespace)
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        accept: &str,
    ) -> Result<Reply> {
        let sent = self.clock.now();
        let reply = self.receive(sent, self.send(method, path, body, accept).await?).await?;
        // A server that is slow to fail is down.
        if !reply.code.is_server_error() && reply.code != StatusCode::TOO_MANY_REQUESTS {
            self.pace.record(sent, self.clock.now());
        }
        Ok(reply)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        accept: &str,
    ) -> Result<Response<Body>> {
        let pause = self.pause.lock().ignore_poison().0.since(self.clock.now());
        if pause > self.timeout / 2 {
            return Err(error::throttled());
        } else if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        let build = || {
            Request::builder()
                .method(method.clone())
                .uri(path)
                .header(ACCEPT, accept)
                .header(CONTENT_TYPE, JSON)
                .header(USER_AGENT, concat!("leasehold/", env!("CARGO_PKG_VERSION")))
                .body(body.map_or_else(Body::empty, |body| body.to_string().into_bytes().into()))
                .map_err(|error| Failure::new(StoreErrorKind::Unexpected, error.to_string()))
        };
        let response = self.transport.send(build).await?;
        let mut pause = self.pause.lock().ignore_poison();
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            let asked =
                response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            let delay = Duration::from_secs(asked.unwrap_or(0)).max(BACKOFF.delay(pause.1)).min(MAX_PAUSE);
            *pause = (self.clock.now().after(delay), pause.1.saturating_add(1));
        } else {
            pause.1 = 0;
        }
        Ok(response)
    }

    async fn receive(&self, sent: BootTime, response: Response<Body>) -> Result<Reply> {
        let (head, body) = response.into_parts();
        let date = head.headers.get(DATE).and_then(|date| parse_date(date.to_str().ok()?));
        let own = ServerTime::from_micros(self.clock.wall_micros());
        let now = estimate(date, own, self.clock.now().since(sent));
        let body = body.collect_bytes().await.map_err(error::transport)?;
        let body = serde_json::from_slice(&body).unwrap_or_default();
        Ok(Reply { code: head.status, body, now, is_dated: date.is_some() })
    }
}

fn parse_date(date: &str) -> Option<ServerTime> {
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date).ok()?;
    u64::try_from(date.as_microsecond()).ok().map(ServerTime::from_micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_corrected_by_the_date() {
        let date = parse_date("Thu, 01 Jan 1970 00:01:40 GMT");
        let at = |own| estimate(date, ServerTime::from_micros(own), Duration::from_millis(5)).as_micros();
        assert_eq!([at(100_400_000), at(0), at(u64::MAX)], [100_400_000, 100_000_000, 101_005_000]);
    }
}
