//! The error for locks whose release the store never acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Error, ErrorDetail, LockName, Op, StoreError, StoreErrorKind};

/// An error names at most this many locks.
const MAX_NAMED: usize = 10;

/// Returns the error that names the locks that a closed client may leave behind.
#[must_use]
pub fn may_remain(store: &str, locks: &BTreeMap<LockName, Duration>) -> Error {
    let describe = |(name, remaining): (&LockName, &Duration)| {
        format!("{name} may remain locked for up to {}", minutes_and_seconds(*remaining))
    };
    let mut parts: Vec<String> = locks.iter().take(MAX_NAMED).map(describe).collect();
    if locks.len() > MAX_NAMED {
        parts.push(format!("so may {} more", locks.len() - MAX_NAMED));
    }
    StoreError::new(StoreErrorKind::Unavailable, Op::Close, store)
        .with_message(format!("a release was not acknowledged: {}", parts.join("; ")))
        .help("the lock expires by itself; once the store responds, `leasehold break NAME` frees it sooner")
        .detail(ErrorDetail::Unreleased)
        .into()
}

/// Formats a duration, rounded up to whole seconds.
#[must_use]
pub fn minutes_and_seconds(duration: Duration) -> String {
    let seconds = duration.as_secs() + u64::from(duration.subsec_nanos() > 0);
    match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds}s"),
        (minutes, 0) => format!("{minutes}m"),
        (minutes, seconds) => format!("{minutes}m{seconds}s"),
    }
}
