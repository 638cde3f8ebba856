//! Deferred cooldowns, which implement the lock delay and `at_least` for a lease that ends without a release.
//!
//! They are keys next to the claim's key, with longer etcd leases. They have no effect while the claim's key
//! exists, and block the lock from its removal until they expire. A release deletes them together with the
//! claim's key.

use std::time::Duration;

use leasehold_core::{Claim, LockDelay, Note, fault};

use crate::client::{Leased, none_since, puts};
use crate::fail::Result;
use crate::keys::{Keys, Own};
use crate::line::{Shut, View};
use crate::proto::{Compare, RequestOp};
use crate::store::{EtcdStore, Shared};

/// The operations that write a claim's deferred cooldown keys.
#[derive(Debug, Default)]
pub(crate) struct After {
    pub(crate) puts: Vec<RequestOp>,
    /// The Raft terms in which their leases were refreshed.
    pub(crate) terms: Vec<Option<u64>>,
}

impl EtcdStore {
    /// Prepares the deferred cooldowns for a new lease with this `ttl`.
    pub(crate) async fn leaves(
        &self,
        claim: &Claim,
        keys: &Keys,
        own: &Own,
        lease: i64,
        ttl: Duration,
    ) -> Result<After> {
        let LockDelay { delay, at_least } = claim.aftermath;
        let Shared { link, holds, .. } = &*self.0;
        let mut after = After::default();
        if claim.aftermath == LockDelay::NONE || fault!("etcd_leaves_nothing") {
            return Ok(after);
        }
        holds.note(claim.id, |hold| hold.after = true);
        if !delay.is_zero() {
            let short = lease == own.place;
            let id = if short { own.after_place } else { own.after };
            let leased = link.grant(id, ttl + delay).await?;
            after.put(&keys.after(own, "delay"), Shut::value(delay, &claim.owner, &Note::NONE), leased);
        }
        // An `at_least` that ends before the lease does needs no key.
        if at_least > ttl {
            let leased = link.grant(own.least, at_least).await?;
            after.put(&keys.after(own, "least"), Shut::value(at_least, &claim.owner, &Note::NONE), leased);
        }
        Ok(after)
    }

    /// Prepares the deferred cooldown for a renewal. The lock delay moves with the new expiry, while
    /// `at_least` still counts from the grant.
    pub(crate) async fn leaves_later(
        &self,
        claim: &Claim,
        keys: &Keys,
        own: &Own,
        ttl: Duration,
    ) -> Result<After> {
        let delayed = LockDelay { at_least: Duration::ZERO, ..claim.aftermath };
        let claim = Claim { aftermath: delayed, ..claim.clone() };
        self.leaves(&claim, keys, own, own.lease, ttl).await
    }
}

impl After {
    fn put(&mut self, key: &[u8], value: Vec<u8>, leased: Leased) {
        self.puts.push(puts(key, value, leased.id));
        self.terms.push(leased.term);
    }
}

/// Returns conditions that no cooldown has started since `view`: no cooldown key was created, and every claim
/// with a deferred cooldown still exists.
pub(crate) fn still_open(keys: &Keys, view: &View) -> Vec<Compare> {
    let (first, end) = keys.shutters();
    let mut compare = vec![none_since(&first, &end, view.revision)];
    compare.extend(view.lives());
    compare
}
