//! How long a scheduler waits, and its other limits of time.

use std::time::Duration;

use leasehold_core::BootTime;

use crate::history::micros;
use crate::jobs::decide::next::GRACE;
use crate::jobs::facts::requests::READ_INTERVAL;

pub(super) const MIN_WAIT: Duration = Duration::from_millis(1);
/// How often an idle scheduler looks at the requests of `forget`, and at the wall clock, which may be set. It uses every
/// sixth read of its client.
const IDLE_INTERVAL: Duration = READ_INTERVAL.saturating_mul(6);
/// A store that has lost its data learns the schedule again within this time.
pub(crate) const REGISTER_EVERY: Duration = Duration::from_secs(3600);
/// How often the scheduler of a crontab says that it runs, and looks for versions that nobody runs any more.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// With two more intervals, this is less than the minute after which a removed line would count as missed.
pub(crate) const HEARTBEAT_LIFETIME: Duration = Duration::from_secs(30);
/// A newer version counts as withdrawn this long after its last stop. Until then, its scheduler may only be restarting, or
/// the whole fleet may be stopping.
pub(super) const WITHDRAWN_AFTER: Duration = HEARTBEAT_LIFETIME;
/// The lines of a version that is gone have retired this long after its last stop, with two rounds to spare.
pub(crate) const RETIRED_WITHIN: Duration =
    WITHDRAWN_AFTER.saturating_add(HEARTBEAT_INTERVAL.saturating_mul(3));
/// A running scheduler stores its schedule again within this time, if another client has ended it.
pub(super) const RESTORED_WITHIN: Duration = READ_INTERVAL.saturating_add(Duration::from_secs(3));
/// The largest difference from the store's clock that passes without a warning.
pub(crate) const MAX_CLOCK_OFFSET: Duration = Duration::from_secs(60);
/// The first delay after an error, or after a try that has stored no attempt. It doubles up to [`MAX_BACKOFF`].
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// One moment by both clocks. Firings follow the wall clock, and standbys the boot clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Now {
    /// In microseconds.
    pub(crate) wall: u64,
    pub(crate) boot: BootTime,
}

impl Now {
    /// Returns how long it is until the wall clock shows `time`.
    pub(crate) fn until(self, time: u64) -> Duration {
        Duration::from_micros(time.saturating_sub(self.wall))
    }
}

/// A delay after a setback. The loop adds jitter, and then applies the limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Backoff {
    pub(crate) delay: Duration,
    at_least: Duration,
    at_most: Duration,
}

impl Backoff {
    /// Returns a backoff that ends with the standby at the latest.
    pub(super) fn within_standby(setbacks: u32, ends: BootTime, now: Now) -> Self {
        Self { delay: delay_after(setbacks), at_least: Duration::ZERO, at_most: ends.since(now.boot) }
    }

    /// Returns a backoff that ends with the next firing at the latest.
    pub(super) fn before_firing(setbacks: u32, next_at: u64, now: Now) -> Self {
        Self { delay: delay_after(setbacks), at_least: MIN_WAIT, at_most: now.until(next_at) }
    }

    pub(crate) fn limit(self, jittered: Duration) -> Duration {
        jittered.min(self.at_most).max(self.at_least)
    }
}

pub(super) fn delay_after(setbacks: u32) -> Duration {
    FIRST_BACKOFF.saturating_mul(2_u32.saturating_pow(setbacks)).min(MAX_BACKOFF)
}

/// Returns how long an idle scheduler sleeps. Those of one client wake together, so that they share one read.
pub(super) fn while_idle(next_at: u64, now: Now) -> Duration {
    let since_boot = Duration::from_nanos(now.boot.as_nanos());
    let until_next_read = IDLE_INTERVAL - Duration::from_micros(micros(since_boot) % micros(IDLE_INTERVAL));
    now.until(next_at).min(until_next_read).max(MIN_WAIT)
}

/// Returns the next sleep of a wait until the wall clock shows `time`, or `None` once it does. The sleeps are short, so a
/// clock that is set forward is noticed within the grace.
pub(crate) fn towards(time: u64, now: Now) -> Option<Duration> {
    if now.wall >= time {
        return None;
    }
    Some(now.until(time).clamp(MIN_WAIT, GRACE))
}
