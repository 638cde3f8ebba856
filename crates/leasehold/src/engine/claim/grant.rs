//! Decides whether a grant can be delivered without a renewal.

use std::time::Duration;

use leasehold_core::BootTime;

use crate::engine::options;

/// Stores may round a TTL down by this much.
const TTL_PRECISION: Duration = Duration::from_millis(1);

/// Returns whether a grant has the TTL that was requested.
pub fn is_full(granted: Duration, requested: Duration) -> bool {
    granted.saturating_add(TTL_PRECISION) >= requested
}

/// Returns whether a grant or renewal that was requested at `sent` is valid, and not yet due for renewal.
pub(crate) fn is_recent(ttl: Duration, sent: BootTime, now: BootTime) -> bool {
    now < sent.after(options::renew_after(ttl)).min(options::valid_until(sent, ttl))
}
