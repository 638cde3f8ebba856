//! A baseline that calls Leasehold's scripts in a hand-written loop on the `redis` crate.

use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_harness::Trouble;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Value};

use crate::round::Locks;
use crate::recording::{self, Spoken, Template};

pub(super) struct ByHand {
    connection: MultiplexedConnection,
    spoken: Spoken,
    claims: AtomicU64,
}

impl ByHand {
    pub(super) async fn open(url: &str) -> Result<Self, Trouble> {
        let spoken = recording::listen(url).await?;
        // Like Leasehold, disable the library's per-request timeout.
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let connection =
            redis::Client::open(url)?.get_multiplexed_async_connection_with_config(&config).await?;
        // Keep claim ids distinct from those of other subject processes.
        let claims = u64::from(std::process::id()) << 32;
        Ok(Self { connection, spoken, claims: AtomicU64::new(claims) })
    }

    async fn ask(&self, template: &Template, lock: &str, claim: u64) -> Result<(), Trouble> {
        let command = template.command(lock, claim);
        // A rejected claim is returned as an error.
        let _said: Value = command.query_async(&mut self.connection.clone()).await?;
        Ok(())
    }
}

impl Locks for ByHand {
    type Lock = String;
    type Held = u64;

    fn lock(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn take(&self, lock: &String) -> Result<u64, Trouble> {
        let claim = self.claims.fetch_add(1, Ordering::Relaxed);
        self.ask(&self.spoken.take, lock, claim).await?;
        Ok(claim)
    }

    async fn give(&self, lock: &String, claim: u64) -> Result<(), Trouble> {
        self.ask(&self.spoken.give, lock, claim).await
    }
}
