//! The etcd leases that several keys share, because a lease per key would double the cluster's work.
//!
//! A shared lease takes new keys for a short time, and then expires. It is never refreshed: a key that its
//! owner abandoned would then live as long as the process.
//!
//! It also takes only a few keys. For each put by a user other than root, etcd checks the user's permission for every key
//! of the put's lease, and applies no other write meanwhile. Each call that returns a lease therefore counts as one key.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, SHORT_GRANT, TOMBSTONE_TTL, WAITER_TTL};
use tokio::sync::OnceCell;

use crate::conn::Connection;
use crate::conn::client::{EtcdLease, TxnResult, whole_seconds};
use crate::conn::proto::TxnRequest;
use crate::error::{Category, Result};

/// The most keys that share a lease.
const MAX_KEYS: usize = 64;
/// The minimum lifetime of a tombstone, in seconds.
const MIN_TOMBSTONE_SECONDS: u64 = 16;
/// How much longer than their TTL the shared lease of holders lasts.
const HOLDER_SURPLUS: Duration = Duration::from_secs(1);
/// How long that lease takes new keys. The rest of the surplus allows for clock drift.
const HOLDER_WINDOW: Duration = Duration::from_millis(900);
/// A waiter's lease that was granted or refreshed within this time outlives a short grant.
pub(crate) const WAITER_WINDOW: Duration = WAITER_TTL.saturating_sub(SHORT_GRANT).checked_div(2).unwrap();

/// A shared lease, which may not have been requested yet.
#[derive(Debug)]
struct Shared {
    ttl: Duration,
    /// It takes new keys until then.
    until: BootTime,
    lease: OnceCell<EtcdLease>,
}

impl Shared {
    /// Returns the lease. Concurrent callers share one request for it.
    async fn granted(&self, conn: &Connection) -> Result<EtcdLease> {
        self.lease.get_or_try_init(|| conn.grant(0, self.ttl)).await.copied()
    }
}

/// The shared leases of one kind.
#[derive(Debug)]
struct Slot {
    current: Arc<Shared>,
    /// The number of keys that the current lease has been given out for, less those that are known to be deleted.
    keys: usize,
    /// Its successor. That is requested when the current lease is half full, so that no claim has to wait for it.
    next: Option<Arc<Shared>>,
}

impl Slot {
    fn new(current: Arc<Shared>) -> Self {
        Self { current, keys: 0, next: None }
    }
}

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

    /// Returns a lease for one key, with this `ttl`, that was requested at most `window - spare` before this call.
    async fn get(&self, ttl: Duration, window: Duration, spare: Duration) -> Result<EtcdLease> {
        let now = self.clock.now();
        let new = || Arc::new(Shared { ttl, until: now.after(window), lease: OnceCell::new() });
        let is_open = |shared: &Arc<Shared>| now.after(spare) < shared.until;
        let shared = {
            let mut slots = self.lock();
            let slot = slots.entry((ttl, window)).or_insert_with(|| Slot::new(new()));
            if slot.keys == MAX_KEYS || !is_open(&slot.current) {
                *slot = Slot::new(slot.next.take().filter(is_open).unwrap_or_else(new));
            }
            slot.keys += 1;
            if slot.keys >= MAX_KEYS / 2 && slot.next.is_none() {
                let next = slot.next.insert(new()).clone();
                let conn = self.conn.clone();
                // If this fails, the first key that needs the lease requests it again.
                tokio::spawn(async move { drop(next.granted(&conn).await) });
            }
            slot.current.clone()
        };
        shared.granted(&self.conn).await
    }

    /// Makes room for another key on a lease, after one of its keys was deleted.
    pub(crate) fn vacate(&self, id: i64) {
        let is_current = |slot: &&mut Slot| slot.current.lease.get().is_some_and(|lease| lease.id == id);
        if let Some(slot) = self.lock().values_mut().find(is_current) {
            slot.keys = slot.keys.saturating_sub(1);
        }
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
