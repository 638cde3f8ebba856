//! Third-party Redis lock crates.

use std::time::Duration;

use leasehold_core::StoreUrl;
use leasehold_harness::BoxError;
use redis::{Client, TlsCertificates};
use rslock::{Lock, LockManager};

use super::addresses;
use crate::round::LockClient;

const TTL: Duration = Duration::from_secs(30);

pub(super) struct Rslock(LockManager);

impl Rslock {
    /// Connects to one server with TLS and the URL's password, or to any number of servers with neither.
    pub(super) fn open(url: &str) -> Result<Self, BoxError> {
        if let Some(ca) = url.parse::<StoreUrl>()?.options.get("ca") {
            let certificates = TlsCertificates { client_tls: None, root_cert: Some(std::fs::read(ca)?) };
            let client = Client::build_with_tls(url.split('?').next().unwrap_or(url), certificates)?;
            return Ok(Self(LockManager::from_clients(vec![client])));
        }
        Ok(Self(LockManager::new(
            addresses(url)?.iter().map(|address| format!("redis://{address}")).collect(),
        )))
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
