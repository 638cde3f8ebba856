//! Measures how fast the server responds, and stretches the default timeouts for one that is slow.

mod long_logins;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, RoundTrip, ServerTime, StoreUrl};

use self::long_logins::{LongLogins, PendingLogin};

/// From this round-trip time on, the usual idle timeout of a transaction is too short.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(400);
/// One response that takes this long replaces the estimate. At that pace transactions fail, so more may never come.
const VERY_SLOW_RESPONSE: Duration = Duration::from_secs(1);

/// The response time of a store's servers.
#[derive(Debug, Default)]
pub struct Pace {
    round_trip: Mutex<RoundTrip>,
    /// Whether timeouts may grow. One that the user has set does not.
    stretches: bool,
    long_logins: LongLogins,
}

impl Pace {
    /// Creates the estimate for a store that has yet to connect.
    #[must_use]
    pub fn for_url(url: &StoreUrl) -> Self {
        Self {
            round_trip: Mutex::default(),
            stretches: !url.options.contains_key("timeout"),
            long_logins: LongLogins::for_url(url),
        }
    }

    /// Notes that a login has started, for which requests may be waiting.
    pub(crate) fn begin_login(&self) -> PendingLogin<'_> {
        self.long_logins.begin(Clock::system().now())
    }

    /// Returns whether the URL gives logins a time of their own.
    pub(crate) fn allows_long_logins(&self) -> bool {
        self.long_logins.are_allowed()
    }

    /// Records the duration of a request that was answered.
    pub(crate) fn record(&self, took: Duration) {
        let mut round_trip = self.round_trip.lock().ignore_poison();
        if took >= VERY_SLOW_RESPONSE && round_trip.get() < VERY_SLOW_RESPONSE {
            *round_trip = RoundTrip::default();
        }
        round_trip.record(took);
    }

    /// Records a step of a login. It never lowers the estimate, because it may be half a round trip, as a greeting is.
    fn raise_to(&self, took: Duration) {
        let mut round_trip = self.round_trip.lock().ignore_poison();
        if took > round_trip.get() {
            *round_trip = RoundTrip::default();
            round_trip.record(took);
        }
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trip.lock().ignore_poison().get()
    }

    /// Returns whether a further round trip inside a transaction could outlast its idle timeout.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.round_trip() >= SLOW_ROUND_TRIP
    }

    /// Returns how much longer a call may take. It is zero on a fast link, unless a server is waking up.
    pub(crate) fn extra_time(&self) -> Duration {
        self.time_for_slow_link().max(self.long_logins.extra_time(Clock::system().now()))
    }

    fn time_for_slow_link(&self) -> Duration {
        self.round_trip.lock().ignore_poison().extra_time()
    }

    /// Returns how much is added to the time limit of a login.
    pub(crate) fn extension(&self) -> Duration {
        if self.stretches { self.time_for_slow_link() } else { Duration::ZERO }
    }

    /// Brings a reading of the server's clock up to date, which arrived at `seen`. The deadlines of later claims follow from
    /// it, and on a slow link the commit that came after it would take much of their time.
    pub(crate) fn advance(&self, reading: &mut Option<ServerTime>, seen: BootTime) {
        if self.is_slow() {
            *reading = reading.map(|time| time.after(Clock::system().now().since(seen)));
        }
    }

    /// Awaits something that includes a login, for `limit` plus its extension.
    ///
    /// # Errors
    ///
    /// Returns the time that it was given, if that has run out.
    pub async fn within<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Result<T, Duration> {
        let mut work = pin!(work);
        let mut waited = Duration::ZERO;
        loop {
            let allowed = limit + self.extension();
            if allowed <= waited {
                return Err(waited);
            }
            match tokio::time::timeout(allowed.saturating_sub(waited), &mut work).await {
                Ok(result) => return Ok(result),
                Err(_) => waited = allowed,
            }
        }
    }

    /// Awaits a driver's login and records its slow steps, which tell a slow server from a silent one before the login
    /// ends. The drivers report no progress, but a response wakes their future.
    ///
    /// # Errors
    ///
    /// Returns the error of the login.
    pub async fn measure<T, E>(&self, login: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let mut login = pin!(login);
        let mut paused = Clock::system().now();
        let step = poll_fn(|context| {
            let took = Clock::system().now().since(paused);
            let poll = login.as_mut().poll(context);
            paused = Clock::system().now();
            if took >= SLOW_ROUND_TRIP && !matches!(poll, Poll::Ready(Err(_))) {
                self.raise_to(took);
            }
            poll
        });
        // This polls the login only when the login itself was woken, and not whenever its task was.
        FuturesUnordered::from_iter([step]).select_next_some().await
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::future::join;
    use tokio::time::sleep;

    use super::*;

    fn pace(options: &str) -> Pace {
        Pace::for_url(&format!("postgres://locks@db/app{options}").parse().unwrap())
    }

    #[test]
    fn one_very_slow_response_extends_only_a_default_timeout() {
        for (options, extension) in [("", 20), ("?timeout=4s", 0)] {
            let pace = pace(options);
            pace.record(Duration::from_millis(1));
            pace.record(Duration::from_secs(2));
            assert_eq!(pace.extension(), Duration::from_secs(extension));
            pace.record(Duration::from_millis(1));
            assert_eq!(pace.extension(), Duration::ZERO);
        }
    }

    #[tokio::test]
    async fn slow_step_of_a_login_counts_but_silence_does_not() {
        let pace = pace("");
        let limit = SLOW_ROUND_TRIP * 2;
        // Another future wakes the task meanwhile.
        let silent = join(pace.measure(pending::<Result<(), ()>>()), sleep(SLOW_ROUND_TRIP));
        assert_eq!(pace.within(limit, silent).await, Err(limit));
        let slow = async {
            for _ in 0..3 {
                sleep(SLOW_ROUND_TRIP).await;
            }
            Ok::<_, ()>(())
        };
        assert_eq!(pace.within(limit, pace.measure(slow)).await, Ok(Ok(())));
    }
}
