//! Leasehold, used as the README shows.

use std::time::Duration;

use leasehold::{Lease, Leasehold, Lock};
use leasehold_core::QueuePolicy;
use leasehold_harness::BoxError;

use crate::round::LockClient;

pub(super) struct Library {
    client: Leasehold,
    policy: QueuePolicy,
}

impl Library {
    pub(super) async fn open(url: &str, policy: QueuePolicy) -> Result<Self, BoxError> {
        Ok(Self { client: Leasehold::connect(url).await?, policy })
    }
}

impl LockClient for Library {
    type Lock = Lock;
    type Held = Lease;

    fn lock(&self, name: &str) -> Lock {
        let lock = self.client.lock(name).ttl(Duration::from_secs(30));
        if self.policy == QueuePolicy::Fifo { lock.fair() } else { lock }
    }

    async fn acquire(&self, lock: &Lock) -> Result<Lease, BoxError> {
        Ok(if self.policy == QueuePolicy::Now { lock.attempt().await? } else { lock.acquire().await? })
    }

    async fn release(&self, _lock: &Lock, held: Lease) -> Result<(), BoxError> {
        Ok(held.release().await?)
    }
}
