//! The etcd leases that several keys share, because a lease per key would double the cluster's work.
//!
//! A shared lease takes new keys for a short time, and then expires. It is never refreshed: a key that its
//! owner abandoned would then live as long as the process.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, SHORT_GRANT, TOMBSTONE_TTL, WAITER_TTL};

use crate::conn::Connection;
use crate::conn::client::{EtcdLease, TxnResult, whole_seconds};
use crate::conn::proto::TxnRequest;
use crate::error::{Category, Result};

/// The minimum lifetime of a tombstone, in seconds.
const MIN_TOMBSTONE_SECONDS: u64 = 16;
/// How much longer than their TTL the shared lease of holders lasts.
const HOLDER_SURPLUS: Duration = Duration::from_secs(1);
/// How long that lease takes new keys. The rest of the surplus allows for clock drift.
const HOLDER_WINDOW: Duration = Duration::from_millis(900);
/// A waiter's lease that was granted or refreshed within this time outlives a short grant.
pub(crate) const WAITER_WINDOW: Duration = WAITER_TTL.saturating_sub(SHORT_GRANT).checked_div(2).unwrap();

/// A lease, and the time until which it takes new keys.
type Slot = Arc<tokio::sync::Mutex<Option<(EtcdLease, BootTime)>>>;

/// The current shared leases.
#[derive(Debug)]
pub(crate) struct SharedLeases {
    conn: Arc<Connection>,
    clock: Clock,
    /// By TTL and window.
    slots: Mutex<HashMap<(Duration, Duration), Slot>>,
}

impl SharedLeases {
    pub(crate) fn new(conn: Arc<Connection>, clock: Clock) -> Self {
        Self { conn, clock, slots: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<(Duration, Duration), Slot>> {
        self.slots.lock().ignore_poison()
    }

    /// Returns a lease that lasts at least `ttl` from now, and at most a second longer than a lease of the
    /// holder's own. Its `ttl` field counts from now. A lease that takes new keys for less than `spare` is replaced early.
    pub(crate) async fn for_holder(&self, ttl: Duration, spare: Duration) -> Result<EtcdLease> {
        let ttl = Duration::from_secs(whole_seconds(ttl).unsigned_abs());
        Ok(EtcdLease { ttl, ..self.get(ttl + HOLDER_SURPLUS, HOLDER_WINDOW, spare).await? })
    }

    /// Returns a lease that outlives a short grant, and lasts no longer than a queue entry may.
    pub(crate) async fn for_waiter(&self) -> Result<EtcdLease> {
        self.get(WAITER_TTL, WAITER_WINDOW, Duration::ZERO).await
    }

    /// Returns the id of a lease with at least `min_ttl` remaining.
    pub(crate) async fn for_tombstone(&self, min_ttl: Duration) -> Result<i64> {
        let seconds = whole_seconds(min_ttl).unsigned_abs().max(MIN_TOMBSTONE_SECONDS);
        let span = Duration::from_secs(seconds.next_power_of_two());
        Ok(self.get(2 * span, span, Duration::ZERO).await?.id)
    }

    /// Returns a lease with this `ttl` that was requested at most `window - spare` before this call.
    async fn get(&self, ttl: Duration, window: Duration, spare: Duration) -> Result<EtcdLease> {
        let called = self.clock.now();
        let slot = self.lock().entry((ttl, window)).or_default().clone();
        // Hold the mutex during the grant, so that concurrent callers share the new lease.
        let mut slot = slot.lock().await;
        if let Some((lease, _)) = slot.filter(|(_, until)| called.after(spare) < *until) {
            return Ok(lease);
        }
        let until = self.clock.now().after(window);
        let lease = self.conn.grant(0, ttl).await?;
        *slot = Some((lease, until));
        Ok(lease)
    }

    /// Runs a transaction that uses shared leases. Returns `None` if one of its leases no longer exists.
    /// Nothing was written in that case, and a retry gets new leases.
    pub(crate) async fn txn(&self, txn: TxnRequest) -> Result<Option<TxnResult>> {
        match self.conn.txn(txn).await {
            Ok(result) => Ok(Some(result)),
            Err(failure) if failure.category() == Category::LeaseNotFound => {
                self.forget();
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Clears the cached leases after one turned out to be gone.
    pub(crate) fn forget(&self) {
        self.lock().clear();
    }
}

/// Returns how long the tombstone of a lease with this TTL must last, which is well beyond the lease's
/// expiry.
pub(crate) fn tombstone_ttl(ttl: Duration) -> Duration {
    ttl.max(WAITER_TTL) + TOMBSTONE_TTL
}
