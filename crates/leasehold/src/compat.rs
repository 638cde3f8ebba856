//! Released names of renamed methods. They are not deprecated, because users build with `-D warnings`.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{LivenessHandle, Op, SuspectedLoss};

use crate::sim::{FaultStore, OnHost, Sim};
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
    pub async fn life(&self) -> Result<Option<LivenessHandle>> {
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

    #[doc(hidden)]
    #[must_use]
    pub fn wire(&self, host: &impl OnHost) -> Arc<FaultStore> {
        self.faults(host)
    }
}

impl FaultStore {
    #[doc(hidden)]
    pub fn mend(&self) {
        self.heal();
    }

    #[doc(hidden)]
    pub fn doubts(&self, loss: SuspectedLoss) {
        self.suspect_loss(loss);
    }

    #[doc(hidden)]
    #[must_use]
    pub fn asked(&self, op: Op) -> usize {
        self.requests(op)
    }
}
