//! When a scheduler claims a placeholder lease for the process that it is about to start, and for how long.

use std::time::Duration;

use leasehold_core::{LockMode, Scheme, StoreUrl};

use super::due::Due;
use super::line::ScheduledJob;
use super::waits::Now;

const MAX_TTL: Duration = Duration::from_secs(10);
/// A process needs about this long to start and log in.
const MIN_TTL: Duration = Duration::from_millis(250);
/// A placeholder lasts at most the rest of the standby divided by this, so that the others still have time for the firing.
const STANDBY_DIVISOR: u32 = 3;

/// How the process of a try asks for its lock.
#[derive(Debug, Clone, Copy)]
pub struct TryClaim<'a> {
    /// Its store.
    pub url: &'a StoreUrl,
    /// The mode of its lock.
    pub mode: LockMode,
    /// Whether it takes further locks.
    pub has_other_locks: bool,
    /// Whether it waits for a lock that is busy.
    pub waits: bool,
}

impl TryClaim<'_> {
    /// Returns whether the try can take over a placeholder. On other stores than Redis and the SQL servers, that would cost
    /// more than it saves. Under a `layout`, other programs would see the placeholder as a run.
    #[must_use]
    pub fn can_take_over(self) -> bool {
        let is_costly = matches!(
            self.url.scheme,
            Scheme::Sqlite | Scheme::Memory | Scheme::Kubernetes | Scheme::Mongodb | Scheme::MongodbSrv
        );
        let is_plain = self.mode == LockMode::EXCLUSIVE && !self.has_other_locks && !self.waits;
        is_plain && !is_costly && !self.url.options.contains_key("layout")
    }
}

/// Returns the TTL of the placeholder for a try that can take one over, or `None` if the try claims for itself.
///
/// A last try does, because it must report what is in its way. So does a try after a setback, because the one before may
/// have been unable to take over.
pub(super) fn ttl(job: &ScheduledJob, due: &Due, now: Now) -> Option<Duration> {
    if !job.also.is_empty() || due.is_last_try || due.tries.setbacks > 0 {
        return None;
    }
    let ttl = job.ttl.min(MAX_TTL).min(due.ends().since(now.boot) / STANDBY_DIVISOR);
    if ttl < MIN_TTL { None } else { Some(ttl) }
}
