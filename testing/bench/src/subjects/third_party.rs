//! Third-party Redis lock crates.

use std::time::Duration;

use leasehold_harness::BoxError;
use rslock::{Lock, LockManager};

use crate::round::LockClient;

const TTL: Duration = Duration::from_secs(30);

pub(super) struct Rslock(LockManager);

impl Rslock {
    pub(super) fn open(url: &str) -> Self {
        Self(LockManager::new(vec![url]))
    }
}

impl LockClient for Rslock {
    type Lock = String;
    type Held = Lock;

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn acquire(&self, lock: &String) -> Result<Lock, BoxError> {
        loop {
            match self.0.lock(lock.as_str(), TTL).await {
                Ok(held) => return Ok(held),
                // rslock gives up after a few attempts, so retry.
                Err(rslock::LockError::Unavailable) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn release(&self, _lock: &String, held: Lock) -> Result<(), BoxError> {
        held.release().await;
        Ok(())
    }
}
