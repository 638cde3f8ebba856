//! The guard's own client, opened only to renew the lease while `run` is stopped by Ctrl-Z, or to release it after `run`
//! was killed.

use std::path::PathBuf;
use std::time::Duration;

use leasehold::config::{Config, Overrides};
use leasehold::history::{RecordText, SeenRun};
use leasehold::{BootTime, Leasehold, LockName, Token};
use leasehold_query::ledger;
use tokio::runtime::Runtime;

use super::protocol::LeaseTransfer;
use crate::context::leases::Leases;

/// Timeout for closing the client.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A lease that the guard has taken over.
pub(super) struct AdoptedLease {
    runtime: Runtime,
    client: Leasehold,
    lease: Leases,
}

impl AdoptedLease {
    /// Takes over the lease, giving up after `limit`. `timeout` overrides the store's configured timeout.
    pub(super) fn resume(
        transfer: LeaseTransfer,
        timeout: Option<Duration>,
        limit: Duration,
    ) -> Option<Self> {
        let LeaseTransfer { store, config, name, ticket } = transfer;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().ok()?;
        let resume = async {
            let config = config.map(PathBuf::from);
            // Load the config again instead of receiving it, because the store URL may contain a password.
            let config = Config::load(Overrides { store, config, timeout, ..Overrides::default() }).ok()?;
            let choice = config.store(Some(&name)).ok()?;
            let client = Leasehold::builder().timeout(choice.timeout.value).open(choice.url).await.ok()?;
            let lease = Leases::resume(&client, &ticket).await.ok()?;
            Some((client, lease))
        };
        let (client, lease) =
            runtime.block_on(async { tokio::time::timeout(limit, resume).await.ok() })??;
        Some(Self { runtime, client, lease })
    }

    /// Returns the time left on the lease.
    pub(super) fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Stops renewing without releasing, so that `run` can resume the lease.
    pub(super) fn keep(self) {
        let Self { runtime, client, lease } = self;
        lease.keep();
        let _ = runtime.block_on(async { tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await });
    }

    /// Releases the lease with the rest of any cooldown. The store's timeout bounds this.
    pub(super) fn release(self, cooldown: Option<(BootTime, String)>) {
        let Self { runtime, client, lease } = self;
        let cooldown = cooldown.map(|(until, note)| (until.since(client.clock().now()), note));
        let (name, token) = (lease.primary().name().clone(), lease.token());
        let _ = runtime.block_on(async {
            let age = lease_age(&client, &name, token).await;
            // After a failure the lease expires by itself.
            let _ = match cooldown.filter(|(left, _)| !left.is_zero()) {
                Some((left, note)) => lease.release_with_cooldown(left, &note).await,
                None => lease.unused().release().await,
            };
            // Record the killed run. It wrote no record itself, and no later run will see it as the holder.
            if let Some(age) = age {
                let run = SeenRun::new(&client.owner().host, token.get(), age, client.clock().wall_micros());
                let text = RecordText { held_by: Some(run), ..RecordText::event("killed") };
                let _ = ledger::record_event(&client, &name, &text).await;
            }
            tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await
        });
    }
}

/// Returns how long the lease with this token has been held.
async fn lease_age(client: &Leasehold, name: &LockName, token: Token) -> Option<Duration> {
    let holders = client.inspect(name).await.ok()?.holders;
    holders.iter().find(|holder| holder.token == Some(token)).map(|holder| holder.age)
}
