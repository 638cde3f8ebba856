//! Converts model time to the types that the production lease formulas use.

use std::time::Duration;

use leasehold_core::{BootTime, valid_until};

/// Converts model seconds to a `BootTime`.
pub(crate) fn at(seconds: u8) -> BootTime {
    at_millis(u32::from(seconds) * 1000)
}

/// Converts model milliseconds, for models that need to resolve a lease's safety margin.
pub(crate) fn at_millis(millis: u32) -> BootTime {
    BootTime::from_nanos(u64::from(millis) * 1_000_000)
}

/// Returns the validity deadline of a lease of `ttl` seconds that was requested at `sent`.
pub(crate) fn holds_until(sent: u8, ttl: u8) -> BootTime {
    valid_until(at(sent), Duration::from_secs(ttl.into()))
}
