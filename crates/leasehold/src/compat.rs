//! Released names of renamed methods. They are not deprecated, because users build with `-D warnings`.

use std::os::fd::OwnedFd;
use std::time::Duration;

use crate::sim::{OnHost, Sim, Wire};
use crate::{Baseline, Builder, FailOpenLock, Lease, Leasehold, Lock, Result};

impl Builder {
    #[doc(hidden)]
    pub fn here(self) -> Self {
        self.on_local_set()
    }
}

impl Leasehold {
    #[doc(hidden)]
    pub async fn bare(
        &self,
        prefix: &str,
        concurrency: usize,
        duration: Duration,
    ) -> Result<Option<Baseline>> {
        self.baseline(prefix, concurrency, duration).await
    }

    #[doc(hidden)]
    pub async fn life(&self) -> Result<Option<OwnedFd>> {
        self.liveness_fd().await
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
    pub async fn release_closed(self, duration: Duration, note: &str) -> Result<()> {
        self.release_with_cooldown(duration, note).await
    }
}

impl Sim {
    #[doc(hidden)]
    pub async fn mend(&self, host: &impl OnHost) {
        self.heal(host).await;
    }
}

impl Wire {
    #[doc(hidden)]
    pub fn mend(&self) {
        self.heal();
    }
}
