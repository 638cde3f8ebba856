//! Shared etcd leases for tombstones, which record that a claim id was granted or has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use tokio::sync::Mutex;

use crate::client::{Done, Leased, seconds};
use crate::fail::{Result, What};
use crate::link::Link;
use crate::proto::TxnRequest;

/// The minimum lifetime of a tombstone, in seconds.
const LEAST: u64 = 16;

/// One etcd lease per lifetime (a power of two), replaced once less than that lifetime remains. A lease per
/// tombstone would double the cluster's work per lock.
#[derive(Debug, Default)]
pub(crate) struct Spent {
    leases: Mutex<BTreeMap<u64, (i64, BootTime)>>,
}

impl Spent {
    /// Returns a lease with at least `life` remaining.
    pub(crate) async fn lease(&self, link: &Link, clock: &Clock, life: Duration) -> Result<i64> {
        let span = u64::try_from(seconds(life)).unwrap_or(LEAST).max(LEAST).next_power_of_two();
        // Hold the mutex during the grant, so that concurrent callers share the new lease.
        let mut leases = self.leases.lock().await;
        let now = clock.now();
        if let Some((id, until)) = leases.get(&span)
            && *until > now
        {
            return Ok(*id);
        }
        let Leased { id, ttl: granted, .. } = link.grant(0, Duration::from_secs(2 * span)).await?;
        leases.insert(span, (id, now.after(granted.saturating_sub(Duration::from_secs(span)))));
        Ok(id)
    }

    /// Runs a transaction that writes tombstones. Returns `None` if one of its leases no longer exists.
    /// Nothing was written in that case, and a retry gets a new tombstone lease.
    pub(crate) async fn txn(&self, link: &Link, txn: TxnRequest) -> Result<Option<Done>> {
        match link.txn(txn).await {
            Ok(done) => Ok(Some(done)),
            Err(fail) if fail.what() == What::NoLease => {
                self.forget().await;
                Ok(None)
            }
            Err(fail) => Err(fail),
        }
    }

    /// Clears the cached leases after one turned out to be gone.
    pub(crate) async fn forget(&self) {
        self.leases.lock().await.clear();
    }
}
