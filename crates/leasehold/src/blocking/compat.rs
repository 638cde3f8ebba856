//! Released names of renamed methods. They are not deprecated, because users build with `-D warnings`.

use std::time::Duration;

use leasehold_core::LivenessHandle;

use super::{FailOpenLock, Lease, Leasehold, Lock};
use crate::{Baseline, Result};

impl Leasehold {
    #[doc(hidden)]
    pub fn bare(&self, prefix: &str, concurrency: usize, duration: Duration) -> Result<Option<Baseline>> {
        self.baseline(prefix, concurrency, duration)
    }

    #[doc(hidden)]
    pub fn life(&self) -> Result<Option<LivenessHandle>> {
        self.liveness_fd()
    }
}

impl Lock {
    #[doc(hidden)]
    pub fn or_open(self) -> FailOpenLock {
        self.fail_open()
    }
}

impl Lease {
    #[doc(hidden)]
    pub fn release_closed(self, duration: Duration, note: &str) -> Result<()> {
        self.release_with_cooldown(duration, note)
    }
}
