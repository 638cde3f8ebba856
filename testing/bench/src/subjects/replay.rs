//! Replays the Redis commands of one Leasehold lock for every lock, as many separate processes would send them.

use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_harness::BoxError;
use redis::aio::MultiplexedConnection;

use crate::recording::{self, Commands};
use crate::round::LockClient;

pub(super) struct Replay {
    commands: Commands,
    connection: MultiplexedConnection,
    claims: AtomicU64,
}

impl Replay {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let commands = recording::record(url).await?;
        let connection = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
        Ok(Self { commands, connection, claims: AtomicU64::new(1) })
    }
}

impl LockClient for Replay {
    /// A result of [`recording::name`].
    type Lock = String;
    type Held = u64;

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn acquire(&self, lock: &String) -> Result<u64, BoxError> {
        let claim = self.claims.fetch_add(1, Ordering::Relaxed);
        recording::send(&mut self.connection.clone(), &self.commands.acquire, lock, claim).await?;
        Ok(claim)
    }

    async fn release(&self, lock: &String, claim: u64) -> Result<(), BoxError> {
        recording::send(&mut self.connection.clone(), &self.commands.release, lock, claim).await
    }
}
