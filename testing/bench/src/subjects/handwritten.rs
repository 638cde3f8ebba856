//! A baseline that calls Leasehold's scripts in a hand-written loop on the `redis` crate.

use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_harness::BoxError;
use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;

use crate::recording::{self, Commands, send};
use crate::round::LockClient;

pub(super) struct Handwritten {
    connection: MultiplexedConnection,
    commands: Commands,
    claims: AtomicU64,
}

impl Handwritten {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let commands = recording::record(url).await?;
        // Like Leasehold, disable the library's per-request timeout.
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let connection =
            redis::Client::open(url)?.get_multiplexed_async_connection_with_config(&config).await?;
        // Keep claim ids distinct from those of other subject processes.
        let claims = u64::from(std::process::id()) << 32;
        Ok(Self { connection, commands, claims: AtomicU64::new(claims) })
    }
}

impl LockClient for Handwritten {
    type Lock = String;
    type Held = u64;

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn acquire(&self, lock: &String) -> Result<u64, BoxError> {
        let claim = self.claims.fetch_add(1, Ordering::Relaxed) + 1;
        send(&mut self.connection.clone(), &self.commands.acquire, lock, claim).await?;
        Ok(claim)
    }

    async fn release(&self, lock: &String, claim: u64) -> Result<(), BoxError> {
        send(&mut self.connection.clone(), &self.commands.release, lock, claim).await
    }
}
