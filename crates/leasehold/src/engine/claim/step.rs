//! What the machine and its driver tell each other.

use std::time::Duration;

use leasehold_core::{BootTime, ClaimKind, Error};

use super::blocker::Blocker;
use super::id::Record;

/// What the driver must do next.
#[derive(Debug, Clone)]
pub enum Step {
    /// Send the claim, after persisting it if `persist` is set.
    Send {
        persist: bool,
        kind: ClaimKind,
        timeout: Duration,
    },
    /// Wait for a change of the lock.
    Wait {
        until: BootTime,
    },
    BackOff {
        until: BootTime,
    },
    /// Renew the grant.
    Confirm {
        timeout: Duration,
    },
    /// Look up what blocks the claim.
    Inspect {
        timeout: Duration,
    },
    /// Give the claim a new id, after releasing the old one if `withdraw` is set.
    NewId {
        withdraw: bool,
    },
    /// Give the lease to the caller. Its TTL counts from `sent`.
    Deliver {
        sent: BootTime,
        renewals: u32,
        record: Record,
    },
    Fail(Failure),
}

/// The result of a step.
#[derive(Debug, Clone)]
pub enum Input {
    /// A step without a response is over.
    Time,
    /// The lock may have changed.
    Changed,
    /// Notifications do not work, so the machine polls.
    WatchFailed,
    /// The claim is granted. For a set, `ttl` is the shortest.
    Granted {
        ttl: Duration,
        /// Whether the grant has the TTL and the note that the caller asked for.
        is_full: bool,
    },
    /// Other claims or a cooldown block the claim.
    Busy,
    /// A holder that seems to be dead blocks the claim, until the client has watched it for this much longer.
    Stale(Duration),
    /// The claim's id will never be granted.
    Spent,
    Renewed {
        ttl: Duration,
    },
    /// The grant ended before its renewal.
    Lost,
    Inspected(Blocker),
    Failed(Error),
}

/// Why an acquire has failed.
#[derive(Debug, Clone)]
pub enum Failure {
    /// The last attempt was refused.
    Busy,
    /// Only waiters blocked a job, for this long.
    NoHolder(Duration),
    /// The wait ended while a request had no response, and none had failed.
    Unanswered(Error),
    /// The claim has ended, and cannot start over.
    Ended,
    /// Each grant expired before it was confirmed.
    TooSlow,
    Store(Error),
}
