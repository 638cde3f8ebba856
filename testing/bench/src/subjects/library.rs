//! Leasehold, used as the README shows.

use std::time::Duration;

use leasehold::{Lease, Leasehold, Lock};
use leasehold_core::QueuePolicy;
use leasehold_harness::Trouble;

use crate::round::Locks;

pub(super) struct Ours {
    client: Leasehold,
    turn: QueuePolicy,
}

impl Ours {
    pub(super) async fn open(url: &str, turn: QueuePolicy) -> Result<Self, Trouble> {
        Ok(Self { client: Leasehold::connect(url).await?, turn })
    }
}

impl Locks for Ours {
    type Lock = Lock;
    type Held = Lease;

    fn lock(&self, name: &str) -> Lock {
        let lock = self.client.lock(name).ttl(Duration::from_secs(30));
        if self.turn == QueuePolicy::Fifo { lock.fair() } else { lock }
    }

    async fn take(&self, lock: &Lock) -> Result<Lease, Trouble> {
        Ok(if self.turn == QueuePolicy::Now { lock.attempt().await? } else { lock.acquire().await? })
    }

    async fn give(&self, _lock: &Lock, held: Lease) -> Result<(), Trouble> {
        Ok(held.release().await?)
    }
}
