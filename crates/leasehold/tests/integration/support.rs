//! Helpers that several test modules share.
//!
//! A test runs in a [`Sim`](leasehold::sim::Sim) if it can, and in [`paused`] time if it needs another store than the
//! simulation's. Only a test of real threads or of the system clock runs in [`real_time`].

pub(crate) mod ledger;
pub(crate) mod log;
pub(crate) mod panicking;
pub(crate) mod paused;
pub(crate) mod real_time;
pub(crate) mod simulated;
pub(crate) mod spy;
pub(crate) mod warnings;

use std::time::Duration;

use leasehold::Leasehold;
use leasehold::sim::InjectedFault;

/// The ways in which a request can fail.
pub(crate) const FAILURES: [InjectedFault; 3] =
    [InjectedFault::Refused, InjectedFault::ReplyLost, InjectedFault::Silent];

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns whether the lock has no holders and no waiters.
pub(crate) async fn is_free(client: &Leasehold, name: &str) -> bool {
    let snapshot = client.inspect(name).await.unwrap();
    snapshot.holders.is_empty() && snapshot.waiters.is_empty()
}

/// Implements `Display` for a store wrapper, which shows the store that it wraps.
macro_rules! display_inner {
    ($wrapper:ty) => {
        impl std::fmt::Display for $wrapper {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(leasehold_core::wrapper::Wrapper::inner(self), f)
            }
        }
    };
}
pub(crate) use display_inner;
