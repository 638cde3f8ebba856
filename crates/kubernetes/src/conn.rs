//! Requests to the API server: JSON, the server's time, and backoff when it limits them.

mod token_file;

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, RETRY_AFTER, USER_AGENT};
use http::{Method, Request, Response, StatusCode};
use kube::client::Body;
use leasehold_adapter::{Failure, Result};
use leasehold_core::{Backoff, BootTime, Clock, ServerTime, StoreErrorKind};
use serde_json::Value;

use self::token_file::TokenFile;
use crate::config::Settings;
use crate::error;

/// The pause after a 429 is its `Retry-After`, within limits that leave a lease time for its renewal.
const MAX_PAUSE: Duration = Duration::from_secs(4);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), MAX_PAUSE).with_jitter(0.5);

pub(crate) struct Api {
    client: kube::Client,
    token_file: Option<TokenFile>,
    pub(crate) server: String,
    pub(crate) namespace: String,
    pub(crate) is_verified: bool,
    clock: Clock,
    timeout: Duration,
    /// When the next request may be sent, and the number of 429s in a row.
    pause: Mutex<(BootTime, u32)>,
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
        let mut config = settings.load().await?;
        let token_file = TokenFile::take(&mut config.auth_info, clock.now()).await?;
        // `kube` would also repeat writes with an unknown outcome.
        config.default_retry = false;
        // `kube` uses the process's provider, and rustls panics if a program links two and has chosen neither.
        drop(rustls::crypto::ring::default_provider().install_default());
        let server = config
            .cluster_url
            .authority()
            .map_or("", |at| at.as_str().rsplit('@').next().unwrap_or_default());
        let server = server.to_owned();
        let is_verified = !config.accept_invalid_certs && config.cluster_url.scheme_str() == Some("https");
        // A login plug-in runs here, and must not stop the renewals of this thread.
        let client = tokio::task::spawn_blocking(move || kube::Client::try_from(config)).await;
        let client = client.map_err(|error| Failure::new(StoreErrorKind::Unexpected, error.to_string()))?;
        let (namespace, timeout, clock) = (settings.namespace.clone(), settings.timeout, clock.clone());
        Ok(Self {
            client: client.map_err(error::transport)?,
            token_file,
            server,
            namespace,
            is_verified,
            clock,
            timeout,
            pause: Mutex::default(),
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
        let reply = self.receive(self.clock.now(), self.send(method, path, body).await?).await?;
        // A proxy's 404 does not mean that there is no Lease.
        let is_expected = expected.contains(&reply.code)
            && reply.body["kind"] == "Status"
            && reply.body["details"]["kind"] != "namespaces";
        if is_expected || reply.code.is_success() && reply.body.is_object() {
            return Ok(reply);
        }
        Err(self.failure(&reply).await)
    }

    /// Starts a watch.
    pub(crate) async fn stream(&self, path: &str) -> Result<Body> {
        let response = self.send(Method::GET, path, None).await?;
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
        if reply.code == StatusCode::FORBIDDEN
            && let ready = self.send(Method::GET, "/readyz", None).await
            && !ready.is_ok_and(|ready| ready.status().is_success())
        {
            let message = "the API server is not ready, and forbids the request";
            return Failure::new(StoreErrorKind::Unavailable, message)
                .help(format!("if that lasts: {}", error::grant_help(&self.namespace)));
        }
        error::status(reply.code, &reply.body, &self.namespace)
    }

    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Response<Body>> {
        let pause = self.pause.lock().unwrap_or_else(PoisonError::into_inner).0.since(self.clock.now());
        if pause > self.timeout / 2 {
            return Err(error::throttled());
        } else if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        let request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, "application/json");
        let mut request = request.header(USER_AGENT, concat!("leasehold/", env!("CARGO_PKG_VERSION")));
        if let Some(file) = &self.token_file {
            request = request.header(AUTHORIZATION, file.header(self.clock.now()).await);
        }
        let request =
            request.body(body.map_or_else(Body::empty, |body| body.to_string().into_bytes().into()));
        let request = request.map_err(|error| Failure::new(StoreErrorKind::Unexpected, error.to_string()))?;
        let response = self.client.send(request).await.map_err(error::transport)?;
        let mut pause = self.pause.lock().unwrap_or_else(PoisonError::into_inner);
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
        let now = estimate(date, self.clock.wall_micros(), self.clock.now().since(sent));
        let body = body.collect_bytes().await.map_err(error::transport)?;
        let body = serde_json::from_slice(&body).unwrap_or_default();
        Ok(Reply { code: head.status, body, now, is_dated: date.is_some() })
    }
}

fn parse_date(date: &str) -> Option<ServerTime> {
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date).ok()?;
    u64::try_from(date.as_microsecond()).ok().map(ServerTime::from_micros)
}

/// Returns this host's time, corrected as far as the server's `Date` proves it wrong. That header has whole seconds.
fn estimate(earliest: Option<ServerTime>, own: u64, round_trip: Duration) -> ServerTime {
    let own = ServerTime::from_micros(own);
    earliest.map_or(own, |earliest| own.clamp(earliest, earliest.after(round_trip + Duration::from_secs(1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_corrected_by_the_date() {
        let date = parse_date("Thu, 01 Jan 1970 00:01:40 GMT");
        let at = |own| estimate(date, own, Duration::from_millis(5)).as_micros();
        assert_eq!([at(100_400_000), at(0), at(u64::MAX)], [100_400_000, 100_000_000, 101_005_000]);
    }
}
