//! The timeout of a request, which follows a slow server unless the URL sets it.
//!
//! It grows only on evidence: a response that has taken long, even if its request had been given up by then. A server
//! that is merely silent is therefore left as soon as ever.

use std::pin::pin;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use crate::poison::IgnorePoison as _;
use crate::{StoreUrl, UrlError};

/// A request may take this many times as long as recent ones.
const SPREAD: u32 = 2;
/// The timeout grows by at most this factor. It then still ends before the client's default timeout, so that the store
/// sees it and replaces the connection.
const MAX_GROWTH: u32 = 3;
/// Below this response time, every call fits into the usual timeouts.
const SLOW: Duration = Duration::from_millis(500);
/// The most requests of one call, including those that connect and log in.
const PER_CALL: u32 = 10;
const MAX_EXTRA: Duration = Duration::from_secs(15);
/// How often [`within`] looks whether its limit has shrunk.
const RECHECK: Duration = Duration::from_secs(2);

/// How long a store waits for one server.
#[derive(Debug)]
pub struct Patience {
    timeout: Duration,
    adapts: bool,
    recent: Mutex<Recent>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Recent {
    /// The last two response times. The longer counts, because a server may be slow only to write.
    took: [Duration; 2],
    received: Option<Instant>,
}

impl Patience {
    /// Creates the patience for a URL's `timeout=`, or for its default.
    ///
    /// # Errors
    ///
    /// Fails if the option is invalid.
    pub fn of(url: &StoreUrl) -> Result<Self, UrlError> {
        let adapts = !url.options.contains_key("timeout");
        Ok(Self { timeout: url.timeout()?, adapts, recent: Mutex::default() })
    }

    /// Creates a patience that is always `timeout`.
    #[must_use]
    pub fn fixed(timeout: Duration) -> Self {
        Self { timeout, adapts: false, recent: Mutex::default() }
    }

    /// Returns the same settings for another server, of which nothing is known yet.
    #[must_use]
    pub fn for_another_server(&self) -> Self {
        Self { timeout: self.timeout, adapts: self.adapts, recent: Mutex::default() }
    }

    /// Returns the time of the runtime's timers, by which requests are timed.
    #[must_use]
    #[expect(
        clippy::disallowed_methods,
        reason = "it decides no lease, and a suspend is not a slow response"
    )]
    pub fn now() -> Instant {
        Instant::now()
    }

    /// Returns the timeout on a fast link.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the most that [`request`](Self::request) can become.
    #[must_use]
    pub fn longest(&self) -> Duration {
        if self.adapts { self.timeout * MAX_GROWTH } else { self.timeout }
    }

    /// Records that a response has just arrived, and how long it took.
    pub fn record(&self, took: Duration) {
        if self.adapts {
            let mut recent = self.recent();
            *recent = Recent { took: [took, recent.took[0]], received: Some(Self::now()) };
        }
    }

    /// Waits on for the response to a request that has been given up, and records it. `answered` says whether it came.
    pub async fn record_late(&self, sent: Instant, answered: impl Future<Output = bool>) {
        if self.adapts && timeout_at(sent + self.longest(), answered).await == Ok(true) {
            self.record(sent.elapsed());
        }
    }

    /// Returns how long a response has lately taken. It is zero if the URL sets the timeout.
    #[must_use]
    pub fn response_time(&self) -> Duration {
        let [last, previous] = self.recent().took;
        last.max(previous)
    }

    /// Returns how long one request may take now.
    #[must_use]
    pub fn request(&self) -> Duration {
        self.response_time().saturating_mul(SPREAD).clamp(self.timeout, self.longest())
    }

    /// Returns how long the first steps on a new connection may take together. Nothing may be known of the server yet,
    /// so by default they get two thirds more than a request.
    #[must_use]
    pub fn opening(&self) -> Duration {
        let first = if self.adapts { self.timeout * 5 / 3 } else { self.timeout };
        first.max(self.request()) + self.extra_time()
    }

    /// Returns how much longer a call of several requests may take. It is zero unless the server is slow and still
    /// responds.
    #[must_use]
    pub fn extra_time(&self) -> Duration {
        let took = self.response_time();
        let received = self.recent().received;
        if took >= SLOW && received.is_some_and(|received| received.elapsed() <= self.request()) {
            took.saturating_mul(PER_CALL).min(MAX_EXTRA)
        } else {
            Duration::ZERO
        }
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().ignore_poison()
    }
}

/// Awaits `work` for at most `limit`, which may change meanwhile. Returns `None` if that has passed.
pub async fn within<T>(limit: impl Fn() -> Duration, work: impl Future<Output = T>) -> Option<T> {
    let started = Patience::now();
    let mut work = pin!(work);
    let mut left = limit();
    loop {
        if let Ok(done) = timeout(left.min(RECHECK), work.as_mut()).await {
            return Some(done);
        }
        left = limit().saturating_sub(started.elapsed());
        if left.is_zero() {
            return None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::sleep;

    use super::*;

    const DEFAULT: Duration = Duration::from_millis(1500);
    const TWO_SECONDS: Duration = Duration::from_secs(2);

    fn patience(url: &str) -> Patience {
        Patience::of(&url.parse().unwrap()).unwrap()
    }

    async fn slow_response() -> bool {
        sleep(TWO_SECONDS).await;
        true
    }

    #[tokio::test(start_paused = true)]
    async fn late_response_extends_a_request_in_flight() {
        let patience = patience("etcd://e1");
        let retry = async {
            sleep(DEFAULT).await;
            within(|| patience.request(), slow_response()).await
        };
        let ((), retried) = tokio::join!(patience.record_late(Patience::now(), slow_response()), retry);
        assert_eq!(retried, Some(true));
        assert_eq!(patience.extra_time(), MAX_EXTRA);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_extends_nothing() {
        let patience = patience("etcd://e1");
        patience.record_late(Patience::now(), pending()).await;
        assert_eq!(patience.request(), DEFAULT);

        patience.record(Duration::from_secs(60));
        let started = Patience::now();
        assert_eq!(within(|| patience.opening(), pending::<()>()).await, None);
        assert_eq!(started.elapsed(), 3 * RECHECK);
        assert_eq!(patience.request(), 3 * DEFAULT);
        assert_eq!(patience.extra_time(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn two_fast_responses_end_the_extension() {
        let patience = patience("etcd://e1");
        patience.record(TWO_SECONDS);
        for expected in [2 * TWO_SECONDS, DEFAULT] {
            patience.record(Duration::from_millis(1));
            assert_eq!(patience.request(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_of_the_url_is_kept() {
        let patience = patience("etcd://e1?timeout=1500ms");
        patience.record(TWO_SECONDS);
        assert_eq!([patience.request(), patience.opening(), patience.longest()], [DEFAULT; 3]);
        assert_eq!(patience.extra_time(), Duration::ZERO);
    }
}
