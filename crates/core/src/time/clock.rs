//! The boot clock, which decides whether a lease is valid, and the wall clock, which tokens are based on.

use std::collections::BTreeSet;
use std::fmt;
use std::future::poll_fn;
use std::ops::Bound;
use std::pin::pin;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::watch;

use crate::poison::IgnorePoison as _;
use crate::sys::boot_nanos;

/// An instant on the boot clock: nanoseconds since this machine started, including time suspended.
///
/// It never leaves the machine: requests carry durations, not instants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct BootTime(u64);

impl BootTime {
    /// Creates an instant from nanoseconds since boot.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since boot.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Adds `duration`, saturating at 584 years after boot.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }

    /// Subtracts `duration`, saturating at boot.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// An instant on a store's own clock, in microseconds since 1970.
///
/// Only the store compares these. The client sends back a value that it received, advanced by its own boot
/// clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerTime(u64);

impl ServerTime {
    /// Creates an instant from microseconds since 1970.
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the microseconds since 1970.
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Adds `duration`, saturating on overflow.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }
}

/// The clock of a client, a store or a test.
///
/// - [`Clock::system`] reads `CLOCK_BOOTTIME` on Linux, `CLOCK_MONOTONIC_RAW` on macOS and the performance counter on
///   Windows. `std::time::Instant` may stop during suspend while the store's clock runs on: a laptop would resume
///   and trust leases that expired an hour ago.
/// - [`Clock::frozen`] stands still until a test advances it.
/// - [`Clock::kept`] reads the time from a function, for example in a simulation.
///
/// Any of them can be [advanced](Clock::advance), which wakes the tasks that sleep on it.
#[derive(Clone)]
pub struct Clock(Arc<Inner>);

struct Inner {
    source: Source,
    /// Added to the boot clock and to the wall clock, in nanoseconds.
    ahead: AtomicI64,
    /// Added to the wall clock only, to simulate a step by an administrator or NTP.
    stepped: AtomicI64,
    advanced: watch::Sender<()>,
    /// The pending deadlines of a frozen clock, each with a unique number.
    timers: Mutex<BTreeSet<(BootTime, u64)>>,
    next_timer_id: AtomicU64,
}

/// The time source.
enum Source {
    System,
    Frozen,
    Custom(Box<dyn Fn() -> Duration + Send + Sync>),
}

impl Inner {
    fn runs(&self) -> bool {
        !matches!(self.source, Source::Frozen)
    }

    fn timers(&self) -> MutexGuard<'_, BTreeSet<(BootTime, u64)>> {
        self.timers.lock().ignore_poison()
    }
}

/// A pending deadline on a frozen clock. Unregistered on drop.
struct Timer<'a> {
    clock: &'a Inner,
    entry: (BootTime, u64),
}

impl<'a> Timer<'a> {
    fn set(clock: &'a Inner, until: BootTime) -> Self {
        let entry = (until, clock.next_timer_id.fetch_add(1, Ordering::Relaxed));
        clock.timers().insert(entry);
        Self { clock, entry }
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.clock.timers().remove(&self.entry);
    }
}

/// The initial time of a frozen clock: far enough from zero for tests to subtract from it.
const FROZEN_BOOT: u64 = 1_000_000_000_000;
/// 2026-01-01, for frozen clocks.
const FROZEN_WALL_MICROS: u64 = 1_767_225_600_000_000;

impl Clock {
    /// Returns the machine's clock.
    #[must_use]
    pub fn system() -> Self {
        Self::new(Source::System)
    }

    /// Creates a clock that stands still until it is [advanced](Self::advance).
    #[must_use]
    pub fn frozen() -> Self {
        Self::new(Source::Frozen)
    }

    /// Creates a clock that reads its elapsed time from `elapsed`, which must never go backwards.
    ///
    /// Sleeps use tokio's timer. If `elapsed` reads `tokio::time::Instant`, the clock follows a runtime whose
    /// time is paused or simulated. It may run slightly fast or slow.
    #[must_use]
    pub fn kept(elapsed: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self::new(Source::Custom(Box::new(elapsed)))
    }

    fn new(source: Source) -> Self {
        Self(Arc::new(Inner {
            source,
            ahead: AtomicI64::new(0),
            stepped: AtomicI64::new(0),
            advanced: watch::Sender::new(()),
            timers: Mutex::default(),
            next_timer_id: AtomicU64::new(0),
        }))
    }

    /// Returns the current time on the boot clock.
    #[must_use]
    pub fn now(&self) -> BootTime {
        let base = match &self.0.source {
            Source::System => boot_nanos(),
            Source::Frozen => FROZEN_BOOT,
            Source::Custom(elapsed) => FROZEN_BOOT + nanos(elapsed()),
        };
        BootTime(base.saturating_add_signed(self.0.ahead.load(Ordering::SeqCst)))
    }

    /// Returns the wall clock in microseconds since 1970. Wall clocks can step, so do not use it to measure a
    /// lease.
    #[must_use]
    pub fn wall_micros(&self) -> u64 {
        let base = match &self.0.source {
            Source::System => wall_micros(),
            Source::Frozen => FROZEN_WALL_MICROS,
            Source::Custom(elapsed) => FROZEN_WALL_MICROS + nanos(elapsed()) / 1000,
        };
        let offset = self.0.ahead.load(Ordering::SeqCst) + self.0.stepped.load(Ordering::SeqCst);
        base.saturating_add_signed(offset / 1000)
    }

    /// Advances the clock, as a test or a suspend would, and wakes the tasks that sleep on it.
    pub fn advance(&self, by: Duration) {
        let by = i64::try_from(by.as_nanos()).unwrap_or(i64::MAX);
        self.0.ahead.fetch_add(by, Ordering::SeqCst);
        self.0.advanced.send_replace(());
    }

    /// Steps only the wall clock, as an administrator would. This must not affect any lease.
    pub fn step_wall(&self, micros: i64) {
        self.0.stepped.fetch_add(micros.saturating_mul(1000), Ordering::SeqCst);
    }

    /// Returns a receiver that is notified on each [`advance`](Self::advance).
    #[must_use]
    pub fn moves(&self) -> watch::Receiver<()> {
        self.0.advanced.subscribe()
    }

    /// Returns whether the clock runs by itself, that is, is not frozen.
    #[must_use]
    pub fn runs(&self) -> bool {
        self.0.runs()
    }

    /// Returns whether this is the machine's clock, which operating system timers follow.
    #[must_use]
    pub fn is_system(&self) -> bool {
        matches!(self.0.source, Source::System)
    }

    /// Returns how far this clock has been advanced beyond the machine's, in nanoseconds.
    #[must_use]
    pub fn ahead_nanos(&self) -> i64 {
        self.0.ahead.load(Ordering::SeqCst)
    }

    /// Returns the next future deadline that a task sleeps until on a frozen clock, or `None` on a running
    /// clock. A test that advances from one deadline to the next skips no timer.
    #[must_use]
    pub fn next_alarm(&self) -> Option<BootTime> {
        let now = self.now();
        self.0.timers().range((Bound::Excluded((now, u64::MAX)), Bound::Unbounded)).next().map(|(at, _)| *at)
    }

    /// Runs `future` with a timeout, and returns `None` if it takes longer than `limit`. Meant for request
    /// timeouts: time spent suspended does not count. Requires a tokio runtime with timers enabled.
    ///
    /// # Cancel safety
    ///
    /// Dropping the returned future drops `future`.
    pub async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        if self.0.runs() {
            return tokio::time::timeout(limit, future).await.ok();
        }
        // Boxed, so that this test-only path does not enlarge the future of every real request.
        let mut late = Box::pin(self.sleep_until(self.now().after(limit)));
        poll_fn(|context| match future.as_mut().poll(context) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending => late.as_mut().poll(context).map(|()| None),
        })
        .await
    }

    /// Sleeps until the boot clock reaches `until`.
    ///
    /// The underlying timer stops during suspend and may fire late afterwards, so callers should check
    /// [`now`](Self::now). Requires a tokio runtime with timers enabled.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn sleep_until(&self, until: BootTime) {
        let mut moves = self.moves();
        let mut timer = None;
        loop {
            let left = until.since(self.now());
            if left.is_zero() {
                return;
            }
            if !self.0.runs() && timer.is_none() {
                timer = Some(Timer::set(&self.0, until));
            }
            // The sender lives as long as `self`, so `changed` ends only when the clock moved.
            let advanced = async { drop(moves.changed().await) };
            if self.0.runs() {
                drop(tokio::time::timeout(left, advanced).await);
            } else {
                advanced.await;
            }
        }
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0.source {
            Source::System => "Clock(system)",
            Source::Frozen => "Clock(frozen)",
            Source::Custom(_) => "Clock(kept)",
        })
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::system()
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the only wall-clock read; it uses libc so that tests can step the clock of a release build"
)]
fn wall_micros() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| nanos(since) / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frozen_clock_moves_only_when_advanced() {
        let clock = Clock::frozen();
        let start = clock.now();
        let wall = clock.wall_micros();
        assert_eq!(clock.now(), start);
        clock.advance(Duration::from_secs(31));
        assert_eq!(clock.now().since(start), Duration::from_secs(31));
        assert_eq!(clock.wall_micros() - wall, 31_000_000);
        clock.step_wall(-3_600_000_000);
        assert_eq!(
            clock.now().since(start),
            Duration::from_secs(31),
            "a wall-clock step must not move the boot clock"
        );
    }

    #[test]
    fn system_clock_runs() {
        let clock = Clock::system();
        let start = clock.now();
        let wall = clock.wall_micros();
        while clock.now() == start || clock.wall_micros() == wall {}
        assert!(clock.now() > start);
    }

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "this test clock runs on tokio's time")]
    async fn custom_clock_controls_sleeps() {
        let start = tokio::time::Instant::now();
        let slow = Clock::kept(move || start.elapsed() / 2);
        slow.sleep_until(slow.now().after(Duration::from_millis(5))).await;
        assert!(start.elapsed() >= Duration::from_millis(10));
        assert!(slow.runs() && !slow.is_system());
    }

    #[tokio::test]
    async fn advance_wakes_sleepers() {
        let clock = Clock::frozen();
        let until = clock.now().after(Duration::from_secs(3600));
        let waits = clock.sleep_until(until);
        tokio::pin!(waits);
        assert!(tokio::time::timeout(Duration::from_millis(10), &mut waits).await.is_err());
        clock.advance(Duration::from_secs(3600));
        waits.await;
    }

    #[tokio::test]
    async fn frozen_clock_tracks_pending_deadlines() {
        let clock = Clock::frozen();
        assert_eq!(clock.next_alarm(), None);
        let soon = clock.now().after(Duration::from_secs(1));
        let late = clock.now().after(Duration::from_secs(9));
        let mut waits = Box::pin(clock.sleep_until(soon));
        let answer = clock.within(Duration::from_secs(9), std::future::pending::<()>());
        tokio::pin!(answer);
        std::future::poll_fn(|context| {
            assert!(waits.as_mut().poll(context).is_pending() && answer.as_mut().poll(context).is_pending());
            Poll::Ready(())
        })
        .await;
        assert_eq!(clock.next_alarm(), Some(soon));
        drop(waits);
        assert_eq!(clock.next_alarm(), Some(late));
        clock.advance(Duration::from_secs(9));
        assert_eq!(answer.await, None);
        assert_eq!(clock.next_alarm(), None);
        assert_eq!(
            clock.within(Duration::ZERO, async { 1 }).await,
            Some(1),
            "a ready future must not time out"
        );
    }
}
