//! How long a lease is valid by its holder's clock.

use std::time::Duration;

use crate::BootTime;

/// The fixed part of the safety margin, for the resolution of clocks and timers.
const FIXED_MARGIN: Duration = Duration::from_millis(2);

/// Returns the part of a TTL that is reserved for clock drift: 1% plus 2 ms, as in Redlock.
///
/// One percent is a hundred times the drift of a quartz clock. No margin covers a hypervisor that pauses its
/// guest; that needs fencing tokens.
#[must_use]
pub fn margin(ttl: Duration) -> Duration {
    ttl / 100 + FIXED_MARGIN
}

/// Returns when a lease with this TTL, requested at `sent`, stops being valid.
///
/// Read `sent` before sending the first byte of that same request, because the store may start counting
/// immediately.
#[must_use]
pub fn valid_until(sent: BootTime, ttl: Duration) -> BootTime {
    sent.after(ttl.saturating_sub(margin(ttl)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validity_ends_before_the_ttl() {
        let sent = BootTime::from_nanos(0);
        let end = valid_until(sent, Duration::from_secs(100));
        assert_eq!(end.since(sent), Duration::from_millis(98_998));
        assert_eq!(valid_until(sent, Duration::from_millis(1)), sent, "a tiny TTL leaves no validity");
    }
}
