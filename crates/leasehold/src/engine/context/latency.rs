//! Measures the store's response time, so that short deadlines also work on a slow link.

use std::cell::Cell;
use std::time::Duration;

use leasehold_core::BootTime;

/// The time allowed for looking up the holder of a busy lock, on a fast link.
const LOOKUP: Duration = Duration::from_millis(250);
/// The time allowed for one attempt to acquire, on a fast link.
const ATTEMPT: Duration = Duration::from_secs(2);
/// One request may take this many times as long as recent ones: some are several round trips.
const FACTOR: u32 = 4;

/// The duration of recent successful requests.
#[derive(Debug)]
pub(crate) struct Latency {
    /// The client's timeout, which caps every deadline.
    timeout: Duration,
    /// A decaying maximum of the durations, and the time of the last response.
    measured: Cell<Option<(Duration, BootTime)>>,
    /// When the newest of the successful requests was sent.
    newest: Cell<BootTime>,
}

impl Latency {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, measured: Cell::default(), newest: Cell::default() }
    }

    pub(crate) fn record(&self, sent: BootTime, answered: BootTime) {
        let before = self.measured.get().map_or(Duration::ZERO, |(slowest, _)| slowest - slowest / 4);
        self.measured.set(Some((before.max(answered.since(sent)), answered)));
        self.newest.update(|newest| newest.max(sent));
    }

    pub(crate) fn last_response(&self) -> Option<BootTime> {
        Some(self.measured.get()?.1)
    }

    /// Returns whether the store has answered a request that was sent after `sent`.
    pub(crate) fn has_overtaken(&self, sent: BootTime) -> bool {
        self.newest.get() > sent
    }

    /// Returns the timeout for looking up who holds a lock.
    pub(crate) fn lookup(&self) -> Duration {
        let slowest = self.measured.get().map_or(Duration::ZERO, |(slowest, _)| slowest);
        (LOOKUP + slowest * FACTOR).min(self.timeout)
    }

    /// Returns how long a wait is extended for its first attempt. A client that has had no response yet may
    /// still be connecting, and gets the whole timeout.
    pub(crate) fn first_attempt(&self) -> Duration {
        let allowed = self.measured.get().map(|(slowest, _)| ATTEMPT.max(slowest * FACTOR));
        allowed.map_or(self.timeout, |allowed| allowed.min(self.timeout))
    }

    /// Returns the time since the last response, if that is longer than a slow link explains.
    pub(crate) fn silence(&self, now: BootTime) -> Option<Duration> {
        let (_, answered) = self.measured.get()?;
        Some(now.since(answered)).filter(|silence| *silence > self.first_attempt())
    }
}
