//! Shared etcd leases for tombstones, which record that a claim id was granted or has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_core::{BootTime, Clock, TOMBSTONE_TTL, WAITER_TTL};
use tokio::sync::Mutex;

use crate::conn::Connection;
use crate::conn::client::{EtcdLease, TxnResult, whole_seconds};
use crate::conn::proto::TxnRequest;
use crate::error::{Category, Result};

/// The minimum lifetime of a tombstone, in seconds.
const MIN_SECONDS: u64 = 16;

/// One etcd lease per lifetime (a power of two), replaced once less than that lifetime remains. A lease per
/// tombstone would double the cluster's work per lock.
#[derive(Debug, Default)]
pub(crate) struct TombstoneLeases {
    leases: Mutex<BTreeMap<u64, (i64, BootTime)>>,
}

impl TombstoneLeases {
    /// Returns a lease with at least `min_ttl` remaining.
    pub(crate) async fn lease(&self, conn: &Connection, clock: &Clock, min_ttl: Duration) -> Result<i64> {
        let span =
            u64::try_from(whole_seconds(min_ttl)).unwrap_or(MIN_SECONDS).max(MIN_SECONDS).next_power_of_two();
        // Hold the mutex during the grant, so that concurrent callers share the new lease.
        let mut leases = self.leases.lock().await;
        let now = clock.now();
        if let Some((id, until)) = leases.get(&span)
            && *until > now
        {
            return Ok(*id);
        }
        let EtcdLease { id, ttl: granted, .. } = conn.grant(0, Duration::from_secs(2 * span)).await?;
        leases.insert(span, (id, now.after(granted.saturating_sub(Duration::from_secs(span)))));
        Ok(id)
    }

    /// Runs a transaction that writes tombstones. Returns `None` if one of its leases no longer exists.
    /// Nothing was written in that case, and a retry gets a new tombstone lease.
    pub(crate) async fn txn(&self, conn: &Connection, txn: TxnRequest) -> Result<Option<TxnResult>> {
        match conn.txn(txn).await {
            Ok(result) => Ok(Some(result)),
            Err(failure) if failure.category() == Category::LeaseNotFound => {
                self.forget().await;
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Clears the cached leases after one turned out to be gone.
    pub(crate) async fn forget(&self) {
        self.leases.lock().await.clear();
    }
}

/// Returns how long the tombstone of a lease with this TTL must last, which is well beyond the lease's
/// expiry.
pub(crate) fn tombstone_ttl(ttl: Duration) -> Duration {
    ttl.max(WAITER_TTL) + TOMBSTONE_TTL
}
