//! Deferred cooldowns, which implement the lock delay and `at_least` for a lease that ends without a release.
//!
//! They are keys next to the claim's key, with longer etcd leases. They have no effect while the claim's key
//! exists, and block the lock from its removal until they expire. A release deletes them together with the
//! claim's key.

use std::time::Duration;

use leasehold_core::store_support::encode_cooldown;
use leasehold_core::{Claim, ClaimId, LockDelay, Note, fault};

use crate::conn::client::EtcdLease;
use crate::conn::proto::{Compare, RequestOp};
use crate::conn::txn::{none_created_after, put};
use crate::error::Result;
use crate::schema::keys::{ClaimKeys, LockKeys};
use crate::state::Context;
use crate::state::queue::QueueView;

/// The operations that write a claim's deferred cooldown keys.
#[derive(Debug, Default)]
pub(crate) struct DeferredCooldowns {
    pub(crate) puts: Vec<RequestOp>,
    /// The Raft terms in which their leases were refreshed.
    pub(crate) terms: Vec<Option<u64>>,
}

/// Prepares the deferred cooldowns for a new lease with this `ttl`.
pub(crate) async fn prepare_deferred_cooldowns(
    cx: &Context,
    claim: &Claim,
    keys: &LockKeys,
    own: &ClaimKeys,
    lease: i64,
    ttl: Duration,
) -> Result<DeferredCooldowns> {
    let LockDelay { delay, at_least } = claim.lock_delay;
    let Context { conn, claims, .. } = cx;
    let mut deferred = DeferredCooldowns::default();
    if claim.lock_delay == LockDelay::NONE || fault!("etcd_skips_lock_delay") {
        return Ok(deferred);
    }
    claims.update(claim.id, |local| local.has_deferred_leases = true);
    if !delay.is_zero() {
        let short = lease != own.lease;
        let id = if short { own.short_delay_lease } else { own.delay_lease };
        let etcd_lease = conn.grant(id, ttl + delay).await?;
        deferred.put(
            &keys.deferred_key(own, "delay"),
            encode_cooldown(delay, &claim.owner, &Note::NONE),
            etcd_lease,
        );
    }
    // An `at_least` that ends before the lease does needs no key.
    if at_least > ttl {
        let etcd_lease = conn.grant(own.at_least_lease, at_least).await?;
        deferred.put(
            &keys.deferred_key(own, "least"),
            encode_cooldown(at_least, &claim.owner, &Note::NONE),
            etcd_lease,
        );
    }
    Ok(deferred)
}

/// Prepares the deferred cooldown for a renewal. The lock delay moves with the new expiry, while
/// `at_least` still counts from the grant.
pub(crate) async fn extend_deferred_cooldowns(
    cx: &Context,
    claim: &Claim,
    keys: &LockKeys,
    own: &ClaimKeys,
    ttl: Duration,
) -> Result<DeferredCooldowns> {
    let delayed = LockDelay { at_least: Duration::ZERO, ..claim.lock_delay };
    let claim = Claim { lock_delay: delayed, ..claim.clone() };
    prepare_deferred_cooldowns(cx, &claim, keys, own, own.lease, ttl).await
}

impl DeferredCooldowns {
    fn put(&mut self, key: &[u8], value: Vec<u8>, etcd_lease: EtcdLease) {
        self.puts.push(put(key, value, etcd_lease.id));
        self.terms.push(etcd_lease.term);
    }
}

/// Returns conditions that no cooldown has started since `view`: no cooldown key was created, and every claim
/// with a deferred cooldown still exists.
pub(crate) fn no_new_cooldown(keys: &LockKeys, view: &QueueView) -> Vec<Compare> {
    let (first, end) = keys.cooldown_range();
    let mut compare = vec![none_created_after(&first, &end, view.revision)];
    compare.extend(view.deferred_claims_exist());
    compare
}

/// Revokes the deferred cooldown leases of a claim that was not granted.
pub(crate) async fn revoke_deferred_leases(cx: &Context, own: &ClaimKeys, id: ClaimId) -> Result<()> {
    let Context { conn, claims, .. } = cx;
    if claims.get(id).is_some_and(|local| local.has_deferred_leases) {
        for lease in [own.short_delay_lease, own.delay_lease, own.at_least_lease] {
            conn.revoke(lease).await?;
        }
        claims.update(id, |local| local.has_deferred_leases = false);
    }
    Ok(())
}
