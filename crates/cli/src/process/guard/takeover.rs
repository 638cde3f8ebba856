//! The guard's own client, opened only to renew the lease while `run` is stopped by Ctrl-Z, or to record the run and
//! release its lease after `run` was killed.

use std::path::PathBuf;
use std::time::Duration;

use leasehold::bindings::sharing::Sharer;
use leasehold::config::{Config, Overrides};
use leasehold::{BootTime, Leasehold, LockName};
use tokio::runtime::Runtime;

use super::killed_run::{KilledRun, Progress};
use super::protocol::{Cooldown, LeaseTransfer};
use crate::context::leases::Leases;

/// Timeout for closing the client.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of the run's store, and the run's lease once it is taken over.
pub(super) struct Takeover {
    runtime: Runtime,
    client: Leasehold,
    lease: Option<Leases>,
}

impl Takeover {
    /// Opens the store, giving up after `limit`. `timeout` overrides the store's configured timeout.
    pub(super) fn open(transfer: &LeaseTransfer, timeout: Option<Duration>, limit: Duration) -> Option<Self> {
        let LeaseTransfer { store, config, namespace, name, ticket: _ } = transfer.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().ok()?;
        let open = async {
            let config = config.map(PathBuf::from);
            // Load the config again instead of receiving it, because the store URL may contain a password.
            let config = Config::load(Overrides { store, config, timeout, ..Overrides::default() }).ok()?;
            let choice = config.store(Some(&name)).ok()?;
            let builder = Leasehold::builder().strict(false).namespace(namespace);
            builder.timeout(choice.timeout.value).open(choice.url).await.ok()
        };
        let client = runtime.block_on(async { tokio::time::timeout(limit, open).await.ok() })??;
        Some(Self { runtime, client, lease: None })
    }

    /// Takes over the lease, giving up at `deadline`.
    pub(super) fn resume(self, transfer: &LeaseTransfer, deadline: BootTime) -> Self {
        let limit = deadline.since(self.client.clock().now());
        let resume = Leases::resume(&self.client, &transfer.ticket);
        let lease = self.runtime.block_on(async { tokio::time::timeout(limit, resume).await.ok()?.ok() });
        Self { lease, ..self }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.lease.is_some()
    }

    /// Returns the time left on the lease.
    pub(super) fn remaining(&self) -> Duration {
        self.lease.as_ref().map(Leases::remaining).unwrap_or_default()
    }

    /// Writes the record of the killed run, giving up after `limit`. There is no one to report a failure to.
    pub(super) fn record(&self, run: &str, progress: Progress, limit: Duration) {
        let record = KilledRun::record(run, &self.client, progress);
        let _ = self.runtime.block_on(async { tokio::time::timeout(limit, record).await });
    }

    /// Reports that the killed run no longer shares a script's lease, giving up after `limit`.
    pub(super) fn withdraw(self, sharer: &LeaseTransfer, limit: Duration) {
        let withdraw = async {
            Sharer::with_key(&self.client, &LockName::parse(&sharer.name)?, sharer.ticket.clone())?
                .withdraw()
                .await
        };
        // After a failure, the script's release leaves a cooldown that ends by itself.
        let _ = self.runtime.block_on(async { tokio::time::timeout(limit, withdraw).await });
        self.close();
    }

    /// Stops renewing without releasing, so that `run` can resume the lease.
    pub(super) fn keep(mut self) {
        self.lease.take().into_iter().for_each(Leases::keep);
        self.close();
    }

    /// Releases the lease with the rest of any cooldown. The store's timeout bounds this.
    pub(super) fn release(mut self, cooldown: Option<Cooldown>) {
        if let Some(lease) = self.lease.take() {
            let cooldown =
                cooldown.map(|Cooldown { until, note }| (until.since(self.client.clock().now()), note));
            // After a failure the lease expires by itself.
            let _ = self.runtime.block_on(async {
                match cooldown.filter(|(left, _)| !left.is_zero()) {
                    Some((left, note)) => lease.release_with_cooldown(left, &note).await,
                    None => lease.unused().release().await,
                }
            });
        }
        self.close();
    }

    fn close(self) {
        let Self { runtime, client, lease: _ } = self;
        let _ = runtime.block_on(async { tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await });
    }
}
