//! Compares wall clocks so that a single wrong one ends nothing early.
//!
//! The store's time is an [`estimate`], which follows the server's clock even if that is the wrong one. So whatever can end is
//! also dated by its writer's own clock, and has to be over by the reader's own clock too.

use std::time::Duration;

use leasehold_core::{BootTime, ServerTime};

/// Clocks agree if they differ by no more than this.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);
/// The most that clients' clocks add to a cooldown or a pause. If they ask for more, one of them is taken to be the wrong
/// clock, which could otherwise block a lock for years.
pub(crate) const MAX_LAG: Duration = Duration::from_secs(30 * 60);

/// Returns this host's time, moved into the range that the server's `date` allows. That has whole seconds.
#[must_use]
pub fn estimate(date: Option<ServerTime>, own: ServerTime, round_trip: Duration) -> ServerTime {
    date.map_or(own, |date| own.clamp(date, date.after(round_trip + Duration::from_secs(1))))
}

/// What the wall clocks say about a lease.
#[derive(Debug, Clone, Copy)]
pub struct LeaseTimes {
    /// When the store executed the last write, by its clock.
    pub stamp: ServerTime,
    /// The time of renewal. Leasehold writes its [`estimate`], and other programs write their own time.
    pub renewed: ServerTime,
    /// The time of renewal by the holder's own clock, if it has stored that too.
    pub own_renewed: Option<ServerTime>,
    /// The reader's [`estimate`] of the present time.
    pub now: ServerTime,
    /// The present time by the reader's own clock.
    pub own_now: ServerTime,
}

impl LeaseTimes {
    /// Returns whether the lease ended more than `margin` ago, by every clock.
    #[must_use]
    pub fn is_long_over(self, ttl: Duration, margin: Duration) -> bool {
        let Self { stamp, renewed, own_renewed, now, own_now } = self;
        let renewed = own_renewed.into_iter().fold(stamp.max(renewed), ServerTime::max);
        now.min(own_now) > renewed.after(ttl.saturating_add(margin))
    }
}

/// One instant, by the store's clock and by a client's own.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) store: BootTime,
    pub(crate) own: BootTime,
}

impl Reading {
    /// Returns how much later than the store's clock the clients' clocks reach `end`, as seen from this instant. It is zero
    /// within the tolerance, and beyond `limit`.
    pub(crate) fn lag(self, end: Self, limit: Duration) -> Duration {
        let lag = Duration::from_nanos(u64::try_from(end.skew() - self.skew()).unwrap_or(0));
        if lag > CLOCK_TOLERANCE && lag <= limit { lag } else { Duration::ZERO }
    }

    /// Returns whether the two clocks differ by enough to be worth storing both.
    pub(crate) fn is_disputed(self) -> bool {
        self.skew().unsigned_abs() > CLOCK_TOLERANCE.as_nanos() / 2
    }

    /// Returns how many nanoseconds the client's clock is ahead.
    fn skew(self) -> i128 {
        i128::from(self.own.as_nanos()) - i128::from(self.store.as_nanos())
    }
}
